//! Decides whether this node's clock may timestamp log entries (protocol.md rule 10).
//!
//! - A node timestamps entries only while its clock is within 5 s of a majority's clocks, counting its own.
//! - A node whose clock disagrees with a majority timestamps nothing, and gives up leadership.
//! - Log time never goes backward, so a forward jump is accepted only after a majority has kept it for a while. Until
//!   then, timestamps follow the monotonic clock. A starting node detects a jump by a member whose clock has not made it.
//! - Without such a member, a jump looks like downtime, and all clocks can be wrong together. A leader therefore distrusts
//!   a long gap after the last entry as it does a jump, until its clock is synchronized or has held for an hour.
//! - If log time is ahead of the clocks, it advances at three quarters of their speed, so that timers and limits still
//!   work.

use events::limits::LOG_PAUSE_MILLIS;
use events::time::Timestamp;
use events::vocabulary::ClockJumpDoubted;
use parking_lot::Mutex;
use platform::clock::Clock;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use tokio::sync::watch;

/// Clocks further apart than this disagree, in milliseconds.
pub const CLOCK_APART_MILLIS_MAX: u64 = 5_000;

/// The clocks of two leaders may differ by some seconds.
pub const LOG_AHEAD_MILLIS_MAX: u64 = 30_000;

/// A forward jump is distrusted for its own length, up to this maximum. Machines that were paused see a real jump, and
/// their log time lags for that long.
pub const DOUBT_MILLIS_MAX: u64 = 15 * 60_000;
/// After a gap of this length in the log, a starting node waits for the clocks of all members, for [`MEMBERS_WAIT_MILLIS`].
/// A leader distrusts its unsynchronized clock for as long.
const LONG_GAP_MILLIS: u64 = ClockJumpDoubted::MILLIS_MIN;
const MEMBERS_WAIT_MILLIS: u64 = 30_000;
const TIME_ZONE_MILLIS_MAX: u64 = 14 * 3_600_000;
/// While log time is ahead of the clock, it runs slow by one millisecond in this many. Slowing it more would make
/// legitimate terminals look busy.
const LOSES_ONE_IN: u64 = 4;

/// How long the clocks take to catch up with a log time that is this far ahead.
#[must_use]
pub fn catch_up_millis(ahead_millis: u64) -> u64 {
    ahead_millis.saturating_mul(LOSES_ONE_IN)
}

/// A jump forward that a majority of the clocks made, and that the log does not follow yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClockJump {
    pub by_millis: u64,
    pub believed_in_millis: u64,
}

/// How this node's clock compares with a majority of the members' clocks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum ClockVerdict {
    /// Too few peers have responded so far.
    #[default]
    Unjudged,
    Agrees,
    /// The median of the peers' clocks is this far ahead (or, negative, behind), in milliseconds.
    Off {
        by_millis: i64,
    },
}

impl ClockVerdict {
    /// A node whose clock is off timestamps nothing, and gives up leadership.
    #[must_use]
    pub fn is_off(self) -> bool {
        matches!(self, ClockVerdict::Off { .. })
    }
}

/// Why this node cannot provide a timestamp.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum NoStamp {
    #[error("this node's clock has not been compared with a majority of the members yet")]
    Unjudged,
    #[error("this node's clock differs from the other members' by {by_millis} ms; correct it")]
    Off { by_millis: i64 },
}

/// A time, and the monotonic clock at that time.
#[derive(Clone, Copy)]
struct Anchor {
    time: Timestamp,
    monotonic_millis: u64,
}

impl Anchor {
    /// The time at a later moment, by the monotonic clock.
    fn at(self, later: Anchor) -> Timestamp {
        self.time.plus_millis(self.millis_until(later))
    }

    fn millis_until(self, later: Anchor) -> u64 {
        later.monotonic_millis.saturating_sub(self.monotonic_millis)
    }

    /// Whether the wall clock reached `later` without a jump.
    fn leads_to(self, later: Anchor) -> bool {
        self.at(later).as_millis().abs_diff(later.time.as_millis()) <= CLOCK_APART_MILLIS_MAX
    }
}

#[derive(Default)]
struct Anchors {
    /// The last trusted wall time that a majority agreed with.
    believed: Option<Anchor>,
    /// The first wall time after a jump that is not trusted yet.
    doubted: Option<Anchor>,
    /// The log time at the moment when it was found to be ahead of the clock.
    ahead: Option<Anchor>,
    /// When a majority first agreed.
    started: Option<Anchor>,
    has_stamped: bool,
    /// `believed` continues from the last entry before a long gap.
    is_after_gap: bool,
}

