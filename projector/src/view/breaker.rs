//! The blast-radius breaker, as operators see it.

use events::time::Timestamp;
use serde::{Deserialize, Serialize};

/// A time for which the breaker has a limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum BreakerPeriod {
    #[default]
    Hour,
    Day,
    Week,
}

/// `an hour`
impl std::fmt::Display for BreakerPeriod {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            BreakerPeriod::Hour => "an hour",
            BreakerPeriod::Day => "a day",
            BreakerPeriod::Week => "a week",
        })
    }
}

/// How many devices automation restricted within one period, and how many it may.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct BreakerCount {
    pub restricted: u32,
    pub limit: u32,
}

/// The blast-radius breaker: how many devices automation restricted, and how many it may. While it is open, automation
/// takes nothing away until the period has passed or a person resets it. If a person tripped it, only a person resets it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct BreakerView {
    pub open: bool,
    /// A person stopped automation.
    #[serde(default)]
    pub tripped: bool,
    /// The count of `period`, its limit and its length.
    pub restricted: u32,
    pub limit: u32,
    pub window_millis: u64,
    /// The period whose limit stopped automation; the hour if none did.
    #[serde(default)]
    pub period: BreakerPeriod,
    /// When it closes by itself; zero if it is closed or waits for a person.
    #[serde(default)]
    pub until: Timestamp,
    /// The count of each period that has a limit.
    #[serde(default)]
    pub hour: Option<BreakerCount>,
    #[serde(default)]
    pub day: Option<BreakerCount>,
    #[serde(default)]
    pub week: Option<BreakerCount>,
}

impl BreakerView {
    /// `3 of 10 within an hour, 3 of 30 within a day, 8 of 50 within a week`
    #[must_use]
    pub fn counts(&self) -> String {
        // A node of an earlier version names only the hour.
        let hour = self.hour.unwrap_or(BreakerCount { restricted: self.restricted, limit: self.limit });
        let all = [
            (BreakerPeriod::Hour, Some(hour)),
            (BreakerPeriod::Day, self.day),
            (BreakerPeriod::Week, self.week),
        ];
        let in_words = |(period, count): (BreakerPeriod, Option<BreakerCount>)| {
            count.map(|count| format!("{} of {} within {period}", count.restricted, count.limit))
        };
        all.into_iter().filter_map(in_words).collect::<Vec<_>>().join(", ")
    }
}
