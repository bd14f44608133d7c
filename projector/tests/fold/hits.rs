//! The terminals that each step for a flag affects.

use crate::bans::obey;
use crate::challenges::{asking_before, lose_a_challenge};
use crate::terminal::{self, COMMITTED, Terminal};
use crate::world::{HOUR, World, source};
use events::vocabulary::challenge::abilities::ANSWERS_CHALLENGES;
use events::vocabulary::rejection::RejectionReason;
use events::vocabulary::{BreakerTripped, StepApproved};
use projector::rule::shipped;

fn steps(world: &World) -> Vec<String> {
    let hits = world.fold.step_hits(&world.fold.flags().next().unwrap().id);
    hits.iter().map(|hits| format!("{} {}", hits.step, hits.says)).collect()
}

/// Three licensed checkout terminals use a connection on which an attacker replays messages.
fn shop(level: u16, ladder: &str) -> (World, Vec<Terminal>) {
    let mut world = World::of_level(level);
    world.adopt(
        &shipped().for_level_10().text(),
        &format!("[policy.replay]\nwhen = {{ flag = \"replay\" }}\nladder = [{ladder}]\n"),
    );
    let tills = (1..=3).map(|unit| terminal::alive(&mut world, unit)).collect();
    world.refuse("home-1", RejectionReason::Replayed, None, 50);
    (world, tills)
}

#[test]
fn a_ban_lists_the_paying_terminals_on_its_source_before_during_and_after_the_ban() {
    let (mut world, mut tills) =
        shop(11, "{ notify = true, wait = \"10m\" }, { ban_source = \"1h\", approvals = 1 }");
    let ban = |verb| format!("ban-source {verb} 3 terminals on home-1, 3 with a license");
    let before = ban("would affect") + ", so it needs approval";
    assert_eq!(
        steps(&world),
        ["notify affects no terminals: it only sends a notification".to_owned(), before]
    );
    let named = world.fold.step_hits(&world.fold.flags().next().unwrap().id).remove(1).devices;
    assert_eq!(named, tills.iter().map(|till| till.id).collect::<Vec<_>>());

    world.wait(HOUR / 2);
    world.accept(StepApproved { case: 0, approver: "ada".into(), by: "ada".into(), reason: "seen".into() });
    obey(&mut world);
    assert_eq!(steps(&world)[1], ban("affects"));

    world.wait(2 * HOUR);
    tills[0].source = source("elsewhere");
    assert_eq!(tills[0].beat(&mut world), COMMITTED);
    assert_eq!(steps(&world), [ban("affected")]);
}

#[test]
fn a_held_ban_shows_that_it_affects_licensed_terminals() {
    let (mut world, _) = shop(10, "{ ban_source = \"1h\" }");
    world.accept(BreakerTripped { by: "ada".into(), reason: "a test".into() });
    assert!(world.fold.held_steps()[0].1.licensed);
}

#[test]
fn the_impact_of_a_restriction_shows_that_it_excludes_the_owner() {
    let (mut world, mut honest) = asking_before("{ restrict = \"24h\" }", ANSWERS_CHALLENGES);
    let _ = lose_a_challenge(&mut world, &mut honest);
    assert_eq!(steps(&world)[1], "restrict would affect 1 terminal other than the owner's, 0 with a license");
    world.obey_wants();
    assert_eq!(steps(&world)[1], "restrict affects 1 terminal other than the owner's, 0 with a license");
}
