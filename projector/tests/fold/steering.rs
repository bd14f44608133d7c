//! Operator control of rollouts: the first devices, scheduling, a separate rollout for one lot, and the handling of
//! failed devices.

use crate::terminal::{self, COMMITTED, Terminal};
use crate::updates::{beat, boots, fleet, keep_working, rollout, view};
use crate::world::{DAY, HOUR, LOT, World, code, device, lot, station};
use events::ids::{DeviceId, LotId, RolloutId, Slot, StationId};
use events::vocabulary::heartbeat::condition::KNOWS_PLANS;
use events::vocabulary::rollout::{FirstPhase, RolloutPlan, UpdateWindow};
use events::vocabulary::shared::OperationKind;
use events::vocabulary::update::{RolloutPhase, RolloutRules};
use events::vocabulary::{
    DeviceGroupChanged, DeviceProvisioned, LevelRaised, LicenseTransferred, UpdateAborted, UpdatePaused,
    UpdatePlanned, UpdatePushed, UpdateReported, UpdateRetried,
};
use projector::view::{DownloadFault, RolloutDeviceState, RolloutEnding, RolloutStatus};
use projector::{Decline, Effect, Notice, Outcome};
use protocol::update::{
    CANNOT_DOWNLOAD, DOWNLOAD_WORKS, Offer, UpdateFailure, UpdateScope, cohort, with_failure,
};

const OTHER_LOT: LotId = LotId::from_bytes([9; 4]);
const HOOK_FAILED: u8 = UpdateFailure::HookFailed as u8;

fn rules(phases: &[(u16, u32)]) -> RolloutRules {
    RolloutRules {
        phases: phases.iter().map(|&(permille, seconds)| RolloutPhase { permille, seconds }).collect(),
        success_permille: 800,
        failure_permille: 500,
        sample_min: 10,
        per_minute_max: 1_000,
    }
}

/// A rollout for the lot that most terminals belong to.
pub(crate) fn planned(
    world: &World,
    n: u8,
    firmware: u32,
    phases: &[(u16, u32)],
    plan: RolloutPlan,
) -> UpdatePlanned {
    planned_for(world, n, firmware, phases, plan, UpdateScope::Lots(vec![LOT]))
}

pub(crate) fn planned_for(
    world: &World,
    n: u8,
    firmware: u32,
    phases: &[(u16, u32)],
    plan: RolloutPlan,
    scope: UpdateScope,
) -> UpdatePlanned {
    let offer = Offer {
        rollout: rollout(n),
        scope,
        firmware,
        floor: 1,
        not_after: world.now().plus_millis(30 * DAY),
        size: 10,
        digest: [1; 48],
        kind: "rauc".into(),
        urls: vec!["http://a/b".into()],
    };
    let key = events::identity::key::SigningKey::from_bytes(&[7; 48]).unwrap();
    let offer = offer.sign(&key).unwrap().encode();
    UpdatePlanned { offer, rules: rules(phases), plan, by: "ada".into(), reason: "fix".into() }
}

/// The rollout that the verdict of a heartbeat offers.
pub(crate) fn told(world: &mut World, terminal: &mut Terminal, condition: u8) -> Option<RolloutId> {
    let directive = beat(world, terminal, condition).directive?;
    assert_eq!(directive.kind, OperationKind::OfferUpdate);
    let found = world.fold.rollouts().find(|view| view.created == directive.id.index);
    found.map(|view| view.rollout)
}

/// A terminal of another lot of the same SKU.
pub(crate) fn elsewhere(world: &mut World, unit: u32) -> Terminal {
    let station_id = StationId::from_bytes([8; 4]);
    world.accept(lot(OTHER_LOT));
    world.accept(events::vocabulary::StationCertified { lot: OTHER_LOT, ..station(station_id, 100) });
    let born = DeviceProvisioned { lot: OTHER_LOT, station: station_id, ..device(unit) };
    let id = born.device;
    let Outcome::Imported { slot } = world.tell(born) else { panic!("not imported") };
    let like = terminal::burned(world, unit + 1_000);
    let mut terminal = Terminal { id, slot, boot: unit, entropy: unit * 1_000, ..like };
    terminal.activate(world, code(unit));
    assert_eq!(terminal.beat(world), COMMITTED);
    terminal
}

fn reported(terminal: &Terminal, n: u8, attempt: u16, result: u8, words: &str) -> UpdateReported {
    UpdateReported { device: terminal.id, rollout: rollout(n), attempt, result, words: words.into() }
}

