//! One logged-in connection. async-nats cannot use a stream that it did not open, so it connects to a loopback port, and
//! a bridge copies the bytes. The port accepts one connection, and the bridge adds no credentials. If a firewall blocks
//! that port, async-nats dials the server itself.

use super::error::ConnectError;
use super::stream::{BufferedStream, Opened, STEP_TIMEOUT, Transport, read_line};
use crate::platform::authorities::Roots;
use crate::platform::entropy::Entropy;
use async_nats::{Auth, AuthError, Client, ConnectErrorKind, ConnectOptions, Event, ServerAddr, ServerInfo};
use bytes::Bytes;
use events::ids::DeviceId;
use parking_lot::Mutex;
use rand_core::Rng as _;
use serde_json::json;
use std::future::ready;
use std::io;
use std::net::Ipv4Addr;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};
use tokio::io::{AsyncWriteExt, BufReader, copy_bidirectional};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::timeout;
use zeroize::Zeroizing;

/// A server waits 2 s for a node's auth callout decision. It then rejects the login with the same error as for a node's
/// immediate refusal, so only the delay distinguishes the two.
const CALLOUT_TIMEOUT: Duration = Duration::from_millis(1_900);
const LOOPBACK_TIMEOUT: Duration = Duration::from_secs(1);
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

pub(super) trait Login: FnOnce(&[u8]) -> Auth + Send + 'static {}

impl<F: FnOnce(&[u8]) -> Auth + Send + 'static> Login for F {}

/// Dropping it closes the connection. It never reconnects.
pub struct Connection {
    pub client: Client,
    /// Errors that the server reports. The channel closes with the connection.
    pub errors: mpsc::Receiver<String>,
    pub server_name: String,
    bridge: JoinSet<()>,
}

impl Connection {
    /// `auth` gets the server's nonce. The client sends a ping after `keepalive` without traffic.
    pub(super) async fn open(
        transport: &Transport,
        server: &ServerAddr,
        first_address: usize,
        auth: impl Login,
        keepalive: Duration,
    ) -> Result<Self, ConnectError> {
        let has_proxy = transport.proxy.as_ref().is_some_and(|proxy| !matches!(proxy.current(), Ok(None)));
        match probe_loopback().await {
            Ok(()) => {
                let opened = transport.open(server, first_address).await?;
                let auth = auth(opened.info.nonce.as_bytes());
                Connection::bridged(opened, auth, keepalive).await
            }
            Err(error) if has_proxy || server.is_websocket() => Err(ConnectError::Loopback(error)),
            Err(_) => Box::pin(Connection::direct(transport, server, auth, keepalive)).await,
        }
    }

    async fn direct(
        transport: &Transport,
        server: &ServerAddr,
        auth: impl Login,
        keepalive: Duration,
    ) -> Result<Self, ConnectError> {
        let (sender, errors) = mpsc::channel(4);
        let started = Instant::now();
        let options =
            options(auth, sender).ping_interval(keepalive).tls_client_config(transport.tls_config()?);
        let options =
            if transport.roots == Roots::System { options.tls_optional() } else { options.require_tls(true) };
        let error = match options.connect(server.clone()).await {
            Ok(client) => {
                // Its attempt to reconnect must not bypass the login spread.
                client.set_server_pool("127.0.0.1:0").await.map_err(io::Error::other)?;
                let server_name = client.server_info().server_name;
                return Ok(Connection { client, errors, server_name, bridge: JoinSet::new() });
            }
            Err(error) => error,
        };
        Err(match error.kind() {
            ConnectErrorKind::AuthorizationViolation if started.elapsed() >= CALLOUT_TIMEOUT => {
                ConnectError::NoNode
            }
            ConnectErrorKind::AuthorizationViolation => ConnectError::Refused,
            ConnectErrorKind::TimedOut => io::Error::other(error).into(),
            // The agent's own transport tells the causes apart.
            _ => transport.open(server, 0).await.err().unwrap_or_else(|| io::Error::other(error).into()),
        })
    }

