//! Changes of the heartbeat interval, with real agents, the real ingress and the shipped rules.

use events::ids::Slot;
use events::vocabulary::{Event, HeartbeatIntervalSet};
use ops_simulation::{DrivenFleet, Rules};

const TERMINALS: u32 = 20;

fn set(seconds: u32) -> Event {
    HeartbeatIntervalSet { heartbeat_millis: seconds * 1000, by: "ada".into(), reason: "a test".into() }
        .into()
}

/// Returns the heartbeats of that time. No terminal may count as silent meanwhile.
fn pass(fleet: &mut DrivenFleet, seconds: u32) -> u64 {
    let heartbeats = |fleet: &DrivenFleet| fleet.projector().read(projector::Projector::heartbeats);
    let before = heartbeats(fleet);
    for second in 0..seconds {
        fleet.pass_second();
        let is_silent = |fold: &projector::Projector| {
            (0..TERMINALS).filter_map(|slot| fold.device(Slot(slot))).any(|it| it.is_silent())
        };
        assert!(!fleet.projector().read(is_silent), "after {second} s");
    }
    heartbeats(fleet) - before
}

#[test]
fn terminals_follow_longer_and_shorter_intervals_and_none_is_flagged_or_counted_as_silent() {
    let mut fleet = DrivenFleet::new(&["eu"; TERMINALS as usize]);
    fleet.activate(&Rules::shipped());
    let mut before = 60;
    for seconds in [2_400, 5, 300, 60] {
        // Another change first, which most terminals never learn.
        fleet.commit(&[set(7)]);
        pass(&mut fleet, 3);
        fleet.commit(&[set(seconds)]);
        pass(&mut fleet, before * 5 / 4);
        let each = pass(&mut fleet, 4 * seconds) as f64 / f64::from(TERMINALS);
        assert!((3.5..=4.5).contains(&each), "{each} heartbeats each in four intervals of {seconds} s");
        before = seconds;
    }
    fleet.projector().read(|fold| {
        assert_eq!(fold.flags().count(), 0);
        assert!(
            (0..TERMINALS)
                .filter_map(|slot| fold.device(Slot(slot)))
                .all(|it| it.explain().refusals.is_empty())
        );
    });
}

#[test]
fn an_interval_in_which_leases_would_expire_is_declined() {
    let mut fleet = DrivenFleet::new(&["eu"]);
    fleet.activate(&Rules::shipped());
    // The lease is 72 hours.
    for (hours, in_force) in [(37, 60_000), (36, 36 * 3_600_000)] {
        fleet.commit(&[set(hours * 3_600)]);
        assert_eq!(fleet.projector().read(projector::Projector::heartbeat_millis), in_force);
    }
}

#[test]
fn a_silent_terminal_stays_silent_through_changes_and_their_undo() {
    let mut fleet = DrivenFleet::new(&["eu"; 2]);
    fleet.activate(&Rules::shipped());
    fleet.cut_power(0);
    (0..240).for_each(|_| fleet.pass_second());
    let silent = |fleet: &DrivenFleet| {
        fleet.projector().read(|fold| [0, 1].map(|slot| fold.device(Slot(slot)).unwrap().is_silent()))
    };
    let before = silent(&fleet);
    assert_eq!(before.iter().filter(|is_silent| **is_silent).count(), 1);
    for seconds in [86_400, 60] {
        fleet.commit(&[set(seconds)]);
        (0..120).for_each(|_| fleet.pass_second());
        assert_eq!(silent(&fleet), before, "with an interval of {seconds} s");
    }
    // The running terminal now sleeps for a day. It must not count as silent, even after more interval changes than the
    // projector keeps.
    for seconds in 10..40 {
        fleet.commit(&[set(seconds)]);
        (0..10).for_each(|_| fleet.pass_second());
    }
    let running = before.iter().position(|is_silent| !is_silent).unwrap();
    assert!(!silent(&fleet)[running]);
}
