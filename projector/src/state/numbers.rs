//! Remembers which heartbeat bodies of a device were counted, by boot and number, over all its epochs (protocol.md
//! rule 8).
//!
//! An unanswered body may be resent from the spool under another epoch. Rows contain no body number, but body numbers
//! and sequence numbers increase together within an epoch, so one event determines the numbers of all rows.
//!
//! Invariants: there are at most [`BOOTS_KEPT`] boots, in ascending order, each with at most [`RANGES_KEPT`] ascending,
//! separate ranges. Forgotten numbers are treated as counted, so the count may be too low, but no body counts twice.

use super::inline_list::InlineList;
use events::ids::Sequence;
use serde::{Deserialize, Serialize};
use std::num::NonZero;

/// The number of boots whose body numbers are kept: the current one and three offline or older ones.
pub(crate) const BOOTS_KEPT: usize = 4;
/// The number of ranges kept per boot. Each gap between ranges is an outage whose bodies are still missing, and a
/// legitimate device has few.
pub(crate) const RANGES_KEPT: usize = 8;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Numbers {
    boots: InlineList<Boot, 1>,
    /// The last heartbeat of the current epoch that came as an event; later rows are numbered from it.
    last_event: Option<NumberedHeartbeat>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Boot {
    count: u32,
    /// First and last number.
    ranges: InlineList<(u32, u32), 1>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct NumberedHeartbeat {
    /// Sequences are never 0, so the `Option` around this needs no extra byte.
    sequence: NonZero<u32>,
    number: u32,
}

impl Numbers {
    /// Starts a new boot. If its boot count is not above the known ones, the device lost the count in its flash, and
    /// numbering starts over.
    pub(crate) fn begin_boot(&mut self, boot: u32) {
        if self.boots.iter().any(|kept| kept.count >= boot) {
            self.boots.change(|boots| boots.retain(|kept| kept.count < boot));
        }
    }

    /// Ends the epoch of `boot`. `highest` is its highest sequence number.
    pub(crate) fn end_epoch(&mut self, boot: u32, highest: Sequence) {
        self.count_rows(boot, highest);
        self.last_event = None;
    }

    /// Records body `number`, which was sent directly under `sequence`; `highest` was the highest sequence before.
    /// True if it is new.
    pub(crate) fn take_direct(
        &mut self,
        boot: u32,
        sequence: Sequence,
        number: u32,
        highest: Sequence,
    ) -> bool {
        self.count_rows(boot, highest);
        if let Some(sequence) = NonZero::new(sequence.0)
            && self.last_event.is_none_or(|last_event| last_event.sequence < sequence)
        {
            self.last_event = Some(NumberedHeartbeat { sequence, number });
        }
        self.take(boot, number)
    }

    /// Records body `number` of `boot`. True if it is new.
    pub(crate) fn take(&mut self, boot: u32, number: u32) -> bool {
        let Some(boot) = self.boot(boot) else { return false };
        let known = boot.ranges.iter().any(|&(first, last)| (first..=last).contains(&number));
        if !known {
            boot.add(number, number);
        }
        !known
    }

    fn count_rows(&mut self, boot: u32, highest: Sequence) {
        let Some(last_event) = &mut self.last_event else { return };
        let rows = NonZero::new(highest.0).filter(|highest| *highest > last_event.sequence);
        let Some((sequence, rows)) = rows.map(|highest| (highest, highest.get() - last_event.sequence.get()))
        else {
            return;
        };
        let first = last_event.number.saturating_add(1);
        let last = last_event.number.saturating_add(rows);
        *last_event = NumberedHeartbeat { sequence, number: last };
        if let Some(boot) = self.boot(boot) {
            boot.add(first, last);
        }
    }

    /// None for a boot that is older than the kept ones.
    fn boot(&mut self, count: u32) -> Option<&mut Boot> {
        let at = match self.boots.binary_search_by_key(&count, |boot| boot.count) {
            Ok(at) => at,
            Err(0) if self.boots.len() == BOOTS_KEPT => return None,
            Err(at) if self.boots.len() == BOOTS_KEPT => {
                // The oldest is replaced in place, since this happens at every boot of every device.
                self.boots[..at].rotate_left(1);
                self.boots[at - 1] = Boot { count, ranges: InlineList::default() };
                at - 1
            }
            Err(at) => self.boots.change(|boots| {
                boots.insert(at, Boot { count, ranges: InlineList::default() });
                at
            }),
        };
        self.boots.get_mut(at)
    }

    /// Whether the invariants at the top of this file hold.
    pub(crate) fn is_sound(&self) -> bool {
        let boots_ascend = self.boots.windows(2).all(|two| two[0].count < two[1].count);
        let few = self.boots.len() <= BOOTS_KEPT;
        few && boots_ascend && self.boots.iter().all(Boot::is_sound)
    }
}

impl Boot {
    fn add(&mut self, mut first: u32, mut last: u32) {
        let (before, after) = (first, last);
        let touches =
            |&(from, to): &(u32, u32)| from <= after.saturating_add(1) && before <= to.saturating_add(1);
        if let [only] = &mut self.ranges[..]
            && touches(only)
        {
            *only = (first.min(only.0), last.max(only.1));
            return;
        }
        self.ranges.change(|ranges| {
            ranges.retain(|range| {
                let meets = touches(range);
                if meets {
                    (first, last) = (first.min(range.0), last.max(range.1));
                }
                !meets
            });
            let at = ranges.partition_point(|range| range.0 < first);
            ranges.insert(at, (first, last));
            if ranges.len() > RANGES_KEPT {
                // Merge the two lowest ranges, so that the bodies between them are treated as counted.
                let (from, _) = ranges.remove(0);
                ranges[0].0 = from;
            }
        });
    }

    fn is_sound(&self) -> bool {
        let apart = self.ranges.windows(2).all(|two| two[0].1.saturating_add(1) < two[1].0);
        self.ranges.len() <= RANGES_KEPT && apart && self.ranges.iter().all(|range| range.0 <= range.1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::collections::BTreeSet;

    #[test]
    fn a_body_counts_once_whether_it_arrives_directly_as_a_row_or_from_the_spool() {
        let mut numbers = Numbers::default();
        numbers.begin_boot(3);
        assert!(numbers.take_direct(3, Sequence(1), 1, Sequence(0)));
        // Rows 2 to 9 arrived, then the epoch ended.
        numbers.end_epoch(3, Sequence(9));
        assert!(!numbers.take(3, 9), "the row that was not answered comes from the spool");
        assert!(numbers.take(3, 10) && !numbers.take(3, 10));
        assert!(numbers.take_direct(3, Sequence(1), 12, Sequence(0)), "another epoch of the same boot");
        assert!(numbers.take(3, 11));
    }

    #[test]
    fn four_boots_are_tracked_and_older_ones_are_not_counted() {
        let mut numbers = Numbers::default();
        for boot in [9, 8, 7, 6] {
            assert!(numbers.take(boot, 1));
        }
        assert!(!numbers.take(5, 1));
        assert!(numbers.take(10, 1), "a newer one takes the place of the oldest");
        assert!(!numbers.take(6, 2) && numbers.take(7, 2));
    }

    #[test]
    fn tracking_restarts_when_flash_loses_its_boot_count() {
        let mut numbers = Numbers::default();
        for boot in 1..=4 {
            assert!(numbers.take(boot, 1));
        }
        numbers.begin_boot(3);
        assert!(!numbers.take(2, 1));
        assert!(numbers.take(3, 1) && numbers.take(4, 1));
    }

    proptest! {
        #[test]
        fn no_body_counts_twice_and_every_body_that_fits_counts_once(
            taken in prop::collection::vec((0u32..6, prop_oneof![0u32..40, any::<u32>()]), 0..300),
        ) {
            let (mut numbers, mut counted) = (Numbers::default(), BTreeSet::new());
            for (boot, number) in taken {
                if numbers.take(boot, number) {
                    prop_assert!(counted.insert((boot, number)), "{} of boot {} counted twice", number, boot);
                }
                prop_assert!(numbers.is_sound());
            }
        }

        #[test]
        fn a_spool_sent_newest_first_in_parts_is_fully_counted(parts in prop::collection::vec(1u32..33, 1..32)) {
            let mut numbers = Numbers::default();
            let mut number: u32 = parts.iter().sum();
            for part in parts {
                for body in 0..part {
                    prop_assert!(numbers.take(1, number - part + 1 + body));
                }
                number -= part;
            }
        }
    }
}