pub(crate) fn first(devices: &[DeviceId], seconds: u32) -> RolloutPlan {
    let mut devices = devices.to_vec();
    devices.sort_unstable();
    RolloutPlan { first: Some(FirstPhase { devices, group: None, seconds }), ..RolloutPlan::default() }
}

/// Two chosen terminals get the offer. One installs it, and the other never connects again.
fn one_of_two_is_silent(level: u16) -> (World, Terminal) {
    let mut world = World::of_level(level);
    let (mut well, mut broken) = (terminal::alive(&mut world, 1), terminal::alive(&mut world, 2));
    world.accept(planned(&world, 1, 2, &[(1000, 0)], first(&[well.id, broken.id], 600)));
    assert_eq!(told(&mut world, &mut well, 0), told(&mut world, &mut broken, 0));
    boots(&mut world, &mut well, 2);
    world.wait(HOUR);
    assert_eq!(progress(&world), (0, 2, true));
    (world, broken)
}

/// The phase, the devices that count, and whether it awaits results.
fn progress(world: &World) -> (u8, u32, bool) {
    let view = view(world, 1);
    (view.phase, view.offered, view.awaits_results)
}

#[test]
fn a_terminal_that_is_revoked_during_a_rollout_no_longer_counts() {
    let (mut world, mut broken) = one_of_two_is_silent(11);
    world.by_hand(OperationKind::Revoke, broken.id, "scrapped");
    assert_eq!(progress(&world), (1, 1, false));
    for _ in 0..8 {
        let _ = beat(&mut world, &mut broken, 0);
    }
    assert_eq!(progress(&world), (1, 1, false), "also if it speaks again");
    let devices = world.fold.rollout_devices(&rollout(1), (Slot(0), 10), 10, |_| true).unwrap().0;
    assert!(devices.iter().all(|device| device.device != broken.id));
}

#[test]
fn a_rollout_does_not_wait_for_a_terminal_whose_license_went_to_its_replacement() {
    let (mut world, broken) = one_of_two_is_silent(11);
    let (from, to) = (broken.id, terminal::burned(&mut world, 3).id);
    let license = world.fold.device(broken.slot).unwrap().license().unwrap();
    world.accept(LicenseTransferred { license, from, to, by: "kim".into(), reason: "broken".into() });
    assert_eq!(progress(&world), (1, 1, false));
}

#[test]
fn a_terminal_that_was_revoked_before_level_11_counts_until_that_level() {
    let (mut world, broken) = one_of_two_is_silent(10);
    world.by_hand(OperationKind::Revoke, broken.id, "scrapped");
    world.wait(HOUR);
    assert_eq!(progress(&world), (0, 2, true));
    world.accept(LevelRaised { level: 11 });
    assert_eq!(progress(&world), (1, 1, false));
}

#[test]
fn a_phase_whose_only_terminal_is_scrapped_takes_another_one_and_is_not_skipped() {
    let mut world = World::new();
    let mut terminals: Vec<_> = (1..=3).map(|unit| terminal::alive(&mut world, unit)).collect();
    terminals.sort_by_key(|terminal| cohort(&rollout(1), terminal.id.as_bytes()));
    world.accept(planned(&world, 1, 2, &[(1, 600), (1000, 0)], RolloutPlan::default()));
    assert_eq!(told(&mut world, &mut terminals[0], 0), Some(rollout(1)));
    world.wait(HOUR);
    world.by_hand(OperationKind::Revoke, terminals[0].id, "scrapped");
    assert_eq!(progress(&world), (1, 0, true));
    assert_eq!(told(&mut world, &mut terminals[1], 0), Some(rollout(1)));
    boots(&mut world, &mut terminals[1], 2);
    keep_working(&mut world, &mut terminals[1..2]);
    assert_eq!(progress(&world), (2, 1, false));
}

