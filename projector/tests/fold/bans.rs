//! Bans of NATS users (sources).

use crate::terminal;
use crate::world::{HOUR, World, device, source};
use events::ids::{DeviceId, SourceId};
use events::time::Timestamp;
use events::vocabulary::operation::Cause;
use events::vocabulary::rejection::RejectionReason;
use events::vocabulary::shared::FlagKind;
use events::vocabulary::{
    BreakerReset, BreakerTripped, HeldStepAllowed, PoliciesAdopted, SourceBanned, SourceUnbanned,
};
use projector::view::FlagSubject;
use projector::{Change, Decline, Effect, FleetPart, Outcome, WantBan};

fn ban(source: &str, until: Timestamp) -> SourceBanned {
    let cause = Cause::Operator { name: "ada".into(), reason: "a stolen gateway".into() };
    SourceBanned { source: source.parse().unwrap(), until, cause }
}

#[test]
fn a_ban_ends_when_it_expires_or_an_operator_lifts_it() {
    let mut world = World::new();
    let (shop, gateway): (SourceId, SourceId) = ("eu.shop".parse().unwrap(), "eu.gateway".parse().unwrap());
    let until = world.now().plus_millis(2 * HOUR);
    assert_eq!(world.tell(ban("eu.shop", until)), Outcome::Accepted);
    assert_eq!(world.tell(ban("eu.gateway", Timestamp::ZERO)), Outcome::Accepted);
    assert_eq!(world.tell(ban("eu.gateway", Timestamp::ZERO)), Outcome::Duplicate);
    assert_eq!(world.fold.last_ban(), world.applied() - 1);
    assert!(world.fold.is_banned(&shop) && world.fold.is_banned(&gateway));
    assert!(!world.fold.is_banned(&"us.shop".parse().unwrap()), "its namesake is another shop");

    let before = world.fold.bans_revision();
    world.wait(3 * HOUR);
    assert!(!world.fold.is_banned(&shop) && world.fold.is_banned(&gateway));
    assert_ne!(world.fold.bans_revision(), before);
    let lift = || SourceUnbanned { source: gateway.clone(), by: "ada".into(), reason: "found".into() };
    assert_eq!(world.tell(lift()), Outcome::Accepted);
    assert_eq!(world.tell(lift()), Outcome::Duplicate);
    assert_eq!(world.fold.bans().count(), 0);
}

#[test]
fn an_auth_callout_ban_applies_in_every_region_and_only_to_that_terminal() {
    let mut world = World::new();
    let (device, other) = (DeviceId::from_bytes([7; 16]), DeviceId::from_bytes([8; 16]));
    assert_eq!(world.tell(ban(&format!("eu.gate.{device}"), Timestamp::ZERO)), Outcome::Accepted);
    assert!(world.fold.is_banned(&format!("us.gate.{device}").parse().unwrap()));
    assert!(world.fold.is_banned_at_gate(&device.to_string()));
    assert!(!world.fold.is_banned_at_gate(&other.to_string()));
    for everybody in ["eu.gate", "gate"] {
        let refused = world.tell(ban(everybody, Timestamp::ZERO));
        assert_eq!(refused, Outcome::Declined(Decline::Malformed), "{everybody}");
    }
}

const LADDER: &str =
    "[policy.replay]\nwhen = { flag = \"replay\" }\nladder = [{ ban_source = \"1h\", again = \"double\" }]\n";

fn with_policy() -> World {
    let mut world = World::new();
    adopt(&mut world, LADDER);
    world
}

fn adopt(world: &mut World, text: &str) {
    world.accept(PoliciesAdopted { text: text.into(), by: "ada".into(), reason: "a test".into() });
}

fn unban(source: &str) -> SourceUnbanned {
    SourceUnbanned { source: source.parse().unwrap(), by: "ada".into(), reason: "it was found".into() }
}

/// Issues the actions that policies request, as the leader does.
pub(crate) fn obey(world: &mut World) -> Vec<Outcome> {
    let order = |WantBan { source, cause, until }| SourceBanned { source, until, cause };
    let wanted: Vec<_> = world.fold.wanted_bans().into_iter().map(order).collect();
    wanted.into_iter().map(|ban| world.tell(ban)).collect()
}

