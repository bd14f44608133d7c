//! Software updates: which devices get an offer in which phase, what stops a rollout, and that a replay repeats no
//! offer.

use crate::terminal::{self, COMMITTED, Terminal};
use crate::world::{DAY, HOUR, LOT, World, device_id};
use events::batch::HeartbeatRow;
use events::ids::RolloutId;
use events::time::Timestamp;
use events::vocabulary::shared::{FlagKind, OperationKind};
use events::vocabulary::update::{RolloutPhase, RolloutRules};
use events::vocabulary::{ScenariosAdopted, UpdateAborted, UpdateCreated, UpdatePaused, UpdateResumed};
use projector::view::{FlagSubject, RolloutEnding, RolloutStatus, RolloutView};
use projector::{Decline, Effect, HeartbeatOutcome, Notice, Outcome};
use protocol::update::{Offer, SignedOffer, UpdateFailure, UpdateScope, cohort, with_failure};

pub(crate) fn rollout(n: u8) -> RolloutId {
    RolloutId::from_bytes([n; 16])
}

/// The projector does not verify the signature; the proposing node does.
fn signed(world: &World, n: u8, firmware: u32) -> Vec<u8> {
    signed_with_floor(world, n, firmware, 1)
}

fn signed_with_floor(world: &World, n: u8, firmware: u32, floor: u32) -> Vec<u8> {
    let offer = Offer {
        rollout: rollout(n),
        scope: UpdateScope::Lots(vec![LOT]),
        firmware,
        floor,
        not_after: world.now().plus_millis(30 * DAY),
        size: 10,
        digest: [1; 48],
        kind: "rauc".into(),
        urls: vec!["http://a/b".into()],
    };
    let key = events::identity::key::SigningKey::from_bytes(&[7; 48]).unwrap();
    offer.sign(&key).unwrap().encode()
}

pub(crate) fn rules(phases: &[(u16, u32)]) -> RolloutRules {
    RolloutRules {
        phases: phases.iter().map(|&(permille, seconds)| RolloutPhase { permille, seconds }).collect(),
        success_permille: 800,
        failure_permille: 300,
        sample_min: 3,
        per_minute_max: 1_000,
    }
}

pub(crate) fn created(world: &World, n: u8, firmware: u32, rules: RolloutRules) -> UpdateCreated {
    UpdateCreated { offer: signed(world, n, firmware), rules, by: "ada".into(), reason: "fix".into() }
}

pub(crate) fn view(world: &World, n: u8) -> RolloutView {
    world.fold.rollout(&rollout(n)).unwrap()
}

/// An hour passes, and the terminals are heard again.
pub(crate) fn keep_working(world: &mut World, terminals: &mut [Terminal]) {
    world.wait(HOUR);
    for terminal in terminals {
        beat(world, terminal, 0);
    }
    world.wait(2_000);
}

/// A routine heartbeat with this condition.
pub(crate) fn beat(world: &mut World, terminal: &mut Terminal, condition: u8) -> HeartbeatOutcome {
    terminal.sequence += 1;
    let row = HeartbeatRow {
        slot: terminal.slot,
        epoch_low: terminal.epoch.low_bits(),
        sequence: terminal.sequence,
        digest: terminal.random(),
        seen_low: terminal.seen as u32,
        unacked: 1,
        condition,
    };
    terminal.acked = terminal.sequence;
    let outcome = world.row(row);
    terminal.seen = world.applied();
    outcome
}

fn is_offered(outcome: &HeartbeatOutcome) -> bool {
    outcome.directive.is_some_and(|directive| directive.kind == OperationKind::OfferUpdate)
}

/// Restarts with the new version.
pub(crate) fn boots(world: &mut World, terminal: &mut Terminal, firmware: u32) {
    terminal.boot_count += 1;
    let mut resumed = terminal.resumption(world);
    resumed.firmware = firmware;
    let Outcome::Resumed(grant) = world.tell(resumed) else { panic!("not resumed") };
    terminal.enter(&grant);
    terminal.firmware = firmware;
    assert_eq!(terminal.beat(world), COMMITTED);
}

