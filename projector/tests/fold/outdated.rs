//! A step becomes due long after the last evidence for its flag.

use crate::bans::obey;
use crate::breaker::NEW_CUSTOMERS;
use crate::challenges::{MINUTE, asking_before, be_cloned, both_speak, standing};
use crate::terminal;
use crate::world::{DAY, HOUR, World, order_of, source};
use events::vocabulary::challenge::abilities::ANSWERS_CHALLENGES;
use events::vocabulary::rejection::RejectionReason;
use events::vocabulary::shared::Legitimacy;
use events::vocabulary::{BreakerReset, BreakerTripped, SourceBanned};
use projector::view::FlagSubject;
use projector::{Decline, Effect, Outcome, WantBan, policy, rule};

fn replayed(level: u16) -> World {
    let mut world = World::of_level(level);
    world.adopt(&rule::shipped().for_level_10().text(), policy::SHIPPED);
    world.refuse("garage-9", RejectionReason::Replayed, None, 50);
    world
}

fn new_customer(ladder: &str) -> World {
    let mut world = World::new();
    world.adopt(NEW_CUSTOMERS, &format!("[policy.new]\nwhen = {{ scenario = \"new\" }}\n{ladder}\n"));
    let _ = terminal::alive(&mut world, 1);
    world
}

#[test]
fn a_cluster_that_starts_after_four_days_bans_a_source_only_if_it_attacks_again() {
    let mut world = replayed(11);
    world.wait(4 * DAY);
    assert_eq!(obey(&mut world), []);
    let ladder = world.fold.ladders_of(&FlagSubject::Source(source("garage-9"))).remove(0);
    assert!(
        ladder.now.contains("too old for a new step") && ladder.next.contains("new evidence"),
        "{ladder:?}"
    );

    world.refuse("garage-9", RejectionReason::Replayed, None, 50);
    assert!(
        world.effects.iter().any(|effect| matches!(effect, Effect::WantBan(_))),
        "the leader hears of it"
    );
    assert_eq!(obey(&mut world), [Outcome::Accepted]);

    let mut past = replayed(10);
    past.wait(4 * DAY);
    assert_eq!(obey(&mut past), [Outcome::Accepted]);
}

#[test]
fn a_command_planned_before_an_outage_is_not_issued_after_it() {
    let mut world = replayed(11);
    world.wait(10 * MINUTE);
    let WantBan { source, cause, .. } = world.fold.wanted_bans().remove(0);
    world.wait(4 * DAY);
    let ban = SourceBanned { source, cause, until: world.now().plus_millis(HOUR) };
    assert_eq!(world.tell(ban), Outcome::Declined(Decline::CauseNotOpen));

    let mut world = new_customer("ladder = [{ restrict = \"30d\" }]");
    let want = world.fold.wanted_operations().remove(0);
    world.wait(4 * DAY);
    assert_eq!(world.tell(order_of(want)), Outcome::Declined(Decline::CauseNotOpen));
}

#[test]
fn a_step_of_any_kind_runs_after_its_policy_delay_but_not_days_later() {
    for step in ["restrict", "throttle", "suspend_license"] {
        for (pause, steps) in [(3 * DAY, 1), (7 * DAY, 0)] {
            let mut world = new_customer(&format!(
                "ladder = [{{ notify = true, wait = \"3d\" }}, {{ {step} = \"9d\" }}]"
            ));
            assert_eq!(world.obey_wants().len(), 1);
            world.wait(pause);
            assert_eq!(world.obey_wants().len(), steps, "{step}");
        }
    }
}

#[test]
fn a_policy_adopted_days_after_a_flag_takes_no_step_for_it_and_the_preview_says_so() {
    let mut world = new_customer("ladder = [{ notify = true }]");
    world.obey_wants();
    world.wait(4 * DAY);
    let policies = policy::read_adopted(crate::breaker::RESTRICTS).unwrap();
    assert_eq!(world.fold.trial_copy().with_policies(&policies).steps, []);
    world.adopt(NEW_CUSTOMERS, crate::breaker::RESTRICTS);
    assert_eq!(world.obey_wants(), []);
}

#[test]
fn a_reset_of_the_breaker_bans_no_source_for_an_attack_of_days_ago() {
    let mut world = replayed(11);
    world.accept(BreakerTripped { by: "ada".into(), reason: "a test".into() });
    world.wait(4 * DAY);
    world.accept(BreakerReset { by: "ada".into(), reason: "looked".into() });
    assert_eq!(obey(&mut world), []);
}

#[test]
fn terminals_whose_challenge_expired_during_an_outage_are_challenged_again() {
    let (mut world, mut honest) = asking_before("{ restrict = \"24h\" }", ANSWERS_CHALLENGES);
    let mut copy = be_cloned(&mut world, &mut honest);
    world.obey_wants();
    both_speak(&mut world, &mut honest, &mut copy, 3);
    world.wait(4 * DAY);
    both_speak(&mut world, &mut honest, &mut copy, 3);
    assert_eq!(world.obey_wants(), []);
    honest.rekey(&mut world);
    world.wait(15 * MINUTE);
    world.obey_wants();
    assert_eq!(
        (standing(&world, &honest), standing(&world, &copy)),
        (Legitimacy::Legitimate, Legitimacy::Restricted)
    );
}

#[test]
fn the_flag_of_a_copy_that_is_still_active_is_not_outdated() {
    let (mut world, mut honest) = asking_before("{ restrict = \"24h\" }", ANSWERS_CHALLENGES);
    let mut copy = be_cloned(&mut world, &mut honest);
    world.wait(4 * DAY);
    assert_eq!(world.obey_wants(), []);
    both_speak(&mut world, &mut honest, &mut copy, 2);
    assert_eq!(world.obey_wants().len(), 1);
}
