//! Detects that a connection cannot continue, because the terminal has moved to another address. The kernel would keep
//! sending from the old one until the connection times out.

use fileio::local_address::is_local;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::time::Duration;
use tokio::net::TcpStream;

const CHECK_EVERY: Duration = Duration::from_secs(1);

/// The two ends of a connection.
#[derive(Clone, Copy)]
pub(crate) struct Route {
    local: SocketAddr,
    peer: SocketAddr,
}

impl Route {
    pub(crate) fn of(stream: &TcpStream) -> io::Result<Self> {
        Ok(Route { local: stream.local_addr()?, peer: stream.peer_addr()? })
    }

    /// Resolves once the local address is gone and another one has a route to the peer. Without such a route, the old address
    /// may still return, and the connection with it.
    pub(crate) async fn replaced(self) {
        loop {
            tokio::time::sleep(CHECK_EVERY).await;
            if !is_local(self.local) && self.has_route() {
                return;
            }
        }
    }

    /// Connecting a UDP socket sends nothing.
    fn has_route(self) -> bool {
        let any = if self.peer.is_ipv4() {
            IpAddr::from(Ipv4Addr::UNSPECIFIED)
        } else {
            Ipv6Addr::UNSPECIFIED.into()
        };
        let source =
            UdpSocket::bind((any, 0)).and_then(|socket| socket.connect(self.peer).and(socket.local_addr()));
        source.is_ok_and(|source| !source.ip().is_unspecified() && !source.ip().is_loopback())
    }
}
