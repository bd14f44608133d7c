//! A terminal that is cloned repeatedly is challenged each time, and its customer loses nothing because of the next
//! copy.

use crate::challenges::{
    MINUTE, about, after_a_challenge, asking_before, asks, be_cloned, both_speak, ignore_the_prompt,
    lose_a_challenge, standing,
};
use crate::terminal::{COMMITTED, Terminal};
use crate::world::{DAY, World, code};
use events::vocabulary::challenge::abilities::ANSWERS_CHALLENGES;
use events::vocabulary::shared::{Factor, Legitimacy};
use projector::{CaseStatus, Outcome};

const DOUBLING: &str = "{ restrict = \"24h\", again = \"double\" }";

fn ladder(world: &World, terminal: &Terminal) -> Vec<(String, String)> {
    let ladders = world.fold.ladders_of(&about(terminal));
    ladders.into_iter().map(|ladder| (ladder.now, ladder.next)).collect()
}

#[test]
fn each_copy_is_restricted_alone_and_the_next_one_for_twice_as_long() {
    let (mut world, mut honest) = asking_before(DOUBLING, ANSWERS_CHALLENGES);
    for days in [1, 2, 4] {
        let copy = lose_a_challenge(&mut world, &mut honest);
        std::assert_matches!(world.obey_wants()[..], [Outcome::Ordered { directive: None }]);
        assert_eq!(standing(&world, &honest), Legitimacy::Legitimate, "{days} days");
        assert_eq!(standing(&world, &copy), Legitimacy::Restricted, "{days} days");
        let case = world.fold.cases_of(&about(&honest)).pop().unwrap();
        assert_eq!(case.until.millis_since(case.opened_at), days * DAY);
        world.wait(days * DAY);
        assert_eq!((world.flags(), honest.beat(&mut world)), (vec![], COMMITTED));
    }
}

#[test]
fn operators_see_the_repeated_challenge_and_the_next_step() {
    let (mut world, mut honest) = asking_before(DOUBLING, ANSWERS_CHALLENGES);
    lose_a_challenge(&mut world, &mut honest);
    world.obey_wants();
    world.wait(DAY);
    let (now, next) = ladder(&world, &honest).remove(0);
    assert_eq!(now, "the step `restrict` is no longer requested or in effect");
    assert!(next.starts_with("if it happens again: `challenge`, then `restrict` for 2 days;"), "{next}");

    honest.entropy += 1_000_000;
    be_cloned(&mut world, &mut honest);
    world.obey_wants();
    let (now, next) = ladder(&world, &honest).remove(0);
    assert_eq!(now, "the step `challenge` is in effect");
    assert!(next.starts_with("`restrict` for 2 days"), "{next}");
}

#[test]
fn a_flag_refuted_by_a_proof_neither_advances_nor_resets_the_escalation() {
    let (mut world, mut honest) = asking_before(DOUBLING, ANSWERS_CHALLENGES);
    lose_a_challenge(&mut world, &mut honest);
    world.obey_wants();
    world.wait(DAY);
    let before = ladder(&world, &honest);

    let mut silent = honest.clone();
    assert_eq!(honest.beat(&mut world), COMMITTED);
    silent.entropy += 500_000;
    let _ = silent.beat(&mut world);
    assert_eq!(world.flags().len(), 1);
    world.obey_wants();
    assert_eq!(honest.beat(&mut world), COMMITTED);
    honest.rekey(&mut world);
    assert_eq!(honest.beat(&mut world), COMMITTED);
    world.wait(15 * MINUTE);
    assert_eq!((world.flags(), world.legitimacy(honest.id)), (vec![], Legitimacy::Legitimate));
    assert_eq!(ladder(&world, &honest).remove(0).0, before[0].0);
}

#[test]
fn a_flash_copy_is_not_trusted_because_the_owner_entered_the_code_earlier() {
    let (mut world, mut honest) = asking_before(DOUBLING, ANSWERS_CHALLENGES);
    let mut full_copy = be_cloned(&mut world, &mut honest);
    world.obey_wants();
    both_speak(&mut world, &mut honest, &mut full_copy, 1);
    honest.rekey(&mut world);
    full_copy.rekey(&mut world);
    world.wait(15 * MINUTE);
    ignore_the_prompt(&mut world, &mut honest, &mut full_copy);
    world.obey_wants();
    honest.activate(&mut world, code(1));
    assert_eq!(honest.beat(&mut world), COMMITTED);
    world.wait(DAY);
    assert_eq!(world.flags(), []);

    honest.entropy += 1_000_000;
    let mut copy = be_cloned(&mut world, &mut honest);
    world.obey_wants();
    both_speak(&mut world, &mut honest, &mut copy, 3);
    for terminal in [&honest, &copy] {
        assert!(asks(&world, terminal).has(Factor::Code), "both go on from the session that the code opened");
    }
    honest.activate(&mut world, code(1));
    both_speak(&mut world, &mut honest, &mut copy, 2);
    world.obey_wants();
    assert_eq!(standing(&world, &honest), Legitimacy::Legitimate);
    assert_eq!(standing(&world, &copy), Legitimacy::Restricted);
}

#[test]
fn a_copy_that_was_trusted_first_is_restricted_when_the_owner_enters_the_code() {
    let (mut world, mut honest) = asking_before(DOUBLING, ANSWERS_CHALLENGES);
    let mut copy = be_cloned(&mut world, &mut honest);
    world.obey_wants();
    both_speak(&mut world, &mut honest, &mut copy, 2);
    copy.rekey(&mut world);
    assert_eq!(copy.beat(&mut world), COMMITTED);
    world.wait(15 * MINUTE);
    world.obey_wants();
    assert_eq!(standing(&world, &honest), Legitimacy::Restricted);

    honest.activate(&mut world, code(1));
    both_speak(&mut world, &mut honest, &mut copy, 1);
    assert_eq!(standing(&world, &honest), Legitimacy::Legitimate);
    assert_eq!(standing(&world, &copy), Legitimacy::Restricted);
}

#[test]
fn a_copy_is_restricted_once_per_flag_even_if_the_policy_is_renamed() {
    let (mut world, mut honest) = asking_before(DOUBLING, ANSWERS_CHALLENGES);
    let mut copy = lose_a_challenge(&mut world, &mut honest);
    world.obey_wants();
    world.accept(after_a_challenge("copies", DOUBLING));
    assert_eq!(world.obey_wants(), [], "the finding is answered");
    both_speak(&mut world, &mut honest, &mut copy, 1);
    assert_eq!(standing(&world, &copy), Legitimacy::Restricted);
    world.wait(DAY);
    assert_eq!((world.flags(), world.obey_wants()), (vec![], vec![]));
    assert_eq!(world.legitimacy(honest.id), Legitimacy::Legitimate);
    let cases = world.fold.cases_of(&about(&honest));
    assert_eq!(cases.iter().map(|case| case.standing).collect::<Vec<_>>(), [CaseStatus::Ended]);
}
