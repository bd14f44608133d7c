//! Chooses between this region's NATS servers and those of other regions, and remembers which ones rejected this node.
//!
//! Using another region's server adds latency to every message, and makes the node fail with that region. A node
//! therefore does so only while none of its own region's servers is usable.

use async_nats::ServerAddr;
use parking_lot::Mutex;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::Instant;

/// For this time, a server that refused this node is tried last.
const REFUSED_FOR: Duration = Duration::from_mins(1);

/// The server that carries this node's messages.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UsedServer {
    /// `host:port`.
    pub address: String,
    /// Whether the server is in another region.
    pub is_far: bool,
}

pub(super) struct ServerChoice {
    /// Servers in other regions, nearest first.
    far: Vec<ServerAddr>,
    refused: Mutex<Vec<(ServerAddr, Instant)>>,
    used: watch::Sender<Option<UsedServer>>,
}

impl ServerChoice {
    pub fn new(far: Vec<ServerAddr>) -> ServerChoice {
        ServerChoice { far, refused: Mutex::default(), used: watch::Sender::new(None) }
    }

    pub fn far(&self) -> &[ServerAddr] {
        &self.far
    }

    pub fn is_far(&self, server: &ServerAddr) -> bool {
        self.far.contains(server)
    }

    pub fn note_refusal(&self, server: &ServerAddr) {
        let mut refused = self.refused.lock();
        refused.retain(|(known, _)| known != server);
        refused.push((server.clone(), Instant::now()));
    }

    pub fn refused_lately(&self, server: &ServerAddr) -> bool {
        self.refused.lock().iter().any(|(known, at)| known == server && at.elapsed() < REFUSED_FOR)
    }

    pub fn uses(&self, server: Option<&ServerAddr>) {
        let used = server.map(|server| UsedServer {
            address: format!("{}:{}", server.host(), server.port()),
            is_far: self.is_far(server),
        });
        self.used.send_replace(used);
    }

    pub fn used(&self) -> watch::Receiver<Option<UsedServer>> {
        self.used.subscribe()
    }
}

/// Whether a server's bytes say that it refuses this node's login.
pub(super) fn refuses_login(said: &[u8]) -> bool {
    const REFUSALS: [&[u8]; 3] = [
        b"-ERR 'Authorization Violation'",
        b"-ERR 'Authentication Timeout'",
        b"-ERR 'maximum connections exceeded'",
    ];
    // The server sends a refusal at once and alone, so longer data is not searched.
    said.len() < 1_024
        && REFUSALS.iter().any(|refusal| said.windows(refusal.len()).any(|part| part == *refusal))
}

#[cfg(test)]
mod tests {
    use super::super::Trust;
    use super::super::relay::Relay;
    use super::super::sanitize::Writers;
    use super::*;
    use std::net::{Ipv4Addr, SocketAddr};
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::{TcpListener, TcpStream};
    use tokio::time::timeout;

    const GREETING: &[u8] = b"INFO {\"version\":\"2.15.1\"}\r\n";
    const SOON: Duration = Duration::from_secs(20);

    async fn listener() -> (TcpListener, SocketAddr) {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
        let address = listener.local_addr().unwrap();
        (listener, address)
    }

    async fn relay(home: SocketAddr, far: SocketAddr) -> (Relay, SocketAddr) {
        let url = |address: SocketAddr| vec![format!("nats://{address}").parse().unwrap()];
        let relay = Relay::listen_between(
            &Default::default(),
            url(home),
            url(far),
            Trust::System,
            Writers::Terminals,
        )
        .await
        .unwrap();
        let address = relay.url().trim_start_matches("nats://").parse().unwrap();
        (relay, address)
    }

    /// A client that connects, and the server that accepted it.
    async fn comes(relay: SocketAddr, server: &TcpListener) -> (TcpStream, TcpStream) {
        let mut client = TcpStream::connect(relay).await.unwrap();
        let (mut taken, _) = timeout(SOON, server.accept()).await.expect("this server is not asked").unwrap();
        taken.write_all(GREETING).await.unwrap();
        assert!(client.read(&mut [0; 512]).await.unwrap() > 0);
        (client, taken)
    }

    #[tokio::test]
    async fn a_node_that_is_refused_uses_another_regions_server() {
        let ((home, home_at), (far, far_at)) = (listener().await, listener().await);
        let (relay, address) = relay(home_at, far_at).await;
        let (_client, mut refusing) = comes(address, &home).await;
        refusing.write_all(b"-ERR 'Authorization Violation'\r\n").await.unwrap();
        let (_client, _taken) = comes(address, &far).await;
        assert!(relay.used().borrow().as_ref().unwrap().is_far);
    }

    #[tokio::test]
    async fn a_node_returns_to_its_own_regions_server_once_that_answers_again() {
        let ((home, home_at), (far, far_at)) = (listener().await, listener().await);
        drop(home);
        let (relay, address) = relay(home_at, far_at).await;
        let (mut client, _far) = comes(address, &far).await;
        let home = TcpListener::bind(home_at).await.unwrap();
        // The probe, and the connection after it.
        let (mut looked, _) = timeout(SOON, home.accept()).await.expect("nobody looks for the home").unwrap();
        looked.write_all(GREETING).await.unwrap();
        let ended = timeout(SOON, client.read(&mut [0; 512])).await.expect("it stays abroad");
        assert_eq!(ended.unwrap_or(0), 0);
        let (_client, _home) = comes(address, &home).await;
        assert!(!relay.used().borrow().as_ref().unwrap().is_far);
    }
}
