//! Refused codes: existing codes do not count as guesses, a guessing device must wait, and licensed terminals keep
//! their connection.

use crate::bans::obey;
use crate::terminal::{self, Terminal};
use crate::world::{DAY, World, code, source};
use events::ids::{BootId, CodeDigest, DeviceId};
use events::vocabulary::rejection::RejectionReason::{self, CodeRefused, RateExceeded, Replayed};
use events::vocabulary::shared::{FlagKind, OperationKind};
use events::vocabulary::signal::RefusedCode;
use events::vocabulary::{
    CodeVoided, CodesRefused, FlagCleared, LevelRaised, PoliciesAdopted, ScenariosAdopted, StepApproved,
};
use projector::rule::shipped;
use projector::view::FlagSubject;
use projector::{Change, Decline, Outcome};

const MINUTE: u64 = 60_000;
/// The connection of every [`Terminal`].
const SHOP: &str = "home-1";
/// The rules that release 8917827 shipped.
const RELEASED_RULES: &str = include_str!("../adopted/rules/shipped.logged.toml");
const RELEASED_POLICIES: &str = include_str!("../adopted/policies/shipped.toml");

fn world_with(level: u16, rules: &str, policies: &str) -> World {
    let mut world = World::of_level(level);
    world.accept(ScenariosAdopted { text: rules.into(), by: "ada".into(), reason: "a test".into() });
    world.accept(PoliciesAdopted { text: policies.into(), by: "ada".into(), reason: "a test".into() });
    world
}

fn todays_world() -> World {
    world_with(projector::SNAPSHOT_VERSION, &shipped().text(), projector::policy::SHIPPED)
}

/// What a node logs when a device tries a voided card.
fn try_void_card(world: &mut World, device: DeviceId, card: u32, count: u32) {
    let _ = world.tell(CodeVoided { code: code(card), reason: "misprinted".into() });
    let entries = vec![RefusedCode { code: code(card), device, source: source(SHOP), count }];
    world.accept(CodesRefused { node: 1, entries, overflow: 0 });
    if !world.fold.has_level(11) {
        world.refuse(SHOP, CodeRefused, Some(device), count);
    }
}

/// Three checkout terminals have licenses, twenty customers each enter one voided code, and 15 minutes pass.
fn sell_misprinted_cards(world: &mut World) {
    (1..=3).for_each(|unit| drop(terminal::alive(world, unit)));
    for unit in 100..120 {
        let customer = terminal::burned(world, unit).id;
        try_void_card(world, customer, unit, 1);
    }
    world.wait(15 * MINUTE);
    obey(world);
}

fn judge(world: &World, terminal: &Terminal, code: Option<CodeDigest>) -> Result<(), RejectionReason> {
    world.fold.judge_activation(terminal.slot, code.as_ref(), &BootId::from_bytes([1; BootId::BYTES]), b"new")
}

#[test]
fn refusals_of_existing_codes_raise_no_flag_but_are_counted_for_the_source() {
    let mut world = todays_world();
    sell_misprinted_cards(&mut world);
    let paying = terminal::alive(&mut world, 4);
    try_void_card(&mut world, paying.id, 500, 14);
    assert_eq!((world.flags(), world.fold.bans().count()), (vec![], 0));
    assert_eq!(world.fold.source(&source(SHOP)).unwrap().refused["CODE_REFUSED"], 34);
}

#[test]
fn the_released_rules_ban_the_shop_in_an_old_log_but_not_after_the_level_is_raised() {
    let mut old = world_with(10, RELEASED_RULES, RELEASED_POLICIES);
    sell_misprinted_cards(&mut old);
    assert!(old.fold.is_banned(&source(SHOP)));

    let mut upgraded = world_with(10, RELEASED_RULES, RELEASED_POLICIES);
    upgraded.accept(LevelRaised { level: 11 });
    sell_misprinted_cards(&mut upgraded);
    assert_eq!(upgraded.flags(), [(FlagKind::CodeBruteforce, FlagSubject::Source(source(SHOP)))]);
    assert!(!upgraded.fold.is_banned(&source(SHOP)));
}

#[test]
fn the_released_rules_are_reported_as_harmful_and_the_current_ones_are_not() {
    let named = world_with(11, RELEASED_RULES, RELEASED_POLICIES).fold.harmful_rules();
    let names: Vec<_> = named.iter().map(|rule| rule.split(' ').nth(1).unwrap()).collect();
    assert_eq!(names, ["code-guessing-device", "code-guessing-source", "noisy-source"]);
    assert_eq!(todays_world().fold.harmful_rules(), [""; 0]);
}

#[test]
fn a_rule_that_asks_whether_a_code_is_known_is_declined_before_level_11_as_older_members_decline_it() {
    let text = shipped().for_level(11).text();
    let adopted = || ScenariosAdopted { text: text.clone(), by: "ada".into(), reason: "a test".into() };
    let mut world = World::of_level(10);
    assert_eq!(world.tell(adopted()), Outcome::Declined(Decline::Malformed));
    world.accept(LevelRaised { level: 11 });
    world.accept(adopted());
}

