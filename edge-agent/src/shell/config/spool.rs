//! `[spool]`: settings for buffering heartbeats during an outage.

use crate::machine::Settings;
use crate::platform::Millis;
use events::limits::SPOOL_BODIES_MAX;
use serde::{Deserialize, Deserializer};

#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct SpoolConfig {
    /// The number of heartbeats to keep, from 8 to 512; `0` disables the spool.
    #[serde(deserialize_with = "bodies")]
    pub bodies: usize,
    /// The minimum time between spooled heartbeats, which otherwise follow the granted interval.
    pub interval_min_ms: Option<Millis>,
    /// The minimum time between writes that only update the spool, to limit flash wear.
    pub write_interval_ms: Option<Millis>,
}

impl Default for SpoolConfig {
    fn default() -> Self {
        SpoolConfig {
            bodies: Settings::default().spool_bodies,
            interval_min_ms: None,
            write_interval_ms: None,
        }
    }
}

/// Accepts either zero, or a spool size large enough to keep every kind of evidence.
fn bodies<'de, D: Deserializer<'de>>(deserializer: D) -> Result<usize, D::Error> {
    const MIN: usize = 8;
    let bodies = usize::deserialize(deserializer)?;
    if bodies == 0 || (MIN..=SPOOL_BODIES_MAX).contains(&bodies) {
        Ok(bodies)
    } else {
        let why = format!("expected 0 (keep none) or {MIN} to {SPOOL_BODIES_MAX} heartbeats, got {bodies}");
        Err(serde::de::Error::custom(why))
    }
}