#[test]
fn a_lot_rollout_removes_that_lot_from_the_sku_rollout_which_continues_with_other_lots() {
    let mut world = World::new();
    let (mut here, mut there) = (terminal::alive(&mut world, 1), elsewhere(&mut world, 2));
    let sku = UpdateScope::Sku("box-1".into());
    world.accept(planned_for(&world, 1, 2, &[(1000, 0)], RolloutPlan::default(), sku));
    assert_eq!(told(&mut world, &mut here, 0), Some(rollout(1)));
    assert_eq!(told(&mut world, &mut there, 0), Some(rollout(1)));
    assert_eq!(view(&world, 1).offered, 2);
    world.accept(planned(&world, 2, 3, &[(1000, 0)], RolloutPlan::default()));
    let of_sku = view(&world, 1);
    assert_eq!((of_sku.standing, of_sku.offered), (RolloutStatus::Running, 1));
    assert_eq!(of_sku.without, [LOT]);
    assert_eq!(told(&mut world, &mut here, 0), Some(rollout(2)));
    assert_eq!(told(&mut world, &mut there, 0), Some(rollout(1)));
    boots(&mut world, &mut there, 2);
    boots(&mut world, &mut here, 3);
    assert_eq!((view(&world, 1).installed, view(&world, 2).installed), (1, 1));
    // A rollout that also covers the other lot leaves no lots in the first one.
    let both = UpdateScope::of_lots(vec![LOT, OTHER_LOT]);
    world.accept(planned_for(&world, 3, 4, &[(1000, 0)], RolloutPlan::default(), both));
    for n in [1, 2] {
        assert_eq!(view(&world, n).standing, RolloutStatus::Ended(RolloutEnding::Replaced));
    }
}

/// An agent of 0.1.0 finishes the update that it accepted first, and refuses the other meanwhile.
#[test]
fn the_failure_of_a_rollout_that_was_aborted_does_not_count_against_the_one_after_it() {
    let mut world = World::new();
    let mut old = terminal::alive(&mut world, 1);
    world.accept(planned(&world, 1, 2, &[(1000, 0)], RolloutPlan::default()));
    assert_eq!(told(&mut world, &mut old, 0), Some(rollout(1)));
    world.accept(UpdateAborted { rollout: rollout(1), by: "ada".into(), reason: "dead URL".into() });
    world.accept(planned(&world, 2, 2, &[(1000, 0)], RolloutPlan::default()));
    assert_eq!(told(&mut world, &mut old, 0), Some(rollout(2)));
    let failed = with_failure(0, Some(UpdateFailure::Download));
    assert_eq!(told(&mut world, &mut old, failed), Some(rollout(2)), "it takes the good one now");
    assert_eq!(view(&world, 2).failed.len(), 0);
    beat(&mut world, &mut old, 0);
    beat(&mut world, &mut old, failed);
    assert_eq!(view(&world, 2).failed, [("DOWNLOAD".to_owned(), 1)].into(), "this one is its own");
}

#[test]
fn a_phase_without_terminals_is_enlarged_until_it_has_one() {
    let mut world = World::new();
    let mut fleet = fleet(&mut world, 6);
    let least =
        |n: u8| fleet.iter().map(|terminal| cohort(&rollout(n), terminal.id.as_bytes())).min().unwrap();
    let n = (1..=255).find(|n| least(*n) > 10).unwrap();
    let expected = fleet.iter().position(|terminal| cohort(&rollout(n), terminal.id.as_bytes()) == least(n));
    world.accept(planned(&world, n, 2, &[(10, 3600), (1000, 0)], RolloutPlan::default()));
    let offered = |world: &mut World, fleet: &mut Vec<Terminal>| -> Vec<usize> {
        (0..fleet.len()).filter(|at| told(world, &mut fleet[*at], 0).is_some()).collect()
    };
    assert_eq!(offered(&mut world, &mut fleet), [expected.unwrap()]);
    world.wait(2 * HOUR);
    assert_eq!(view(&world, n).phase, 1, "it proves nothing yet");
    boots(&mut world, &mut fleet[expected.unwrap()], 2);
    keep_working(&mut world, &mut fleet);
    assert_eq!((view(&world, n).phase, offered(&mut world, &mut fleet).len()), (2, 5));
}

#[test]
fn chosen_devices_come_first_and_the_fleet_follows_once_they_run_the_new_version() {
    let mut world = World::new();
    let mut fleet = fleet(&mut world, 4);
    let chosen = first(&[fleet[1].id, fleet[2].id], 3600);
    world.accept(planned(&world, 1, 2, &[(1000, 0)], chosen));
    let told_now = |world: &mut World, fleet: &mut Vec<Terminal>| -> Vec<usize> {
        (0..fleet.len()).filter(|at| told(world, &mut fleet[*at], 0).is_some()).collect()
    };
    assert_eq!((view(&world, 1).phase, told_now(&mut world, &mut fleet)), (0, vec![1, 2]));
    world.wait(2 * HOUR);
    assert_eq!(view(&world, 1).phase, 0);
    boots(&mut world, &mut fleet[1], 2);
    boots(&mut world, &mut fleet[2], 2);
    keep_working(&mut world, &mut fleet);
    assert_eq!((view(&world, 1).phase, told_now(&mut world, &mut fleet)), (1, vec![0, 3]));
    let strangers = first(&[DeviceId::from_bytes([3; 16])], 1);
    let declined = world.tell(planned(&world, 2, 3, &[(1000, 0)], strangers));
    assert_eq!(declined, Outcome::Declined(Decline::UnknownDevice));
}