#[test]
fn a_device_that_guesses_waits_for_its_next_try_and_its_neighbour_does_not() {
    let mut world = todays_world();
    let (guesser, neighbour) = (terminal::burned(&mut world, 1), terminal::burned(&mut world, 2));
    world.refuse(SHOP, CodeRefused, Some(guesser.id), 11);
    assert_eq!(judge(&world, &guesser, Some(code(1))), Ok(()), "it was not found yet");
    world.refuse(SHOP, CodeRefused, Some(guesser.id), 1);
    for tried in [code(1), code(5_000)] {
        assert_eq!(
            judge(&world, &guesser, Some(tried)),
            Err(RateExceeded),
            "the answer tells nothing of a code"
        );
    }
    let explained = world.fold.device(guesser.slot).unwrap().explain().sentence;
    assert!(explained.contains("the next one waits until"), "{explained}");
    assert_eq!(judge(&world, &neighbour, Some(code(2))), Ok(()));
    world.wait(2 * MINUTE);
    assert_eq!(judge(&world, &guesser, Some(code(1))), Ok(()));

    world.wait(DAY);
    assert_eq!(obey(&mut world), [], "the connection stays");
    world.refuse(SHOP, CodeRefused, Some(guesser.id), 1);
    assert_eq!(judge(&world, &guesser, Some(code(1))), Err(RateExceeded));
    let flag = world.the_flag(FlagKind::CodeBruteforce, &FlagSubject::Device(guesser.id)).id;
    world.accept(FlagCleared { flag, by: "ada".into(), reason: "a card that was not issued".into() });
    assert_eq!(judge(&world, &guesser, Some(code(1))), Ok(()));
}

#[test]
fn a_copy_that_guesses_codes_does_not_block_the_owner_from_entering_the_code() {
    let mut world = todays_world();
    let owner = terminal::alive(&mut world, 1);
    world.refuse("garage-9", CodeRefused, Some(owner.id), 50);
    assert_eq!(judge(&world, &owner, Some(code(5_000))), Err(RateExceeded));
    assert_eq!(judge(&world, &owner, Some(code(1))), Ok(()));
}

fn banning_world(ladder: &str) -> World {
    world_with(
        11,
        &shipped().for_level(11).text(),
        &format!("[policy.replay]\nwhen = {{ flag = \"replay\" }}\nladder = [{ladder}]\n"),
    )
}

#[test]
fn banning_a_paying_terminal_is_left_to_operators_until_it_has_been_silent_for_a_week() {
    for (silent_days, is_banned) in [(0, false), (6, false), (8, true)] {
        let mut world = banning_world("{ ban_source = \"1h\" }");
        let _ = terminal::alive(&mut world, 1);
        world.wait(silent_days * DAY);
        world.refuse(SHOP, Replayed, None, 50);
        obey(&mut world);
        let is_told = world.changes.iter().any(|change| matches!(change, Change::FlagNotified { .. }));
        assert_eq!((world.fold.is_banned(&source(SHOP)), is_told), (is_banned, !is_banned), "{silent_days}");
    }
}

#[test]
fn with_auth_callout_automation_bans_only_terminals_without_a_license() {
    let mut world = banning_world("{ ban_source = \"1h\" }");
    let (paying, other) = (terminal::alive(&mut world, 1), terminal::burned(&mut world, 2));
    let revoked = terminal::alive(&mut world, 3);
    let _ = world.by_hand(OperationKind::Revoke, revoked.id, "stolen");
    for (terminal, is_banned) in [(paying, false), (other, true), (revoked, true)] {
        let name = format!("eu.gate.{}", terminal.id);
        world.refuse(&name, Replayed, None, 50);
        obey(&mut world);
        assert_eq!(world.fold.is_banned(&source(&name)), is_banned, "{name}");
    }
}

#[test]
fn a_paying_connection_is_banned_only_after_operator_approval() {
    let mut world = banning_world("{ ban_source = \"1h\" }, { ban_source = \"1d\", approvals = 1 }");
    let _ = terminal::alive(&mut world, 1);
    world.refuse(SHOP, Replayed, None, 50);
    assert_eq!(obey(&mut world), []);
    let (approver, by, reason) = ("ada".into(), "ada".into(), "the shop was robbed".into());
    world.accept(StepApproved { case: 0, approver, by, reason });
    assert_eq!(obey(&mut world), [Outcome::Accepted]);
    assert!(world.fold.is_banned(&source(SHOP)));
}

#[test]
fn a_level_is_raised_once_and_an_unknown_level_halts_the_projector() {
    let mut world = World::new();
    assert_eq!(world.tell(LevelRaised { level: projector::SNAPSHOT_VERSION }), Outcome::Duplicate);
    let later = world.batch(&[LevelRaised { level: projector::SNAPSHOT_VERSION + 1 }.into()], &[]);
    let payload = events::batch::stamped(world.now(), &later.encode().unwrap());
    let index = world.applied() + 1;
    assert!(world.fold.apply(index, &payload).is_err());
    assert_eq!(world.applied(), index - 1);
}
