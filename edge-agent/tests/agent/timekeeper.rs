//! Tests which time the shell uses for a lease, and which for a certificate.

use crate::support::sim::Sim;
use edge_agent::machine::{Now, StateSummary};
use edge_agent::platform::timekeeper::{CertificateTime, Timekeeper};
use edge_agent::platform::trusted_clock::TrustedClock;
use events::time::{DAY_MILLIS, Timestamp};
use futures::FutureExt as _;

/// Counted from 2027-01-01.
fn day(number: u64) -> Timestamp {
    Timestamp::from_millis(1_798_761_600_000 + number * DAY_MILLIS)
}

fn now(uptime_days: u64, wall: Timestamp) -> Now {
    Now { monotonic_millis: uptime_days * DAY_MILLIS, wall }
}

fn only(primary: Timestamp) -> CertificateTime {
    CertificateTime { primary, alternative: None }
}

fn either(primary: Timestamp, alternative: Timestamp) -> CertificateTime {
    CertificateTime { primary, alternative: Some(alternative) }
}

/// At the start of a boot whose wall clock was never set.
const START: Now = Now { monotonic_millis: 0, wall: Timestamp::ZERO };

fn knowing(time: Timestamp, is_authenticated: bool) -> Timekeeper {
    let mut timekeeper = Timekeeper::default();
    timekeeper.set_lease_time(time, is_authenticated, START);
    timekeeper
}

#[test]
fn the_wall_clock_applies_only_until_a_time_is_known() {
    let later = now(2, day(90));
    assert_eq!(Timekeeper::default().for_lease(later), day(90));
    assert_eq!(Timekeeper::default().for_certificate(later), only(day(90)));
    assert_eq!(knowing(day(5), false).for_lease(later), day(7));
    assert_eq!(knowing(day(5), false).for_certificate(later), only(day(7)));
}

#[test]
fn the_date_of_the_image_replaces_only_an_unset_clock_and_only_for_certificates() {
    let timekeeper = Timekeeper::at_boot(None, day(30), START);
    assert_eq!(timekeeper.for_lease(START), Timestamp::ZERO);
    assert_eq!(timekeeper.for_certificate(START), only(day(30)));
    assert_eq!(timekeeper.for_certificate(now(0, day(1))), only(day(1)));
}

#[test]
fn a_boot_continues_from_the_stored_state() {
    let mut sim = Sim::new(1);
    let terminal = sim.add_beating_terminal();
    let stored = StateSummary::parse(sim.terminals[terminal].flash.as_ref().unwrap()).unwrap();
    let state = StateSummary { time_reached: day(400), ..stored };
    let boot = |state| Timekeeper::at_boot(Some(&state), day(3), START);
    let later = now(1, Timestamp::ZERO);
    assert_eq!(boot(state.clone()).for_lease(later), day(401));
    assert_eq!(boot(state.clone()).for_certificate(later), only(day(401)));
    assert!(!boot(state.clone()).is_authenticated());
    let jumped = StateSummary { log_ahead_millis: 390 * DAY_MILLIS, ..state.clone() };
    assert_eq!(boot(jumped).for_certificate(later), either(day(401), day(11)));
    let suspect = StateSummary { is_time_suspect: true, ..state };
    assert_eq!(boot(suspect).for_certificate(later), either(day(401), day(3)));
}

#[test]
fn a_node_time_is_an_alternative_for_certificates_but_never_before_the_wall_clock() {
    let mut timekeeper = knowing(day(400), true);
    timekeeper.set_node_time(day(10), START);
    assert_eq!(timekeeper.for_certificate(now(1, day(0))), either(day(401), day(11)));
    assert_eq!(timekeeper.for_certificate(now(1, day(20))), either(day(401), day(20)));
    timekeeper.set_suspect(true);
    assert_eq!(timekeeper.for_certificate(now(1, day(0))), either(day(401), day(0)));
}

