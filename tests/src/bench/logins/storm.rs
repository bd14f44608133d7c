//! Generates a reconnect storm, using the agent's own backoff code. The terminals share a few identities and only
//! answer pings after login, so that they take little CPU time from the servers on the same machine.

use super::{LoginsPlan, Pacing};
use crate::auth_callout::{Terminal, signed};
use anyhow::{Context as _, Result, ensure};
use data_encoding::BASE64URL_NOPAD;
use edge_agent::machine::login_delay;
use events::spread::spread_millis;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};
use testbed::cluster::nats::NatsServer;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{sleep_until, timeout};
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tokio_rustls::rustls::ClientConfig;
use tokio_rustls::rustls::client::Resumption;

/// An agent gives up an attempt after this time.
const ATTEMPT_WITHIN: Duration = Duration::from_secs(10);
const NEXT_WITHIN: Duration = Duration::from_secs(300);

type Connection = BufReader<TlsStream<TcpStream>>;

pub(super) struct Region {
    server: SocketAddr,
    tls: TlsConnector,
    terminals: Vec<Terminal>,
    count: usize,
    logins_per_second: u32,
}

/// A terminal that was admitted.
pub(super) struct Admission {
    pub at: Instant,
    pub attempts: usize,
}

impl Region {
    pub fn new(server: &NatsServer, terminals: Vec<Terminal>, plan: &LoginsPlan) -> Result<Arc<Self>> {
        let roots = nodes::tls::roots(server.authority.as_deref().context("a server without TLS")?)?;
        let builder = ClientConfig::builder_with_provider(nodes::tls::provider());
        let builder = builder.with_safe_default_protocol_versions()?;
        let mut config = builder.with_root_certificates(roots).with_no_client_auth();
        // After a power cut, no terminal has a TLS session to resume.
        config.resumption = Resumption::disabled();
        let (count, logins_per_second) = (plan.logins, plan.logins_per_second);
        Ok(Arc::new(Region {
            server: server.address,
            tls: Arc::new(config).into(),
            terminals,
            count,
            logins_per_second,
        }))
    }

    /// Returns the terminals in the order of their admission, and the tasks that hold their connections.
    pub async fn come_back(self: &Arc<Self>, pacing: Pacing) -> Result<(Vec<Admission>, JoinSet<()>)> {
        let (began, turns) = (Instant::now(), Arc::<AtomicU32>::default());
        let ((admit, mut admissions), mut tasks) = (mpsc::unbounded_channel(), JoinSet::new());
        for number in 0..self.count {
            let (region, turns, admit) = (self.clone(), turns.clone(), admit.clone());
            tasks.spawn(async move {
                for attempts in 1.. {
                    sleep_until(region.due(pacing, attempts, began, &turns).into()).await;
                    let attempt = Box::pin(region.log_in(&region.terminals[number % region.terminals.len()]));
                    if let Ok(Ok(mut connection)) = timeout(ATTEMPT_WITHIN, attempt).await {
                        let _ended = admit.send(Admission { at: Instant::now(), attempts });
                        let _closed = until_pong(&mut connection).await;
                        return;
                    }
                }
            });
        }
        let mut admitted = Vec::new();
        while admitted.len() < self.count {
            let next = timeout(NEXT_WITHIN, admissions.recv()).await.ok().flatten();
            admitted.push(next.context("no terminal was admitted for minutes")?);
        }
        Ok((admitted, tasks))
    }

    fn due(&self, pacing: Pacing, attempt: usize, began: Instant, turns: &AtomicU32) -> Instant {
        let spread = match pacing {
            Pacing::Perfect => {
                return began
                    + Duration::from_secs(1) * turns.fetch_add(1, Ordering::Relaxed)
                        / self.logins_per_second;
            }
            Pacing::NewAgents => spread_millis(self.count as u64, self.logins_per_second),
            Pacing::ReleasedAgents => 0,
        };
        let from = if attempt == 1 { began } else { Instant::now() };
        from + Duration::from_millis(login_delay(attempt, spread, 1, getrandom::u64().unwrap_or_default()))
    }

    /// A connection that was admitted.
    async fn log_in(&self, terminal: &Terminal) -> Result<Connection> {
        let mut stream = TcpStream::connect(self.server).await?;
        stream.set_nodelay(true)?;
        // Free the port on close, because the next run needs it.
        stream.set_zero_linger()?;
        let mut line = String::new();
        BufReader::new(&mut stream).read_line(&mut line).await?;
        let stream = self.tls.connect(self.server.ip().into(), stream).await?;
        let info: serde_json::Value =
            serde_json::from_str(line.strip_prefix("INFO ").context("no greeting")?)?;
        let nonce = info["nonce"].as_str().context("no nonce")?;
        let auth = signed(&terminal.device.to_string(), &terminal.key, nonce.as_bytes());
        let signature = BASE64URL_NOPAD.encode(&auth.signature.unwrap_or_default());
        let connect = serde_json::json!({
            "verbose": false, "pedantic": false, "user": auth.username, "nkey": auth.nkey, "sig": signature,
        });
        let mut connection = BufReader::with_capacity(256, stream);
        connection.write_all(format!("CONNECT {connect}\r\nPING\r\n").as_bytes()).await?;
        until_pong(&mut connection).await?;
        Ok(connection)
    }
}

/// Answers the server's pings until it answers one.
async fn until_pong(connection: &mut Connection) -> Result<()> {
    loop {
        let mut line = String::new();
        ensure!(connection.read_line(&mut line).await? > 0, "the server closed the connection");
        match line.trim() {
            "PONG" => return Ok(()),
            "PING" => connection.write_all(b"PONG\r\n").await?,
            said => ensure!(!said.starts_with("-ERR"), "{said}"),
        }
    }
}
