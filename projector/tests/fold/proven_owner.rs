//! Once a terminal has proven that it is the owner's, steps against its identity affect only the other terminal.

use crate::challenges::{MINUTE, about, asking_before, be_cloned, both_speak, lose_a_challenge, standing};
use crate::terminal::{self, COMMITTED, Terminal};
use crate::world::{DAY, HOUR, World};
use events::vocabulary::challenge::abilities::ANSWERS_CHALLENGES;
use events::vocabulary::shared::{Factor, Legitimacy, OperationKind};
use events::vocabulary::{ChallengeOrdered, FlagCleared, PoliciesAdopted, StepApproved};
use projector::view::LicenseState;
use projector::{CaseStatus, Change, Outcome};

fn license(world: &World, terminal: &Terminal) -> LicenseState {
    let license = world.fold.device(terminal.slot).unwrap().license().unwrap();
    world.fold.license(&license).unwrap().state
}

fn minutes(world: &World, terminal: &Terminal) -> u64 {
    let interval = world.fold.interval_under(terminal.slot, terminal.epoch);
    u64::from(interval) / MINUTE
}

#[test]
fn a_throttle_slows_the_copy_and_not_the_owner() {
    let steps = "{ throttle = \"2h\", interval = \"15m\" }, { restrict = \"24h\" }";
    let (mut world, mut honest) = asking_before(steps, ANSWERS_CHALLENGES);
    let mut copy = lose_a_challenge(&mut world, &mut honest);
    std::assert_matches!(world.obey_wants()[..], [Outcome::Ordered { directive: None }]);
    both_speak(&mut world, &mut honest, &mut copy, 2);
    assert_eq!((minutes(&world, &honest), minutes(&world, &copy)), (1, 15));
    world.wait(2 * HOUR);
    assert_eq!((minutes(&world, &honest), world.flags()), (1, vec![]));
}

#[test]
fn a_license_is_not_suspended_for_what_a_copy_does_and_the_next_step_follows() {
    let steps = "{ suspend_license = \"7d\" }, { restrict = \"24h\" }";
    let (mut world, mut honest) = asking_before(steps, ANSWERS_CHALLENGES);
    let copy = lose_a_challenge(&mut world, &mut honest);
    std::assert_matches!(world.obey_wants()[..], [Outcome::Ordered { directive: None }]);
    assert_eq!(license(&world, &honest), LicenseState::Active);
    assert_eq!(standing(&world, &honest), Legitimacy::Legitimate);
    assert_eq!(standing(&world, &copy), Legitimacy::Restricted);
}

#[test]
fn operators_are_notified_of_a_copy_for_which_no_step_is_left() {
    let (mut world, mut honest) = asking_before("{ suspend_license = \"7d\" }", ANSWERS_CHALLENGES);
    lose_a_challenge(&mut world, &mut honest);
    assert_eq!((world.obey_wants(), license(&world, &honest)), (vec![], LicenseState::Active));
    assert!(world.changes.iter().any(|change| matches!(change, Change::FlagNotified { .. })));
}

#[test]
fn a_suspended_license_comes_back_when_its_owner_proves_itself() {
    let mut world = World::new();
    let text = "[policy.clone]\nwhen = { flag = \"clone\" }\n\
                ladder = [{ suspend_license = \"7d\" }, { restrict = \"24h\" }]\n";
    world.accept(PoliciesAdopted { text: text.into(), by: "ada".into(), reason: "a test".into() });
    let mut honest = Terminal { abilities: ANSWERS_CHALLENGES, ..terminal::burned(&mut world, 1) };
    honest.activate(&mut world, crate::world::code(1));
    assert_eq!(honest.beat(&mut world), COMMITTED);
    let mut copy = be_cloned(&mut world, &mut honest);
    world.obey_wants();
    assert_eq!(license(&world, &honest), LicenseState::Suspended, "nobody knows yet who is the copy");

    world.tell(ChallengeOrdered {
        device: honest.id,
        factors: vec![Factor::Signature],
        expires: world.now().plus_millis(HOUR),
        by: "kim".into(),
        reason: "the customer called".into(),
    });
    both_speak(&mut world, &mut honest, &mut copy, 3);
    honest.rekey(&mut world);
    both_speak(&mut world, &mut honest, &mut copy, 1);
    world.wait(HOUR);
    assert_eq!(license(&world, &honest), LicenseState::Active);
    world.obey_wants();
    assert_eq!(standing(&world, &honest), Legitimacy::Legitimate);
    assert_eq!(standing(&world, &copy), Legitimacy::Restricted);
}

#[test]
fn a_copy_that_operators_revoke_loses_service_and_the_owner_is_unaffected() {
    let (mut world, mut honest) = asking_before("{ revoke = \"ask\" }", ANSWERS_CHALLENGES);
    let mut copy = lose_a_challenge(&mut world, &mut honest);
    let case = world.fold.cases_of(&about(&honest)).pop().unwrap().case.at();
    let (approver, by) = ("kim".to_owned(), "kim".to_owned());
    world.accept(StepApproved { case, approver, by, reason: "seen in two towns".into() });
    std::assert_matches!(world.obey_wants()[..], [Outcome::Ordered { directive: None }]);
    world.wait(400 * DAY);
    assert_eq!((honest.beat(&mut world), copy.beat(&mut world)), (COMMITTED, COMMITTED));
    assert_eq!(standing(&world, &honest), Legitimacy::Legitimate);
    assert_eq!(standing(&world, &copy), Legitimacy::Restricted);

    let revoked = world.by_hand(OperationKind::Revoke, honest.id, "both were stolen");
    std::assert_matches!(revoked, Outcome::Ordered { directive: Some(_) }, "a person means the device");
    assert_eq!(world.legitimacy(honest.id), Legitimacy::Revoked);
}

#[test]
fn a_case_ends_when_an_operator_closes_the_flag_for_which_only_the_copy_was_restricted() {
    let (mut world, mut honest) = asking_before("{ restrict = \"24h\" }", ANSWERS_CHALLENGES);
    lose_a_challenge(&mut world, &mut honest);
    world.obey_wants();
    let flag = world.fold.flags().next().unwrap().id;
    world.accept(FlagCleared { flag, by: "ada".into(), reason: "our own test rig".into() });
    assert_eq!(world.fold.cases_of(&about(&honest))[0].standing, CaseStatus::Ended);
}
