//! Derives from a seed which terminals are used in each attack, and when the leader is killed.

use super::stage::AGENTS;
use ops_simulation::Chance;

/// How many terminals the guesser owns.
const OWNED_BY_GUESSER: usize = 6;

/// The choices for one run. Terminals are numbered in provisioning order, and the first ones are real agents.
#[derive(Clone, Debug, PartialEq)]
pub struct Roles {
    /// The agent that is copied completely.
    pub copied: usize,
    /// Whether the copy uses the original's NATS user instead of its own.
    pub copy_shares_connection: bool,
    /// The terminal whose OTP record is copied onto another board.
    pub record_of: usize,
    /// The terminal whose heartbeats are captured and replayed.
    pub replayed: usize,
    /// Terminals whose owner uses them to guess codes.
    pub guessers: Vec<usize>,
    /// When the leader is killed, as a fraction of the time in which terminals send heartbeats.
    pub leader_dies_at: f64,
}

impl Roles {
    /// Chooses the roles among `terminals`, at least ten.
    #[must_use]
    pub fn draw(seed: u64, terminals: usize) -> Self {
        let mut chance = Chance::new(seed);
        let crowd = terminals.saturating_sub(AGENTS);
        let owned = OWNED_BY_GUESSER.min(crowd.saturating_sub(1));
        let mut drawn = chance.distinct(1 + owned, crowd).into_iter().map(|index| index + AGENTS);
        Roles {
            copied: chance.index(AGENTS),
            copy_shares_connection: chance.index(2) == 0,
            record_of: chance.index(terminals),
            replayed: drawn.next().unwrap_or(AGENTS),
            guessers: drawn.collect(),
            leader_dies_at: 0.45 + 0.15 * chance.below(1_000) as f64 / 1e3,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_victim_of_a_replay_is_legitimate_and_not_a_real_agent() {
        for seed in 0..200 {
            let roles = Roles::draw(seed, 10 + seed as usize);
            assert!(!roles.guessers.contains(&roles.replayed) && roles.replayed >= AGENTS, "{roles:?}");
            assert!(roles.copied < AGENTS && roles.record_of < 10 + seed as usize, "{roles:?}");
            assert!(!roles.guessers.is_empty() && (0.4..0.65).contains(&roles.leader_dies_at), "{roles:?}");
        }
    }

    #[test]
    fn seeds_differ_in_who_is_copied_and_how() {
        let casts: Vec<_> = (0..64).map(|seed| Roles::draw(seed, 200)).collect();
        assert!((0..AGENTS).all(|agent| casts.iter().any(|roles| roles.copied == agent)));
        assert!([true, false].iter().all(|shares| casts.iter().any(|c| c.copy_shares_connection == *shares)));
        assert_eq!(casts[7], Roles::draw(7, 200));
    }
}
