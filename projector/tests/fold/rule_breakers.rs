//! A faulty app or rule: the circuit breakers of single rules, the limit that they share, and decisions for a whole rule.

use crate::back_test::{be_cloned, tried};
use crate::breaker::{NEW_CUSTOMERS, RESTRICTS};
use crate::terminal::{self, Terminal};
use crate::usage::FARM;
use crate::world::{HOUR, World, device};
use events::vocabulary::authorizer::{UsageEntry, UsageKind};
use events::vocabulary::policy::Decision;
use events::vocabulary::rejection::RejectionReason;
use events::vocabulary::shared::{FlagKind, Legitimacy, OperationKind};
use events::vocabulary::{BreakerReset, BreakerTripped, LevelRaised, UsageReported};
use projector::rule::{Comparison, TrialRules, shipped};
use projector::view::FlagGroup;
use projector::{Change, Outcome, policy};

const RULE: &str = "service-flood-continues";
const CLONES: &str = "[policy.clone]\nwhen = { flag = \"clone\" }\nladder = [{ restrict = \"24h\" }]\n";
const FLOODS: &str = "[policy.abuse]\nwhen = { scenario = \"service-flood-continues\" }\nladder = [{ restrict = \"1h\" }]\n\
                      [policy.noisy]\nwhen = { flag = [\"flood\", \"replay\"] }\n\
                      ladder = [{ notify = true, wait = \"10m\" }, { ban_source = \"1h\" }]\n";

fn terminals(world: &mut World, units: std::ops::Range<u32>) -> Vec<Terminal> {
    units.map(|unit| terminal::alive(world, unit)).collect()
}

fn flood(world: &mut World, terminals: &[Terminal], windows: u32) {
    let entry = |terminal: &Terminal| UsageEntry {
        device: terminal.id,
        kind: UsageKind::RateLimited,
        amount: 5_000,
        lease: 1,
        address: FARM,
        elsewhere: false,
    };
    for _ in 0..windows {
        world.wait(30_000);
        world.accept(UsageReported {
            window_seconds: 30,
            entries: terminals.iter().map(entry).collect(),
            overflow: 0,
        });
        world.obey_wants();
    }
}

fn with_rules(level: u16) -> World {
    let mut world = World::with_codes(level, 100);
    world.adopt(&shipped().for_level(level).text(), &format!("{CLONES}{FLOODS}"));
    world
}

/// An app loops on 25 terminals of one lot.
fn faulty_app(level: u16) -> (World, Vec<Terminal>) {
    let mut world = with_rules(level);
    let fleet = terminals(&mut world, 0..25);
    flood(&mut world, &fleet, 22);
    assert_eq!((world.flags().len(), restricted(&world, &fleet), world.fold.held_count()), (50, 10, 15));
    (world, fleet)
}

fn restricted(world: &World, terminals: &[Terminal]) -> usize {
    terminals.iter().filter(|terminal| world.legitimacy(terminal.id) == Legitimacy::Restricted).count()
}

fn stops_a_clone(world: &mut World, unit: u32) -> bool {
    let mut terminal = terminal::alive(world, unit);
    be_cloned(world, &mut terminal);
    world.legitimacy(terminal.id) == Legitimacy::Restricted
}

fn decide(world: &mut World, through: u64, decision: Decision) -> FlagGroup {
    let (group, events) = world.fold.flag_group_decision(RULE, through, decision, "ada", "reviewed");
    let outcomes = world.commit(&events.concat());
    assert!(outcomes.iter().all(|it| matches!(it, Outcome::Accepted | Outcome::Duplicate)), "{outcomes:?}");
    world.obey_wants();
    group
}

fn is_stopped(world: &World) -> bool {
    world.fold.flag_groups(Some(RULE), false).groups[0].stopped
}

#[track_caller]
fn assert_back_test_agrees(world: &World, stops: u32) {
    let reactions = tried(world, TrialRules::default()).reactions;
    assert_eq!((reactions.stopped.was, reactions.stopped.would), (stops, stops));
    assert_eq!(reactions.paying, Comparison { was: 10, would: 10, more: 0, fewer: 0 });
}

fn reset() -> BreakerReset {
    BreakerReset { by: "ada".into(), reason: "reviewed".into() }
}

fn trip() -> BreakerTripped {
    BreakerTripped { by: "ada".into(), reason: "doubts".into() }
}

