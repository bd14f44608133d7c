//! What a rollout counts as a result, and which terminals it holds back.

use crate::challenges::be_cloned;
use crate::steering::{elsewhere, first, planned, planned_for, told};
use crate::terminal::Terminal;
use crate::updates::{beat, boots, fleet, keep_working, rollout, view};
use crate::world::{DAY, HOUR, LOT, World};
use events::ids::{Generation, LotId};
use events::vocabulary::heartbeat::condition::{KNOWS_PLANS, RESTRICTED};
use events::vocabulary::rejection::TamperReason;
use events::vocabulary::rollout::RolloutPlan;
use events::vocabulary::*;
use projector::view::{RolloutEnding, RolloutObstacles, RolloutStatus};
use projector::{Decline, Outcome};
use protocol::update::{UpdateFailure, UpdateScope};

const ALL: &[(u16, u32)] = &[(1_000, 0)];
const LATER_LOT: LotId = LotId::from_bytes([9; 4]);

fn start(world: &mut World, number: u8, firmware: u32) {
    world.accept(planned(world, number, firmware, ALL, RolloutPlan::default()));
}

fn install(world: &mut World, terminal: &mut Terminal, number: u8) {
    assert_eq!(told(world, terminal, KNOWS_PLANS), Some(rollout(number)));
    boots(world, terminal, view(world, number).firmware);
}

fn failed(world: &World, number: u8) -> Vec<(String, u32)> {
    view(world, number).failed.into_iter().collect()
}

fn obstacles(world: &World, number: u8) -> RolloutObstacles {
    view(world, number).obstacles.unwrap_or_default()
}

fn retry(world: &mut World) {
    world.accept(UpdateRetried { rollout: rollout(1), attempt: 2, by: "ada".into(), reason: "again".into() });
}

#[test]
fn successes_that_fall_back_abort_the_rollout_and_are_retried() {
    let mut world = World::new();
    let mut terminals = fleet(&mut world, 10);
    start(&mut world, 1, 2);
    terminals.iter_mut().for_each(|terminal| install(&mut world, terminal, 1));
    terminals[..6].iter_mut().for_each(|terminal| boots(&mut world, terminal, 1));
    assert_eq!((view(&world, 1).installed, failed(&world, 1)), (4, vec![("NOT_BOOTED".into(), 6)]));
    assert_eq!(view(&world, 1).standing, RolloutStatus::Ended(RolloutEnding::Aborted));
    beat(&mut world, &mut terminals[0], KNOWS_PLANS);
    retry(&mut world);
    install(&mut world, &mut terminals[0], 1);
}

#[test]
fn a_reinstalled_terminal_gets_its_update_again_and_is_no_failure() {
    let mut world = World::new();
    let [mut terminal] = fleet(&mut world, 1).try_into().unwrap();
    start(&mut world, 1, 2);
    install(&mut world, &mut terminal, 1);
    let reinstalled =
        TerminalReinstalled { device: terminal.id, by: "ada".into(), reason: "new disk".into() };
    world.accept(reinstalled.clone());
    assert_eq!(world.tell(reinstalled), Outcome::Duplicate);
    boots(&mut world, &mut terminal, 1);
    assert_eq!((view(&world, 1).installed, failed(&world, 1)), (0, vec![]));
    install(&mut world, &mut terminal, 1);
    assert_eq!((view(&world, 1).offered, view(&world, 1).installed), (1, 1));
}

#[test]
fn a_terminal_that_has_asked_for_the_offer_itself_is_counted() {
    let mut world = World::new();
    let [mut terminal] = fleet(&mut world, 1).try_into().unwrap();
    start(&mut world, 1, 2);
    boots(&mut world, &mut terminal, 2);
    assert_eq!((view(&world, 1).offered, view(&world, 1).installed), (1, 1));
    boots(&mut world, &mut terminal, 1);
    assert_eq!(failed(&world, 1), [("NOT_BOOTED".into(), 1)]);
}

