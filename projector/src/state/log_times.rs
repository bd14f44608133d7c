//! Maps past log indices to times, in bounded space. A flag refers to its evidence by log index, and reports need the
//! time.
//!
//! Invariant: an entry is newer than the last mark before it by at most one second plus 1/32 of its age.

use events::ids::LogIndex;
use events::time::Timestamp;
use serde::{Deserialize, Serialize};

const MARK_EVERY_MILLIS: u64 = 1_000;
/// The largest allowed gap between two marks is their age divided by this.
const AGE_PARTS: u64 = 32;
/// Marks are thinned out when there are this many. Fewer than this remain afterward, even after a hundred years.
const MARKS_MAX: usize = 1_536;

/// Ascending.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LogTimes(Vec<(LogIndex, Timestamp)>);

impl LogTimes {
    /// Records the next entry.
    pub(crate) fn note(&mut self, index: LogIndex, now: Timestamp) {
        if self.0.last().is_some_and(|(_, last)| now.millis_since(*last) < MARK_EVERY_MILLIS) {
            return;
        }
        self.0.push((index, now));
        if self.0.len() < MARKS_MAX {
            return;
        }
        for mark in std::mem::take(&mut self.0) {
            if let [.., (_, before), _] = self.0[..]
                && mark.1.millis_since(before) <= now.millis_since(mark.1) / AGE_PARTS
            {
                self.0.pop();
            }
            self.0.push(mark);
        }
    }

    /// The last marked entry up to this time, or 0.
    pub(crate) fn last_until(&self, time: Timestamp) -> LogIndex {
        self.0.iter().rfind(|(_, marked)| *marked <= time).map_or(0, |(index, _)| *index)
    }

    /// None for an entry before the first mark.
    pub(crate) fn of(&self, index: LogIndex) -> Option<Timestamp> {
        let after = self.0.partition_point(|(marked, _)| *marked <= index);
        self.0.get(after.checked_sub(1)?).map(|(_, time)| *time)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_error_is_a_small_part_of_an_entrys_age_and_the_marks_stay_few() {
        // Years at first, then ever shorter steps down to 300 ms.
        let (mut times, mut stamps, mut now) = (LogTimes::default(), Vec::new(), 0);
        for index in 1..=30_000 {
            now += 300 + (1 << ((30_000 - index).min(28_000) / 1_000));
            stamps.push((index, now));
            times.note(index, Timestamp::from_millis(now));
            assert!(times.0.len() < MARKS_MAX);
        }
        for (index, stamp) in stamps {
            let error = stamp - times.of(index).unwrap().as_millis();
            assert!(error <= MARK_EVERY_MILLIS + (now - stamp) / AGE_PARTS, "{index}: {error}");
        }
        assert_eq!(times.of(0), None);
    }
}
