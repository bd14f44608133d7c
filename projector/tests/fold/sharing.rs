//! The shipped answer to sharing: confinement, and then the code or a case.

use crate::challenges::{MINUTE, about, be_cloned, both_speak};
use crate::ledger::{period, subscriber_at};
use crate::subscriptions::signed;
use crate::terminal::{COMMITTED, Terminal};
use crate::usage::{abuse, customer, fetch_token, floor, is_asked_for_code, refusal, with_shipped_rules};
use crate::world::{CLUSTER, DAY, INTERVAL, World};
use events::ids::Generation;
use events::vocabulary::authorizer::UsageKind;
use events::vocabulary::shared::FlagKind;
use events::vocabulary::*;
use projector::rule::shipped;
use projector::view::ServiceReason;
use projector::{CaseStatus, Outcome, SNAPSHOT_VERSION, policy};

fn is_confined(world: &World, terminal: &Terminal) -> bool {
    world.fold.device(terminal.slot).unwrap().authorization().confined
}

fn share(world: &mut World, terminal: &Terminal, reports: u32) {
    abuse(world, terminal, UsageKind::ManyNetworks, 12, reports);
}

fn cases(world: &World, terminal: &Terminal) -> Vec<CaseStatus> {
    world.fold.cases_of(&about(terminal)).iter().map(|case| case.standing).collect()
}

fn without_confine() -> String {
    policy::SHIPPED.replace("{ confine = \"7d\" },", "")
}

fn without_code(level: u16) -> (World, Terminal) {
    let (mut world, mut owner) = subscriber_at(level);
    let policies = if level < 14 { without_confine() } else { policy::SHIPPED.to_owned() };
    world.adopt(&shipped().for_level(level).text(), &policies);
    world.accept(period("in-1", world.now(), 300));
    owner.rekey(&mut world);
    assert_eq!(owner.beat(&mut world), COMMITTED);
    (world, owner)
}

#[test]
fn a_confinement_that_stops_the_sharing_needs_nobody_and_is_repeated() {
    let (mut world, owner) = without_code(SNAPSHOT_VERSION);
    for _ in 0..3 {
        // The last reports were already on their way.
        share(&mut world, &owner, 6);
        world.wait(6 * DAY);
        assert!(world.obey_wants().is_empty() && is_confined(&world, &owner));
        assert_eq!((refusal(&world, &owner), cases(&world, &owner)), (None, vec![]));
        world.wait(DAY);
        assert!(!is_confined(&world, &owner));
    }
}

#[test]
fn each_round_of_sharing_is_confined_and_challenged_before_a_longer_restriction() {
    let mut world = with_shipped_rules();
    let owner = customer(&mut world, 1);
    for days in [1, 2, 4] {
        share(&mut world, &owner, 4);
        assert!(is_confined(&world, &owner) && !is_asked_for_code(&world, &owner));
        share(&mut world, &owner, 4);
        assert!(is_confined(&world, &owner) && is_asked_for_code(&world, &owner));
        share(&mut world, &owner, 31);
        world.wait(days * DAY - 5 * MINUTE);
        assert_eq!(refusal(&world, &owner), Some(ServiceReason::Restricted));
        world.wait(10 * MINUTE);
        assert_eq!((refusal(&world, &owner), is_confined(&world, &owner)), (None, false));
    }
}

#[test]
fn continued_sharing_without_a_code_asks_an_operator_until_one_decides() {
    let (mut world, owner) = without_code(SNAPSHOT_VERSION);
    share(&mut world, &owner, 60);
    assert_eq!((refusal(&world, &owner), cases(&world, &owner)), (None, vec![CaseStatus::Asks]));
    assert!(is_confined(&world, &owner));
    world.wait(7 * DAY);
    share(&mut world, &owner, 8);
    assert_eq!(cases(&world, &owner), [CaseStatus::Ended, CaseStatus::Asks]);
    world.accept(signed!(StepApproved { case: 1, approver: "kim".into() }));
    world.obey_wants();
    assert_eq!(refusal(&world, &owner), Some(ServiceReason::Restricted));
    world.accept(signed!(OwnerConfirmed { device: owner.id, epoch: None }));
    assert_eq!((refusal(&world, &owner), is_confined(&world, &owner)), (None, false));
}

