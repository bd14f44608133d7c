//! Real agents against the real ingress and projector with the shipped rules.

#![allow(clippy::unwrap_used, clippy::expect_used)]

mod bound;
mod heartbeat_interval;
mod unbound;
mod without_code;

use events::vocabulary::shared::Legitimacy;
use ops_simulation::{DrivenFleet, Rules};
use projector::view::{Explanation, FlagSubject};
use projector::{CaseView, DeviceView, Flag};

const MINUTE: u64 = 60;
const OWNER: usize = 0;

/// A restriction lasts 30 minutes instead of a day, and then doubles.
fn rules() -> Rules {
    let shipped = Rules::shipped();
    let policies =
        shipped.policies.as_ref().map(|text| text.replace("restrict = \"24h\"", "restrict = \"30m\""));
    Rules { policies, ..shipped }
}

/// Activated terminals.
fn fleet_of(terminals: usize) -> DrivenFleet {
    let mut fleet = DrivenFleet::new(&vec!["eu"; terminals]);
    fleet.activate(&rules());
    fleet
}

fn pass(fleet: &mut DrivenFleet, seconds: u64) {
    (0..seconds).for_each(|_| fleet.pass_second());
}

#[track_caller]
fn within(fleet: &mut DrivenFleet, seconds: u64, what: &str, is_done: impl Fn(&DrivenFleet) -> bool) {
    for _ in 0..seconds {
        if is_done(fleet) {
            return;
        }
        fleet.pass_second();
    }
    let story = fleet.projector().read(|fold| fold.story(&fleet.device(OWNER)));
    let history = String::from_iter(story.iter().map(|line| format!("{} {}\n", line.stamp, line.what)));
    assert!(is_done(fleet), "{what}: not within {seconds} s\n{:?}\n{history}", fleet.screen(OWNER));
}

fn restart(fleet: &mut DrivenFleet, terminal: usize) {
    fleet.cut_power(terminal);
    fleet.switch_on(terminal);
}

/// Restores a backup from before `lost`, and restarts these terminals in between.
fn restore_around(fleet: &mut DrivenFleet, terminals: &[usize], lost: impl FnOnce(&mut DrivenFleet)) {
    let backup = fleet.back_up();
    lost(fleet);
    for _ in 0..2 {
        terminals.iter().for_each(|terminal| restart(fleet, *terminal));
        pass(fleet, 2 * MINUTE);
    }
    fleet.restore(&backup, (fleet.now().as_millis() / 1_000) as u32);
}

fn device<T>(fleet: &DrivenFleet, terminal: usize, read: impl FnOnce(DeviceView<'_>) -> T) -> T {
    fleet.projector().read(|fold| read(fold.device(fold.slot_of(&fleet.device(terminal)).unwrap()).unwrap()))
}

fn explained(fleet: &DrivenFleet, terminal: usize) -> Explanation {
    device(fleet, terminal, |device| device.explain())
}

fn is_restricted(fleet: &DrivenFleet, terminal: usize) -> bool {
    device(fleet, terminal, |device| device.legitimacy()) == Legitimacy::Restricted
}

fn flags(fleet: &DrivenFleet) -> Vec<Flag> {
    device(fleet, OWNER, |device| device.flags().cloned().collect())
}

fn cases(fleet: &DrivenFleet) -> Vec<CaseView> {
    fleet.projector().read(|fold| fold.cases_of(&FlagSubject::Device(fleet.device(OWNER))))
}

fn plays(fleet: &DrivenFleet, terminal: usize) -> bool {
    fleet.screen(terminal).is_some_and(|screen| screen.play) && fleet.is_served(terminal)
}