pub(crate) fn fleet(world: &mut World, units: u32) -> Vec<Terminal> {
    (1..=units).map(|unit| terminal::alive(world, unit)).collect()
}

#[test]
fn every_verdict_announces_an_offer_until_the_new_version_runs_without_growing_the_log() {
    let mut world = World::new();
    let mut terminal = terminal::alive(&mut world, 1);
    assert!(!is_offered(&beat(&mut world, &mut terminal, 0)));
    world.accept(created(&world, 1, 2, rules(&[(1000, 0)])));
    let entries = world.log.len();
    for _ in 0..3 {
        let outcome = beat(&mut world, &mut terminal, 0);
        assert!(is_offered(&outcome));
        assert_eq!(outcome.directive.unwrap().expires, view(&world, 1).not_after);
    }
    assert_eq!(world.log.len(), entries + 3, "nothing but the heartbeats");
    assert_eq!((view(&world, 1).offered, view(&world, 1).installed), (1, 0));
    boots(&mut world, &mut terminal, 2);
    assert_eq!((view(&world, 1).offered, view(&world, 1).installed), (1, 1));
    assert!(!is_offered(&beat(&mut world, &mut terminal, 0)));
}

#[test]
fn firmware_below_the_floor_of_an_installed_update_is_a_rollback() {
    let mut world = World::new();
    let text = crate::shipped::with_noisy_examples().text();
    world.accept(ScenariosAdopted { text, by: "ada".into(), reason: "first".into() });
    let mut terminal = terminal::alive(&mut world, 1);
    let offer = signed_with_floor(&world, 1, 3, 2);
    world.accept(UpdateCreated { offer, ..created(&world, 1, 3, rules(&[(1000, 0)])) });
    let ordered = world.applied();
    boots(&mut world, &mut terminal, 3);
    boots(&mut world, &mut terminal, 2);
    let device = FlagSubject::Device(terminal.id);
    assert!(world.the_flag(FlagKind::Rollback, &device).reports_only(), "it may be the other boot slot");
    boots(&mut world, &mut terminal, 3);
    boots(&mut world, &mut terminal, 1);
    let flag = world.the_flag(FlagKind::Rollback, &device);
    assert!(!flag.reports_only() && flag.evidence.contains(&ordered), "{flag:?}");
}

#[test]
fn a_verdict_sends_a_restriction_before_an_update_and_a_restricted_terminal_still_updates() {
    let mut world = World::new();
    let mut terminal = terminal::alive(&mut world, 1);
    world.accept(created(&world, 1, 2, rules(&[(1000, 0)])));
    world.by_hand(OperationKind::Restrict, terminal.id, "unpaid");
    let first = beat(&mut world, &mut terminal, 0);
    assert_eq!(first.directive.unwrap().kind, OperationKind::Restrict);
    terminal.directive = first.directive;
    terminal.obey();
    assert_eq!(terminal.beat(&mut world), COMMITTED);
    assert_eq!(terminal.directive.unwrap().kind, OperationKind::OfferUpdate);
}

#[test]
fn only_the_devices_of_the_phase_get_the_offer_and_the_next_phase_waits_for_time_and_success() {
    let mut world = World::new();
    let mut fleet = fleet(&mut world, 40);
    world.accept(created(&world, 1, 2, rules(&[(500, 3600), (1000, 0)])));
    let early: Vec<_> =
        (0..fleet.len()).filter(|&n| cohort(&rollout(1), fleet[n].id.as_bytes()) < 500).collect();
    assert!((10..30).contains(&early.len()), "{}", early.len());
    for (n, terminal) in fleet.iter_mut().enumerate() {
        assert_eq!(is_offered(&beat(&mut world, terminal, 0)), early.contains(&n), "terminal {n}");
    }
    world.wait(2 * HOUR);
    assert_eq!((view(&world, 1).phase, view(&world, 1).awaits_results), (1, true), "nobody installed it yet");
    for n in &early {
        boots(&mut world, &mut fleet[*n], 2);
    }
    assert_eq!(view(&world, 1).phase, 1, "the phase is timed from the first installation");
    keep_working(&mut world, &mut fleet);
    assert_eq!(view(&world, 1).phase, 2);
    let late = (0..fleet.len()).find(|n| !early.contains(n)).unwrap();
    assert!(is_offered(&beat(&mut world, &mut fleet[late], 0)));
}

