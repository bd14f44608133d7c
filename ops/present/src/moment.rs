//! A point in the log, given as an index (4711) or a time ([`crate::times`]).

use crate::times::{TimeError, TimeRole, time};
use events::ids::LogIndex;
use events::text::trim;
use events::time::Timestamp;
use nodes_storage::log_reader::HistoryEntry;

/// The end of a replay. The state at a time is the one after the last entry with that time or an earlier one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Moment {
    Index(LogIndex),
    Time(Timestamp),
}

/// The range of a log that a command needs: every entry from `since` on, and the state at `until`.
#[derive(Clone, Copy, Debug)]
pub struct Span {
    pub since: Moment,
    pub until: Moment,
}

impl Span {
    pub const WHOLE: Span = Span { since: Moment::BEGINNING, until: Moment::END };

    /// Only the state at a moment.
    #[must_use]
    pub fn at(until: Moment) -> Span {
        Span { since: Moment::END, until }
    }

    /// Whether a replay can begin with the state after this entry.
    #[must_use]
    pub fn can_begin_after(self, index: LogIndex, stamp: Timestamp) -> bool {
        self.since.is_after(index, stamp) && self.until.covers(index, stamp)
    }
}

/// The error for text that cannot be parsed as a moment.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("expected a log index (4711), or a time: {0}")]
pub struct MomentError(#[from] TimeError);

impl Moment {
    pub const BEGINNING: Moment = Moment::Index(0);
    /// After every entry.
    pub const END: Moment = Moment::Index(LogIndex::MAX);

    /// Parses a moment that the user typed at `now`. `role` determines whether a day means its start or its end.
    pub fn parse(text: &str, now: Timestamp, role: TimeRole) -> Result<Self, MomentError> {
        let plain = trim(text);
        let is_number = plain.bytes().all(|byte| byte.is_ascii_digit());
        match plain.parse() {
            Ok(index) if is_number => Ok(Moment::Index(index)),
            _ => Ok(Moment::Time(time(text, now, role)?)),
        }
    }

    /// Whether `entry` belongs to the log up to this moment, if log time was `stamp` before it.
    #[must_use]
    pub fn includes(self, entry: &HistoryEntry, stamp: Timestamp) -> bool {
        self.covers(entry.entry.at.index, entry.entry.stamp().unwrap_or(stamp).max(stamp))
    }

    /// Whether a replayed entry belongs to the log up to this moment.
    #[must_use]
    pub fn covers(self, index: LogIndex, stamp: Timestamp) -> bool {
        match self {
            Moment::Index(until) => index <= until,
            Moment::Time(until) => stamp <= until,
        }
    }

    /// The last moment before this one.
    #[must_use]
    pub fn previous(self) -> Moment {
        match self {
            Moment::Index(index) => Moment::Index(index.saturating_sub(1)),
            Moment::Time(time) => Moment::Time(Timestamp::from_millis(time.as_millis().saturating_sub(1))),
        }
    }

    /// Whether this moment is after a replayed entry.
    #[must_use]
    pub fn is_after(self, index: LogIndex, stamp: Timestamp) -> bool {
        match self {
            Moment::Index(from) => index < from,
            Moment::Time(from) => stamp < from,
        }
    }
}

impl std::fmt::Display for Moment {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Moment::Index(index) => write!(f, "log index {index}"),
            Moment::Time(time) => write!(f, "{time}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_number_parses_as_a_log_index_and_anything_else_as_a_time() {
        let now = Timestamp::from_millis(1_795_374_203_042);
        let read = |text| Moment::parse(text, now, TimeRole::Until);
        assert_eq!(read("0"), Ok(Moment::Index(0)));
        assert_eq!(read(" 4711\r"), Ok(Moment::Index(4711)));
        assert_eq!(read("2026-11-22").unwrap().to_string(), "2026-11-22T23:59:59.999Z");
        for wrong in ["", "+4", "99999999999999999999", "tomorrow 10", "22.11.2026"] {
            assert!(read(wrong).unwrap_err().to_string().contains("log index"), "{wrong}");
        }
    }
}
