//! Thresholds for detectors and policies. Live nodes always use the defaults, because all nodes must reach the same
//! decisions. Other values are for what-if replays.

use serde::{Deserialize, Serialize};

/// For this many milliseconds after a restore, refusals are not counted against anyone (protocol.md rule 7).
pub(crate) const QUIET_AFTER_RESTORE_MILLIS: u64 = 600_000;

/// Times are log time, in milliseconds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Settings {
    /// Whether policy restricts a device with an open `clone` flag.
    pub restrict_clones: bool,
    /// A fork that is not confirmed as a clone is forgotten after this time.
    pub suspicion_ms: u64,
    /// After an operator's decision about a device or a source, automation leaves it alone for this time.
    pub hands_off_ms: u64,
    /// The limits of the circuit breaker.
    pub breaker: BreakerSettings,
    /// `replay`: messages that a source sends again after they were answered.
    pub replay: BucketSettings,
    /// `code_bruteforce`: refused codes, by source and by device.
    pub code_bruteforce: BucketSettings,
}

/// How many devices automation may restrict within the window: a fixed number, or a share of the fleet.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct BreakerSettings {
    pub window_ms: u64,
    /// This many are always allowed, however small the fleet.
    pub always_allowed: u32,
    pub fleet_permille: u32,
    /// The limits for a day and a week, as multiples of the window's limit.
    pub day_factor: u32,
    pub week_factor: u32,
}

/// A leaky bucket; an overflow raises the flag.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct BucketSettings {
    pub capacity: u32,
    /// One unit drains in this time.
    pub leak_every_ms: u64,
}

impl Default for Settings {
    fn default() -> Self {
        Settings {
            restrict_clones: true,
            suspicion_ms: 24 * 3_600_000,
            hands_off_ms: 3_600_000,
            breaker: BreakerSettings::default(),
            // Networks sometimes duplicate packets. More than ten at once, or ten a minute over a long time, are an
            // attack.
            replay: BucketSettings { capacity: 10, leak_every_ms: 6_000 },
            // A person mistypes a code a few times, and each node counts retries too. Twelve at once, or one a minute
            // over a long time, is guessing.
            code_bruteforce: BucketSettings { capacity: 11, leak_every_ms: 60_000 },
        }
    }
}

impl Default for BreakerSettings {
    fn default() -> Self {
        BreakerSettings {
            window_ms: 3_600_000,
            always_allowed: 10,
            fleet_permille: 10,
            day_factor: 3,
            week_factor: 5,
        }
    }
}

impl BreakerSettings {
    /// The number of devices that automation may restrict within a window, in a fleet of this size.
    pub(crate) fn limit(&self, fleet: u32) -> u32 {
        let share = u64::from(fleet) * u64::from(self.fleet_permille) / 1000;
        self.always_allowed.max(u32::try_from(share).unwrap_or(u32::MAX))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::level::VERSION;

    /// These values are part of the feature level: a projector with other values computes a different state.
    #[test]
    fn the_default_settings_are_those_of_this_level() {
        let minute = 60_000;
        let of_level_11 = Settings {
            restrict_clones: true,
            suspicion_ms: 24 * 60 * minute,
            hands_off_ms: 60 * minute,
            breaker: BreakerSettings {
                window_ms: 60 * minute,
                always_allowed: 10,
                fleet_permille: 10,
                day_factor: 3,
                week_factor: 5,
            },
            replay: BucketSettings { capacity: 10, leak_every_ms: 6_000 },
            code_bruteforce: BucketSettings { capacity: 11, leak_every_ms: minute },
        };
        assert_eq!((VERSION, Settings::default()), (16, of_level_11), "other numbers need another level");
    }
}
