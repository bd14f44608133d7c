//! A terminal is cloned, and the software of one of the two does not support challenges.

use crate::challenges::{MINUTE, about, asking_in, asks, be_cloned, both_speak, standing};
use crate::terminal::{COMMITTED, Terminal};
use crate::world::{DAY, HOUR, World, code};
use events::time::Timestamp;
use events::vocabulary::challenge::abilities::ANSWERS_CHALLENGES;
use events::vocabulary::shared::Legitimacy::{self, Legitimate, Restricted, Suspect};
use events::vocabulary::shared::{Factors, OperationKind};
use events::vocabulary::{AbilitiesSeen, LevelRaised, StepApproved, StepRejected};
use projector::{CaseStatus, CaseView, Change, Effect, Outcome};

const STEPS: &str = "{ restrict = \"24h\", again = \"double\" }";

/// Restarts with software that does not support challenges.
fn fall_back(world: &mut World, terminal: &mut Terminal) {
    (terminal.abilities, terminal.boot) = (0, terminal.random());
    let resume = terminal.resumption(world);
    let seen = AbilitiesSeen { device: terminal.id, boot: resume.boot, abilities: 0, signed_ticket: false };
    let Outcome::Resumed(grant) = world.commit(&[seen.into(), resume.into()]).remove(1) else { panic!() };
    terminal.enter(&grant);
    assert_eq!(terminal.beat(world), COMMITTED);
}

struct Scene {
    world: World,
    honest: Terminal,
    copy: Terminal,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Old {
    Copy,
    Honest,
    Both,
}

impl Scene {
    /// Each terminal that supports challenges answers.
    fn new(level: u16, old: Old) -> Scene {
        let abilities = if old == Old::Both { 0 } else { ANSWERS_CHALLENGES };
        let (mut world, mut honest) = asking_in(World::of_level(level), STEPS, abilities);
        let mut copy = be_cloned(&mut world, &mut honest);
        both_speak(&mut world, &mut honest, &mut copy, 1);
        if old != Old::Both {
            let (old, new) =
                if old == Old::Copy { (&mut copy, &mut honest) } else { (&mut honest, &mut copy) };
            fall_back(&mut world, old);
            world.obey_wants();
            both_speak(&mut world, old, new, 3);
            new.rekey(&mut world);
        }
        let mut scene = Scene { world, honest, copy };
        scene.pass(MINUTE);
        scene
    }

    /// Time passes, both terminals send heartbeats, and the leader issues the requested commands.
    fn pass(&mut self, millis: u64) -> (Legitimacy, Legitimacy) {
        let Scene { world, honest, copy } = self;
        world.wait(millis);
        both_speak(world, honest, copy, 2);
        world.obey_wants();
        (standing(world, honest), standing(world, copy))
    }

