//! Compares the preview of a rule adoption with its actual effects.

use crate::terminal;
use crate::world::World;
use events::ids::DeviceId;
use events::vocabulary::rejection::RejectionReason;
use events::vocabulary::shared::{Legitimacy, OperationKind};
use events::vocabulary::{BreakerTripped, PoliciesAdopted, ScenariosAdopted};
use projector::policy::{self, Policy};
use projector::rule::RuleSet;
use projector::view::FlagSubject;
use projector::{AdoptionPreview, StepStart};

const DAY_OF_RESTRICTION: &str = "{ restrict = \"24h\" }";
const GUESSES: &str = "[scenario.guesses]\non = \"code_refused\"\ngroup_by = \"device\"\ncapacity = 2\nleak_every = \"1h\"\n\
                       raises = \"code_bruteforce\"\n";

fn policies(flag: &str, ladder: &str) -> String {
    format!("[policy.own]\nwhen = {{ flag = \"{flag}\" }}\nladder = [{ladder}]\n")
}

fn read(text: &str) -> Vec<Policy> {
    policy::read(text).unwrap()
}

fn adopt(world: &mut World, text: String) {
    world.accept(PoliciesAdopted { text, by: "ada".into(), reason: "a test".into() });
}

/// A cloned terminal, which therefore has an open flag.
fn cloned(world: &mut World, unit: u32) -> DeviceId {
    let mut terminal = terminal::alive(world, unit);
    let mut copy = terminal.clone();
    let _ = terminal.beat(world);
    copy.entropy += 1;
    let _ = copy.beat(world);
    terminal.id
}

fn only_step(preview: &AdoptionPreview) -> (OperationKind, StepStart, u32, u32) {
    let [step] = &preview.steps[..] else { panic!("{preview:?}") };
    (step.step, step.how, step.count, step.licensed)
}

#[test]
fn a_preview_lists_the_devices_that_an_adoption_then_affects_immediately() {
    let mut world = World::new();
    adopt(&mut world, policies("clone", "{ notify = true }"));
    let devices = [1, 2].map(|unit| cloned(&mut world, unit));
    world.obey_wants();
    let restrict = policies("clone", DAY_OF_RESTRICTION);
    let preview = world.fold.trial_copy().with_policies(&read(&restrict));
    assert_eq!((preview.devices, preview.licensed, preview.findings["own"]), (2, 2, 2));
    assert_eq!(only_step(&preview), (OperationKind::Restrict, StepStart::Taken, 2, 2));
    let named: Vec<_> = preview.steps[0].subjects.clone();
    assert!(devices.iter().all(|device| named.contains(&FlagSubject::Device(*device))), "{named:?}");
    assert_eq!(world.fold.wanted_operations(), [], "a preview changes nothing");

    adopt(&mut world, restrict);
    assert_eq!(world.obey_wants().len(), 2);
    assert!(devices.iter().all(|device| world.legitimacy(*device) == Legitimacy::Restricted));
}

#[test]
fn a_preview_distinguishes_steps_that_need_approval_are_simulated_or_are_taken() {
    let mut world = World::new();
    adopt(&mut world, policies("tamper", "{ notify = true }"));
    cloned(&mut world, 1);
    for (ladder, more, expected) in [
        ("{ restrict = \"24h\", approvals = 1 }", "", (OperationKind::Restrict, StepStart::Asked)),
        (DAY_OF_RESTRICTION, "simulate = true\n", (OperationKind::Restrict, StepStart::Simulated)),
        ("{ challenge = [\"otp\"] }", "", (OperationKind::Challenge, StepStart::LeftToPeople)),
    ] {
        let text = policies("clone", ladder) + more;
        let preview = world.fold.trial_copy().with_policies(&read(&text));
        let (step, how, ..) = only_step(&preview);
        assert_eq!(((step, how), preview.devices), (expected, 0), "{ladder}");
    }
}

#[test]
fn a_preview_of_unchanged_policies_ignores_steps_that_are_already_held() {
    let mut world = World::new();
    adopt(&mut world, policies("clone", DAY_OF_RESTRICTION));
    world.accept(BreakerTripped { by: "ada".into(), reason: "what is this?".into() });
    cloned(&mut world, 1);
    assert_eq!(world.fold.held_count(), 1);
    let same = world.fold.trial_copy().with_policies(&read(&policies("clone", DAY_OF_RESTRICTION)));
    assert_eq!((same.devices, same.steps.as_slice(), same.allowed), (0, &[][..], 0), "{same:?}");
}

#[test]
fn promoting_a_rule_leads_to_reactions_to_flags_it_raised_while_experimental() {
    let mut world = World::new();
    adopt(&mut world, policies("code_bruteforce", DAY_OF_RESTRICTION));
    let arm = |text: &str| ScenariosAdopted { text: text.into(), by: "ada".into(), reason: "a test".into() };
    world.accept(arm(GUESSES));
    let guesser = terminal::alive(&mut world, 1).id;
    world.refuse("garage-9", RejectionReason::CodeRefused, Some(guesser), 3);
    assert_eq!(world.obey_wants(), [], "it is on trial");
    let stable = GUESSES.replace("on =", "status = \"stable\"\non =");
    let preview = |text: &str| world.fold.trial_copy().with_rules(&RuleSet::read(text).unwrap());
    assert_eq!(preview(GUESSES).steps, []);
    assert_eq!(only_step(&preview(&stable)), (OperationKind::Restrict, StepStart::Taken, 1, 1));

    world.accept(arm(&stable));
    assert_eq!(world.obey_wants(), [], "its next signal decides");
    world.refuse("garage-9", RejectionReason::CodeRefused, Some(guesser), 3);
    assert_eq!(world.obey_wants().len(), 1);
    assert_eq!(world.legitimacy(guesser), Legitimacy::Restricted);
}
