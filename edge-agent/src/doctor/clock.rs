//! Compares the terminal's clock with the time in the cluster's encrypted replies, and checks its time zone.

use super::finding::FindingCode::{ClockBehind, ClockRight, ClockUnset, TimeZoneUnknown};
use super::finding::Report;
use crate::machine::{CLOCK_SLACK_MILLIS, StateSummary};
use crate::platform::clock::Clock;
use events::time::Timestamp;

/// 2025-01-01: no terminal ran this program before that day.
const EARLIEST: Timestamp = Timestamp::from_millis(1_735_689_600_000);

pub fn examine(state: Option<&StateSummary>, report: &mut Report) {
    let wall = Clock::start().now().wall;
    let floor = state.map_or(Timestamp::ZERO, |state| state.time_floor);
    let about = format!("clock {wall}, latest stored cluster time {floor}");
    if wall.plus_millis(CLOCK_SLACK_MILLIS) < floor {
        report.add(ClockBehind, about);
    } else if wall < EARLIEST {
        report.add(ClockUnset, about);
    } else {
        report.add(ClockRight, about);
    }
    if let Err(why) = crate::update::time_zone() {
        report.add(TimeZoneUnknown, why);
    }
}