impl Anchors {
    /// Chooses the time from which a starting node measures jumps. Returns false while it waits for more members.
    fn start(&mut self, now: Anchor, log_time: Timestamp, ahead_millis: &[i64], are_all_heard: bool) -> bool {
        let clocks = ahead_millis
            .iter()
            .map(|ahead| Timestamp::from_millis(now.time.as_millis().saturating_add_signed(*ahead)));
        let is_long_gap = log_time > Timestamp::ZERO && now.time.millis_since(log_time) > LONG_GAP_MILLIS;
        // A clock from before the last entry is certainly wrong. One that is only hours off still disproves a long gap.
        let slack = if is_long_gap { TIME_ZONE_MILLIS_MAX } else { CLOCK_APART_MILLIS_MAX };
        let plausible =
            clocks.filter(|clock| log_time > Timestamp::ZERO && log_time.millis_since(*clock) <= slack);
        let dissent = plausible.filter(|clock| now.time.millis_since(*clock) > CLOCK_APART_MILLIS_MAX).max();
        self.believed = dissent.map(|time| Anchor { time: time.max(log_time), ..now });

        let waited_millis = self.started.get_or_insert(now).millis_until(now);
        dissent.is_some() || are_all_heard || !is_long_gap || waited_millis >= MEMBERS_WAIT_MILLIS
    }

    /// Chooses the time of the first entry that this node timestamps.
    fn start_leading(&mut self, now: Anchor, log_time: Timestamp, is_synchronized: bool) {
        // The time service may have set the clock back since the last comparison.
        let time = self.believed.map_or(now.time, |believed| believed.at(now).min(now.time));
        let has_held = self.started.is_some_and(|started| started.millis_until(now) >= LONG_GAP_MILLIS);
        let is_long_gap = log_time > Timestamp::ZERO && time.millis_since(log_time) > LONG_GAP_MILLIS;
        self.is_after_gap = is_long_gap && !is_synchronized && !has_held;
        // A pause in the log marks the recovery point of a restore.
        let time = if self.is_after_gap { log_time.plus_millis(LOG_PAUSE_MILLIS) } else { time };
        self.believed = Some(Anchor { time, ..now });
        self.doubted = self.is_after_gap.then_some(now).or(self.doubted);
    }

    /// How long a jump of this size must hold.
    fn doubt_millis(&self, jump_millis: u64) -> u64 {
        jump_millis.min(if self.is_after_gap { LONG_GAP_MILLIS } else { DOUBT_MILLIS_MAX })
    }

    fn believe(&mut self, now: Anchor) {
        (self.believed, self.doubted, self.is_after_gap) = (Some(now), None, false);
    }

    fn agree(&mut self, now: Anchor) {
        let jump = self.believed.map_or(0, |believed| now.time.millis_since(believed.at(now)));
        if jump > CLOCK_APART_MILLIS_MAX {
            let since = self.doubted.filter(|since| since.leads_to(now)).unwrap_or(now);
            if since.millis_until(now) < self.doubt_millis(jump) {
                self.doubted = Some(since);
                return;
            }
        }
        self.believe(now);
    }

    /// Accepts a jump that the log has already made through another leader's timestamp.
    fn follow(&mut self, log_time: Timestamp) {
        if let Some(jumped) =
            self.doubted.take_if(|jumped| jumped.time.millis_since(log_time) <= CLOCK_APART_MILLIS_MAX)
        {
            self.believe(jumped);
        }
    }

    /// Returns the current, slowed-down log time, if it is still ahead of the clock.
    fn slowed(&mut self, log_time: Timestamp, now: Anchor) -> Option<Timestamp> {
        let reached = |since: Anchor| {
            let passed = since.millis_until(now);
            since.time.plus_millis(passed - passed / LOSES_ONE_IN)
        };
        let found = (log_time > now.time).then_some(Anchor { time: log_time, ..now });
        self.ahead = self.ahead.filter(|since| reached(*since) >= log_time.max(now.time)).or(found);
        self.ahead.map(reached)
    }
}

pub struct ClockGuard {
    clock: Arc<dyn Clock>,
    /// The number of voters, including this node.
    members: AtomicUsize,
    verdict: watch::Sender<ClockVerdict>,
    anchors: Mutex<Anchors>,
}

