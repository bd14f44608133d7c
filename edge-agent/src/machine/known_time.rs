//! Tracks a trusted lower bound for the current time (protocol.md rule 14). Only sealed replies set it, and the
//! monotonic clock, which cannot be set, measures the time since.
//!
//! Invariants:
//! - `at_least` never decreases within a boot, and `reached` never decreases across boots. Neither is ahead of the true
//!   time, unless the cluster's timestamps are. After a restore or a key change, a fresh grant corrects them.
//! - Standby is the exception, because the real-time clock measures it and may be wrong. The next sealed reply can take it
//!   back, and it is not written to flash before that.
//! - The terminal's wall clock is used only until the first sealed reply of a boot.

use super::now::Now;
use events::time::Timestamp;

/// A wall clock that is this far ahead of the stored time is wrong, because no terminal stays switched off for that long.
const OFF_MILLIS_MAX: u64 = 10 * 365 * 86_400_000;
/// A smaller error of the wall clock is not worth a write to flash.
pub(super) const DRIFT_MILLIS_MAX: u64 = 3_600_000;
/// A clock before 2024-01-01 was never set.
pub const EARLIEST_SET_CLOCK: Timestamp = Timestamp::from_millis(1_704_067_200_000);

/// The time of a boot that has had no sealed reply yet.
pub(super) fn estimate(reached: Timestamp, wall: Timestamp, wall_ahead_millis: u64) -> Timestamp {
    // A clock that has lost its known error was corrected meanwhile.
    let corrected = Timestamp::from_millis(wall.as_millis().saturating_sub(wall_ahead_millis));
    let wall = if corrected.plus_millis(DRIFT_MILLIS_MAX) >= reached { corrected } else { wall };
    let is_absurd = reached >= EARLIEST_SET_CLOCK && wall.millis_since(reached) > OFF_MILLIS_MAX;
    if is_absurd { reached } else { reached.max(wall) }
}

#[derive(Clone, Copy, Debug)]
pub(super) struct KnownTime {
    /// A lower bound for the time at `at_millis`.
    base: Timestamp,
    /// The monotonic clock reading that corresponds to `base`.
    at_millis: u64,
    /// Whether a sealed reply has provided the time in this boot.
    heard: bool,
    /// A lower bound for the time when the state on flash was written, and so also for the start of this boot.
    before: Timestamp,
    /// The monotonic clock reading at the start of this boot.
    started_millis: u64,
    /// The time in standby since the last sealed reply.
    standby_millis: u64,
    /// The wall clock's error according to a node, or else in the previous boot.
    pub wall_ahead_millis: u64,
}

impl KnownTime {
    /// A boot starts with the values on flash: the floor, and the time that earlier boots had reached.
    pub fn start(floor: Timestamp, reached: Timestamp, now: Now) -> Self {
        let started_millis = now.monotonic_millis;
        KnownTime {
            base: floor,
            at_millis: started_millis,
            heard: false,
            before: reached,
            started_millis,
            standby_millis: 0,
            wall_ahead_millis: 0,
        }
    }

    /// Records the timestamp of a sealed reply. A late reply does not move the known time back.
    pub fn hear(&mut self, stamp: Timestamp, now: Now) {
        self.heard = true;
        let excess = self.reached(now).millis_since(stamp).min(std::mem::take(&mut self.standby_millis));
        self.at_millis += excess;
        self.started_millis += excess;
        if stamp > self.at_least(now) {
            self.base = stamp;
            self.at_millis = now.monotonic_millis;
        }
    }

    pub fn add_standby(&mut self, millis: u64) {
        self.standby_millis += millis;
    }

    /// Like `reached`, without the standby that no sealed reply has confirmed.
    pub fn confirmed(&self, now: Now) -> Timestamp {
        self.reached(Now {
            monotonic_millis: now.monotonic_millis.saturating_sub(self.standby_millis),
            ..now
        })
    }

