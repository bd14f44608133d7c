//! Finds free loopback ports, for processes that must know each other's ports before they start.

use anyhow::Result;
use parking_lot::Mutex;
use platform::entropy::{Entropy, OsEntropy};
use std::collections::VecDeque;
use std::net::{Ipv4Addr, SocketAddr, TcpListener, UdpSocket};
use std::ops::Range;

/// Below the ephemeral port range, because an outgoing connection could take a port before the child listens on it.
const PORTS: Range<u16> = 20_000..32_000;
/// How many of its latest ports a process keeps reserved.
const RESERVATIONS_MAX: usize = 128;

/// A bound UDP socket reserves the TCP port of the same number against [`free`] in other processes, until the child
/// listens on it.
static RESERVATIONS: Mutex<VecDeque<UdpSocket>> = Mutex::new(VecDeque::new());

/// Returns `count` distinct ports on 127.0.0.1 that are currently free. If another program takes one first, the child
/// exits with an error.
pub fn free(count: usize) -> Result<Vec<SocketAddr>> {
    free_with_offsets(count, &[])
}

/// As [`free`], for a server that also listens at these distances above its port.
pub fn free_with_offsets(count: usize, offsets: &[u16]) -> Result<Vec<SocketAddr>> {
    let all = PORTS.len() as u64;
    // Starts at a random port, so that processes that search at the same time find different ones.
    let first = OsEntropy.number() % all;
    let tried = (0..all).map(|next| PORTS.start + ((first + next) % all) as u16);
    let reserve_all = |port: u16| {
        [0].iter()
            .chain(offsets)
            .map(|offset| reserve(port.checked_add(*offset)?))
            .collect::<Option<Vec<_>>>()
    };
    let (addresses, sockets): (Vec<_>, Vec<_>) =
        tried.filter_map(|port| Some((loopback(port), reserve_all(port)?))).take(count).unzip();
    anyhow::ensure!(addresses.len() == count, "cannot find {count} free ports on 127.0.0.1 in {PORTS:?}");
    let mut reservations = RESERVATIONS.lock();
    reservations.extend(sockets.into_iter().flatten());
    let excess = reservations.len().saturating_sub(RESERVATIONS_MAX);
    reservations.drain(..excess);
    Ok(addresses)
}

fn loopback(port: u16) -> SocketAddr {
    (Ipv4Addr::LOCALHOST, port).into()
}

fn reserve(port: u16) -> Option<UdpSocket> {
    let socket = UdpSocket::bind(loopback(port)).ok()?;
    (PORTS.contains(&port) && TcpListener::bind(loopback(port)).is_ok()).then_some(socket)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    #[test]
    fn ports_are_distinct_and_stay_reserved() {
        let found = super::free_with_offsets(8, &[3_000]).unwrap();
        let ports: BTreeSet<_> = found.iter().flat_map(|it| [it.port(), it.port() + 3_000]).collect();
        assert_eq!(ports.len(), 16);
        assert!(ports.into_iter().all(|port| super::reserve(port).is_none()));
    }
}
