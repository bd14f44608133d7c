//! Orders peers for history requests, so that peers suspected of sending bad entries are asked last.
//!
//! Verification usually fails for the fetched history as a whole, so every peer that supplied part of it is a suspect.
//! Each suspect's count is incremented, and the peer with the lowest count is asked first. A faulty peer is therefore
//! eventually either the only source or not used at all. No peer is excluded, since a suspect may have the only copy of
//! an entry.

use crate::peers::PeerAddress;
use events::ids::NodeId;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The pause before a history is fetched for the third time; it doubles each time after that.
const REST_MIN: Duration = Duration::from_secs(30);
const REST_MAX: Duration = Duration::from_hours(1);

#[derive(Debug, Default)]
pub(super) struct PeerRanking {
    /// How many times each peer contributed to a history that failed verification.
    times: BTreeMap<NodeId, u32>,
    /// The peers that supplied the unverified entries on this disk.
    gave: BTreeSet<NodeId>,
    /// Failed verifications since the last successful one.
    in_a_row: u32,
}

impl PeerRanking {
    /// Sorts peers, least suspected first.
    pub fn order<'a>(&self, peers: impl IntoIterator<Item = &'a PeerAddress>) -> Vec<&'a PeerAddress> {
        let mut ordered: Vec<_> = peers.into_iter().collect();
        ordered.sort_by_key(|peer| self.times.get(&peer.node).copied().unwrap_or(0));
        ordered
    }

    pub fn gave(&mut self, peer: NodeId) {
        self.gave.insert(peer);
    }

    /// Records that this peer's entries are definitely invalid. Returns whether earlier entries from it are on this
    /// disk.
    pub fn refuse(&mut self, peer: NodeId) -> bool {
        *self.times.entry(peer).or_default() += 1;
        self.gave.contains(&peer)
    }

    /// Records that the fetched history failed verification. Returns the peers that supplied it, as far as this process
    /// knows.
    pub fn doubt(&mut self) -> Vec<NodeId> {
        self.in_a_row += 1;
        let gave = std::mem::take(&mut self.gave);
        for peer in &gave {
            *self.times.entry(*peer).or_default() += 1;
        }
        gave.into_iter().collect()
    }

    /// Records that the fetched history was verified.
    pub fn settle(&mut self) {
        self.gave.clear();
        self.in_a_row = 0;
    }

    /// Whether the last verification failed.
    pub fn are_open(&self) -> bool {
        self.in_a_row > 0
    }

    /// The backoff before history is fetched again. There is none after the first failure, since the retry uses another
    /// peer.
    pub fn rest(&self) -> Duration {
        match self.in_a_row {
            0 | 1 => Duration::ZERO,
            more => REST_MIN.saturating_mul(1 << (more - 2).min(16)).min(REST_MAX),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn order(ranking: &PeerRanking) -> Vec<NodeId> {
        let peers = [1, 2, 3].map(|node| PeerAddress { node, address: String::new() });
        ranking.order(&peers).into_iter().map(|peer| peer.node).collect()
    }

    #[test]
    fn peers_that_sent_false_history_are_asked_last_and_the_faulty_one_is_identified() {
        let mut ranking = PeerRanking::default();
        assert_eq!(order(&ranking), [1, 2, 3]);
        ranking.gave(1);
        ranking.gave(2);
        assert_eq!(ranking.doubt(), [1, 2]);
        assert_eq!(order(&ranking), [3, 1, 2]);
        // Peer 3 does not have it, so the faulty peer 1 supplies all of it.
        ranking.gave(1);
        ranking.doubt();
        assert_eq!(order(&ranking), [3, 2, 1]);
        assert!(ranking.doubt().is_empty(), "each history is told once");
    }

    #[test]
    fn a_peer_with_false_entries_is_asked_last_and_its_earlier_entries_are_reported() {
        let mut ranking = PeerRanking::default();
        assert!(!ranking.refuse(1));
        assert_eq!(order(&ranking), [2, 3, 1]);
        ranking.gave(2);
        assert!(ranking.refuse(2));
        assert_eq!(order(&ranking), [3, 1, 2]);
    }

    #[test]
    fn the_first_false_response_switches_peers_immediately_and_later_ones_back_off() {
        let mut ranking = PeerRanking::default();
        let mut rests = vec![ranking.rest().as_secs()];
        for _ in 0..12 {
            ranking.doubt();
            rests.push(ranking.rest().as_secs());
        }
        assert_eq!(rests, [0, 0, 30, 60, 120, 240, 480, 960, 1920, 3600, 3600, 3600, 3600]);
        ranking.settle();
        assert_eq!(ranking.rest(), Duration::ZERO);
    }
}
