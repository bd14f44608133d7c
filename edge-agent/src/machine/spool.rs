//! The spool: a bounded buffer of heartbeats that could not be sent. Later heartbeats carry the stored ones.
//!
//! ```text
//!  no usable epoch ─▶ create one per interval ─▶ spool (oldest first) ─▶ the next heartbeat carries the newest 32
//!                                                  │ full                 └─ its verdict deletes them here
//!                                                  └─▶ drop the oldest one without new evidence
//! ```
//!
//! Invariants:
//! - Boot count and number identify a body permanently. A body is never created twice, so the cluster counts it once.
//! - In each run of bodies with the same evidence, the first is dropped only after all bodies without new evidence.

use events::limits::{SPOOL_BODIES_MAX, SPOOLED_BODIES_MAX};
use events::vocabulary::heartbeat::{SpooledBody, condition};
use serde::{Deserialize, Serialize};

/// The condition bits that count as evidence. They must not be lost when the oldest heartbeats are dropped.
pub(super) const EVIDENCE: u8 = condition::RESTRICTED | condition::CLOCK_ROLLBACK;

/// The part that is stored on flash.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Spool {
    /// Oldest first.
    bodies: Vec<SpooledBody>,
    /// Some bodies were dropped, and no verdict has acknowledged that yet.
    pub dropped: bool,
    /// The interval that was granted last, in milliseconds. An offline boot uses it. 0 before the first grant.
    pub interval_millis: u64,
}

impl Spool {
    /// The most bytes that a body takes on flash.
    pub const BODY_BYTES_MAX: usize = 4 * 5 + 10 + 1;

    pub fn len(&self) -> usize {
        self.bodies.len()
    }

    pub fn is_empty(&self) -> bool {
        self.bodies.is_empty()
    }

    /// Stores `body`, keeping at most `bodies_max` bodies in total.
    pub fn keep(&mut self, body: SpooledBody, bodies_max: usize) {
        self.bodies.push(body);
        while self.bodies.len() > bodies_max.min(SPOOL_BODIES_MAX) {
            self.bodies.remove(self.least());
            self.dropped = true;
        }
    }

    /// The newest bodies, newest first: as many as one heartbeat may contain.
    pub fn newest(&self) -> Vec<SpooledBody> {
        self.bodies.iter().rev().take(SPOOLED_BODIES_MAX).copied().collect()
    }

    /// Deletes these, because the cluster has them.
    pub fn forget(&mut self, brought: &[SpooledBody]) {
        self.bodies.retain(|body| !brought.contains(body));
    }

    /// The index of the body to drop. The first choice is the oldest body that has no evidence, or no evidence beyond
    /// that of its predecessor. Otherwise, it is the oldest body whose evidence a later one also has.
    fn least(&self) -> usize {
        let evidence = |at: usize| self.bodies.get(at).map_or(0, |body| body.condition & EVIDENCE);
        let begins = |at: usize| at == 0 || evidence(at) & !evidence(at - 1) != 0;
        let told_later =
            |at: usize| (at + 1..self.bodies.len()).any(|later| evidence(at) & !evidence(later) == 0);
        let mut all = 0..self.bodies.len();
        let plain = all.clone().find(|&at| evidence(at) == 0 || !begins(at));
        plain.or_else(|| all.find(|&at| told_later(at))).unwrap_or(0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use events::time::Timestamp;
    use proptest::prelude::*;

    fn body(number: u32, condition: u8) -> SpooledBody {
        let made = Timestamp::from_millis(u64::from(number));
        SpooledBody { boot_count: 1, number, uptime_seconds: 0, firmware: 1, made, condition }
    }

    fn numbers(spool: &Spool) -> Vec<u32> {
        spool.bodies.iter().map(|body| body.number).collect()
    }

    #[test]
    fn the_oldest_entries_are_evicted_first_and_evictions_are_reported() {
        let mut spool = Spool::default();
        (1..=4).for_each(|number| spool.keep(body(number, 0), 4));
        assert!(!spool.dropped);
        (5..=6).for_each(|number| spool.keep(body(number, 0), 4));
        assert_eq!((numbers(&spool), spool.dropped), (vec![3, 4, 5, 6], true));
    }

    #[test]
    fn the_first_entry_with_evidence_outlasts_routine_entries() {
        let mut spool = Spool::default();
        spool.keep(body(1, 0), 4);
        (2..=5).for_each(|number| spool.keep(body(number, condition::CLOCK_ROLLBACK), 4));
        (6..=50).for_each(|number| spool.keep(body(number, 0), 4));
        assert_eq!(numbers(&spool), [2, 48, 49, 50]);
    }

    #[test]
    fn a_heartbeat_carries_the_newest_entries_which_stay_spooled_until_removed() {
        let mut spool = Spool::default();
        (1..=40).for_each(|number| spool.keep(body(number, 0), 64));
        let brought = spool.newest();
        assert_eq!((brought.len(), brought[0].number, brought[31].number), (32, 40, 9));
        assert_eq!(spool.len(), 40);
        spool.keep(body(41, 0), 64);
        spool.forget(&brought);
        assert_eq!(numbers(&spool), [1, 2, 3, 4, 5, 6, 7, 8, 41]);
    }

    proptest! {
        #[test]
        fn a_flood_of_evidence_neither_exceeds_the_limit_nor_evicts_a_kind_of_evidence(
            conditions in prop::collection::vec(0u8..8, 0..200), bodies_max in 4usize..20,
        ) {
            let (mut spool, mut told) = (Spool::default(), 0);
            for (number, condition) in conditions.into_iter().enumerate() {
                told |= condition & EVIDENCE;
                spool.keep(body(number as u32, condition), bodies_max);
                prop_assert!(spool.len() <= bodies_max);
            }
            let kept = spool.bodies.iter().fold(0, |kept, body| kept | body.condition & EVIDENCE);
            prop_assert_eq!(kept, told);
        }

        #[test]
        fn a_spooled_body_fits_its_size_limit(
            boot_count: u32, number: u32, uptime_seconds: u32, firmware: u32, made: u64, condition: u8,
        ) {
            let made = Timestamp::from_millis(made);
            let body = SpooledBody { boot_count, number, uptime_seconds, firmware, made, condition };
            prop_assert!(postcard::to_vec(&body).unwrap().len() <= Spool::BODY_BYTES_MAX);
        }
    }
}