    /// Whether a sealed reply has provided the time in this boot.
    pub fn is_heard(&self) -> bool {
        self.heard
    }

    /// A lower bound for the current time.
    pub fn at_least(&self, now: Now) -> Timestamp {
        self.base.plus_millis(now.monotonic_millis.saturating_sub(self.at_millis))
    }

    /// A lower bound that also includes the time measured by earlier boots. For that reason, the agent neither reports
    /// it nor compares the wall clock with it.
    pub fn reached(&self, now: Now) -> Timestamp {
        let uptime = now.monotonic_millis.saturating_sub(self.started_millis);
        self.at_least(now).max(self.before.plus_millis(uptime))
    }

    /// The time against which leases, offers and certificates are checked. After the first sealed reply, a wrong wall clock has no effect.
    /// Before it, setting the clock back cannot move this time below `reached`, even with a reboot.
    pub fn current(&self, now: Now) -> Timestamp {
        let reached = self.reached(now);
        if self.heard { reached } else { estimate(reached, now.wall, self.wall_ahead_millis) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn now(monotonic_millis: u64, wall: u64) -> Now {
        Now { monotonic_millis, wall: Timestamp::from_millis(wall) }
    }

    fn at(millis: u64) -> Timestamp {
        Timestamp::from_millis(millis)
    }

    #[test]
    fn the_time_floor_advances_with_uptime_and_ignores_a_clock_rollback() {
        let time = KnownTime::start(at(1_000_000), at(0), now(50, 0));
        assert_eq!(time.at_least(now(50, 0)), at(1_000_000));
        assert_eq!(time.current(now(4_050, 17)), at(1_004_000));
    }

    #[test]
    fn leases_use_the_wall_clock_only_until_the_first_sealed_reply() {
        let mut time = KnownTime::start(at(1_000), at(0), now(0, 0));
        assert_eq!(time.current(now(10, 9_000)), at(9_000));
        time.hear(at(5_000), now(10, 9_000));
        assert_eq!(time.current(now(20, 9_000)), at(5_010));
    }

    #[test]
    fn a_known_error_of_the_wall_clock_applies_until_the_clock_is_corrected() {
        const DAY: u64 = 86_400_000;
        for (wall, expected) in [(301, 200), (305, 204), (204, 204), (0, 200)] {
            assert_eq!(estimate(at(200 * DAY), at(wall * DAY), 101 * DAY), at(expected * DAY));
        }
    }

    #[test]
    fn a_late_reply_does_not_move_the_known_time_back() {
        let mut time = KnownTime::start(at(0), at(0), now(0, 0));
        time.hear(at(5_000), now(100, 0));
        time.hear(at(4_000), now(200, 0));
        assert_eq!(time.at_least(now(200, 0)), at(5_100));
    }

    #[test]
    fn standby_counts_for_leases_and_a_reply_can_take_back_only_that_time() {
        for (stamp, expected) in [(7_000, 7_000), (1, 5_100), (2_000_000, 2_000_000)] {
            let (mut time, woken) = (KnownTime::start(at(5_000), at(5_000), now(0, 0)), now(1_000_100, 0));
            time.add_standby(1_000_000);
            assert_eq!((time.current(woken), time.confirmed(woken)), (at(1_005_100), at(5_100)));
            time.hear(at(stamp), woken);
            time.hear(at(1), woken);
            assert_eq!([time.current(woken), time.confirmed(woken)], [at(expected); 2]);
        }
    }

    #[test]
    fn time_reached_in_an_earlier_boot_counts_for_leases_but_does_not_raise_the_time_floor() {
        let time = KnownTime::start(at(1_000), at(8_000), now(50, 0));
        assert_eq!(time.current(now(150, 17)), at(8_100));
        assert_eq!(time.at_least(now(150, 17)), at(1_100));
        assert_eq!(time.reached(now(150, 17)), at(8_100), "so the next boot goes on from there");
    }
}