impl ClockGuard {
    /// `members` is the number of voters in the cluster, including this node.
    #[must_use]
    pub fn new(clock: Arc<dyn Clock>, members: usize) -> Self {
        let guard = ClockGuard {
            clock,
            members: AtomicUsize::new(members),
            verdict: watch::Sender::default(),
            anchors: Mutex::default(),
        };
        guard.judge(&[], Timestamp::ZERO);
        guard
    }

    /// Updates the number of voters.
    pub fn count_members(&self, members: usize) {
        self.members.store(members, Ordering::Relaxed);
    }

    /// Evaluates this node's clock, given how far each responding peer's clock is ahead of it, in milliseconds.
    pub fn judge(&self, ahead_millis: &[i64], log_time: Timestamp) -> ClockVerdict {
        let members = self.members.load(Ordering::Relaxed);
        let majority = members / 2 + 1;
        let near = |ahead: &&i64| ahead.unsigned_abs() <= CLOCK_APART_MILLIS_MAX;
        let agreeing = 1 + ahead_millis.iter().filter(near).count();
        if agreeing >= majority {
            let (now, mut anchors) = (self.read(), self.anchors.lock());
            if anchors.believed.is_some()
                || anchors.start(now, log_time, ahead_millis, ahead_millis.len() + 1 >= members)
            {
                anchors.agree(now);
                self.end_gap_if_synchronized(&mut anchors);
                self.verdict.send_replace(ClockVerdict::Agrees);
            }
        } else if ahead_millis.len() >= majority {
            let mut sorted = ahead_millis.to_vec();
            sorted.sort_unstable();
            self.verdict.send_replace(ClockVerdict::Off { by_millis: sorted[sorted.len() / 2] });
        }
        // With fewer responses it is impossible to tell which clock is wrong, so keep the last verdict.
        self.verdict()
    }

    #[must_use]
    pub fn verdict(&self) -> ClockVerdict {
        *self.verdict.borrow()
    }

    /// This node's time, whatever the verdict is.
    #[must_use]
    pub fn now(&self) -> Timestamp {
        self.clock.now()
    }

    /// Waits for the first verdict.
    pub async fn judged(&self) -> ClockVerdict {
        let mut verdict = self.verdict.subscribe();
        let judged = verdict.wait_for(|verdict| *verdict != ClockVerdict::Unjudged).await;
        judged.map_or(ClockVerdict::Unjudged, |verdict| *verdict)
    }

    /// Returns the timestamp for the next entry, given the previous entry's `log_time`.
    pub fn stamp(&self, log_time: Timestamp) -> Result<Timestamp, NoStamp> {
        let (verdict, mut anchors) = (self.verdict(), self.anchors.lock());
        // Only a leader that has applied the whole log knows the time of the last entry.
        if verdict == ClockVerdict::Agrees && !std::mem::replace(&mut anchors.has_stamped, true) {
            let is_synchronized =
                self.now().millis_since(log_time) > LONG_GAP_MILLIS && self.clock.is_synchronized();
            anchors.start_leading(self.read(), log_time, is_synchronized);
        }
        anchors.follow(log_time);
        let believed = match (verdict, anchors.believed) {
            (ClockVerdict::Off { by_millis }, _) => return Err(NoStamp::Off { by_millis }),
            (ClockVerdict::Unjudged, _) | (_, None) => return Err(NoStamp::Unjudged),
            (ClockVerdict::Agrees, Some(believed)) => believed,
        };
        let wall = self.read();
        let now = if believed.leads_to(wall) { wall } else { Anchor { time: believed.at(wall), ..wall } };
        Ok(anchors.slowed(log_time, now).unwrap_or(now.time))
    }

    /// Returns the clock jump that this node does not trust yet, given the current `log_time`.
    #[must_use]
    pub fn doubted_jump(&self, log_time: Timestamp) -> Option<ClockJump> {
        let (now, mut anchors) = (self.read(), self.anchors.lock());
        anchors.follow(log_time);
        let (believed, since) = (anchors.believed?, anchors.doubted?);
        let by_millis = since.time.millis_since(believed.at(since));
        let believed_in_millis = anchors.doubt_millis(by_millis).saturating_sub(since.millis_until(now));
        Some(ClockJump { by_millis, believed_in_millis })
    }

