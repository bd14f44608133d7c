//! Opens a byte stream to a NATS server for any URL scheme, and reads the server's greeting.

use super::error::ConnectError;
use crate::net::{Dialer, ProxySetting, Reach, Stream, USER_AGENT};
use crate::platform::authorities::{self, Dates, Roots, is_foreign_certificate, valid_time};
use crate::platform::trusted_clock::TrustedClock;
use async_nats::{ServerAddr, ServerInfo};
use bytes::Bytes;
use futures::{SinkExt, TryStreamExt};
use hyper::header::{self, HeaderValue};
use parking_lot::Mutex;
use rustls::pki_types::ServerName;
use std::future::ready;
use std::io::{self, ErrorKind};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::io::{AsyncBufRead, AsyncBufReadExt, AsyncReadExt, BufReader};
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tokio_util::io::{CopyToBytes, InspectReader, SinkWriter, StreamReader};
use tokio_websockets::{ClientBuilder, Limits, Message};

/// The time limit for each step of a login. A step takes one or two round trips.
pub(super) const STEP_TIMEOUT: Duration = Duration::from_secs(10);
/// A greeting lists the addresses of all servers in the cluster.
const LINE_BYTES_MAX: u64 = 64 * 1024;
const FRAME_BYTES_MAX: usize = 1 << 20;
const ERROR_BYTES_MAX: usize = 128;

pub(super) type BufferedStream = BufReader<Box<dyn Stream>>;

#[derive(Clone)]
pub(super) struct Transport {
    pub proxy: Option<ProxySetting>,
    pub roots: Roots,
    pub clock: TrustedClock,
    pub dates: Dates,
}

/// A stream on which the server expects the login.
pub(super) struct Opened {
    pub stream: BufferedStream,
    pub info: ServerInfo,
    /// An upper bound.
    pub round_trip: Duration,
}

impl Transport {
    pub async fn open(&self, server: &ServerAddr, first_address: usize) -> Result<Opened, ConnectError> {
        let proxy = self.proxy.as_ref();
        let dialer =
            Dialer { proxy, tunnels: true, reach: Reach::Link, time_limit: STEP_TIMEOUT, first_address };
        let tcp = dialer.dial(server.host(), server.port()).await?.stream;
        tcp.set_nodelay(true)?;
        let mut stream: Box<dyn Stream> = Box::new(tcp);
        if server.is_websocket() {
            stream = self.encrypt(stream, server).await?;
        }
        let started = Instant::now();
        if server.is_websocket() {
            stream = upgrade(stream, server).await?;
        }
        let mut stream = BufReader::new(stream);
        let info =
            timeout(STEP_TIMEOUT, read_greeting(&mut stream)).await.map_err(|_| ConnectError::Silent)??;
        let round_trip = started.elapsed();
        if !server.is_websocket()
            && (info.tls_required || server.tls_required() || self.roots != Roots::System)
        {
            stream = BufReader::new(self.encrypt(Box::new(stream), server).await?);
        }
        Ok(Opened { stream, info, round_trip })
    }

    pub fn tls_config(&self) -> io::Result<rustls::ClientConfig> {
        authorities::build_config(self.roots.clone(), &self.clock, self.dates).map_err(io::Error::other)
    }

    async fn encrypt(
        &self,
        stream: Box<dyn Stream>,
        server: &ServerAddr,
    ) -> Result<Box<dyn Stream>, ConnectError> {
        let config = self.tls_config()?;
        let name = ServerName::try_from(server.host().to_owned()).map_err(io::Error::other)?;
        // A server at one of its limits says so in plain text, instead of starting TLS.
        let first_bytes = Arc::new(Mutex::new(Vec::new()));
        let recorded = first_bytes.clone();
        let stream = InspectReader::new(stream, move |bytes| {
            let mut recorded = recorded.lock();
            let room = ERROR_BYTES_MAX - recorded.len();
            recorded.extend(bytes.iter().take(room));
        });
        let handshake = TlsConnector::from(Arc::new(config)).connect(name, stream);
        let error = match timeout(STEP_TIMEOUT, handshake).await.map_err(io::Error::from)? {
            Ok(stream) => return Ok(Box::new(stream)),
            Err(error) => error,
        };
        let first_bytes = first_bytes.lock();
        if let Some(limit @ ConnectError::Limit(_)) = ConnectError::from_server(&first_bytes) {
            return Err(limit);
        }
        Err(match error.get_ref().and_then(|cause| cause.downcast_ref::<rustls::Error>()) {
            Some(cause) if server.is_websocket() && is_foreign_certificate(cause) => {
                ConnectError::Intercepted("its certificate has another name and another CA".to_owned())
            }
            Some(_) if first_bytes.starts_with(b"HTTP/") => {
                ConnectError::Intercepted("it speaks plain HTTP".to_owned())
            }
            Some(cause) if valid_time(cause).is_some() => ConnectError::CertificateDates(cause.to_string()),
            Some(cause) => ConnectError::Tls(cause.to_string()),
            None => ConnectError::Io(error),
        })
    }
}

async fn upgrade(stream: Box<dyn Stream>, server: &ServerAddr) -> io::Result<Box<dyn Stream>> {
    let client = ClientBuilder::from_uri(server.as_url_str().parse().map_err(io::Error::other)?)
        .limits(Limits::default().max_payload_len(Some(FRAME_BYTES_MAX)))
        .add_header(header::USER_AGENT, HeaderValue::from_static(USER_AGENT))
        .map_err(io::Error::other)?;
    let (socket, _) = timeout(STEP_TIMEOUT, client.connect_on(stream)).await?.map_err(io::Error::other)?;
    let chunks = socket
        .sink_map_err(io::Error::other)
        .with(|bytes: Bytes| ready(io::Result::Ok(Message::binary(bytes))))
        .map_err(io::Error::other)
        .try_filter(|message| ready(message.is_binary() || message.is_text()))
        .map_ok(|message| Bytes::from(message.into_payload()));
    Ok(Box::new(SinkWriter::new(StreamReader::new(CopyToBytes::new(chunks)))))
}

async fn read_greeting(stream: &mut BufferedStream) -> Result<ServerInfo, ConnectError> {
    let line = read_line(stream).await?;
    if let Some(error) =
        ConnectError::from_server(&line).or_else(|| ConnectError::from_server(stream.buffer()))
    {
        return Err(error);
    }
    line.strip_prefix(b"INFO ").and_then(|json| serde_json::from_slice(json).ok()).ok_or_else(|| {
        ConnectError::Intercepted(format!(
            "it sent `{}`",
            line[..line.len().min(40)].trim_ascii().escape_ascii()
        ))
    })
}

pub(super) async fn read_line(stream: &mut (impl AsyncBufRead + Unpin)) -> io::Result<Vec<u8>> {
    let mut line = Vec::new();
    match stream.take(LINE_BYTES_MAX).read_until(b'\n', &mut line).await? {
        0 => Err(io::Error::new(ErrorKind::UnexpectedEof, "the server closed the connection")),
        _ => Ok(line),
    }
}
