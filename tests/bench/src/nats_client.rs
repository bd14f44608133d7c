//! A minimal NATS client for terminals that log in through the auth callout. It takes little CPU time from the servers on
//! the same machine, and never retries, so that every attempt can be counted.

use anyhow::{Context as _, Result, ensure};
use data_encoding::BASE64URL_NOPAD;
use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tests_lab::auth_callout::{Terminal, signed};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpSocket, TcpStream};
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tokio_rustls::rustls::ClientConfig;
use tokio_rustls::rustls::client::Resumption;

/// An agent gives up an attempt after this time.
const ATTEMPT_WITHIN: Duration = Duration::from_secs(10);

pub struct NatsDialer {
    server: SocketAddr,
    tls: TlsConnector,
}

pub struct NatsConnection(BufReader<TlsStream<TcpStream>>);

pub enum Frame {
    Pong,
    Message { subject: String, payload: Vec<u8> },
    Other,
}

impl NatsDialer {
    pub fn new(server: SocketAddr, authority: &Path) -> Result<Self> {
        let builder = ClientConfig::builder_with_provider(nodes::tls::provider());
        let builder = builder.with_safe_default_protocol_versions()?;
        let mut config = builder.with_root_certificates(nodes::tls::roots(authority)?).with_no_client_auth();
        // After a power cut, no terminal has a TLS session to resume.
        config.resumption = Resumption::disabled();
        Ok(NatsDialer { server, tls: Arc::new(config).into() })
    }

    /// Connects from this local address, and reads the server's greeting.
    pub async fn greet(&self, from: Option<IpAddr>) -> Result<(TcpStream, String)> {
        let socket = TcpSocket::new_v4()?;
        from.map_or(Ok(()), |from| socket.bind((from, 0).into()))?;
        let mut stream = socket.connect(self.server).await?;
        stream.set_nodelay(true)?;
        // Free the port on close, because later connections need it.
        stream.set_zero_linger()?;
        let mut line = String::new();
        BufReader::new(&mut stream).read_line(&mut line).await?;
        Ok((stream, line))
    }

    /// Makes one attempt to log in.
    pub async fn log_in(&self, terminal: &Terminal, from: Option<IpAddr>) -> Result<NatsConnection> {
        let attempt = Box::pin(async {
            let (stream, greeting) = self.greet(from).await?;
            let stream = self.tls.connect(self.server.ip().into(), stream).await?;
            let info: serde_json::Value =
                serde_json::from_str(greeting.strip_prefix("INFO ").context("no greeting")?)?;
            let nonce = info["nonce"].as_str().context("no nonce")?;
            let auth = signed(&terminal.device.to_string(), &terminal.key, nonce.as_bytes());
            let signature = BASE64URL_NOPAD.encode(&auth.signature.unwrap_or_default());
            let connect = serde_json::json!({
                "verbose": false, "pedantic": false, "user": auth.username, "nkey": auth.nkey, "sig": signature,
            });
            let mut connection = NatsConnection(BufReader::with_capacity(256, stream));
            connection.send(format!("CONNECT {connect}\r\nPING\r\n").as_bytes()).await?;
            while !matches!(connection.read().await?, Frame::Pong) {}
            Ok(connection)
        });
        timeout(ATTEMPT_WITHIN, attempt).await?
    }
}

impl NatsConnection {
    pub async fn send(&mut self, bytes: &[u8]) -> Result<()> {
        self.0.write_all(bytes).await?;
        Ok(self.0.flush().await?)
    }

    /// Waits until a frame begins or the connection ends. Unlike [`Self::read`], it is cancel safe.
    pub async fn readable(&mut self) -> Result<()> {
        Ok(self.0.fill_buf().await.map(|_| ())?)
    }

    /// Reads one frame, and answers it if it is a ping.
    pub async fn read(&mut self) -> Result<Frame> {
        let mut line = String::new();
        ensure!(self.0.read_line(&mut line).await? > 0, "the server closed the connection");
        ensure!(!line.starts_with("-ERR"), "{}", line.trim());
        match line.split_whitespace().collect::<Vec<_>>()[..] {
            ["PONG"] => Ok(Frame::Pong),
            ["PING"] => self.send(b"PONG\r\n").await.map(|()| Frame::Other),
            ["MSG", subject, .., length] => {
                let mut payload = vec![0; length.parse()?];
                self.0.read_exact(&mut payload).await?;
                self.0.read_exact(&mut [0; 2]).await?;
                Ok(Frame::Message { subject: subject.to_owned(), payload })
            }
            _ => Ok(Frame::Other),
        }
    }

    /// Answers pings until the server closes the connection.
    pub async fn hold(mut self) {
        while self.read().await.is_ok() {}
    }
}