#[test]
fn an_empty_phase_is_skipped_and_one_whose_terminals_are_silent_is_not() {
    let mut world = World::new();
    let _switched_off = fleet(&mut world, 8);
    let nobody = |n: u8| (1..=8).all(|unit| cohort(&rollout(n), device_id(unit).as_bytes()) >= 10);
    let somebody = |n: u8| (1..=8).any(|unit| cohort(&rollout(n), device_id(unit).as_bytes()) < 500);
    let n = (1..=255_u8).find(|n| nobody(*n) && somebody(*n)).unwrap();
    world.accept(created(&world, n, 2, rules(&[(10, 3600), (500, 3600), (1000, 0)])));
    world.wait(2 * HOUR);
    assert_eq!(view(&world, n).phase, 2);
    world.wait(20 * HOUR);
    assert_eq!((view(&world, n).phase, view(&world, n).awaits_results), (2, true));
}

#[test]
fn too_many_failures_abort_a_rollout_and_no_device_gets_the_offer_any_more() {
    let mut world = World::new();
    let mut fleet = fleet(&mut world, 5);
    world.accept(created(&world, 1, 2, rules(&[(1000, 0)])));
    for terminal in &mut fleet[..4] {
        assert!(is_offered(&beat(&mut world, terminal, 0)));
    }
    let failed = with_failure(0, Some(UpdateFailure::Digest));
    boots(&mut world, &mut fleet[0], 2);
    beat(&mut world, &mut fleet[1], failed);
    assert_eq!(view(&world, 1).standing, RolloutStatus::Running, "two results are too few to judge by");
    beat(&mut world, &mut fleet[2], failed);
    let aborted = view(&world, 1);
    assert_eq!(aborted.standing, RolloutStatus::Ended(RolloutEnding::Aborted));
    assert_eq!(aborted.failed, [("DIGEST".to_owned(), 2)].into());
    let notice = Notice::UpdateAborted { rollout: rollout(1), failed: 2, results: 3 };
    assert!(world.effects.contains(&Effect::Notice(notice)));
    for terminal in &mut fleet[3..] {
        assert!(!is_offered(&beat(&mut world, terminal, 0)));
    }
    let again = UpdateResumed { rollout: rollout(1), by: "ada".into(), reason: "go on".into() };
    assert_eq!(world.tell(again), Outcome::Declined(Decline::UpdateEnded));
}

#[test]
fn a_terminal_that_failed_does_not_get_the_offer_again_and_its_failure_counts_once() {
    let mut world = World::new();
    let mut terminal = terminal::alive(&mut world, 1);
    world.accept(created(&world, 1, 2, rules(&[(1000, 0)])));
    beat(&mut world, &mut terminal, 0);
    let failed = with_failure(0, Some(UpdateFailure::HookFailed));
    for _ in 0..4 {
        assert!(!is_offered(&beat(&mut world, &mut terminal, failed)));
    }
    assert_eq!(view(&world, 1).failed, [("HOOK_FAILED".to_owned(), 1)].into());
    // Somebody repaired it by hand.
    boots(&mut world, &mut terminal, 2);
    assert_eq!((view(&world, 1).installed, view(&world, 1).failed.len()), (1, 0));
}

