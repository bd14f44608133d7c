//! Finds free loopback ports, for processes that must know each other's ports before they start.

use anyhow::Result;
use nodes_common::entropy::{Entropy, OsEntropy};
use parking_lot::Mutex;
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
    let all = PORTS.len() as u64;
    // Starts at a random port, so that processes that search at the same time find different ones.
    let first = OsEntropy.number() % all;
    let tried = (0..all).map(|next| PORTS.start + ((first + next) % all) as u16);
    let tried = tried.map(|port| SocketAddr::from((Ipv4Addr::LOCALHOST, port)));
    let (addresses, sockets): (Vec<_>, Vec<_>) =
        tried.filter_map(|address| Some((address, reserve(address)?))).take(count).unzip();
    anyhow::ensure!(addresses.len() == count, "cannot find {count} free ports on 127.0.0.1 in {PORTS:?}");
    let mut reservations = RESERVATIONS.lock();
    reservations.extend(sockets);
    let excess = reservations.len().saturating_sub(RESERVATIONS_MAX);
    reservations.drain(..excess);
    Ok(addresses)
}

fn reserve(address: SocketAddr) -> Option<UdpSocket> {
    UdpSocket::bind(address).ok().filter(|_| TcpListener::bind(address).is_ok())
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    #[test]
    fn ports_are_distinct_and_stay_reserved() {
        let ports: BTreeSet<_> = super::free(16).unwrap().into_iter().collect();
        assert_eq!(ports.len(), 16);
        assert!(ports.into_iter().all(|port| super::reserve(port).is_none()));
    }
}