#[test]
fn only_a_new_failure_of_the_boot_check_counts_and_a_retry_does_not_hide_it() {
    let mut world = World::new();
    let [mut healthy, mut repaired] = fleet(&mut world, 2).try_into().unwrap();
    start(&mut world, 1, 2);
    for (terminal, before) in [(&mut healthy, 0), (&mut repaired, RESTRICTED)] {
        beat(&mut world, terminal, KNOWS_PLANS | before);
        boots(&mut world, terminal, 2);
        beat(&mut world, terminal, KNOWS_PLANS | RESTRICTED);
    }
    retry(&mut world);
    assert_eq!((view(&world, 1).installed, failed(&world, 1)), (1, vec![("BOOT_CHECK".into(), 1)]));
    assert!(!view(&world, 1).complete);
    beat(&mut world, &mut healthy, KNOWS_PLANS);
    assert_eq!((view(&world, 1).installed, view(&world, 1).complete), (2, true));

    world.wait(HOUR);
    assert_eq!((view(&world, 1).installed, obstacles(&world, 1).silent, failed(&world, 1)), (0, 2, vec![]));
}

#[test]
fn a_rollout_is_not_complete_before_its_last_phase() {
    let mut world = World::new();
    let mut terminals = fleet(&mut world, 1);
    world.accept(planned(&world, 1, 2, &[(999, 600), (1_000, 0)], first(&[terminals[0].id], 600)));
    install(&mut world, &mut terminals[0], 1);
    for expected in [(0, false), (1, false), (2, true)] {
        assert_eq!((view(&world, 1).phase, view(&world, 1).complete), expected);
        keep_working(&mut world, &mut terminals);
    }
}

#[test]
fn a_rollout_that_is_aborted_in_its_canary_phase_is_not_complete() {
    let mut world = World::new();
    let [mut canary] = fleet(&mut world, 1).try_into().unwrap();
    world.accept(planned(&world, 1, 2, ALL, first(&[canary.id], 600)));
    install(&mut world, &mut canary, 1);
    world.accept(UpdateAborted { rollout: rollout(1), by: "ada".into(), reason: "no sound".into() });
    assert!(!view(&world, 1).complete);
}

#[test]
fn a_rollout_stays_complete_through_silence_but_not_after_a_fallback() {
    let mut world = World::new();
    let mut terminals = fleet(&mut world, 2);
    start(&mut world, 1, 2);
    for terminal in &mut terminals {
        assert!(!view(&world, 1).complete);
        install(&mut world, terminal, 1);
        world.wait(3 * DAY);
    }
    assert_eq!((view(&world, 1).complete, obstacles(&world, 1).silent), (true, 2));
    boots(&mut world, &mut terminals[0], 1);
    assert_eq!((view(&world, 1).complete, failed(&world, 1)), (false, vec![("NOT_BOOTED".into(), 1)]));
}

#[test]
fn a_rollout_is_not_complete_while_an_updated_terminal_has_lost_its_identity() {
    let mut world = World::new();
    let mut terminals = fleet(&mut world, 2);
    start(&mut world, 1, 2);
    terminals.iter_mut().for_each(|terminal| install(&mut world, terminal, 1));
    keep_working(&mut world, &mut terminals[1..]);
    assert!(view(&world, 1).complete);
    world.accept(TamperReported {
        lot: LOT,
        record: world.fold.device(terminals[0].slot).unwrap().summary().record,
        reason: TamperReason::RecordInvalid,
        mismatched: 0,
        source: terminals[0].source.clone(),
    });
    assert_eq!((view(&world, 1).complete, obstacles(&world, 1).identity_lost), (false, 1));
}

#[test]
fn a_complete_rollout_holds_no_lot_back() {
    let mut world = World::new();
    let [mut terminal] = fleet(&mut world, 1).try_into().unwrap();
    let sku = UpdateScope::Sku(crate::world::lot(LOT).sku);
    world.accept(planned_for(&world, 1, 2, ALL, RolloutPlan::default(), sku));
    let mut later = elsewhere(&mut world, 2);
    boots(&mut world, &mut later, 2);
    assert_eq!(obstacles(&world, 1).held_back, [(LATER_LOT, 0)].into());
    install(&mut world, &mut terminal, 1);
    assert_eq!((view(&world, 1).complete, view(&world, 1).obstacles), (true, None));
}

