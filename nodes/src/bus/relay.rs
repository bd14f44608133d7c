//! A relay between the client library and the NATS servers. It listens on this host's loopback interface, forwards each
//! connection to a server, and sanitizes what the server delivers ([`super::sanitize`]).
//!
//! ```text
//!   client library ◀── 127.0.0.1 ──▶ relay ◀── TCP or TLS ──▶ nats-server
//!                        ◀── deliveries, sanitized ──┘
//! ```
//!
//! The relay adds no credentials, so another program on this host gains no access by using it.

use super::ServerProbe;
use super::connect::{DIAL_WITHIN, READ_BYTES, REFUSAL_WITHIN, Stream, dial, dial_for_probe, timed_out};
use super::sanitize::{Sanitizer, Writers};
use super::server_choice::{ServerChoice, UsedServer, refuses_login};
use super::trust::Trust;
use super::unsubscribe::{ClientStream, PendingUnsubscribes};
use crate::supervisor::Supervisor;
use async_nats::ServerAddr;
use bytes::BytesMut;
use futures::FutureExt;
use futures::future::{join_all, select_ok};
use parking_lot::Mutex;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, split};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::AbortHandle;
use tokio::time::{Instant, sleep, sleep_until, timeout};

/// After the client closed, the rest of the server's data is read for this time.
const LAST_WRITE_WITHIN: Duration = Duration::from_secs(1);
/// While a node uses another region's server, it probes this often whether one of its own region answers again.
const LOOK_FOR_HOME_EVERY: Duration = Duration::from_secs(3);
/// After a read, the relay waits at least this long for more, so that under load one wake-up brings many messages. The first
/// message after a silence does not wait.
const GATHERS_FOR: Duration = Duration::from_millis(1);
/// The maximum number of discovered servers that are remembered.
const DISCOVERED_MAX: usize = 64;
/// The client library needs one connection, and a second one while it notices that the first is dead. Any program on
/// this host can connect, and each connection costs two file descriptors, which the log needs too.
const CONNECTIONS_MAX: usize = 32;

/// A listening relay. After it is dropped it accepts no more connections; existing ones end by themselves.
pub struct Relay {
    address: SocketAddr,
    accepting: AbortHandle,
    servers: Arc<Servers>,
}

/// Where the servers are.
struct Servers {
    /// In the order in which they are tried.
    configured: Mutex<Vec<ServerAddr>>,
    /// Servers that another server advertised. It advertises every address of its host, including unreachable ones, so
    /// these are tried only if no configured server responds, and all at once.
    discovered: Mutex<Vec<ServerAddr>>,
    ignores_advertised: AtomicBool,
    places: ServerChoice,
    trust: Trust,
    writers: Writers,
    /// The time between two reads, at least [`GATHERS_FOR`].
    gathers_for: Mutex<Duration>,
}

impl Relay {
    #[cfg(test)]
    pub async fn listen(servers: Vec<ServerAddr>, trust: Trust) -> io::Result<Relay> {
        Relay::listen_between(&Supervisor::default(), servers, Vec::new(), trust, Writers::Terminals).await
    }

    /// Relays to one of `servers`, or to one of `far` (in other regions) while none of `servers` is usable.
    pub async fn listen_between(
        supervisor: &Supervisor,
        servers: Vec<ServerAddr>,
        far: Vec<ServerAddr>,
        trust: Trust,
        writers: Writers,
    ) -> io::Result<Relay> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
        let address = listener.local_addr()?;
        let (configured, discovered) = (Mutex::new(servers), Mutex::default());
        let places = ServerChoice::new(far);
        let gathers_for = Mutex::new(GATHERS_FOR);
        let servers = Arc::new(Servers {
            configured,
            discovered,
            ignores_advertised: AtomicBool::new(false),
            places,
            trust,
            writers,
            gathers_for,
        });
        let accepting = supervisor.spawn("NATS relay", accept(listener, servers.clone())).abort_handle();
        Ok(Relay { address, accepting, servers })
    }

    /// The server that carries the messages now.
    #[must_use]
    pub fn used(&self) -> watch::Receiver<Option<UsedServer>> {
        self.servers.places.used()
    }

    /// Restricts the relay to the configured servers.
    pub fn ignore_advertised_servers(&self) {
        self.servers.ignores_advertised.store(true, Ordering::Relaxed);
    }

    /// Sets the time between two reads from the server.
    pub fn gather_for(&self, delay: Duration) {
        *self.servers.gathers_for.lock() = delay.max(GATHERS_FOR);
    }

    /// Opens a new connection to each server in this region.
    pub async fn probe(&self) -> Vec<ServerProbe> {
        let probe = async |server: ServerAddr| {
            let mut accepted = None;
            let outcome = async {
                let probed = timeout(
                    DIAL_WITHIN + REFUSAL_WITHIN,
                    dial_for_probe(&server, &self.servers.trust, &mut accepted),
                )
                .await;
                let (mut stream, _, certificates) = probed.map_err(|_| timed_out())??;
                // The server logs an error for a connection that is reset.
                let _ = stream.shutdown().await;
                let _ =
                    timeout(LAST_WRITE_WITHIN, tokio::io::copy(&mut stream, &mut tokio::io::sink())).await;
                Ok(certificates)
            };
            let outcome = outcome.await;
            ServerProbe { address: format!("{}:{}", server.host(), server.port()), outcome, accepted }
        };
        let configured = self.servers.configured.lock().clone();
        let mut probes = join_all(configured.into_iter().map(probe)).await;
        probes.sort_by(|one, other| one.address.cmp(&other.address));
        probes
    }

    /// Where the client library connects to.
    #[must_use]
    pub fn url(&self) -> String {
        format!("nats://{}", self.address)
    }
}