    fn case(&self) -> CaseView {
        self.world.fold.cases_of(&about(&self.honest)).remove(0)
    }
}

#[test]
fn with_an_old_agent_operators_are_asked_at_once_and_only_the_copy_is_restricted_after_a_day() {
    for old in [Old::Copy, Old::Honest, Old::Both] {
        let mut scene = Scene::new(11, old);
        let case = scene.case();
        assert_eq!((case.standing, case.asks.unwrap().kind), (CaseStatus::Asks, OperationKind::Restrict));
        assert!(scene.world.changes.iter().any(|change| matches!(change, Change::ApprovalAsked { .. })));
        for terminal in [&scene.honest, &scene.copy] {
            let wanted = if terminal.abilities == 0 { Factors::NONE } else { Factors::CODE };
            assert_eq!(asks(&scene.world, terminal), wanted, "{old:?}");
        }
        let told = scene.world.fold.device(scene.honest.slot).unwrap().explain();
        assert!(told.sentence.contains("does not support challenges"), "{told:?}");
        assert!(told.next_step.unwrap().contains(&format!("muster approval approve {}", case.case)));

        assert_eq!(scene.pass(23 * HOUR), (Suspect, Suspect), "{old:?}");
        assert_eq!(scene.pass(HOUR), (Legitimate, Restricted), "{old:?}");
        assert_eq!(scene.case().standing, CaseStatus::InForce);
    }
}

#[test]
fn the_activation_code_decides_at_once_even_from_an_old_agent() {
    for old in [Old::Copy, Old::Honest, Old::Both] {
        let mut scene = Scene::new(11, old);
        // The customer's terminal is the one that moved.
        scene.copy.activate(&mut scene.world, code(1));
        assert_eq!(scene.pass(MINUTE), (Restricted, Legitimate), "{old:?}");
        assert!(scene.case().asks.unwrap().settled);
    }
}

#[test]
fn a_customer_mistaken_for_the_copy_recovers_the_device_with_the_code() {
    let mut scene = Scene::new(11, Old::Honest);
    assert_eq!(scene.pass(DAY), (Legitimate, Restricted));
    assert_eq!(asks(&scene.world, &scene.copy), Factors::CODE);
    scene.copy.activate(&mut scene.world, code(1));
    assert_eq!(scene.pass(MINUTE), (Restricted, Legitimate));
}

#[test]
fn two_terminals_on_one_source_are_both_restricted_as_if_both_had_answered() {
    let mut scene = Scene::new(11, Old::Copy);
    scene.copy.source = scene.honest.source.clone();
    assert_eq!(scene.pass(DAY), (Restricted, Restricted));
    scene.honest.activate(&mut scene.world, code(1));
    assert_eq!(scene.pass(MINUTE), (Legitimate, Restricted));
}

#[test]
fn operator_decisions_take_precedence() {
    let (by, reason) = (|| "ada".to_owned(), || "called the customer".to_owned());
    let mut scene = Scene::new(11, Old::Honest);
    let case = scene.case().case.at();
    scene.world.accept(StepApproved { case, approver: by(), by: by(), reason: reason() });
    assert_eq!(scene.pass(MINUTE), (Legitimate, Restricted));

    let mut scene = Scene::new(11, Old::Copy);
    scene.world.accept(StepRejected { case, by: by(), reason: reason() });
    assert_eq!((scene.pass(2 * DAY), scene.pass(HOUR)), ((Suspect, Suspect), (Suspect, Suspect)));

    let mut scene = Scene::new(11, Old::Copy);
    scene.world.by_hand(OperationKind::Restrict, scene.honest.id, "a copy");
    assert_eq!(
        (scene.pass(2 * DAY), scene.pass(8 * DAY)),
        ((Legitimate, Restricted), (Legitimate, Restricted))
    );
    assert_eq!(scene.case().standing, CaseStatus::Ended, "nobody is asked any more");
}

#[test]
fn one_terminal_that_changes_between_two_versions_with_their_own_state_is_never_restricted() {
    let Scene { mut world, mut honest, copy: mut other_version } = Scene::new(11, Old::Copy);
    for _ in 0..15 {
        world.wait(11 * HOUR);
        for terminal in [&mut honest, &mut other_version] {
            assert!(terminal.resume(&mut world));
            assert_eq!((terminal.beat(&mut world), terminal.beat(&mut world)), (COMMITTED, COMMITTED));
            assert_eq!(world.obey_wants(), []);
        }
    }
    world.wait(DAY);
    assert_eq!(world.flags(), [], "the finding is closed after a week");
    assert_eq!(world.fold.cases_of(&about(&honest))[0].standing, CaseStatus::Ended);
    world.wait(DAY);
    assert_eq!(world.legitimacy(honest.id), Legitimate);
}

#[test]
fn terminals_that_get_new_software_meanwhile_are_challenged() {
    let Scene { mut world, mut honest, .. } = Scene::new(11, Old::Both);
    world.effects.clear();
    honest.abilities = ANSWERS_CHALLENGES;
    assert!(honest.resume(&mut world));
    assert_eq!(honest.beat(&mut world), COMMITTED);
    let is_challenge =
        |effect: &Effect| matches!(effect, Effect::Want(want) if want.kind == OperationKind::Challenge);
    assert!(world.effects.iter().any(is_challenge), "the leader hears of it");
}

#[test]
fn a_copy_left_suspect_indefinitely_before_level_11_is_decided_after_it() {
    let mut scene = Scene::new(10, Old::Copy);
    assert_eq!((scene.pass(9 * DAY), scene.world.fold.case_count()), ((Suspect, Suspect), 0));
    scene.world.accept(LevelRaised { level: 11 });
    assert_eq!(scene.pass(MINUTE), (Suspect, Suspect));
    assert!(scene.case().until > Timestamp::ZERO);
    assert_eq!(scene.pass(DAY), (Legitimate, Restricted));
}
