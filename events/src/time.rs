//! Log time. There is deliberately no `now` function: a timestamp is a value that a leader committed.

use jiff::civil::DateTime;
use rkyv::{Archive, Deserialize, Serialize};
use std::time::Duration;

pub const MINUTE_MILLIS: u64 = 60_000;
pub const HOUR_MILLIS: u64 = 60 * MINUTE_MILLIS;
pub const DAY_MILLIS: u64 = 24 * HOUR_MILLIS;

/// Conversions count from here, because jiff's own `Timestamp` ends before the last day of the year 9999.
const EPOCH: DateTime = DateTime::constant(1970, 1, 1, 0, 0, 0, 0);

/// Milliseconds since the Unix epoch, as assigned by the leader. Timestamps never decrease along the log.
#[derive(Archive, Serialize, Deserialize, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[derive(serde::Serialize, serde::Deserialize)]
#[serde(transparent)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct Timestamp(u64);

impl Timestamp {
    pub const ZERO: Timestamp = Timestamp(0);

    #[must_use]
    pub const fn from_millis(millis: u64) -> Self {
        Timestamp(millis)
    }

    #[must_use]
    pub const fn as_millis(self) -> u64 {
        self.0
    }

    #[must_use]
    pub const fn plus_millis(self, millis: u64) -> Self {
        Timestamp(self.0.saturating_add(millis))
    }

    /// How long after `earlier` this is, in milliseconds; zero if it is not after it.
    #[must_use]
    pub const fn millis_since(self, earlier: Timestamp) -> u64 {
        self.0.saturating_sub(earlier.0)
    }

    /// The date and time of day in UTC. Saturates at the end of the year 9999.
    #[must_use]
    pub fn to_utc(self) -> DateTime {
        EPOCH.saturating_add(Duration::from_millis(self.0))
    }

    /// The inverse of [`Self::to_utc`]. Saturates at the start of 1970.
    #[must_use]
    pub fn from_utc(utc: DateTime) -> Self {
        Timestamp(utc.duration_since(EPOCH).as_millis().try_into().unwrap_or(0))
    }
}

impl std::fmt::Display for Timestamp {
    /// RFC 3339 in UTC with milliseconds: `2026-11-22T19:03:23.000Z`.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        // jiff ends with the year 9999, but dates repeat after 400 years.
        const CYCLE_MILLIS: u64 = 146_097 * DAY_MILLIS;
        let utc = Timestamp(self.0 % CYCLE_MILLIS).to_utc();
        let year = u64::from(utc.year().unsigned_abs()) + self.0 / CYCLE_MILLIS * 400;
        write!(f, "{year:04}-{:02}-{:02}T{:.3}Z", utc.month(), utc.day(), utc.time())
    }
}

/// As [`std::fmt::Display`], because people read it in logs.
impl std::fmt::Debug for Timestamp {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{self}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_timestamp_prints_as_rfc_3339_in_utc() {
        assert_eq!(Timestamp::from_millis(0).to_string(), "1970-01-01T00:00:00.000Z");
        assert_eq!(Timestamp::from_millis(951_782_400_000).to_string(), "2000-02-29T00:00:00.000Z");
        assert_eq!(Timestamp::from_millis(1_795_374_203_042).to_string(), "2026-11-22T19:03:23.042Z");
    }
}