/// Ten terminals, three of which fail: too many to continue, but too few results to abort.
#[test]
fn a_stalled_rollout_is_reported_once_and_can_be_retried_and_pushed() {
    let mut world = World::new();
    let mut fleet = fleet(&mut world, 9);
    world.accept(planned(&world, 1, 2, &[(999, 3600), (1000, 0)], RolloutPlan::default()));
    for terminal in &mut fleet {
        assert_eq!(told(&mut world, terminal, KNOWS_PLANS), Some(rollout(1)));
    }
    for terminal in &mut fleet[3..] {
        boots(&mut world, terminal, 2);
    }
    for terminal in &fleet[..3] {
        world.accept(reported(terminal, 1, 1, HOOK_FAILED, "no space on slot B"));
    }
    assert_eq!(view(&world, 1).stalled, None, "the phase lasts an hour");
    world.wait(2 * HOUR);
    world.wait(1);
    let stalled = view(&world, 1);
    assert!(stalled.stalled.is_some() && stalled.standing == RolloutStatus::Running && stalled.phase == 1);
    assert_eq!(world.fold.stalled_rollouts(), 1);
    world.wait(DAY);
    let notice = Effect::Notice(Notice::UpdateStalled { rollout: rollout(1), told: 9, failed: 3 });
    assert_eq!(world.effects.iter().filter(|effect| **effect == notice).count(), 1);

    let (failed, _) = world
        .fold
        .rollout_devices(&rollout(1), (Slot(0), 100), 100, |found| found.state == RolloutDeviceState::Failed)
        .unwrap();
    assert_eq!(failed.len(), 3);
    assert_eq!(failed[0].words.as_deref(), Some("no space on slot B"));
    let explain = |terminal: &Terminal| world.fold.device(terminal.slot).unwrap().explain();
    let (broken, well) = (explain(&fleet[0]), explain(&fleet[3]));
    assert!(broken.sentence.ends_with("its update to firmware 2 failed"), "{broken:?}");
    assert_eq!((broken.update.unwrap().words, well.update), (failed[0].words.clone(), None));

    // The operator who paused it already knows that it is not progressing.
    world.accept(UpdatePaused { rollout: rollout(1), by: "ada".into(), reason: "look".into() });
    assert_eq!((view(&world, 1).stalled, world.fold.stalled_rollouts()), (None, 0));

    // After disk space is freed, only those three get the offer again.
    let retry = UpdateRetried { rollout: rollout(1), attempt: 2, by: "ada".into(), reason: "room".into() };
    world.accept(retry.clone());
    assert_eq!(world.tell(retry), Outcome::Duplicate);
    let retried = view(&world, 1);
    assert_eq!((retried.attempt, retried.offered, retried.stalled), (2, 6, None));
    // A repeated report from before the retry changes nothing.
    let old = reported(&fleet[0], 1, 1, HOOK_FAILED, "no space on slot B");
    assert!(!world.fold.is_news(&old));
    assert_eq!(world.tell(old), Outcome::Duplicate);
    for terminal in &mut fleet[..3] {
        assert_eq!(told(&mut world, terminal, KNOWS_PLANS), Some(rollout(1)));
    }
    let push = UpdatePushed { rollout: rollout(1), phase: 2, by: "ada".into(), reason: "go on".into() };
    world.accept(push.clone());
    assert_eq!(world.tell(push), Outcome::Duplicate);
    assert_eq!(view(&world, 1).phase, 2);
    let beyond = UpdatePushed { rollout: rollout(1), phase: 3, by: "ada".into(), reason: "go on".into() };
    assert_eq!(world.tell(beyond), Outcome::Declined(Decline::NotApplicable));
}

