//! Detects health issues from measurements that are not part of the node's status.

use super::reported::FLEET_MIN;
use crate::api::ApiState;
use crate::api::monitoring::census::FleetCounts;
use crate::webhooks::WebhookReading;
use events::time::Timestamp;
use nodes_api::health_issues::{self, Finding};
use nodes_storage::LOG_FOLDER;
use projector::{Projector, RegionTerminals};
use std::time::Duration;

const DISK_LOW_BYTES: u64 = 5_000_000_000;
/// The sync of a large snapshot may take a while.
const FOLDER_HANGS_AFTER: Duration = Duration::from_mins(1);
const WEBHOOK_WAITING_MAX: u64 = 1_000;
const WEBHOOK_AGE_MILLIS_MAX: u64 = 5 * 60_000;

pub(super) fn health_issues(state: &ApiState, counted: &FleetCounts) -> Vec<Finding> {
    let deps = &state.deps;
    let mut found = Vec::new();
    let free_bytes = deps.disk_space.borrow().free_bytes;
    if free_bytes < DISK_LOW_BYTES {
        found.push(
            health_issues::DISK_LOW
                .because(format!("{} MB of disk space is left for its data", free_bytes / 1_000_000)),
        );
    }
    let log = deps.config.data_directory.join(LOG_FOLDER);
    let stuck = deps.measures.disk_calls.stuck(FOLDER_HANGS_AFTER, |path| !path.starts_with(&log));
    found.extend(stuck.map(|what| health_issues::FOLDER_HANGS.because(what)));
    if deps.measures.damaged_segments.get() > 0 {
        found.push(health_issues::LOG_DAMAGED.found());
    }
    found.extend(unusually_silent(counted).map(|what| health_issues::DEVICES_SILENT.because(what)));
    if state.read(Projector::stalled_rollouts) > 0 {
        found.push(health_issues::ROLLOUT_STALLED.found());
    }
    let now = state.read(Projector::stamp);
    let late = (deps.webhooks)().into_iter().filter_map(|webhook| late_deliveries(&webhook, now));
    found.extend(late.map(|what| health_issues::WEBHOOK_WAITS.because(what)));
    found
}

fn late_deliveries(
    WebhookReading { name, waiting, oldest_waiting, .. }: &WebhookReading,
    now: Timestamp,
) -> Option<String> {
    if *waiting > WEBHOOK_WAITING_MAX {
        return Some(format!("changes from {waiting} log entries are waiting for the receiver {name}"));
    }
    let since = oldest_waiting.filter(|since| now.millis_since(*since) > WEBHOOK_AGE_MILLIS_MAX)?;
    Some(format!("the receiver {name} has not accepted an event from {since}, which blocks all later events"))
}

/// In many fleets a large share of the devices is switched off every night, so up to twice the previous day's count is
/// normal. A completely silent region is never normal.
pub(super) fn unusually_silent(counted: &FleetCounts) -> Option<String> {
    let (mut all, mut count, mut regions) = (0, 0, Vec::new());
    for (region, &RegionTerminals { heard, silent }) in &counted.terminals {
        let a_day_ago = counted.silent_a_day_ago.get(region).copied().unwrap_or(0);
        let usual = if heard == 0 && silent >= FLEET_MIN { 0 } else { 2 * a_day_ago };
        all += heard + silent;
        if silent > usual {
            count += silent - usual;
            // Terminals recorded by an earlier version have no region.
            regions.push(if region.is_empty() { "no region" } else { region });
        }
    }
    // One in a hundred is normal, because people unplug terminals.
    (count * 100 > all.max(100))
        .then(|| format!("{count} more devices than usual are silent ({})", regions.join(", ")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_event_that_waits_for_five_minutes_is_a_health_issue() {
        let after = |minutes: u64, oldest_waiting| {
            let (name, waiting) = ("shop".to_owned(), 1);
            let reading = WebhookReading {
                name,
                delivered: 0,
                refused: 0,
                failed: 9,
                gaps: 0,
                waiting,
                oldest_waiting,
            };
            late_deliveries(&reading, Timestamp::from_millis(minutes * 60_000)).is_some()
        };
        let event = Some(Timestamp::from_millis(60_000));
        assert_eq!([after(6, event), after(7, event), after(7, None)], [false, true, false]);
    }

    #[test]
    fn nightly_silent_devices_are_not_a_health_issue_but_a_region_that_stays_silent_is() {
        let judged = |heard, silent| {
            unusually_silent(&FleetCounts {
                terminals: [
                    ("eu".to_owned(), RegionTerminals { heard, silent }),
                    ("us".to_owned(), RegionTerminals { heard: 1_000, silent: 3 }),
                ]
                .into(),
                silent_a_day_ago: [("eu".to_owned(), 400)].into(),
                ..FleetCounts::default()
            })
        };
        assert_eq!(judged(600, 500), None);
        assert_eq!(judged(100, 1_000).unwrap(), "203 more devices than usual are silent (eu, us)");
        assert_eq!(judged(0, 400).unwrap(), "403 more devices than usual are silent (eu, us)");
    }
}
