//! A client that polls by `changed_at` misses no change. This is checked after every entry of every test.

use crate::terminal::{self, COMMITTED};
use crate::world::{CLUSTER, HOUR, INTERVAL, World};
use events::ids::{Generation, Slot};
use events::time::Timestamp;
use events::vocabulary::{ClusterCreated, LevelRaised};
use projector::Projector;
use projector::view::LicenseView;

/// The number of devices and licenses that are watched in each test.
const WATCHED: usize = 6;

/// The data that `changed_at` covers, and its value, for the first devices and then for the first licenses.
pub(crate) struct Reading([Vec<(String, Option<Timestamp>)>; 2]);

impl Reading {
    pub(crate) fn of(fold: &Projector) -> Self {
        let devices = fold.devices().take(WATCHED).map(|device| device.summary()).map(|it| {
            let facts = (it.legitimacy, it.license, it.service, it.flags, it.label, it.source, it.firmware);
            (format!("{facts:?}"), it.changed_at)
        });
        // By number, because a license without a device is not listed.
        let licenses = (0..WATCHED as u32).map(|number| {
            let Some(it) = fold.license_numbered(number) else { return Default::default() };
            let changed_at = it.changed_at;
            (format!("{:?}", LicenseView { leases: 0, changed_at: None, undoable: None, ..it }), changed_at)
        });
        Reading([devices.collect(), licenses.collect()])
    }

    pub(crate) fn assert_changes_are_noted(self, fold: &Projector) {
        for (before, after) in self.0.iter().zip(Reading::of(fold).0) {
            for (at, (facts, changed_at)) in after.iter().enumerate() {
                let was = before.get(at).map(|(facts, _)| facts);
                let is_noted = changed_at.is_none_or(|changed| changed == fold.stamp());
                assert!(was == Some(facts) || is_noted, "a change is not noted:\n{was:?}\n{facts}");
            }
        }
    }
}

fn changed(world: &World) -> [Option<Timestamp>; 2] {
    [world.fold.device(Slot(0)).unwrap().changed_at(), world.fold.license_changed_at(0)]
}

#[test]
fn heartbeats_leases_and_restarts_change_nothing() {
    let mut world = World::new();
    let mut terminal = terminal::alive(&mut world, 1);
    let before = changed(&world);
    world.wait(40 * HOUR);
    assert!(terminal.resume(&mut world));
    assert_eq!([terminal.beat(&mut world), terminal.beat(&mut world)], [COMMITTED; 2]);
    assert!(world.fold.license_numbered(0).unwrap().leases > 1);
    assert_eq!(changed(&world), before);
}

#[test]
fn everything_counts_as_changed_when_the_level_is_raised_and_after_a_restore() {
    let mut world = World::of_level(10);
    terminal::alive(&mut world, 1);
    assert_eq!(changed(&world), [None; 2]);
    world.accept(LevelRaised { level: 11 });
    assert_eq!(changed(&world), [Some(world.now()); 2]);
    world.accept(ClusterCreated { cluster: CLUSTER, generation: Generation(2), heartbeat_millis: INTERVAL });
    assert_eq!(changed(&world), [Some(world.now()); 2]);
}