#[test]
fn a_retried_aborted_rollout_continues_and_an_agent_without_retry_support_stays_failed() {
    let mut world = World::new();
    let mut fleet = fleet(&mut world, 2);
    world.accept(planned(&world, 1, 2, &[(1000, 0)], RolloutPlan::default()));
    beat(&mut world, &mut fleet[0], KNOWS_PLANS);
    beat(&mut world, &mut fleet[1], 0);
    world.accept(reported(&fleet[0], 1, 1, HOOK_FAILED, ""));
    beat(&mut world, &mut fleet[1], with_failure(0, Some(UpdateFailure::HookFailed)));
    assert_eq!(view(&world, 1).failed, [("HOOK_FAILED".to_owned(), 2)].into());
    world.accept(UpdateAborted { rollout: rollout(1), by: "ada".into(), reason: "look".into() });
    assert_eq!(told(&mut world, &mut fleet[0], KNOWS_PLANS), None);
    world.accept(UpdateRetried { rollout: rollout(1), attempt: 2, by: "ada".into(), reason: "fine".into() });
    assert_eq!(view(&world, 1).standing, RolloutStatus::Running);
    assert_eq!(view(&world, 1).failed, [("HOOK_FAILED".to_owned(), 1)].into());
    assert_eq!(told(&mut world, &mut fleet[0], KNOWS_PLANS), Some(rollout(1)));
    assert_eq!(told(&mut world, &mut fleet[1], 0), None);
}

#[test]
fn no_offer_is_sent_before_the_start_and_windows_delay_offers_only_for_agents_that_lack_them() {
    let mut world = World::new();
    let mut fleet = fleet(&mut world, 2);
    let start = world.now().plus_millis(DAY);
    // Open for an hour, and closed at the start.
    let minute = (start.as_millis() / 60_000 % 1_440) as u16;
    let from = (minute + 120) % 1_440;
    let window = UpdateWindow { from_minute: from, until_minute: (from + 60) % 1_440, days: 127 };
    let plan = RolloutPlan {
        not_before: start,
        windows: vec![window],
        utc_offset_minutes: Some(0),
        ..RolloutPlan::default()
    };
    world.accept(planned(&world, 1, 2, &[(1000, 0)], plan.clone()));
    let both = |world: &mut World, fleet: &mut Vec<Terminal>| {
        [told(world, &mut fleet[0], KNOWS_PLANS).is_some(), told(world, &mut fleet[1], 0).is_some()]
    };
    assert_eq!(both(&mut world, &mut fleet), [false, false]);
    world.wait(DAY + 60_000);
    assert_eq!(both(&mut world, &mut fleet), [true, false]);
    let subject = |terminal: &Terminal| *terminal.id.as_bytes();
    let (knows, not) = (subject(&fleet[0]), subject(&fleet[1]));
    let offered = world.fold.offer_for(&LOT, &knows, 1).unwrap().plan.unwrap();
    assert_eq!((&offered.0.windows[..], offered.1), (&[window][..], 1));
    assert!(world.fold.offer_for(&LOT, &not, 1).is_none(), "nor does it get the offer by asking");
    world.wait(2 * HOUR);
    assert_eq!(both(&mut world, &mut fleet), [true, true]);
    assert!(world.fold.offer_for(&LOT, &not, 1).unwrap().plan.is_none(), "it would not read that");
}

#[test]
fn a_device_that_defers_is_pending_and_its_repeated_deferrals_do_not_grow_the_log() {
    let mut world = World::new();
    let mut terminal = terminal::alive(&mut world, 1);
    world.accept(planned(&world, 1, 2, &[(1000, 0)], RolloutPlan::default()));
    let busy = reported(&terminal, 1, 1, 0, "recording until 21:00");
    beat(&mut world, &mut terminal, KNOWS_PLANS);
    world.accept(busy.clone());
    assert!(!world.fold.is_news(&busy));
    let (devices, _) = world.fold.rollout_devices(&rollout(1), (Slot(0), 100), 100, |_| true).unwrap();
    assert_eq!((devices[0].state, view(&world, 1).failed.len()), (RolloutDeviceState::NotNow, 0));
    world.wait(HOUR);
    assert!(world.fold.is_news(&busy));
    boots(&mut world, &mut terminal, 2);
    assert!(!world.fold.is_news(&busy), "it is done");
    let stranger = UpdateReported { rollout: rollout(7), ..busy };
    assert_eq!(world.tell(stranger), Outcome::Declined(Decline::UnknownUpdate));
}

/// A terminal that got the offer of rollout 1, and says that it cannot download it.
fn without_artifact(world: &mut World) -> (Terminal, UpdateReported) {
    let mut terminal = terminal::alive(world, 1);
    world.accept(planned(world, 1, 2, &[(1000, 0)], RolloutPlan::default()));
    beat(world, &mut terminal, KNOWS_PLANS);
    let missing = reported(&terminal, 1, 1, 0, &format!("{CANNOT_DOWNLOAD} from a:\u{1b}404"));
    world.accept(missing.clone());
    (terminal, missing)
}