#[test]
fn a_ban_held_by_the_circuit_breaker_is_requested_again_after_a_reset() {
    let mut world = with_policy();
    world.accept(BreakerTripped { by: "ada".into(), reason: "a test".into() });
    world.refuse("garage-9", RejectionReason::Replayed, None, 50);
    let is_ban = |effect: &&Effect| matches!(effect, Effect::WantBan(_));
    let wanted = |world: &World| world.effects.iter().filter(is_ban).count();
    assert_eq!((wanted(&world), world.fold.held_count()), (0, 1));
    world.accept(BreakerReset { by: "ada".into(), reason: "looked".into() });
    assert_eq!((wanted(&world), world.fold.held_count()), (1, 0));
}

#[test]
fn a_policy_bans_a_source_temporarily_and_for_longer_the_next_time() {
    let mut world = with_policy();
    let thief = source("garage-9");
    for hours in [1u32, 2] {
        world.refuse("garage-9", RejectionReason::Replayed, None, 50);
        assert!(!world.fold.is_banned(&thief), "the fold only wants it");
        assert_eq!((obey(&mut world), obey(&mut world)), (vec![Outcome::Accepted], vec![]));
        assert!(world.fold.is_banned(&thief));
        assert_eq!(world.fold.case_count(), hours, "support can look it up");
        world.wait(u64::from(hours) * HOUR - 60_000);
        assert!(world.fold.is_banned(&thief));
        world.wait(120_000);
        assert!(!world.fold.is_banned(&thief));
        assert_eq!(world.flags(), []);
    }
}

#[test]
fn lifting_a_policy_ban_also_closes_its_flag() {
    let mut world = with_policy();
    world.refuse("garage-9", RejectionReason::Replayed, None, 50);
    obey(&mut world);
    let lifted = SourceUnbanned { source: source("garage-9"), by: "ada".into(), reason: "a mistake".into() };
    assert_eq!(world.tell(lifted), Outcome::Accepted);
    assert_eq!((world.flags(), obey(&mut world)), (vec![], vec![]));
}

#[test]
fn banning_a_connection_shared_by_many_terminals_is_left_to_operators() {
    let mut world = with_policy();
    for unit in 1..=4 {
        let _ = terminal::alive(&mut world, unit);
    }
    world.refuse("home-1", RejectionReason::Replayed, None, 50);
    assert!(world.fold.open_flag(FlagKind::Replay, &FlagSubject::Source(source("home-1"))).is_some());
    assert_eq!(obey(&mut world), []);
}

#[test]
fn a_ban_is_declined_if_its_flag_does_not_call_for_one() {
    let mut world = with_policy();
    world.refuse("garage-9", RejectionReason::Replayed, None, 50);
    let want = world.fold.wanted_bans().remove(0);
    let until = world.now().plus_millis(HOUR);
    let other = SourceBanned { source: source("home-1"), until, cause: want.cause };
    assert_eq!(world.tell(other), Outcome::Declined(Decline::CauseNotOpen));
}

#[test]
fn a_source_is_banned_once_per_flag_even_if_the_policy_is_renamed() {
    let mut world = with_policy();
    world.refuse("garage-9", RejectionReason::Replayed, None, 50);
    obey(&mut world);
    let renamed = LADDER.replace("policy.replay", "policy.repeats");
    world.accept(PoliciesAdopted { text: renamed, by: "ada".into(), reason: "a test".into() });
    assert_eq!(obey(&mut world), []);
    world.wait(HOUR + 60_000);
    assert!(!world.fold.is_banned(&source("garage-9")));
    assert_eq!((world.flags(), obey(&mut world)), (vec![], vec![]));
}

/// The shipped policy for noisy sources: it notifies operators, and bans the source ten minutes later.
fn with_shipped_policies() -> World {
    let mut world = World::new();
    adopt(&mut world, projector::policy::SHIPPED);
    world
}

const MINUTE: u64 = 60_000;

#[test]
fn a_manual_ban_outlasts_a_policy_ban() {
    let mut world = with_shipped_policies();
    world.refuse("eu.gateway", RejectionReason::Replayed, None, 50);
    world.wait(3 * MINUTE);
    world.accept(ban("eu.gateway", Timestamp::ZERO));
    world.wait(7 * MINUTE);
    assert_eq!((obey(&mut world), obey(&mut world)), (vec![Outcome::Accepted], vec![]), "it counts as taken");
    world.wait(25 * HOUR);
    let kept: Vec<_> = world.fold.bans().cloned().collect();
    assert_eq!(
        (kept[0].until, kept[0].cause.clone()),
        (Timestamp::ZERO, ban("eu.gateway", Timestamp::ZERO).cause)
    );
    assert_eq!(world.fold.case_count(), 0, "automation took nothing");
}

