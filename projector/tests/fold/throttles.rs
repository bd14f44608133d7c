//! A throttle lengthens a terminal's heartbeat interval, and has no other effect.

use crate::terminal::{self, COMMITTED, Terminal};
use crate::world::{CLUSTER, DAY, HOUR, LOT, STATION, World, codes, lot, station};
use events::ids::Generation;
use events::vocabulary::shared::{FlagKind, OperationKind};
use events::vocabulary::{ClusterCreated, PoliciesAdopted, ScenariosAdopted};
use projector::view::FlagSubject;

const MINUTE: u64 = 60_000;

/// A cluster with this heartbeat interval, whose policy responds to a clone with this step.
fn cluster(heartbeat_millis: u64, step: &str) -> World {
    let mut world = World::empty();
    let heartbeat_millis = u32::try_from(heartbeat_millis).unwrap();
    world.accept(ClusterCreated { cluster: CLUSTER, generation: Generation(1), heartbeat_millis });
    world.accept(lot(LOT));
    world.accept(station(STATION, 10_000));
    world.accept(codes(0..10));
    let text = format!("[policy.clone]\nwhen = {{ flag = \"clone\" }}\nladder = [{step}]\n");
    world.accept(PoliciesAdopted { text, by: "ada".into(), reason: "a test".into() });
    world
}

/// The interval of a terminal that policy throttles.
fn throttled_millis(heartbeat_millis: u64, step: &str) -> u64 {
    let mut world = cluster(heartbeat_millis, step);
    let mut terminal = terminal::alive(&mut world, 1);
    let mut copy = terminal.clone();
    assert_eq!(terminal.beat(&mut world), COMMITTED);
    copy.entropy += 1;
    let _ = copy.beat(&mut world);
    assert_eq!(world.obey_wants().len(), 1);
    world.fold.device(terminal.slot).unwrap().interval_millis().into()
}

#[test]
fn an_interval_that_was_adopted_before_it_was_limited_is_read_and_shortened() {
    let policies =
        "[policy.p]\nwhen = { flag = \"clone\" }\nladder = [{ throttle = \"2h\", interval = \"30d\" }]";
    assert!(projector::policy::read(policies).is_err(), "nobody can adopt it any more");
    assert_eq!(throttled_millis(MINUTE, "{ throttle = \"2h\", interval = \"30d\" }"), 15 * MINUTE);
}

#[test]
fn a_throttled_terminal_sends_heartbeats_often_enough_to_renew_its_license() {
    // Its lease lasts three days, and is renewed after an eighth of that time.
    assert_eq!(throttled_millis(MINUTE, "{ throttle = \"2d\" }"), 10 * MINUTE);
    assert_eq!(throttled_millis(2 * HOUR, "{ throttle = \"2d\" }"), 9 * HOUR);
    assert_eq!(throttled_millis(DAY, "{ throttle = \"2d\" }"), DAY, "never shorter than the usual one");
}

#[test]
fn a_throttled_terminal_is_silent_only_after_many_of_its_own_intervals() {
    let mut world = cluster(MINUTE, "{ notify = true }");
    let text = "[scenario.kept-away]\nstatus = \"stable\"\nsays = \"{device} fell silent\"\non = \"silent\"\n\
                where = { directed = true }\ngroup_by = \"device\"\ncapacity = 0\nleak_every = \"1d\"\n\
                raises = \"zombie\"\nhonest = [\"a power cut\"]\n";
    world.accept(ScenariosAdopted { text: text.into(), by: "ada".into(), reason: "a test".into() });
    let (throttled, usual) = (terminal::alive(&mut world, 1), terminal::alive(&mut world, 2));
    world.by_hand(OperationKind::Throttle, throttled.id, "a slow line");
    world.by_hand(OperationKind::Rekey, usual.id, "rotation");
    let is_silent =
        |world: &World, terminal: &Terminal| world.fold.device(terminal.slot).unwrap().is_silent();
    world.wait(4 * MINUTE);
    assert_eq!((is_silent(&world, &throttled), is_silent(&world, &usual)), (false, true));
    (0..50).for_each(|_| world.wait(MINUTE));
    assert_eq!(world.flags(), [(FlagKind::Zombie, FlagSubject::Device(usual.id))]);
    (0..300).for_each(|_| world.wait(MINUTE));
    assert_eq!(world.flags().len(), 2, "after five hours it counts too");
}