#[test]
fn a_failure_that_was_reported_before_a_rollout_does_not_count_for_it() {
    let mut world = World::new();
    let mut terminal = terminal::alive(&mut world, 1);
    let failed = with_failure(0, Some(UpdateFailure::Digest));
    beat(&mut world, &mut terminal, failed);
    world.accept(created(&world, 1, 2, rules(&[(1000, 0)])));
    assert!(is_offered(&beat(&mut world, &mut terminal, failed)));
    assert_eq!(view(&world, 1).failed.len(), 0);
    beat(&mut world, &mut terminal, 0);
    beat(&mut world, &mut terminal, failed);
    assert_eq!(view(&world, 1).failed.len(), 1);
}

#[test]
fn a_failure_counts_for_the_current_rollout_although_the_terminal_got_an_earlier_offer() {
    let mut world = World::new();
    let mut terminal = terminal::alive(&mut world, 1);
    let failed = with_failure(0, Some(UpdateFailure::Digest));
    world.accept(created(&world, 1, 2, rules(&[(1000, 0)])));
    for condition in [0, failed, 0] {
        beat(&mut world, &mut terminal, condition);
    }
    world.accept(created(&world, 3, 3, rules(&[(1000, 0)])));
    // It requests the update on its own, and fails before any verdict has offered it.
    assert!(!is_offered(&beat(&mut world, &mut terminal, failed)), "it gave up");
    let (earlier, under_way) = (view(&world, 1), view(&world, 3));
    assert_eq!((earlier.offered, earlier.failed), (1, [("DIGEST".to_owned(), 1)].into()));
    assert_eq!((under_way.offered, under_way.failed), (1, [("DIGEST".to_owned(), 1)].into()));
}

#[test]
fn the_number_of_offers_per_minute_is_limited() {
    let mut world = World::new();
    let mut fleet = fleet(&mut world, 6);
    let slow = RolloutRules { per_minute_max: 2, ..rules(&[(1000, 0)]) };
    world.accept(created(&world, 1, 2, slow));
    // Minutes are measured in log time, so start at a whole minute.
    let into_minute = world.now().as_millis() % 60_000;
    world.wait(60_000 - into_minute);
    let told = |world: &mut World, fleet: &mut Vec<Terminal>| {
        fleet.iter_mut().map(|terminal| is_offered(&beat(world, terminal, 0))).filter(|told| *told).count()
    };
    assert_eq!(told(&mut world, &mut fleet), 2);
    assert_eq!(told(&mut world, &mut fleet), 2, "who was told is told on");
    world.wait(60_000);
    assert_eq!(told(&mut world, &mut fleet), 4);
}

#[test]
fn during_a_pause_no_device_gets_the_offer_and_afterwards_the_phase_begins_again() {
    let mut world = World::new();
    let mut terminal = terminal::alive(&mut world, 1);
    world.accept(created(&world, 1, 2, rules(&[(500, 3600), (1000, 0)])));
    world.accept(UpdatePaused { rollout: rollout(1), by: "ada".into(), reason: "look".into() });
    world.wait(2 * HOUR);
    assert!(!is_offered(&beat(&mut world, &mut terminal, 0)));
    assert_eq!(view(&world, 1).phase, 1);
    world.accept(UpdateResumed { rollout: rollout(1), by: "ada".into(), reason: "fine".into() });
    world.wait(HOUR / 2);
    assert_eq!(view(&world, 1).phase, 1);
    let twice = UpdateResumed { rollout: rollout(1), by: "ada".into(), reason: "fine".into() };
    assert_eq!(world.tell(twice), Outcome::Duplicate);
}

#[test]
fn a_newer_version_replaces_the_running_rollout_and_an_older_one_does_not() {
    let mut world = World::new();
    let mut terminal = terminal::alive(&mut world, 1);
    let first = created(&world, 1, 2, rules(&[(1000, 0)]));
    world.accept(first.clone());
    assert_eq!(world.tell(first), Outcome::Duplicate);
    let same = created(&world, 2, 2, rules(&[(1000, 0)]));
    assert_eq!(world.tell(same), Outcome::Declined(Decline::UpdateUnderWay));
    beat(&mut world, &mut terminal, 0);
    world.accept(created(&world, 3, 3, rules(&[(1000, 0)])));
    assert_eq!(view(&world, 1).standing, RolloutStatus::Ended(RolloutEnding::Replaced));
    let outcome = beat(&mut world, &mut terminal, 0);
    assert_eq!(outcome.directive.unwrap().id.index, view(&world, 3).created);
    boots(&mut world, &mut terminal, 3);
    assert_eq!((view(&world, 3).installed, view(&world, 1).installed), (1, 0));
}