#[test]
fn a_step_superseded_by_a_manual_ban_ends_with_that_ban() {
    let mut world = with_policy();
    world.refuse("garage-9", RejectionReason::Replayed, None, 50);
    obey(&mut world);
    let until = world.now().plus_millis(5 * HOUR);
    world.accept(ban("garage-9", until));
    world.wait(4 * HOUR);
    assert_eq!((world.flags().len(), world.fold.is_banned(&source("garage-9"))), (1, true));
    world.wait(HOUR);
    assert_eq!((world.flags().len(), world.fold.is_banned(&source("garage-9"))), (0, false));
    world.refuse("garage-9", RejectionReason::Replayed, None, 50);
    obey(&mut world);
    let again = world.fold.bans().next().unwrap();
    assert_eq!(again.until.millis_since(again.at), 2 * HOUR, "the next step of the ladder");
}

#[test]
fn lifting_a_manual_ban_also_ends_the_escalation() {
    let device = DeviceId::from_bytes([7; 16]);
    for (named, found) in
        [("eu.gateway", "eu.gateway"), (&*format!("gate.{device}"), &*format!("eu.gate.{device}"))]
    {
        let mut world = with_shipped_policies();
        world.refuse(found, RejectionReason::Replayed, None, 50);
        world.accept(ban(named, Timestamp::ZERO));
        world.wait(5 * MINUTE);
        world.accept(unban(named));
        world.wait(2 * HOUR);
        assert_eq!((world.flags(), obey(&mut world)), (vec![], vec![]), "{named}");
        let flag = world.fold.flags().next().unwrap();
        assert_eq!(world.fold.is_right(flag), None, "nobody said that the finding was wrong");
    }
}

#[test]
fn many_bans_in_one_region_stop_automation_in_that_region_only() {
    let mut world = with_policy();
    let fleet: Vec<_> = (1..=1_300).map(|unit| device(unit).into()).collect();
    fleet.chunks(100).for_each(|some| drop(world.commit(some)));
    for shop in 0..11 {
        world.refuse(&format!("eu.shop-{shop}"), RejectionReason::Replayed, None, 50);
    }
    let mut outcomes = obey(&mut world);
    assert_eq!(outcomes.pop(), Some(Outcome::Declined(Decline::BreakerOpen)));
    assert_eq!((outcomes, world.fold.held_count()), (vec![Outcome::Accepted; 10], 1));
    assert_eq!(world.fold.wanted_bans(), []);
    let stopped: Vec<_> = world.fold.breaker_parts().into_iter().filter(|part| part.open).collect();
    assert_eq!(stopped.len(), 1);
    assert_eq!(stopped[0].part, FleetPart::Region("eu".into()));
    world.refuse("us.shop-1", RejectionReason::Replayed, None, 50);
    assert_eq!(obey(&mut world), [Outcome::Accepted], "the fleet's own breaker allows 13");
    let flag = world.fold.held_steps()[0].1.flag;
    world.accept(HeldStepAllowed { flag, policy: None, by: "ada".into(), reason: "seen".into() });
    assert_eq!(obey(&mut world), [Outcome::Accepted]);
}

#[test]
fn a_held_ban_is_left_to_operators_if_the_connection_has_become_shared() {
    let mut world = with_policy();
    world.accept(BreakerTripped { by: "ada".into(), reason: "a test".into() });
    world.refuse("home-1", RejectionReason::Replayed, None, 50);
    (1..=4).for_each(|unit| drop(terminal::alive(&mut world, unit)));
    let told = |world: &World| {
        world.changes.iter().filter(|change| matches!(change, Change::FlagNotified { .. })).count()
    };
    assert_eq!((world.fold.held_count(), told(&world)), (1, 0));
    world.accept(BreakerReset { by: "ada".into(), reason: "looked".into() });
    assert_eq!(obey(&mut world), [Outcome::Declined(Decline::PersonOnly)]);
    assert_eq!((obey(&mut world), told(&world)), (vec![], 1));
    assert!(!world.fold.is_banned(&source("home-1")));
}
