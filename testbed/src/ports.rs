//! Finds free loopback ports, for processes that must know each other's ports before they start.

use anyhow::{Context, Result};
use nodes_common::entropy::{Entropy, OsEntropy};
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::ops::Range;

/// Below the ephemeral port range, because an outgoing connection could take a port before the child listens on it.
const PORTS: Range<u16> = 20_000..32_000;

/// Returns `count` distinct ports on 127.0.0.1 that are currently free. If another program takes one first, the child
/// exits with an error.
pub fn free(count: usize) -> Result<Vec<SocketAddr>> {
    let all = PORTS.len() as u64;
    // Starts at a random port, so that processes that search at the same time find different ones.
    let first = OsEntropy.number() % all;
    let tried = (0..all).map(|next| PORTS.start + ((first + next) % all) as u16);
    // All ports are bound at the same time, so that none appears twice.
    let held: Vec<_> =
        tried.filter_map(|port| TcpListener::bind((Ipv4Addr::LOCALHOST, port)).ok()).take(count).collect();
    anyhow::ensure!(held.len() == count, "cannot find {count} free ports on 127.0.0.1 in {PORTS:?}");
    held.iter().map(|listener| listener.local_addr().context("reading a free port")).collect()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    #[test]
    fn ports_are_distinct() {
        let ports: BTreeSet<_> = super::free(16).unwrap().into_iter().collect();
        assert_eq!(ports.len(), 16);
    }
}
