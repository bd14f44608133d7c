//! The test kit's terminal in a [`World`].

use crate::world::{World, device_id};
use events::batch::HeartbeatRow;
use events::vocabulary::{Event, PoliciesAdopted, ScenariosAdopted};
use projector::{Outcome, Outcomes, Projector};
use testkit::terminal::Log;
pub(crate) use testkit::terminal::{COMMITTED, Heartbeat, Terminal};

impl Log for World {
    fn state(&self) -> &Projector {
        &self.fold
    }

    fn append(&mut self, events: &[Event], rows: &[HeartbeatRow]) -> Outcomes {
        let batch = self.batch(events, rows);
        self.commit_batch(&batch).outcomes
    }
}

pub(crate) fn burned(world: &mut World, unit: u32) -> Terminal {
    Terminal::new(device_id(unit), world.import(unit), unit)
}

/// Provisioned and activated with the unit's own code, after one heartbeat.
pub(crate) fn alive(world: &mut World, unit: u32) -> Terminal {
    let mut terminal = burned(world, unit);
    terminal.activate(world, crate::world::code(unit));
    assert_eq!(terminal.beat(world), COMMITTED);
    terminal
}

/// A licensed terminal against which automation took this policy step, for a flag that does not indicate cloning.
#[track_caller]
pub(crate) fn under(step: &str) -> (World, Terminal) {
    let mut world = World::new();
    let mut terminal = alive(&mut world, 1);
    let (by, reason) = ("ada".to_owned(), "a test".to_owned());
    let rule = "[scenario.restarts]\nstatus = \"stable\"\nsays = \"{device} started {count} times\"\non = \"resumed\"\n\
                        group_by = \"device\"\ncapacity = 1\nleak_every = \"1h\"\nraises = \"simulator\"\nhonest = [\"a test\"]\n";
    let policy = format!("[policy.simulator]\nwhen = {{ flag = \"simulator\" }}\nladder = [{{ {step} }}]\n");
    world.accept(ScenariosAdopted { text: rule.into(), by: by.clone(), reason: reason.clone() });
    world.accept(PoliciesAdopted { text: policy, by, reason });
    for _ in 0..2 {
        assert!(terminal.resume(&mut world));
        assert_eq!(terminal.beat(&mut world), COMMITTED);
    }
    std::assert_matches!(world.obey_wants()[..], [Outcome::Ordered { .. }]);
    (world, terminal)
}