#[test]
fn an_expired_offer_is_not_sent_to_any_device() {
    let mut world = World::new();
    let mut terminal = terminal::alive(&mut world, 1);
    world.accept(created(&world, 1, 2, rules(&[(1000, 0)])));
    let subject = *terminal.id.as_bytes();
    assert!(world.fold.offer_for(&LOT, &subject, 1).is_some());
    assert!(world.fold.offer_for(&LOT, &subject, 2).is_none(), "it runs the version already");
    world.wait(31 * DAY);
    assert!(world.fold.offer_for(&LOT, &subject, 1).is_none());
    assert!(!is_offered(&beat(&mut world, &mut terminal, 0)));
    assert_eq!(view(&world, 1).standing, RolloutStatus::Ended(RolloutEnding::Expired));
}

#[test]
fn invalid_rollout_events_are_declined_and_change_nothing() {
    let mut world = World::new();
    let _terminal = terminal::alive(&mut world, 1);
    let good = created(&world, 1, 2, rules(&[(1000, 0)]));
    let malformed = [
        UpdateCreated { offer: vec![1, 2, 3], ..good.clone() },
        UpdateCreated { rules: rules(&[]), ..good.clone() },
        UpdateCreated { rules: rules(&[(100, 1), (100, 1)]), ..good.clone() },
        UpdateCreated { rules: rules(&[(0, 1)]), ..good.clone() },
        UpdateCreated { rules: rules(&[(1001, 1)]), ..good.clone() },
        UpdateCreated { rules: RolloutRules { sample_min: 0, ..good.rules.clone() }, ..good.clone() },
        UpdateCreated { rules: RolloutRules { per_minute_max: 0, ..good.rules.clone() }, ..good.clone() },
    ];
    for event in malformed {
        assert_eq!(world.tell(event), Outcome::Declined(Decline::Malformed));
    }
    let mut offer = SignedOffer::parse(&good.offer).unwrap().unverified().clone();
    offer.scope = UpdateScope::Sku("unknown".into());
    let key = events::identity::key::SigningKey::from_bytes(&[7; 48]).unwrap();
    let unknown = UpdateCreated { offer: offer.clone().sign(&key).unwrap().encode(), ..good.clone() };
    assert_eq!(world.tell(unknown), Outcome::Declined(Decline::UnknownLot));
    offer.scope = UpdateScope::Lots(vec![LOT]);
    offer.not_after = Timestamp::from_millis(1);
    let ended = UpdateCreated { offer: offer.sign(&key).unwrap().encode(), ..good };
    assert_eq!(world.tell(ended), Outcome::Declined(Decline::Malformed));
    let nobody = UpdateAborted { rollout: rollout(9), by: "ada".into(), reason: "no".into() };
    assert_eq!(world.tell(nobody), Outcome::Declined(Decline::UnknownUpdate));
    assert_eq!(world.fold.rollouts().count(), 0);
}

#[test]
fn a_rollout_is_complete_once_every_active_terminal_runs_it_even_after_it_expired() {
    let mut world = World::new();
    let mut terminals = fleet(&mut world, 2);
    terminal::burned(&mut world, 3);
    world.accept(created(&world, 1, 2, rules(&[(1000, 0)])));
    for terminal in &mut terminals {
        assert!(!view(&world, 1).complete);
        assert!(is_offered(&beat(&mut world, terminal, 0)));
        boots(&mut world, terminal, 2);
    }
    world.wait(view(&world, 1).not_after.millis_since(world.now()) + 1_000);
    assert!(view(&world, 1).complete && view(&world, 1).end.is_some());
}