/// All terminals are canaries. The first is switched off, and the others run the new version beyond their phase.
fn with_a_canary_switched_off(level: u16, canaries: u32) -> (World, Vec<Terminal>) {
    let mut world = World::of_level(level);
    let mut terminals = fleet(&mut world, canaries);
    let devices = Vec::from_iter(terminals.iter().map(|it| it.id));
    world.accept(planned(&world, 1, 2, ALL, first(&devices, 600)));
    terminals[1..].iter_mut().for_each(|terminal| install(&mut world, terminal, 1));
    keep_working(&mut world, &mut terminals[1..]);
    (world, terminals)
}

#[test]
fn the_canary_phase_waits_for_a_canary_that_is_switched_off() {
    let (mut world, mut terminals) = with_a_canary_switched_off(15, 2);
    keep_working(&mut world, &mut terminals[1..]);
    assert_eq!((view(&world, 1).phase, view(&world, 1).stalled.is_some()), (0, true));
    assert_eq!(obstacles(&world, 1).waiting_canary_ids, [terminals[0].id]);
    install(&mut world, &mut terminals[0], 1);
    keep_working(&mut world, &mut terminals);
    assert_eq!((view(&world, 1).phase, view(&world, 1).obstacles), (1, None));
}

#[test]
fn the_canary_phase_does_not_wait_for_a_revoked_canary() {
    let (mut world, terminals) = with_a_canary_switched_off(15, 2);
    world.by_hand(shared::OperationKind::Revoke, terminals[0].id, "scrapped");
    assert_eq!((view(&world, 1).phase, obstacles(&world, 1).waiting_canaries), (1, 0));
}

#[test]
fn a_rollout_that_goes_on_without_a_canary_names_it() {
    // Four of five meet the success share. Level 14 applies that share only to the devices that got the offer.
    for (level, canaries) in [(15, 5), (14, 2)] {
        let (world, terminals) = with_a_canary_switched_off(level, canaries);
        let found = obstacles(&world, 1);
        assert_eq!(
            (view(&world, 1).phase, found.waiting_canaries, found.waiting_canary_ids),
            (1, 1, vec![terminals[0].id])
        );
    }
}

#[test]
fn copies_neither_abort_a_rollout_nor_keep_it_from_their_owners() {
    let mut world = World::new();
    world.adopt(&projector::rule::shipped().text(), projector::policy::SHIPPED);
    let mut owners = fleet(&mut world, 12);
    start(&mut world, 1, 2);
    let fail = |device| UpdateReported {
        device,
        rollout: rollout(1),
        attempt: 1,
        result: UpdateFailure::Digest as u8,
        words: String::new(),
    };
    let (last, disputed) = owners.split_last_mut().unwrap();
    for (number, owner) in disputed.iter_mut().enumerate() {
        // Nine copies report before they are noticed, and two afterward.
        let before = (number < 9).then(|| world.tell(fail(owner.id)));
        be_cloned(&mut world, owner);
        assert_eq!(before.unwrap_or_else(|| world.tell(fail(owner.id))) == Outcome::Accepted, number < 9);
    }
    world.accept(fail(last.id));
    assert_eq!(
        (view(&world, 1).standing, failed(&world, 1)),
        (RolloutStatus::Running, vec![("DIGEST".into(), 1)])
    );
    assert_eq!(obstacles(&world, 1).disputed, 11);
    assert!(world.fold.offer_for(&LOT, disputed[0].id.as_bytes(), 1).is_some());
}

#[test]
fn a_later_lot_is_held_back_until_it_is_included() {
    let mut world = World::new();
    let sku = UpdateScope::Sku(crate::world::lot(LOT).sku);
    world.accept(planned_for(&world, 1, 2, ALL, RolloutPlan::default(), sku));
    let mut later = elsewhere(&mut world, 1);
    let offered = |world: &World, subject: &[u8; 16]| world.fold.offer_for(&LATER_LOT, subject, 1).is_some();
    assert_eq!(told(&mut world, &mut later, KNOWS_PLANS), None);
    assert!(!offered(&world, later.id.as_bytes()) && !offered(&world, &[7; 16]));
    assert_eq!(obstacles(&world, 1).held_back, [(LATER_LOT, 1)].into());

    let include = LotsIncluded {
        rollout: rollout(1),
        lots: vec![LATER_LOT],
        by: "ada".into(),
        reason: "rebuilt".into(),
    };
    assert_eq!([world.tell(include.clone()), world.tell(include)], [Outcome::Accepted, Outcome::Duplicate]);
    assert_eq!(told(&mut world, &mut later, KNOWS_PLANS), Some(rollout(1)));
    assert!(offered(&world, later.id.as_bytes()) && view(&world, 1).obstacles.is_none());
}

