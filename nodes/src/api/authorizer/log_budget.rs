//! Bounds what usage reports add to the log: less than 1 MB an hour for each authorizer, at this node. All
//! authorizers also share a reserve in proportion to the fleet, which is enough to flag every device at once.

use events::limits::USAGE_ENTRIES_MAX;
use events::time::{HOUR_MILLIS, Timestamp};
use parking_lot::Mutex;
use std::collections::BTreeMap;

/// Upper bounds of the stored size of an entry, and of a report without entries, in bytes.
const ENTRY_BYTES: u64 = 36;
const REPORT_BYTES: u64 = 700;
const BURST_BYTES: u64 = 60_000;
const BYTES_AN_HOUR: u64 = 900_000;
/// The maximum number of instances with their own budget. Further instances of one login share a single budget.
const INSTANCES_MAX: usize = 32;

/// The size of the reserve for each device. It refills within an hour. The shipped rules need up to 20 entries.
const RESERVE_ENTRIES: u64 = 24;

/// A budget is stored as the time at which it is full again.
#[derive(Default)]
pub(in crate::api) struct LogBudgets {
    /// By login and instance.
    logins: Mutex<BTreeMap<String, BTreeMap<String, Timestamp>>>,
    reserve: Mutex<Timestamp>,
}

impl LogBudgets {
    /// Whether this login has sent a report since the node started.
    pub(in crate::api) fn has_login(&self, name: &str) -> bool {
        self.logins.lock().keys().any(|login| login.eq_ignore_ascii_case(name))
    }

    /// Deducts the bytes for up to `wanted` entries from the budget, and returns how many may be logged.
    pub(super) fn take(&self, login: &str, instance: &str, wanted: usize, now: Timestamp) -> usize {
        self.take_within(BURST_BYTES, login, instance, wanted, now)
    }

    /// As [`Self::take`], for entries that can wait. They leave two thirds of the burst for anomalies.
    pub(super) fn take_spare(&self, login: &str, instance: &str, wanted: usize, now: Timestamp) -> usize {
        self.take_within(BURST_BYTES / 3, login, instance, wanted, now)
    }

    fn take_within(&self, burst: u64, login: &str, instance: &str, wanted: usize, now: Timestamp) -> usize {
        let mut logins = self.logins.lock();
        let instances = logins.entry(login.to_owned()).or_default();
        instances.retain(|_, full_at| *full_at > now);
        let has_room = instances.len() < INSTANCES_MAX || instances.contains_key(instance);
        let full_at = instances.entry(if has_room { instance } else { "" }.to_owned()).or_insert(now);
        deduct(full_at, burst, BYTES_AN_HOUR, wanted.min(USAGE_ENTRIES_MAX), now)
    }

    /// As [`Self::take`], from the reserve of a fleet of this size.
    pub(super) fn take_reserve(&self, devices: u32, wanted: usize, now: Timestamp) -> usize {
        let bytes = u64::from(devices) * RESERVE_ENTRIES * ENTRY_BYTES;
        deduct(&mut self.reserve.lock(), bytes, bytes, wanted, now)
    }
}

fn deduct(full_at: &mut Timestamp, burst: u64, hourly: u64, wanted: usize, now: Timestamp) -> usize {
    let left = burst.saturating_sub(full_at.millis_since(now) * hourly / HOUR_MILLIS);
    let entries = (left.saturating_sub(REPORT_BYTES) / ENTRY_BYTES).min(wanted as u64);
    if entries > 0 {
        let bytes = REPORT_BYTES + entries * ENTRY_BYTES;
        *full_at = now.max(*full_at).plus_millis((bytes * HOUR_MILLIS).div_ceil(hourly));
    }
    usize::try_from(entries).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The bytes logged in an hour for a reporter that sends a full report every `every` milliseconds.
    fn logged(every: usize, instance: impl Fn(u64) -> String) -> u64 {
        let budgets = LogBudgets::default();
        let taken = (0..HOUR_MILLIS).step_by(every).map(|millis| {
            budgets.take("edge", &instance(millis), 3_000, Timestamp::from_millis(1_000 + millis)) as u64
        });
        taken.filter(|entries| *entries > 0).map(|entries| REPORT_BYTES + entries * ENTRY_BYTES).sum()
    }

    #[test]
    fn the_reserve_is_proportional_to_the_fleet() {
        for devices in [0, 1_000, 100_000] {
            let budgets = LogBudgets::default();
            let take = |millis| budgets.take_reserve(devices, 3_000, Timestamp::from_millis(millis));
            let logged: usize = (HOUR_MILLIS..2 * HOUR_MILLIS).step_by(1_000).map(take).sum();
            assert!((21 * devices..=48 * devices).contains(&(logged as u32)), "{logged} for {devices}");
        }
    }

    #[test]
    fn entries_that_can_wait_leave_room_for_anomalies() {
        let (budgets, now) = (LogBudgets::default(), Timestamp::from_millis(1_000));
        let spare: Vec<_> = (0..5).map(|_| budgets.take_spare("edge", "one", 3_000, now)).collect();
        assert_eq!((spare[0], spare[4]), (USAGE_ENTRIES_MAX, 0));
        assert_eq!(budgets.take("edge", "one", 3_000, now), USAGE_ENTRIES_MAX);
    }

    #[test]
    fn an_authorizer_logs_under_a_megabyte_an_hour_and_a_login_a_bounded_multiple() {
        for every in [100, 1_000, 30_000] {
            let bytes = logged(every, |_| "one".to_owned());
            assert!((850_000..1_000_000).contains(&bytes), "{bytes} at {every} ms");
        }
        assert!(logged(100, |millis| millis.to_string()) < 33 * 1_000_000);
    }
}