#[test]
fn a_rule_that_trips_does_not_hold_the_steps_of_a_clone_in_the_same_lot() {
    assert!(!stops_a_clone(&mut faulty_app(13).0, 90));
    let (mut world, _) = faulty_app(14);
    assert!(stops_a_clone(&mut world, 90));
    let names_rule =
        |change: &&Change| matches!(change, Change::PartStopped { rule: Some(rule), .. } if rule == RULE);
    assert_eq!(world.changes.iter().filter(names_rule).count(), 1);
    let found = world.fold.flag_groups(None, false);
    let [group] = &found.groups[..] else { panic!("{found:?}") };
    assert_eq!(
        (group.rule.as_str(), group.stopped, group.licensed, group.cases, group.held),
        (RULE, true, 25, 10, 15)
    );
    assert_eq!(group.flags, [("service-flood".into(), 25), (RULE.into(), 25)].into());
    assert_eq!(
        (found.other_flags.values().sum::<u32>(), found.other_flags[FlagKind::Clone.as_str()]),
        (1, 1)
    );
    world.accept(trip());
    assert!(!stops_a_clone(&mut world, 91));
}

#[test]
fn a_reversal_settles_everything_and_gives_the_rule_no_new_allowance() {
    let (mut world, fleet) = faulty_app(14);
    decide(&mut world, u64::MAX, Decision::Reversed);
    assert_eq!((world.flags(), restricted(&world, &fleet), is_stopped(&world)), (vec![], 0, false));
    assert!(world.fold.flags().all(|flag| world.fold.is_right(flag) == Some(false)));
    let more = terminals(&mut world, 30..33);
    flood(&mut world, &more, 22);
    assert_eq!((restricted(&world, &more), is_stopped(&world)), (0, true));
    assert_back_test_agrees(&world, 2);
}

#[test]
fn upholding_runs_the_held_steps_and_leaves_nothing_to_decide() {
    let (mut world, fleet) = faulty_app(14);
    decide(&mut world, u64::MAX, Decision::Upheld);
    assert_eq!((restricted(&world, &fleet), is_stopped(&world)), (25, false));
    assert!(world.fold.flags().all(|flag| world.fold.is_right(flag) == Some(true)));
    assert!(world.fold.flag_groups(Some(RULE), false).groups[0].flags.is_empty());
    world.wait(HOUR);
    assert_eq!((world.flags(), restricted(&world, &fleet)), (vec![], 0));
}

#[test]
fn many_flags_are_grouped_before_any_step_and_confirming_them_does_not_pause_automation() {
    let mut world = with_rules(14);
    let fleet = terminals(&mut world, 0..51);
    flood(&mut world, &fleet, 4);
    assert_eq!(world.fold.flag_groups(None, true).groups, []);
    let group = world.fold.flag_groups(None, false).groups.remove(0);
    let (_, events) =
        world.fold.flag_group_decision(&group.rule, u64::MAX, Decision::Upheld, "ada", "a botnet");
    world.commit(&events.concat());
    assert_eq!(world.flags(), []);
    flood(&mut world, &fleet, 18);
    assert_eq!(restricted(&world, &fleet), 10);
    assert_back_test_agrees(&world, 1);
}

#[test]
fn a_reversal_spares_later_flags_proven_clones_and_manual_restrictions() {
    let (mut world, mut fleet) = faulty_app(14);
    fleet.sort_by_key(|terminal| world.legitimacy(terminal.id) != Legitimacy::Restricted);
    be_cloned(&mut world, &mut fleet[0]);
    world.by_hand(OperationKind::Restrict, fleet[1].id, "fraud");
    world.by_hand(OperationKind::Restrict, fleet[24].id, "fraud");
    let through = world.applied();
    let later = terminals(&mut world, 30..31);
    flood(&mut world, &later, 22);
    assert_eq!(decide(&mut world, through, Decision::Reversed).separate_cases.len(), 1);
    assert_eq!([&fleet[..2], &fleet[2..24], &fleet[24..]].map(|some| restricted(&world, some)), [2, 0, 1]);
    assert!(world.flags().iter().any(|(kind, _)| *kind == FlagKind::Clone));
    assert_eq!((world.fold.held_count(), is_stopped(&world)), (1, true));
}

#[test]
fn a_decision_includes_the_flags_of_devices_whose_restriction_has_ended() {
    let (mut world, fleet) = faulty_app(14);
    world.wait(HOUR);
    world.obey_wants();
    assert_eq!((restricted(&world, &fleet), world.fold.held_count()), (10, 5));
    decide(&mut world, u64::MAX, Decision::Reversed);
    assert_eq!(world.flags(), []);
}

