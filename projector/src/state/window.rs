//! The anti-replay window of one epoch (after RFC 6479), with content digests of the last eight sequences.
//!
//! Invariants: bit 0 of `seen` is `highest`, bit *n* is `highest - n`; an empty window has `highest` 0 and no bits; the
//! digest of a seen sequence among the last eight is stored at `sequence % 8`; `acked < highest` unless both are 0.

use events::ids::Sequence;
use events::limits::{CONTENT_DIGESTS_MAX, WINDOW_WIDTH};
use serde::{Deserialize, Serialize};

const _: () = assert!(WINDOW_WIDTH == u64::BITS, "the window is one word");

/// Which sequences arrived, up to which they were answered, and digests of the last ones.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Window {
    seen: u64,
    highest: Sequence,
    acked: Sequence,
    digests: [u32; CONTENT_DIGESTS_MAX],
}

/// The result of checking a sequence and its content.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SequenceStatus {
    /// Not received before.
    New,
    /// Received before with the same content, and not known to be answered: a retry.
    Repeated,
    /// Received before with the same content, and answered: a replay.
    Answered,
    /// Received before with different content.
    Contradicted,
    /// Answered so long ago that its content was forgotten. Its terminal never sends it again.
    AnsweredLongAgo,
    /// Too old to compare, and not known to be answered. Sequence 0 is never sent.
    TooOld,
}

impl Window {
    /// Classifies a sequence number without changing the window.
    pub(crate) fn place(&self, sequence: Sequence, digest: u32) -> SequenceStatus {
        if sequence > self.highest {
            return SequenceStatus::New;
        }
        let age = self.highest.0 - sequence.0;
        let forgotten = match (1..=self.acked.0).contains(&sequence.0) {
            true => SequenceStatus::AnsweredLongAgo,
            false => SequenceStatus::TooOld,
        };
        if sequence == Sequence::NONE || age >= WINDOW_WIDTH {
            return forgotten;
        }
        if self.seen >> age & 1 == 0 {
            return SequenceStatus::New;
        }
        if age as usize >= CONTENT_DIGESTS_MAX {
            return forgotten;
        }
        match (self.digests[Self::home(sequence)] == digest, sequence > self.acked) {
            (true, true) => SequenceStatus::Repeated,
            (true, false) => SequenceStatus::Answered,
            (false, _) => SequenceStatus::Contradicted,
        }
    }

    /// Records a sequence number if it is [`SequenceStatus::New`]. Its tag must have been verified. `acked` applies
    /// only below that sequence number.
    pub(crate) fn accept(&mut self, sequence: Sequence, digest: u32, acked: Sequence) -> SequenceStatus {
        if self.advance(sequence, digest, acked) {
            return SequenceStatus::New;
        }
        let place = self.place(sequence, digest);
        if place == SequenceStatus::New {
            self.seen |= 1 << (self.highest.0 - sequence.0);
            if ((self.highest.0 - sequence.0) as usize) < CONTENT_DIGESTS_MAX {
                self.digests[Self::home(sequence)] = digest;
            }
            self.acked = self.acked.max(acked.min(sequence - 1));
        }
        place
    }

    /// Records a sequence number above all earlier ones, which is the usual case. Otherwise returns false and changes
    /// nothing. `acked` applies only below that sequence number.
    #[inline]
    pub(crate) fn advance(&mut self, sequence: Sequence, digest: u32, acked: Sequence) -> bool {
        if sequence <= self.highest {
            return false;
        }
        self.seen = self.seen.checked_shl(sequence.0 - self.highest.0).unwrap_or(0) | 1;
        self.highest = sequence;
        self.digests[Self::home(sequence)] = digest;
        self.acked = self.acked.max(acked.min(sequence - 1));
        true
    }

    /// The highest sequence heard; 0 before the first.
    pub(crate) fn highest(&self) -> Sequence {
        self.highest
    }

    /// Reads a byte that a heartbeat will change, to prefetch it.
    #[inline]
    pub(crate) fn touch(&self) -> u8 {
        self.digests[0] as u8
    }

    /// Whether the invariants at the top of this file hold.
    pub(crate) fn is_sound(&self) -> bool {
        let never_heard = self.highest == Sequence::NONE;
        let counts = if never_heard { self.seen == 0 } else { self.seen & 1 == 1 };
        let below_one = self.highest.0 < WINDOW_WIDTH && !never_heard && self.seen >> self.highest.0 != 0;
        counts && !below_one && (self.acked < self.highest || self.acked == Sequence::NONE)
    }

    fn home(sequence: Sequence) -> usize {
        sequence.0 as usize % CONTENT_DIGESTS_MAX
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::collections::BTreeMap;

    /// A simple model of the window that remembers everything.
    #[derive(Default)]
    struct Everything {
        heard: BTreeMap<Sequence, u32>,
        acked: Sequence,
    }

    impl Everything {
        fn accept(&mut self, sequence: Sequence, digest: u32, acked: Sequence) -> SequenceStatus {
            let highest = self.heard.last_key_value().map_or(0, |(&sequence, _)| sequence.0);
            let is_answered = sequence > Sequence(0) && sequence <= self.acked;
            let forgotten =
                if is_answered { SequenceStatus::AnsweredLongAgo } else { SequenceStatus::TooOld };
            if sequence == Sequence(0) || u64::from(sequence) + 64 <= u64::from(highest) {
                return forgotten;
            }
            let Some(&before) = self.heard.get(&sequence) else {
                self.heard.insert(sequence, digest);
                self.acked = self.acked.max(acked.min(sequence - 1));
                return SequenceStatus::New;
            };
            match u64::from(sequence) + 8 <= u64::from(highest) {
                true => forgotten,
                false if before != digest => SequenceStatus::Contradicted,
                false if sequence > self.acked => SequenceStatus::Repeated,
                false => SequenceStatus::Answered,
            }
        }
    }

    proptest! {
        #[test]
        fn the_window_agrees_with_an_unbounded_reference_model(
            start in prop_oneof![Just(0u32), Just(u32::MAX - 200)],
            heard in prop::collection::vec((0u32..200, 0u32..3, 0u32..200), 0..300),
        ) {
            let (mut window, mut everything) = (Window::default(), Everything::default());
            for (offset, digest, acked) in heard {
                let (sequence, acked) = (start + offset, start + acked);
                prop_assert_eq!(window.place(Sequence(sequence), digest), { window }.accept(Sequence(sequence), digest, Sequence(acked)));
                prop_assert_eq!(
                    window.accept(Sequence(sequence), digest, Sequence(acked)),
                    everything.accept(Sequence(sequence), digest, Sequence(acked))
                );
                prop_assert_eq!(window.acked, everything.acked);
                prop_assert!(window.is_sound());
            }
        }
    }

    #[test]
    fn a_jump_beyond_the_window_forgets_all_that_was_below() {
        let mut window = Window::default();
        assert_eq!(window.accept(Sequence(1), 7, Sequence(0)), SequenceStatus::New);
        assert_eq!(window.accept(Sequence::MAX, 7, Sequence(0)), SequenceStatus::New);
        assert_eq!(window.place(Sequence(1), 7), SequenceStatus::TooOld);
        assert_eq!(window.place(Sequence(u32::MAX - 63), 7), SequenceStatus::New);
    }
}
