//! The instructions that a case gives to support.

use crate::challenges::{
    MINUTE, about, asking_before, be_cloned, both_speak, ignore_the_prompt, lose_a_challenge, standing,
};
use crate::terminal::Terminal;
use crate::world::{World, code};
use events::vocabulary::CaseDecided;
use events::vocabulary::challenge::abilities::ANSWERS_CHALLENGES;
use events::vocabulary::policy::Decision;
use events::vocabulary::shared::Legitimacy;
use projector::{CaseStatus, CaseView};

const DAY_LONG: &str = "{ restrict = \"24h\" }";

#[track_caller]
fn the_case(world: &World, terminal: &Terminal) -> CaseView {
    let mut cases = world.fold.cases_of(&about(terminal));
    assert_eq!(cases.len(), 1, "{cases:?}");
    cases.remove(0)
}

#[test]
fn the_owner_of_a_cloned_terminal_is_told_to_type_the_code_and_nothing_more_afterwards() {
    let (mut world, mut honest) = asking_before(DAY_LONG, ANSWERS_CHALLENGES);
    let mut copy = be_cloned(&mut world, &mut honest);
    world.obey_wants();
    both_speak(&mut world, &mut honest, &mut copy, 1);
    honest.rekey(&mut world);
    copy.rekey(&mut world);
    world.wait(15 * MINUTE);
    ignore_the_prompt(&mut world, &mut honest, &mut copy);
    world.obey_wants();
    both_speak(&mut world, &mut honest, &mut copy, 1);
    let case = the_case(&world, &honest);
    assert!(case.way_back.starts_with("ask the customer to enter the activation code"), "{case:?}");
    assert!(
        case.way_back
            .contains(&format!("{} --reverse --reason …` restores service to the copies too", case.case)),
        "{case:?}"
    );

    let (decision, by, reason) = (Decision::Upheld, "kim".into(), "seen in two towns".into());
    world.accept(CaseDecided { case: case.case.at(), decision, by, reason });
    let upheld = the_case(&world, &honest).way_back;
    assert!(
        upheld.starts_with("ask the customer to enter") && upheld.contains("muster device reinstate"),
        "{upheld}"
    );

    honest.activate(&mut world, code(1));
    both_speak(&mut world, &mut honest, &mut copy, 2);
    assert_eq!(standing(&world, &honest), Legitimacy::Legitimate);
    let case = the_case(&world, &honest);
    assert_eq!((case.standing, case.way_back.as_str()), (CaseStatus::InForce, ""));
    assert!(case.effect.contains("only others"), "{case:?}");
}

#[test]
fn a_case_that_only_awaits_approval_shows_no_recovery_instructions() {
    let steps = "{ restrict = \"24h\", approvals = 1 }";
    let (mut world, mut honest) = asking_before(steps, ANSWERS_CHALLENGES);
    lose_a_challenge(&mut world, &mut honest);
    world.obey_wants();
    let case = the_case(&world, &honest);
    assert_eq!((case.standing, case.step, case.way_back.as_str()), (CaseStatus::Asks, None, ""));
}