#[test]
fn four_faulty_rules_reach_the_shared_limit_which_leaves_room_for_clones() {
    let mut world = World::with_codes(14, 100);
    // A rule gains nothing from being named like the protocol check.
    let rules = ["a", "b", "c", "clone"];
    let rule = |(at, name)| {
        format!(
            "[scenario.{name}]\nstatus = \"stable\"\non = \"service_rate_limited\"\nwhere = {{ amount = {} }}\n\
                 group_by = \"device\"\ncapacity = 0\nleak_every = \"1d\"\nraises = \"zombie\"\n",
            2 * at
        )
    };
    let zombies = "[policy.zombie]\nwhen = { flag = \"zombie\" }\nladder = [{ restrict = \"1d\" }]\n";
    world.adopt(&(1..5).zip(rules).map(rule).collect::<String>(), &format!("{CLONES}{zombies}"));
    let fleet = terminals(&mut world, 0..48);
    for (amount, some) in (1..).zip(fleet.chunks(12)) {
        let entry = |terminal: &Terminal| UsageEntry {
            device: terminal.id,
            kind: UsageKind::RateLimited,
            amount,
            lease: 1,
            address: FARM,
            elsewhere: false,
        };
        world.accept(UsageReported {
            window_seconds: 30,
            entries: some.iter().map(entry).collect(),
            overflow: 0,
        });
        world.obey_wants();
    }
    let breaker = world.fold.breaker();
    assert_eq!(
        (restricted(&world, &fleet), breaker.open, breaker.limit, breaker.exempts_clones),
        (30, true, 30, true)
    );
    assert_eq!((60..71).filter(|unit| stops_a_clone(&mut world, *unit)).count(), 10);
    let predicted = world
        .fold
        .impact_of(&crate::large_changes::guard("ada", "reviewed", &[]), None, &[reset().into()])
        .count as usize;
    world.accept(reset());
    let ordered = world.obey_wants().iter().filter(|it| matches!(it, Outcome::Ordered { .. })).count();
    assert_eq!((predicted, ordered), (17, 17));
}

/// Eleven sources that belong to no lot and no region are due for a ban.
fn ban_sources(level: u16) -> World {
    let mut world = with_rules(level);
    world.commit(&[device(99).into()]);
    for shop in 0..11 {
        world.refuse(&format!("shop-{shop}"), RejectionReason::Replayed, None, 50);
    }
    world.wait(HOUR / 6);
    crate::bans::obey(&mut world);
    assert_eq!(world.fold.held_count(), 1);
    world
}

#[test]
fn a_rule_also_has_a_limit_in_the_whole_fleet() {
    let mut world = ban_sources(14);
    let stopped = world.fold.rule_breakers().remove(0);
    assert!(stopped.breaker.open && !world.fold.breaker().open && stops_a_clone(&mut world, 90));
    world.wait(HOUR);
    assert!(world.changes.contains(&Change::AutomationResumed { rule: Some(stopped.rule) }));
    assert_eq!(crate::bans::obey(&mut world), [Outcome::Accepted]);
}

#[test]
fn a_breaker_that_is_open_when_level_14_begins_holds_its_steps_until_it_closes() {
    for mut world in [faulty_app(13).0, ban_sources(13)] {
        assert!(!stops_a_clone(&mut world, 90));
        let held = world.fold.held_steps();
        world.accept(LevelRaised { level: 14 });
        world.wait(HOUR / 2);
        assert_eq!((world.fold.wanted_operations(), world.fold.wanted_bans()), (vec![], vec![]));
        assert_eq!(world.fold.held_steps(), held);
        world.wait(HOUR / 2);
        assert!(stops_a_clone(&mut world, 91));
    }
}

#[test]
fn a_preview_applies_the_limit_of_each_rule() {
    let mut world = World::with_codes(14, 100);
    world.adopt(NEW_CUSTOMERS, CLONES);
    let fleet = terminals(&mut world, 0..15);
    let preview = world.fold.trial_copy().with_policies(&policy::read(RESTRICTS).unwrap());
    world.adopt(NEW_CUSTOMERS, RESTRICTS);
    world.obey_wants();
    assert_eq!((preview.devices, preview.allowed, restricted(&world, &fleet)), (15, 10, 10));
}

#[test]
fn a_client_that_knows_one_breaker_sees_a_stopped_rule_as_before_level_14() {
    let seen = |world: World| {
        let breaker = world.fold.tightest_breaker();
        (breaker.open, breaker.restricted, breaker.limit)
    };
    assert_eq!([13, 14].map(with_rules).map(seen), [(false, 0, 10); 2]);
    assert_eq!([13, 14].map(ban_sources).map(seen), [(true, 10, 10); 2]);
}