impl Drop for Relay {
    fn drop(&mut self) {
        self.accepting.abort();
    }
}

async fn accept(listener: TcpListener, servers: Arc<Servers>) {
    let places = Arc::new(Semaphore::new(CONNECTIONS_MAX));
    loop {
        match listener.accept().await {
            Ok((client, _)) => match Arc::clone(&places).try_acquire_owned() {
                Ok(place) => drop(tokio::spawn(relay(client, Arc::clone(&servers), place))),
                Err(_) => {
                    tracing::warn!(
                        "too many connections to the local NATS relay: another process on this host is using it"
                    )
                }
            },
            Err(error) => {
                tracing::warn!(%error, "the local NATS relay cannot accept a connection");
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
        }
    }
}

async fn relay(client: TcpStream, servers: Arc<Servers>, _place: OwnedSemaphorePermit) {
    let Some((server, stream, greeting)) = servers.reach().await else { return };
    servers.places.uses(Some(&server));
    let ended = tokio::select! {
        ended = carry(client, stream, greeting, &servers) => ended,
        () = servers.home_again(&server) => {
            tracing::info!(far = server.host(), "a NATS server in this region is reachable again; switching back to it");
            return;
        }
    };
    servers.places.uses(None);
    if let Err(error) = ended {
        if error.kind() == io::ErrorKind::PermissionDenied {
            servers.places.note_refusal(&server);
        }
        tracing::debug!(%error, server = server.host(), "a NATS connection closed");
    }
    servers.turn(&server);
}

/// A server that answered: its address, its connection, and its first bytes.
type ServerConnection = (ServerAddr, Box<dyn Stream>, BytesMut);

/// Relays one connection until either side ends.
async fn carry(
    mut client: TcpStream,
    server: Box<dyn Stream>,
    greeting: BytesMut,
    servers: &Servers,
) -> io::Result<()> {
    client.set_nodelay(true)?;
    let (mut from_client, mut to_client) = client.split();
    let (mut from_server, mut to_server) = split(server);
    let unsubscribes = Arc::new(PendingUnsubscribes::default());
    let sanitizer = Sanitizer::with(servers.writers, unsubscribes.clone());
    let deliveries = deliver(greeting, sanitizer, &mut from_server, &mut to_client, servers);
    let mut deliveries = std::pin::pin!(deliveries);
    let sending = async {
        pass_on(&mut from_client, &mut to_server, &unsubscribes).await?;
        to_server.shutdown().await
    };
    tokio::select! {
        ended = &mut deliveries => ended,
        sent = sending => {
            // Closing a connection with unread data would lose the last write.
            let _ = timeout(LAST_WRITE_WITHIN, deliveries).await;
            sent
        }
    }
}

/// Forwards what the client sends, until it closes.
async fn pass_on(
    from: &mut (impl AsyncRead + Unpin),
    to: &mut (impl AsyncWrite + Unpin),
    unsubscribes: &PendingUnsubscribes,
) -> io::Result<()> {
    let (mut client, mut read, mut passed) = (ClientStream::default(), BytesMut::new(), BytesMut::new());
    loop {
        read.reserve(READ_BYTES);
        if from.read_buf(&mut read).await? == 0 {
            return Ok(());
        }
        client.pass(&mut read, &mut passed, unsubscribes)?;
        to.write_all(&passed).await?;
        to.flush().await?;
        passed.clear();
    }
}

async fn deliver(
    mut read: BytesMut,
    mut sanitizer: Sanitizer,
    from: &mut (impl AsyncRead + Unpin),
    to: &mut (impl AsyncWrite + Unpin),
    servers: &Servers,
) -> io::Result<()> {
    let mut clean = BytesMut::new();
    let (mut last_read, mut last_bytes) = (Instant::now(), 0);
    loop {
        sanitizer.sanitize(&mut read, &mut clean)?;
        servers.learn(sanitizer.take_discovered());
        to.write_all(&clean).await?;
        if refuses_login(&clean) {
            to.flush().await?;
            return Err(io::Error::new(
                io::ErrorKind::PermissionDenied,
                "the server rejected this node's connection",
            ));
        }
        clean.clear();
        read.reserve(READ_BYTES);
        if last_bytes < READ_BYTES / 2 {
            let gathers_for = *servers.gathers_for.lock();
            sleep_until(last_read + gathers_for).await;
        }
        last_bytes = from.read_buf(&mut read).await?;
        last_read = Instant::now();
        if last_bytes == 0 {
            return Ok(());
        }
    }
}

impl Servers {
    async fn reach(&self) -> Option<ServerConnection> {
        // Servers that refused this node lately are tried last.
        for has_refused in [false, true] {
            let near = self.configured.lock().clone();
            for server in near.iter().chain(self.places.far()) {
                if self.places.refused_lately(server) != has_refused {
                    continue;
                }
                match self.dial(server.clone()).await {
                    Ok(reached) => return Some(reached),
                    Err(error) => tracing::debug!(%error, server = server.host(), "cannot use a NATS server"),
                }
                self.turn(server);
            }
        }
        let others: Vec<_> =
            self.discovered.lock().iter().cloned().map(|server| self.dial(server).boxed()).collect();
        if others.is_empty() || self.ignores_advertised.load(Ordering::Relaxed) {
            return None;
        }
        match select_ok(others).await {
            Ok((reached, _)) => Some(reached),
            Err(error) => {
                tracing::debug!(%error, "none of the NATS servers advertised by other servers is reachable either");
                None
            }
        }
    }

    async fn dial(&self, server: ServerAddr) -> io::Result<ServerConnection> {
        let (stream, greeting, _) = dial(&server, &self.trust).await?;
        Ok((server, stream, greeting))
    }

    /// Resolves once a server of this region answers while another region's is used; otherwise never.
    async fn home_again(&self, used: &ServerAddr) {
        if !self.places.is_far(used) {
            return std::future::pending().await;
        }
        loop {
            sleep(LOOK_FOR_HOME_EVERY).await;
            let near = self.configured.lock().clone();
            for server in near.into_iter().filter(|server| !self.places.refused_lately(server)) {
                if self.dial(server).await.is_ok() {
                    return;
                }
            }
        }
    }

    /// Rotates the server list after `server` failed or its connection ended, so that the next one is tried first.
    fn turn(&self, server: &ServerAddr) {
        let mut configured = self.configured.lock();
        if configured.first() == Some(server) {
            configured.rotate_left(1);
        }
    }

    fn learn(&self, urls: Vec<String>) {
        let mut discovered = self.discovered.lock();
        for server in urls.iter().filter_map(|url| url.parse::<ServerAddr>().ok()) {
            if discovered.len() < DISCOVERED_MAX && !discovered.contains(&server) {
                discovered.push(server);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::dial::tests::dead;

    #[tokio::test]
    async fn other_local_programs_can_consume_only_a_bounded_number_of_file_descriptors() {
        let server = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
        let address = format!("nats://{}", server.local_addr().unwrap()).parse().unwrap();
        let relay = Relay::listen(vec![address], Trust::System).await.unwrap();
        let mut strangers = Vec::new();
        for _ in 0..CONNECTIONS_MAX {
            strangers.push(TcpStream::connect(relay.address).await.unwrap());
        }
        let mut one_more = TcpStream::connect(relay.address).await.unwrap();
        assert_eq!(one_more.read(&mut [0]).await.unwrap_or(0), 0, "closed at once");
        drop(strangers);
        drop(server);
    }

    /// A fake server whose greeting advertises every address of its host, as a clustered server does.
    async fn greets(named: &[SocketAddr]) -> (TcpListener, SocketAddr, String) {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
        let address = listener.local_addr().unwrap();
        let urls: Vec<String> = named.iter().map(|address| format!("\"{address}\"")).collect();
        let info = format!("INFO {{\"version\":\"2.15.1\",\"connect_urls\":[{}]}}\r\n", urls.join(","));
        (listener, address, info)
    }

    #[tokio::test]
    async fn unreachable_addresses_advertised_by_a_cluster_cause_no_delay() {
        let ((dead, _held), (third, third_at, greeting)) = (dead().await, greets(&[]).await);
        let (first, first_at, named) = greets(&[dead, dead, third_at]).await;
        let relay =
            Relay::listen(vec![format!("nats://{first_at}").parse().unwrap()], Trust::System).await.unwrap();
        let mut client = TcpStream::connect(relay.address).await.unwrap();
        let (mut server, _) = first.accept().await.unwrap();
        server.write_all(named.as_bytes()).await.unwrap();
        assert!(client.read(&mut [0; 512]).await.unwrap() > 0);
        // The only configured server stops, and the client reconnects.
        drop((server, first, client));
        let mut client = TcpStream::connect(relay.address).await.unwrap();
        let reached = timeout(DIAL_WITHIN, third.accept()).await.expect("the dead ones are waited for");
        reached.unwrap().0.write_all(greeting.as_bytes()).await.unwrap();
        assert!(client.read(&mut [0; 512]).await.unwrap() > 0);
    }
}