#[test]
fn an_enforced_node_time_is_the_only_one_for_certificates_and_ends_no_lease() {
    let mut timekeeper = knowing(day(5), false);
    timekeeper.set_node_time(day(100), START);
    timekeeper.enforce_node_time(true);
    let later = now(1, day(300));
    assert_eq!(timekeeper.for_certificate(later), either(day(101), day(101)));
    assert_eq!(timekeeper.for_lease(later), day(6));
    assert_eq!(timekeeper.enforced_age_millis(later), Some(DAY_MILLIS));

    timekeeper.set_node_time(day(50), later);
    assert_eq!(timekeeper.for_certificate(later), either(day(50), day(50)));
    assert_eq!(timekeeper.enforced_age_millis(later), Some(0));

    timekeeper.enforce_node_time(false);
    assert_eq!(timekeeper.for_certificate(later), either(day(6), day(300)));
    assert_eq!(timekeeper.enforced_age_millis(later), None);
}

#[test]
fn the_first_presumed_time_applies_whenever_there_is_no_response() {
    let mut timekeeper = knowing(day(5), false);
    timekeeper.presume_node_time(START);
    timekeeper.set_lease_time(day(400), true, START);
    timekeeper.presume_node_time(START);
    assert_eq!(timekeeper.node_time(START), Some(day(5)));

    timekeeper.set_node_time(day(9), START);
    timekeeper.discard_enforced();
    assert_eq!(timekeeper.node_time(START), Some(day(9)), "the response was not enforced");
    assert!(!timekeeper.is_node_time_presumed());

    timekeeper.enforce_node_time(true);
    timekeeper.discard_enforced();
    assert_eq!(timekeeper.for_certificate(START), either(day(400), day(5)));
    assert!(timekeeper.is_node_time_presumed());
}

#[test]
fn a_time_request_is_needed_until_the_time_is_authenticated_or_enforced() {
    let mut estimated = knowing(day(5), false);
    estimated.set_node_time(day(5), START);
    assert!(estimated.needs_node_time());
    estimated.enforce_node_time(true);
    assert!(!estimated.needs_node_time());

    let mut authenticated = knowing(day(5), true);
    assert!(!authenticated.needs_node_time());
    authenticated.presume_node_time(START);
    assert!(authenticated.needs_node_time());
    authenticated.set_node_time(day(5), START);
    assert!(!authenticated.needs_node_time());
}

#[test]
fn only_the_first_authenticated_time_reveals_that_an_accepted_certificate_has_expired() {
    let mut timekeeper = knowing(day(0), false);
    assert!(!timekeeper.has_accepted_expired(day(900)));
    for end in [20, 10, 30] {
        timekeeper.note_accepted_certificate(day(end));
    }
    assert!(!timekeeper.has_accepted_expired(day(10).plus_millis(999)));
    assert!(timekeeper.has_accepted_expired(day(10).plus_millis(1_000)));
    timekeeper.set_lease_time(day(11), true, START);
    assert!(!timekeeper.has_accepted_expired(day(11)));
}

#[test]
fn a_jump_is_more_than_a_second_or_a_change_of_trust() {
    let earlier = knowing(day(5).plus_millis(1_001), false);
    let has_jumped = |later: Timekeeper| later.has_jumped_since(&earlier, START);
    for (millis, expected) in [(0, true), (1, false), (2_001, false), (2_002, true)] {
        assert_eq!(has_jumped(knowing(day(5).plus_millis(millis), false)), expected, "{millis}");
    }
    assert!(has_jumped(knowing(earlier.for_lease(START), true)));
    let mut later = earlier;
    later.set_node_time(day(100), START);
    later.enforce_node_time(true);
    assert!(!has_jumped(later));
    later.set_suspect(true);
    assert!(has_jumped(later));
}

#[test]
fn the_shared_clock_wakes_its_subscribers_only_for_a_jump() {
    let clock = TrustedClock::knowing(day(5));
    let mut jumps = clock.jumps();
    clock.set(clock.for_lease(), false);
    assert_eq!(jumps.next().now_or_never(), None);
    clock.clone().set(day(6), false);
    assert_eq!(jumps.next().now_or_never(), Some(()));
    assert!(clock.for_lease() >= day(6));
}
