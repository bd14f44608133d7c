//! Operators rename, change and remove policies while their steps are running.

use crate::terminal::{self, Terminal};
use crate::world::{DAY, HOUR, World};
use events::vocabulary::PoliciesAdopted;
use events::vocabulary::shared::{FlagKind, Legitimacy, OperationKind};
use projector::view::{FlagSubject, LicenseState};
use projector::{CaseStatus, Outcome};

fn adopt(world: &mut World, name: &str, ladder: &str) {
    let text = format!("[policy.{name}]\nwhen = {{ flag = \"clone\" }}\nladder = [{ladder}]\n");
    world.accept(PoliciesAdopted { text, by: "ada".into(), reason: "a test".into() });
}

/// A cloned terminal whose flag has triggered the policy's first step.
fn convicted(world: &mut World) -> Terminal {
    let mut terminal = terminal::alive(world, 1);
    let mut copy = terminal.clone();
    let _ = terminal.beat(world);
    copy.entropy += 1;
    let _ = copy.beat(world);
    std::assert_matches!(world.obey_wants()[..], [Outcome::Ordered { .. }]);
    terminal
}

fn is_open(world: &World, terminal: &Terminal) -> bool {
    world.fold.open_flag(FlagKind::Clone, &FlagSubject::Device(terminal.id)).is_some()
}

const DAY_OF_RESTRICTION: &str = "{ restrict = \"24h\" }";
const OTHERS: &str = "[policy.replay]\nwhen = { flag = \"replay\" }\nladder = [{ notify = true }]\n";

#[test]
fn a_device_is_restricted_once_per_flag_even_if_the_policy_is_renamed() {
    for again in [DAY_OF_RESTRICTION, "{ notify = true }, { restrict = \"48h\" }", "{ throttle = \"2h\" }"] {
        let mut world = World::new();
        adopt(&mut world, "clone", DAY_OF_RESTRICTION);
        let terminal = convicted(&mut world);
        adopt(&mut world, "copies", again);
        assert_eq!(world.obey_wants(), [], "{again}");
        world.wait(DAY);
        assert_eq!(world.legitimacy(terminal.id), Legitimacy::Suspect, "{again}");
        assert!(!is_open(&world, &terminal), "{again}");
        assert_eq!(world.obey_wants(), [], "{again}");
        let cases = world.fold.cases_of(&FlagSubject::Device(terminal.id));
        assert_eq!(cases.iter().map(|case| case.standing).collect::<Vec<_>>(), [CaseStatus::Ended]);
    }
}

#[test]
fn a_policy_readopted_after_its_step_ended_does_nothing() {
    let mut world = World::new();
    adopt(&mut world, "clone", DAY_OF_RESTRICTION);
    let terminal = convicted(&mut world);
    world.accept(PoliciesAdopted { text: OTHERS.into(), by: "ada".into(), reason: "a test".into() });
    world.wait(DAY);
    world.wait(DAY + HOUR);
    adopt(&mut world, "clone", DAY_OF_RESTRICTION);
    assert_eq!(world.obey_wants(), []);
    assert_eq!(world.legitimacy(terminal.id), Legitimacy::Legitimate);
}

#[test]
fn a_throttle_and_a_suspended_license_end_as_planned_under_another_policy() {
    for (ladder, kind) in [
        ("{ throttle = \"2h\", interval = \"15m\" }", OperationKind::Throttle),
        ("{ suspend_license = \"2h\" }", OperationKind::SuspendLicense),
    ] {
        let mut world = World::new();
        adopt(&mut world, "clone", ladder);
        let terminal = convicted(&mut world);
        adopt(&mut world, "copies", ladder);
        assert_eq!(world.obey_wants(), [], "{kind} is running");
        world.wait(2 * HOUR);
        assert_eq!(world.obey_wants(), [], "{kind} ended");
        assert!(!is_open(&world, &terminal), "{kind}");
        let device = world.fold.device(world.fold.slot_of(&terminal.id).unwrap()).unwrap();
        let license = world.fold.license(&device.license().unwrap()).unwrap();
        assert_eq!((device.interval_millis(), license.state), (60_000, LicenseState::Active), "{kind}");
    }
}

#[test]
fn a_flag_matched_only_by_a_simulated_policy_is_handled_by_the_first_active_one() {
    let mut world = World::new();
    let text = |acting: &str| {
        format!(
            "[policy.trial]\nwhen = {{ flag = \"clone\" }}\nladder = [{{ restrict = \"9d\" }}]\nsimulate = true\n{acting}"
        )
    };
    let adopted = |text: String| PoliciesAdopted { text, by: "ada".into(), reason: "a test".into() };
    world.accept(adopted(text("")));
    let mut terminal = terminal::alive(&mut world, 1);
    let mut copy = terminal.clone();
    let _ = terminal.beat(&mut world);
    copy.entropy += 1;
    let _ = copy.beat(&mut world);
    assert_eq!(world.obey_wants(), []);
    let acting = "[policy.clone]\nwhen = { flag = \"clone\" }\nladder = [{ restrict = \"24h\" }]\n";
    world.accept(adopted(text(acting)));
    std::assert_matches!(world.obey_wants()[..], [Outcome::Ordered { .. }]);
    world.accept(adopted(text(&acting.replace("policy.clone", "policy.copies"))));
    world.wait(DAY);
    assert!(!is_open(&world, &terminal), "its step ended, whatever the simulated one would do");
}
