//! Durations in the configuration.

use serde::de::{Deserialize, Deserializer, Error as _};
use std::time::Duration;

/// A duration from one millisecond to thirty days, written as a number of milliseconds or a string such as `"5s"`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Millis(u64);

impl Millis {
    /// For defaults, which are always within the range.
    pub(crate) const fn new(millis: u64) -> Self {
        Millis(millis)
    }

    #[must_use]
    pub const fn get(self) -> u64 {
        self.0
    }

    #[must_use]
    pub const fn as_duration(self) -> Duration {
        Duration::from_millis(self.0)
    }
}

impl<'de> Deserialize<'de> for Millis {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let millis: u64 = events::span::millis(from)?;
        millis.try_into().map_err(D::Error::custom)
    }
}

impl TryFrom<u64> for Millis {
    type Error = String;
    fn try_from(millis: u64) -> Result<Self, String> {
        const MAX: u64 = 30 * 24 * 3_600_000;
        if (1..=MAX).contains(&millis) {
            Ok(Millis(millis))
        } else {
            Err(format!("expected 1 to {MAX} milliseconds, got {millis}"))
        }
    }
}