fn first_state(world: &World) -> RolloutDeviceState {
    world.fold.rollout_devices(&rollout(1), (Slot(0), 100), 100, |_| true).unwrap().0[0].state
}

#[test]
fn a_device_that_cannot_download_is_pending_with_its_reason_until_it_recovers_or_finishes() {
    let mut world = World::new();
    let (mut terminal, missing) = without_artifact(&mut world);
    let shown = view(&world, 1);
    assert_eq!(shown.cannot_download, [DownloadFault { reason: "from a: 404".into(), devices: 1 }]);
    assert_eq!((shown.standing, shown.failed.len()), (RolloutStatus::Running, 0));
    assert_eq!(first_state(&world), RolloutDeviceState::Pending);
    world.accept(reported(&terminal, 1, 1, 0, DOWNLOAD_WORKS));
    assert_eq!(
        (view(&world, 1).cannot_download.len(), first_state(&world)),
        (0, RolloutDeviceState::Pending)
    );
    world.accept(reported(&terminal, 1, 1, 0, "recording until 21:00"));
    assert_eq!(first_state(&world), RolloutDeviceState::NotNow);
    world.accept(missing);
    boots(&mut world, &mut terminal, 2);
    assert_eq!(view(&world, 1).cannot_download, []);
}

#[test]
fn repeated_or_changing_download_reports_cause_only_bounded_log_growth() {
    let mut world = World::new();
    let (terminal, missing) = without_artifact(&mut world);
    world.wait(HOUR);
    assert!(!world.fold.is_news(&missing));
    let other = |n: u32| reported(&terminal, 1, 1, 0, &format!("{CANNOT_DOWNLOAD} {n}"));
    assert_eq!((0..50).filter(|n| world.tell(other(*n)) == Outcome::Accepted).count(), 5);
    assert!(world.fold.is_news(&reported(&terminal, 1, 1, HOOK_FAILED, "")), "a failure counts at once");
    world.wait(HOUR);
    assert_eq!((50..99).filter(|n| world.tell(other(*n)) == Outcome::Accepted).count(), 1);
}

#[test]
fn a_report_is_not_awaited_from_a_device_outside_the_rollout() {
    let mut world = World::new();
    let fleet = fleet(&mut world, 2);
    world.accept(planned(&world, 1, 2, &[(1000, 0)], first(&[fleet[0].id], 3_600)));
    let awaited = |terminal| world.fold.awaits_report(&reported(terminal, 1, 1, 0, CANNOT_DOWNLOAD));
    assert_eq!((awaited(&fleet[0]), awaited(&fleet[1])), (true, false));
}

#[test]
fn before_level_11_a_download_problem_counts_as_a_deferral() {
    let mut world = World::of_level(10);
    let (terminal, _) = without_artifact(&mut world);
    assert_eq!((view(&world, 1).cannot_download.len(), first_state(&world)), (0, RolloutDeviceState::NotNow));
    assert_eq!(world.tell(reported(&terminal, 1, 1, 0, DOWNLOAD_WORKS)), Outcome::Duplicate);
}

#[test]
fn groups_are_stored_by_name_and_removed_when_empty() {
    let mut world = World::new();
    let fleet = fleet(&mut world, 2);
    let (one, two) = (fleet[0].id, fleet[1].id);
    let change = |joined: &[DeviceId], left: &[DeviceId]| DeviceGroupChanged {
        group: "lab".into(),
        joined: joined.to_vec(),
        left: left.to_vec(),
        by: "ada".into(),
        reason: "new boards".into(),
    };
    world.accept(change(&[two, one, one], &[]));
    assert_eq!(world.fold.group("lab").unwrap().len(), 2);
    assert_eq!(world.tell(change(&[one], &[])), Outcome::Duplicate);
    world.accept(change(&[], &[one]));
    assert_eq!(world.fold.group("lab").unwrap(), [two]);
    world.accept(change(&[], &[two]));
    assert_eq!(world.fold.group("lab"), None);
    let unknown = change(&[DeviceId::from_bytes([3; 16])], &[]);
    assert_eq!(world.tell(unknown), Outcome::Declined(Decline::UnknownDevice));
    let unnamed = DeviceGroupChanged { group: "Lab 1".into(), ..change(&[one], &[]) };
    assert_eq!(world.tell(unnamed), Outcome::Declined(Decline::Malformed));
}
