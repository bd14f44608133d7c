//! A cluster starts long after its last entry (protocol.md rule 10).

use events::limits::LOG_PAUSE_MILLIS;
use events::time::{DAY_MILLIS, HOUR_MILLIS, Timestamp};
use nodes::clock_guard::ClockGuard;
use platform::clock::Clock as _;
use platform::fake_clock::FakeClock;
use std::sync::Arc;

const LAST_ENTRY: Timestamp = Timestamp::from_millis(1_800_000_000_000);
const GAP_MILLIS: u64 = 40 * DAY_MILLIS;

fn start(gap_millis: u64) -> (Arc<FakeClock>, ClockGuard) {
    let clock = Arc::new(FakeClock::stopped_at(LAST_ENTRY.plus_millis(gap_millis)));
    (clock.clone(), ClockGuard::new(clock, 1))
}

/// How far the next timestamp is after the last entry.
fn next(guard: &ClockGuard) -> u64 {
    guard.judge(&[], LAST_ENTRY);
    guard.stamp(LAST_ENTRY).unwrap().millis_since(LAST_ENTRY)
}

#[test]
fn rule_10_a_lone_node_trusts_a_long_gap_after_an_hour() {
    let (clock, guard) = start(GAP_MILLIS);
    assert_eq!(next(&guard), LOG_PAUSE_MILLIS);
    clock.advance(HOUR_MILLIS - 1);
    assert_eq!(next(&guard), LOG_PAUSE_MILLIS + HOUR_MILLIS - 1);
    let logged = guard.jump_to_log(LAST_ENTRY).unwrap();
    assert_eq!(logged.since, LAST_ENTRY.plus_millis(LOG_PAUSE_MILLIS));
    assert_eq!(logged.by_millis, GAP_MILLIS - LOG_PAUSE_MILLIS);
    clock.advance(1);
    assert_eq!(next(&guard), GAP_MILLIS + HOUR_MILLIS);
    assert_eq!(guard.jump_to_log(LAST_ENTRY).unwrap().by_millis, 0);
}

#[test]
fn rule_10_a_lone_node_trusts_a_short_gap_or_a_synchronized_clock_immediately() {
    assert_eq!(next(&start(HOUR_MILLIS).1), HOUR_MILLIS);
    let (clock, guard) = start(GAP_MILLIS);
    clock.set_synchronized();
    assert_eq!(next(&guard), GAP_MILLIS);
}

#[test]
fn a_clock_that_the_time_service_corrects_never_reaches_the_log() {
    let (clock, guard) = start(GAP_MILLIS);
    next(&guard);
    clock.jump_to(LAST_ENTRY.plus_millis(2 * DAY_MILLIS).as_millis());
    clock.set_synchronized();
    assert_eq!(next(&guard), 2 * DAY_MILLIS);

    // A time service that jumps later is distrusted as usual.
    clock.jump_to(clock.now().plus_millis(GAP_MILLIS).as_millis());
    assert_eq!(next(&guard), 2 * DAY_MILLIS);
}

#[test]
fn rule_10_several_nodes_with_the_same_clock_distrust_a_long_gap_in_the_same_way() {
    // The time until this node leads, and whether it then follows its clock.
    for (follows_millis, is_trusted) in [(0, false), (HOUR_MILLIS, true)] {
        let clock = Arc::new(FakeClock::stopped_at(LAST_ENTRY.plus_millis(GAP_MILLIS)));
        let guard = ClockGuard::new(clock.clone(), 3);
        assert!(guard.jump_to_log(LAST_ENTRY).is_err(), "the clocks are not compared yet");
        let next_after = |millis| {
            guard.judge(&[0, 0], LAST_ENTRY);
            clock.advance(millis);
            guard.judge(&[0, 0], LAST_ENTRY);
            guard.stamp(LAST_ENTRY).unwrap()
        };
        let expected = if is_trusted { GAP_MILLIS + follows_millis } else { LOG_PAUSE_MILLIS };
        assert_eq!(next_after(follows_millis), LAST_ENTRY.plus_millis(expected));
        assert_eq!(next_after(HOUR_MILLIS), clock.now());
    }
}
