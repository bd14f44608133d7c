//! Tells whether an address belongs to this machine.
//!
//! Binding alone does not tell, because `ip_nonlocal_bind` lets a socket bind to any address. Listing the interfaces needs
//! netlink, which the agent's sandbox forbids. So this asks the kernel for a route from the address to itself.

use std::net::{Ipv6Addr, SocketAddr, ToSocketAddrs as _, UdpSocket};

/// Connecting a UDP socket sends nothing, so any port will do.
const DISCARD_PORT: u16 = 9;

/// Whether a host name, an IPv4 address or a bracketed IPv6 address resolves to an address of this machine.
#[must_use]
pub fn is_local_host(host: &str) -> bool {
    format!("{host}:0").to_socket_addrs().is_ok_and(|mut addresses| addresses.any(is_local))
}

/// Ignores the port.
#[must_use]
pub fn is_local(mut address: SocketAddr) -> bool {
    address.set_ip(address.ip().to_canonical());
    address.set_port(DISCARD_PORT);
    let source = match address {
        // IPv4 has no route from a foreign source. Left to choose, it would prefer the interface's primary address.
        SocketAddr::V4(_) => SocketAddr::new(address.ip(), 0),
        // IPv6 routes from any source, but chooses the destination itself if that is local (RFC 6724, section 5, rule 1).
        SocketAddr::V6(_) => SocketAddr::new(Ipv6Addr::UNSPECIFIED.into(), 0),
    };
    let chosen = UdpSocket::bind(source).and_then(|socket| socket.connect(address).and(socket.local_addr()));
    chosen.is_ok_and(|chosen| chosen.ip() == address.ip())
}