#[test]
fn an_operator_can_hold_and_end_a_confinement() {
    let (mut world, owner) = without_code(SNAPSHOT_VERSION);
    world.accept(BreakerTripped { by: "kim".into(), reason: "doubts".into() });
    share(&mut world, &owner, 12);
    assert_eq!((is_confined(&world, &owner), cases(&world, &owner)), (false, vec![]));
    world.accept(BreakerReset { by: "kim".into(), reason: "checked".into() });
    for (text, confines) in [(policy::SHIPPED, true), (&without_confine(), false), (policy::SHIPPED, true)] {
        world.adopt(&shipped().for_level(14).text(), text);
        world.obey_wants();
        assert_eq!(is_confined(&world, &owner), confines);
    }
    let flag = world.the_flag(FlagKind::ImpossibleTravel, &about(&owner)).id;
    world.accept(signed!(FlagCleared { flag }));
    assert!(!is_confined(&world, &owner));
}

#[test]
fn an_upgrade_shows_a_waiting_case_and_confines_only_after_an_adoption() {
    let (mut world, owner) = without_code(13);
    share(&mut world, &owner, 8);
    assert_eq!(cases(&world, &owner), [CaseStatus::InForce]);
    world.accept(LevelRaised { level: 14 });
    share(&mut world, &owner, 8);
    assert_eq!((is_confined(&world, &owner), cases(&world, &owner)), (false, vec![CaseStatus::Asks]));
    world.adopt(&shipped().for_level(14).text(), policy::SHIPPED);
    world.obey_wants();
    assert_eq!((is_confined(&world, &owner), cases(&world, &owner)), (true, vec![CaseStatus::Ended]));
}

#[test]
fn no_token_is_superseded_while_two_terminals_have_proved_the_same() {
    for level in [13, 14] {
        let (mut world, mut owner) = without_code(level);
        let mut copy = be_cloned(&mut world, &mut owner);
        world.obey_wants();
        both_speak(&mut world, &mut owner, &mut copy, 3);
        owner.rekey(&mut world);
        copy.rekey(&mut world);
        fetch_token(&mut world, &mut owner);
        fetch_token(&mut world, &mut copy);
        assert_eq!(floor(&world, &owner).0 > 0, level == 13);
        world.tell(LevelRaised { level: 14 });
        assert_eq!((floor(&world, &owner), cases(&world, &owner)), ((0, 0), vec![CaseStatus::Asks]));
    }
}

#[test]
fn a_confirmation_refuses_a_reset_copy_but_not_an_owner_whose_session_a_restore_has_lost() {
    for level in [13, 14] {
        let (mut world, owner) = without_code(level);
        world.accept(signed!(OwnerConfirmed { device: owner.id, epoch: None }));
        world.wait(DAY);
        let mut unknown = Terminal { boot: 77, entropy: 500_000, ..owner.clone() };
        let rekey = unknown.activation(&world, None);
        assert_eq!(matches!(unknown.introduced(&mut world, rekey), Outcome::Activated(_)), level == 13);
        world.accept(ClusterCreated {
            cluster: CLUSTER,
            generation: Generation(2),
            heartbeat_millis: INTERVAL,
        });
        unknown.rekey(&mut world);
    }
}

#[test]
fn adopting_confinement_ends_a_request_for_the_code() {
    let mut world = World::new();
    world.adopt(&shipped().for_level(14).text(), &without_confine());
    let owner = customer(&mut world, 1);
    share(&mut world, &owner, 4);
    assert!(is_asked_for_code(&world, &owner));
    world.adopt(&shipped().for_level(14).text(), policy::SHIPPED);
    world.obey_wants();
    assert!(is_confined(&world, &owner) && !is_asked_for_code(&world, &owner));
}
