//! A connection limit that always accepts a new connection, evicting an older one when all slots are taken. There is no
//! queue, because a connection flood would fill it and make every client wait.
//!
//! - An address that has used up its share loses one of its own connections. Otherwise the address with the most
//!   connections loses one.
//! - A rank that the caller supplies determines which of that address's connections is closed.

use std::collections::HashMap;
use std::hash::Hash;
use std::net::{IpAddr, Ipv6Addr};

#[derive(Clone, Copy, Debug)]
pub(crate) struct Bounds {
    pub all: usize,
    /// The maximum number of connections from one address.
    pub share: usize,
}

pub(crate) struct ConnectionLimiter<K, T> {
    bounds: Bounds,
    /// Ordered by arrival.
    present: Vec<OpenConnection<K, T>>,
    next: u64,
}

struct OpenConnection<K, T> {
    number: u64,
    name: K,
    who: T,
}

impl<K: Copy + Eq + Hash, T> ConnectionLimiter<K, T> {
    pub fn new(bounds: Bounds) -> Self {
        ConnectionLimiter { bounds, present: Vec::new(), next: 0 }
    }

    /// Returns the connection, if any, that must be closed to make room for another one from `name`. It picks the
    /// lowest rank, and the oldest among equal ranks.
    pub fn make_room<R: Ord>(&mut self, name: K, rank: impl Fn(&T) -> R) -> Option<T> {
        let mut held = HashMap::<K, usize>::new();
        for present in &self.present {
            *held.entry(present.name).or_default() += 1;
        }
        let most = held.values().copied().max().unwrap_or(0);
        let fills_its_share = held.get(&name).is_some_and(|own| *own >= self.bounds.share);
        let is_full = self.present.len() >= self.bounds.all;
        let gives_way = |of: &K| match fills_its_share {
            true => *of == name,
            false => is_full && held.get(of) == Some(&most),
        };
        let those = self.present.iter().enumerate().filter(|(_, present)| gives_way(&present.name));
        let (at, _) = those.min_by_key(|(_, present)| rank(&present.who))?;
        Some(self.present.remove(at).who)
    }

    /// Adds a connection. `who` receives the number with which the connection is later removed.
    pub fn enter(&mut self, name: K, who: impl FnOnce(u64) -> T) {
        let number = self.next;
        self.next += 1;
        self.present.push(OpenConnection { number, name, who: who(number) });
    }

    pub fn leave(&mut self, number: u64) {
        self.present.retain(|present| present.number != number);
    }

    #[cfg(test)]
    pub fn names(&self) -> impl Iterator<Item = K> + '_ {
        self.present.iter().map(|present| present.name)
    }
}

/// Returns the key under which an address is counted. An IPv6 address counts as its /64 network, since one host can use
/// all 2^64 addresses in it.
pub(crate) fn network_of(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        v4 @ IpAddr::V4(_) => v4,
        IpAddr::V6(v6) => IpAddr::V6(Ipv6Addr::from_bits(v6.to_bits() & !u128::from(u64::MAX))),
    }
}