    async fn bridged(opened: Opened, auth: Auth, keepalive: Duration) -> Result<Self, ConnectError> {
        let Opened { mut stream, info, round_trip } = opened;
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.map_err(ConnectError::Loopback)?;
        let address = listener.local_addr()?.to_string();
        let (sender, errors) = mpsc::channel(4);
        let connect = async {
            let client = options(|_: &[u8]| auth, sender).ping_interval(keepalive).connect(address).await;
            client.map_err(|error| ConnectError::Loopback(io::Error::other(error)))
        };
        let relay = async {
            let relay = timeout(STEP_TIMEOUT, relay_login(listener, &mut stream, &info, round_trip));
            relay.await.map_err(io::Error::from)?
        };
        let (mut local, client) = futures::future::try_join(relay, connect).await?;
        let mut bridge = JoinSet::new();
        bridge.spawn(async move { drop(copy_bidirectional(&mut local, &mut stream).await) });
        Ok(Connection { client, errors, server_name: info.server_name, bridge })
    }

    /// Sends a hello, which adds nothing to the cluster's log, and returns the reply.
    pub(super) async fn hello(
        &self,
        subject_prefix: &str,
        device: DeviceId,
        hello: Vec<u8>,
    ) -> Option<Bytes> {
        let inbox = format!("_INBOX_{device}.{:016x}.1", Entropy.next_u64());
        let request =
            async_nats::Request::new().inbox(inbox).payload(hello.into()).timeout(Some(STEP_TIMEOUT));
        Some(self.client.send_request(format!("{subject_prefix}{device}.hello"), request).await.ok()?.payload)
    }

    pub(super) fn bytes_received(&self) -> u64 {
        self.client.statistics().in_bytes.load(Ordering::Relaxed)
    }

    /// Makes the server answer, even if no node does. async-nats sends a ping on demand only to drain a subscription.
    pub(super) async fn ping(&self, allowed_subject: String) {
        if let Ok(mut subscriber) = self.client.subscribe(allowed_subject).await {
            let _closed = subscriber.drain().await;
        }
    }

    /// Sends what is buffered, and closes the connection.
    pub(super) async fn close(mut self) {
        let close = async {
            let _closed = self.client.flush().await;
            drop(self.client);
            self.bridge.join_next().await
        };
        let _dead = timeout(CLOSE_TIMEOUT, close).await;
    }
}

/// The random part lets nodes tell this terminal's connection from those that a copy leaks at the same address.
static CLIENT_NAME: std::sync::LazyLock<String> =
    std::sync::LazyLock::new(|| format!("muster-agent-{:08x}", getrandom::u32().unwrap_or_default()));

async fn probe_loopback() -> io::Result<()> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
    timeout(LOOPBACK_TIMEOUT, TcpStream::connect(listener.local_addr()?)).await?.map(drop)
}

fn options(auth: impl Login, errors: mpsc::Sender<String>) -> ConnectOptions {
    // The client insists on one attempt to reconnect. Another program may have the port by then, and must not get the login.
    let auth = Mutex::new(Some(auth));
    let errors = Mutex::new(Some(errors));
    ConnectOptions::with_auth_callback(move |nonce| {
        ready(auth.lock().take().map(|auth| auth(&nonce)).ok_or_else(|| AuthError::new("closed")))
    })
    .name(&*CLIENT_NAME)
    .ignore_discovered_servers()
    .max_reconnects(1)
    .connection_timeout(2 * STEP_TIMEOUT)
    .event_callback(move |event| {
        let mut errors = errors.lock();
        match (event, &*errors) {
            (Event::ServerError(error), Some(errors)) => drop(errors.try_send(error.to_string())),
            (Event::Disconnected, _) => *errors = None,
            _ => {}
        }
        ready(())
    })
}

