//! After an operator's decision in favor of a subject, automation does not restrict it for an hour.

use crate::bans::obey;
use crate::terminal::{self, Terminal};
use crate::world::{DAY, HOUR, World, source};
use events::vocabulary::policy::Decision;
use events::vocabulary::rejection::RejectionReason;
use events::vocabulary::shared::{FlagKind, Legitimacy, OperationKind};
use events::vocabulary::{CaseDecided, Event, FlagCleared, PoliciesAdopted, SourceUnbanned, StepRejected};
use projector::view::FlagSubject;

fn with_policy(flag: &str, ladder: &str) -> World {
    let mut world = World::new();
    let text = format!("[policy.own]\nwhen = {{ flag = \"{flag}\" }}\nladder = [{ladder}]\n");
    world.accept(PoliciesAdopted { text, by: "ada".into(), reason: "a test".into() });
    world
}

/// Two terminals use one identity.
fn be_cloned(world: &mut World, terminal: &mut Terminal) -> FlagSubject {
    let mut copy = terminal.clone();
    let _ = terminal.beat(world);
    copy.entropy += 1;
    let _ = copy.beat(world);
    FlagSubject::Device(terminal.id)
}

/// A flag right after the decision leads to a restriction an hour later.
#[track_caller]
fn is_left_alone(mut world: World, mut terminal: Terminal, decision: impl Into<Event>) {
    world.accept(decision);
    be_cloned(&mut world, &mut terminal);
    world.wait(HOUR - 60_000);
    assert_eq!(world.obey_wants(), []);
    world.wait(60_000);
    assert_eq!(world.obey_wants().len(), 1);
    assert_eq!(world.legitimacy(terminal.id), Legitimacy::Restricted);
}

#[test]
fn automation_skips_a_device_after_an_operator_closed_its_flag() {
    let mut world = with_policy("clone", "{ restrict = \"24h\" }");
    let mut terminal = terminal::alive(&mut world, 1);
    let subject = be_cloned(&mut world, &mut terminal);
    let flag = world.the_flag(FlagKind::Clone, &subject).id;
    is_left_alone(world, terminal, FlagCleared { flag, by: "ada".into(), reason: "a spare board".into() });
}

#[test]
fn automation_skips_a_device_after_a_case_with_an_expired_restriction_was_reversed() {
    let mut world = with_policy("clone", "{ restrict = \"24h\" }");
    let mut terminal = terminal::alive(&mut world, 1);
    be_cloned(&mut world, &mut terminal);
    world.obey_wants();
    world.wait(DAY);
    world.wait(DAY);
    assert_eq!(world.legitimacy(terminal.id), Legitimacy::Legitimate);
    let (case, decision) = (0, Decision::Reversed);
    let decided = CaseDecided { case, decision, by: "ada".into(), reason: "receipt".into() };
    is_left_alone(world, terminal, decided);
}

#[test]
fn automation_skips_a_device_after_an_operator_rejected_a_step_against_it() {
    let mut world = with_policy("clone", "{ restrict = \"24h\", approvals = 1 }");
    let mut terminal = terminal::alive(&mut world, 1);
    be_cloned(&mut world, &mut terminal);
    world.accept(StepRejected { case: 0, by: "ada".into(), reason: "a test device".into() });
    let text = "[policy.other]\nwhen = { flag = \"clone\" }\nladder = [{ restrict = \"24h\" }]\n".to_owned();
    world.accept(PoliciesAdopted { text, by: "ada".into(), reason: "a test".into() });
    assert_eq!(world.obey_wants(), []);
    world.wait(HOUR);
    assert_eq!(world.obey_wants().len(), 1);
}

#[test]
fn automation_skips_a_source_after_each_decision_in_its_favor() {
    let thief = || source("eu.garage-9");
    let decisions: [fn(&World) -> Event; 3] = [
        |world| {
            let flag = world.fold.flags().next().unwrap().id;
            FlagCleared { flag, by: "ada".into(), reason: "a test bench".into() }.into()
        },
        |_| SourceUnbanned { source: source("eu.garage-9"), by: "ada".into(), reason: "x".into() }.into(),
        |_| {
            let (case, decision) = (0, Decision::Reversed);
            CaseDecided { case, decision, by: "ada".into(), reason: "a test bench".into() }.into()
        },
    ];
    for (nth, decision) in decisions.into_iter().enumerate() {
        let mut world = with_policy("replay", "{ ban_source = \"10m\" }");
        world.refuse("eu.garage-9", RejectionReason::Replayed, None, 50);
        obey(&mut world);
        let decision = decision(&world);
        world.accept(decision);
        world.wait(11 * 60_000);
        world.refuse("eu.garage-9", RejectionReason::Replayed, None, 50);
        assert_eq!((obey(&mut world), world.fold.held_count()), (vec![], 0), "decision {nth}");
        let ladder = world.fold.ladders_of(&FlagSubject::Source(thief())).remove(0);
        assert!(ladder.now.contains("automation is paused for this source"), "{}", ladder.now);
        world.wait(HOUR);
        assert_eq!(obey(&mut world).len(), 1, "decision {nth}");
        assert!(world.fold.is_banned(&thief()));
    }
}

#[test]
fn automation_does_not_ban_the_connection_of_a_device_that_an_operator_reinstated() {
    let mut world = with_policy("replay", "{ ban_source = \"1h\" }");
    let mut terminal = terminal::burned(&mut world, 1);
    terminal.source = format!("eu.gate.{}", terminal.id).parse().unwrap();
    let _ = world.by_hand(OperationKind::Restrict, terminal.id, "stolen");
    let _ = world.by_hand(OperationKind::Reinstate, terminal.id, "found");
    world.refuse(terminal.source.as_str(), RejectionReason::Replayed, None, 50);
    assert_eq!(obey(&mut world), []);
    world.wait(HOUR);
    assert_eq!(obey(&mut world).len(), 1);
}
