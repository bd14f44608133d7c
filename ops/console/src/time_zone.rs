//! The time zone in which the console shows and reads dates. It is the same for all users of a process.

use events::time::Timestamp;
use ops_present::times::{self, TimeError, TimeRole, Zone};
use std::sync::OnceLock;

static ZONE: OnceLock<Zone> = OnceLock::new();

/// Call it before the first page is served.
pub fn set_time_zone(zone: Zone) {
    ZONE.get_or_init(|| zone);
}

pub(super) fn zone() -> &'static Zone {
    ZONE.get_or_init(Zone::default)
}

/// Parses a date that must be in the future.
pub(super) fn future_date(text: &str, role: TimeRole) -> Result<Timestamp, TimeError> {
    let now = times::now();
    times::future(zone().time(text, now, role)?, now, true)
}