    /// What a leader tells the projector about a long jump that log time has not followed.
    pub fn jump_to_log(&self, log_time: Timestamp) -> Result<ClockJumpDoubted, NoStamp> {
        let (stamp, now) = (self.stamp(log_time)?, self.read());
        let held_millis = self.anchors.lock().doubted.map_or(0, |since| since.millis_until(now));
        let by_millis = now.time.millis_since(stamp);
        Ok(ClockJumpDoubted {
            since: Timestamp::from_millis(stamp.as_millis().saturating_sub(held_millis)),
            by_millis: if by_millis > LONG_GAP_MILLIS { by_millis } else { 0 },
        })
    }

    /// How far `log_time` is ahead of a majority's clocks; 0 unless this node's clock agrees with that majority.
    #[must_use]
    pub fn log_ahead_millis(&self, log_time: Timestamp) -> u64 {
        if self.verdict() == ClockVerdict::Agrees { log_time.millis_since(self.now()) } else { 0 }
    }

    /// Reads the time after the status, because the time service may correct the clock in between.
    fn end_gap_if_synchronized(&self, anchors: &mut Anchors) {
        if anchors.is_after_gap && self.clock.is_synchronized() {
            anchors.believe(self.read());
        }
    }

    fn read(&self) -> Anchor {
        Anchor { time: self.clock.now(), monotonic_millis: self.clock.monotonic_millis() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use platform::fake_clock::FakeClock;

    fn guard(members: usize) -> (Arc<FakeClock>, ClockGuard) {
        let clock = Arc::new(FakeClock::default());
        clock.jump_to(1_000_000);
        (clock.clone(), ClockGuard::new(clock, members))
    }

    #[test]
    fn a_single_node_trusts_its_own_clock() {
        let (_, guard) = guard(1);
        assert_eq!(guard.stamp(Timestamp::ZERO), Ok(Timestamp::from_millis(1_000_000)));
    }

    #[test]
    fn rule_10_a_node_timestamps_entries_only_once_a_majority_agrees() {
        let (_, guard) = guard(3);
        assert_eq!(guard.stamp(Timestamp::ZERO), Err(NoStamp::Unjudged));
        assert_eq!(guard.judge(&[-40], Timestamp::ZERO), ClockVerdict::Agrees);
        assert_eq!(guard.stamp(Timestamp::ZERO), Ok(Timestamp::from_millis(1_000_000)));
    }

    #[test]
    fn rule_10_a_node_off_the_peer_median_does_not_timestamp_until_its_clock_is_corrected() {
        let (_, guard) = guard(3);
        guard.judge(&[0, 0], Timestamp::ZERO);
        assert_eq!(guard.judge(&[9_000, 7_000], Timestamp::ZERO), ClockVerdict::Off { by_millis: 9_000 });
        assert_eq!(guard.stamp(Timestamp::ZERO), Err(NoStamp::Off { by_millis: 9_000 }));
        assert_eq!(guard.judge(&[100, 200], Timestamp::ZERO), ClockVerdict::Agrees);
        assert!(guard.stamp(Timestamp::ZERO).is_ok());
    }

    #[test]
    fn one_disagreeing_peer_proves_nothing_while_the_third_node_is_down() {
        let (_, guard) = guard(3);
        guard.judge(&[0, 0], Timestamp::ZERO);
        assert_eq!(guard.judge(&[60_000], Timestamp::ZERO), ClockVerdict::Agrees);
    }

    const DAY: u64 = 86_400_000;

    fn stamp(guard: &ClockGuard, log_time: u64) -> u64 {
        guard.stamp(Timestamp::from_millis(log_time)).unwrap().as_millis()
    }

    #[test]
    fn rule_10_a_reverted_jump_of_all_clocks_never_reaches_the_log() {
        for (members, peers) in [(1, &[][..]), (3, &[0, 0])] {
            let (clock, guard) = guard(members);
            guard.judge(peers, Timestamp::ZERO);
            clock.jump_to(1_000_000 + 2 * DAY);
            assert_eq!(stamp(&guard, 0), 1_000_000, "before the clocks are compared");
            for second in 1..=10 {
                clock.advance(1_000);
                guard.judge(peers, Timestamp::ZERO);
                assert_eq!(stamp(&guard, 0), 1_000_000 + second * 1_000);
            }
            let doubted = ClockJump { by_millis: 2 * DAY, believed_in_millis: DOUBT_MILLIS_MAX - 9_000 };
            assert_eq!(guard.doubted_jump(Timestamp::ZERO), Some(doubted));
            clock.jump_to(1_010_000);
            guard.judge(peers, Timestamp::ZERO);
            assert_eq!((stamp(&guard, 0), guard.doubted_jump(Timestamp::ZERO)), (1_010_000, None));
        }
    }

    #[test]
    fn rule_10_a_lasting_clock_jump_is_accepted_after_its_own_length_and_at_most_15_minutes() {
        for (jump, doubted) in [(8_000, 8_000), (2 * DAY, DOUBT_MILLIS_MAX)] {
            let (clock, guard) = guard(3);
            guard.judge(&[0, 0], Timestamp::ZERO);
            clock.jump_to(1_000_000 + jump);
            guard.judge(&[0, 0], Timestamp::ZERO);
            clock.advance(doubted - 1);
            guard.judge(&[0, 0], Timestamp::ZERO);
            assert_eq!(stamp(&guard, 0), 1_000_000 + doubted - 1);
            clock.advance(1);
            guard.judge(&[0, 0], Timestamp::ZERO);
            assert_eq!(stamp(&guard, 0), 1_000_000 + jump + doubted);
        }
    }

    #[test]
    fn a_second_clock_jump_starts_its_own_waiting_period() {
        let (clock, guard) = guard(1);
        clock.jump_to(1_000_000 + DAY);
        guard.judge(&[], Timestamp::ZERO);
        clock.advance(DOUBT_MILLIS_MAX);
        clock.jump_to(365 * DAY);
        guard.judge(&[], Timestamp::ZERO);
        assert_eq!(stamp(&guard, 0), 1_000_000 + DOUBT_MILLIS_MAX);
    }

    #[test]
    fn a_clock_jump_already_in_the_log_is_accepted_immediately() {
        let (clock, guard) = guard(1);
        clock.jump_to(2 * DAY);
        guard.judge(&[], Timestamp::ZERO);
        assert_eq!(guard.doubted_jump(Timestamp::from_millis(2 * DAY - 900)), None);
        assert_eq!(stamp(&guard, 2 * DAY - 900), 2 * DAY);
    }

    #[test]
    fn rule_10_a_cluster_that_was_off_for_two_days_uses_a_synchronized_time_immediately() {
        let (clock, _) = guard(3);
        clock.set_synchronized();
        clock.jump_to(1_000_000 + 2 * DAY);
        let started = ClockGuard::new(clock, 3);
        started.judge(&[0, 0], Timestamp::from_millis(1_000_000));
        assert_eq!(stamp(&started, 1_000_000), 1_000_000 + 2 * DAY);
    }

    #[test]
    fn a_starting_node_waits_for_the_third_clock_and_believes_it_only_if_it_fits_the_log() {
        let (log_time, wall) = (Timestamp::from_millis(DAY), 366 * DAY);
        for (third, expected) in [
            (Some(2 * DAY), 2 * DAY),
            (Some(DAY - 60_000), DAY),
            (Some(0), wall),
            (Some(wall), wall),
            (None, wall),
        ] {
            let (clock, guard) = guard(3);
            clock.set_synchronized();
            clock.jump_to(wall - MEMBERS_WAIT_MILLIS);
            assert_eq!(guard.judge(&[0], log_time), ClockVerdict::Unjudged);
            clock.advance(MEMBERS_WAIT_MILLIS);
            let peers = Vec::from_iter(third.map(|time| time as i64 - wall as i64).into_iter().chain([0]));
            guard.judge(&peers, log_time);
            assert_eq!(stamp(&guard, DAY), expected);
            clock.advance(DOUBT_MILLIS_MAX);
            guard.judge(&peers, log_time);
            assert_eq!(stamp(&guard, DAY), wall + DOUBT_MILLIS_MAX, "the cluster may really have been off");
        }
    }

    #[test]
    fn rule_10_log_time_that_is_ahead_slows_until_the_clocks_catch_up() {
        let (clock, guard) = guard(1);
        let mut log_time = stamp(&guard, 1_060_000);
        assert_eq!(guard.log_ahead_millis(Timestamp::from_millis(log_time)), 60_000);
        for _ in 0..4_000 {
            clock.advance(1);
            log_time = stamp(&guard, log_time);
        }
        assert_eq!(log_time, 1_063_000, "however often it is asked");
        clock.advance(catch_up_millis(60_000) - 4_000);
        assert_eq!(stamp(&guard, log_time), clock.now().as_millis());
        clock.advance(1_000);
        assert_eq!(stamp(&guard, log_time), clock.now().as_millis());
    }
}