#[test]
fn a_terminal_with_the_file_of_another_lot_is_found_and_gets_the_offer_of_its_own() {
    let mut world = World::new();
    let mut later = elsewhere(&mut world, 1);
    let scope = |lots: &[LotId]| UpdateScope::of_lots(lots.to_vec());
    world.accept(planned_for(&world, 1, 2, ALL, RolloutPlan::default(), scope(&[LOT, LATER_LOT])));
    assert_eq!(told(&mut world, &mut later, KNOWS_PLANS), Some(rollout(1)));
    world.wait(HOUR);
    let record = world.fold.device(later.slot).unwrap().summary().record;
    world.accept(TamperReported {
        lot: LOT,
        record,
        reason: TamperReason::RecordInvalid,
        mismatched: 0,
        source: later.source.clone(),
    });
    assert_eq!((obstacles(&world, 1).identity_lost, failed(&world, 1)), (1, vec![]));

    let repair = planned_for(&world, 2, 3, ALL, RolloutPlan::default(), scope(&[LATER_LOT]));
    world.accept(repair.clone());
    assert_eq!(world.fold.offer_for(&LOT, record.as_bytes(), 2).unwrap().signed, repair.offer);
}

#[test]
fn old_stock_installs_the_required_version_first_and_runs_it_for_a_while() {
    let mut world = World::new();
    let [mut old, mut recent] = fleet(&mut world, 2).try_into().unwrap();
    boots(&mut world, &mut recent, 2);
    let staged = |world: &World, number, firmware, requires| StagedUpdatePlanned {
        planned: planned(world, number, firmware, ALL, RolloutPlan::default()),
        requires,
    };
    world.accept(staged(&world, 3, 3, 2));
    assert_eq!((told(&mut world, &mut old, KNOWS_PLANS), obstacles(&world, 3).below_required), (None, 1));
    install(&mut world, &mut recent, 3);

    world.accept(planned(&world, 2, 2, &[(999, 7_200), (1_000, 0)], RolloutPlan::default()));
    install(&mut world, &mut old, 2);
    assert_eq!(told(&mut world, &mut old, KNOWS_PLANS), None);
    world.wait(HOUR);
    install(&mut world, &mut old, 3);
    world.wait(2 * HOUR);
    assert_eq!((view(&world, 2).phase, view(&world, 2).installed), (2, 1));

    assert_eq!(world.tell(staged(&world, 4, 3, 2)), Outcome::Declined(Decline::UpdateUnderWay));
    world.accept(staged(&world, 5, 4, 2));
    assert_eq!([2, 3].map(|number| view(&world, number).end.is_some()), [false, true]);
}

#[test]
fn a_restore_pauses_rollouts() {
    for (level, expected) in [(14, RolloutStatus::Running), (15, RolloutStatus::Paused)] {
        let mut world = World::of_level(level);
        fleet(&mut world, 1);
        start(&mut world, 1, 2);
        world.accept(crate::restore::generation(Generation(2)));
        assert_eq!(view(&world, 1).standing, expected);
    }
}

#[test]
fn pushing_a_scheduled_rollout_starts_its_first_phase() {
    let mut world = World::new();
    let mut terminals = fleet(&mut world, 20);
    let plan = RolloutPlan { not_before: world.now().plus_millis(HOUR), ..RolloutPlan::default() };
    world.accept(planned(&world, 1, 2, &[(1, 600), (1_000, 0)], plan));
    assert!(view(&world, 1).scheduled);
    let push = UpdatePushed { rollout: rollout(1), phase: 1, by: "ada".into(), reason: "now".into() };
    assert_eq!([world.tell(push.clone()), world.tell(push)], [Outcome::Accepted, Outcome::Duplicate]);
    let offered = terminals.iter_mut().filter_map(|terminal| told(&mut world, terminal, KNOWS_PLANS)).count();
    assert_eq!((view(&world, 1).scheduled, view(&world, 1).phase, offered), (false, 1, 1));
}