/// Passes the client's login to the server, and waits for the decision. The client would take a ping for success.
async fn relay_login(
    listener: TcpListener,
    server: &mut BufferedStream,
    info: &ServerInfo,
    round_trip: Duration,
) -> Result<BufReader<TcpStream>, ConnectError> {
    let mut client = BufReader::new(listener.accept().await?.0);
    drop(listener);
    client.get_ref().set_nodelay(true)?;
    // The client must neither start TLS nor learn of other servers.
    let greeting = json!({"max_payload": info.max_payload, "headers": info.headers});
    client.write_all(format!("INFO {greeting}\r\n").as_bytes()).await?;
    let mut login = Zeroizing::new(read_line(&mut client).await?);
    login.extend(read_line(&mut client).await?);
    // A server that has closed the connection may have sent its reason.
    let _closed = send(server, &login).await;
    let sent = Instant::now();
    loop {
        let line = read_line(server).await?;
        match (line.trim_ascii(), ConnectError::from_server(&line)) {
            (_, Some(ConnectError::Refused)) if no_node_decided(sent.elapsed(), round_trip) => {
                return Err(ConnectError::NoNode);
            }
            (_, Some(error)) => return Err(error),
            (b"PING", _) => drop(send(server, b"PONG\r\n").await),
            (b"PONG", _) => break,
            _ => {}
        }
    }
    client.write_all(b"PONG\r\n").await?;
    Ok(client)
}

async fn send(server: &mut BufferedStream, bytes: &[u8]) -> io::Result<()> {
    server.write_all(bytes).await?;
    server.flush().await
}

/// Round trips vary, so half of the server's timeout counts.
fn no_node_decided(waited: Duration, round_trip: Duration) -> bool {
    waited >= CALLOUT_TIMEOUT.max(round_trip + CALLOUT_TIMEOUT / 2)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::platform::authorities::Dates;
    use crate::platform::trusted_clock::TrustedClock;

    #[tokio::test]
    async fn a_program_that_takes_over_the_loopback_port_gets_no_login() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let next_login = async || {
            let mut client = BufReader::new(listener.accept().await.unwrap().0);
            client.write_all(b"INFO {}\r\nPONG\r\n").await.unwrap();
            String::from_utf8(read_line(&mut client).await.unwrap_or_default()).unwrap()
        };
        let mut auth = Auth::new();
        auth.password = Some("hunter2".to_owned());
        let connect =
            options(|_: &[u8]| auth, mpsc::channel(1).0).connect(listener.local_addr().unwrap().to_string());
        let (client, first) = tokio::join!(connect, next_login());
        assert!(client.is_ok() && first.contains("hunter2"));
        assert_eq!(next_login().await, "");
    }

    #[tokio::test]
    async fn a_direct_connection_requires_tls_only_with_an_own_authority() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let server: ServerAddr = listener.local_addr().unwrap().to_string().parse().unwrap();
        let _plain_server = tokio::spawn(async move {
            let mut clients = Vec::new();
            while let Ok((mut client, _)) = listener.accept().await {
                client.write_all(b"INFO {}\r\nPONG\r\n").await.unwrap();
                clients.push(client);
            }
        });
        let connects = async |roots| {
            let transport =
                Transport { proxy: None, roots, clock: TrustedClock::default(), dates: Dates::Checked };
            Connection::direct(&transport, &server, |_: &[u8]| Auth::new(), STEP_TIMEOUT).await.is_ok()
        };
        assert!(connects(Roots::System).await);
        assert!(!connects(Roots::Listed(Vec::new())).await);
    }

    #[test]
    fn a_slow_link_is_not_mistaken_for_a_server_without_nodes() {
        let judge = |(waited, round_trip)| {
            no_node_decided(Duration::from_millis(waited), Duration::from_millis(round_trip))
        };
        assert_eq!(
            [(30, 20), (2_020, 20), (4_100, 4_000), (5_900, 4_000)].map(judge),
            [false, true, false, true]
        );
    }
}
