//! The operations of API version 1 give the same results with ledgers as at feature level 12, that of release 0.2.0,
//! and the same with the adapter as at level 13, that of release 0.3.0.

use crate::ledger::{by_shop, credit, period, refund};
use crate::subscriptions::{id, license, signed, sports, top_up_card};
use crate::terminal;
use crate::world::{DAY, World, code, device_id};
use events::time::Timestamp;
use events::vocabulary::billing::{End, HoldName, LedgerChange};
use events::vocabulary::*;
use projector::view::{LicenseOperation, ServiceReason};
use proptest::prelude::*;
use proptest::test_runner::Config;
use sha2::{Digest as _, Sha256};

const CARDS: u32 = 3;

/// Applies one operation, and describes its result.
fn take(world: &mut World, (kind, days): (u8, u32), released_level: u16, is_exact: bool) -> String {
    let date = world.now().plus_millis(u64::from(days) * DAY);
    let date_or_zero = if days.is_multiple_of(5) { Timestamp::ZERO } else { date };
    let card = code(100 + days % CARDS);
    let from = license(world).device;
    let stated = |event| Event::from(LedgerChanged { license: id(), ..event });
    let invoice = format!("in_{}", days % 3);
    let event: Event = match kind {
        0 | 1 => signed!(LicenseRenewed { license: id(), expires: date_or_zero }).into(),
        2 => signed!(LicenseCancelled { license: id(), ends: date_or_zero }).into(),
        3 | 4 => signed!(LicensePaused { license: id(), until: date }).into(),
        5 => signed!(LicenseSuspended { license: id() }).into(),
        6 => signed!(LicenseResumed { license: id() }).into(),
        7 | 8 => signed!(LicenseToppedUp { license: id(), code: card }).into(),
        9 => signed!(SaleVoided { codes: vec![if days.is_multiple_of(4) { code(1) } else { card }] }).into(),
        10 => sports(date_or_zero).into(),
        11 => signed!(LicenseConvertedToCode { license: id(), code: code(1_000 + days) }).into(),
        12 => signed!(LicenseTransferred { license: id(), from, to: device_id(1 + days % 2) }).into(),
        13 | 14 => {
            signed!(LicenseChangeUndone { license: id(), change: license(world).undoable.unwrap_or(0) })
                .into()
        }
        18 | 19 => stated(period(&invoice, world.now(), days.into())),
        20 => stated(credit(&invoice, days.into())),
        21 => stated(refund(&invoice)),
        22 => {
            let name = if days.is_multiple_of(2) { HoldName::Pause } else { HoldName::Unpaid };
            stated(by_shop(LedgerChange::PlaceHold {
                name,
                reference: None,
                starts: None,
                until: End::At(date),
            }))
        }
        23 => stated(by_shop(LedgerChange::LiftHold { name: None, reference: None })),
        24 => stated(by_shop(LedgerChange::Cancel { ends: Some(date) })),
        25 => stated(by_shop(LedgerChange::WithdrawCancellation)),
        26 => stated(by_shop(LedgerChange::Undo { change: license(world).undoable.unwrap_or(0) })),
        _ => {
            // A real cluster has log entries between the end of a pause and that of the license.
            let millis = u64::from(days) * DAY / 3;
            let paused =
                license(world).paused_until.map_or(0, |end| end.millis_since(world.now())).min(millis);
            world.wait(paused);
            world.wait(millis - paused);
            Tick {}.into()
        }
    };
    let outcome = world.tell(event);
    let view = license(world);
    let mut service = world.fold.device(world.fold.slot_of(&view.device).unwrap()).unwrap().service();
    // The adapter keeps the date of a cancellation when the paid time shrinks below it.
    if view.cancellation.is_some()
        && view.paid_until().is_none()
        && service.reason == Some(ServiceReason::Expired)
        && released_level == 13
    {
        service.reason = Some(ServiceReason::Cancelled);
    }
    let dates = (view.expires, view.paid_until(), view.paused_until, view.cancellation.is_some());
    let moves = view.moves.iter().filter(|it| it.index == world.fold.applied() && is_exact);
    let moves = Vec::from_iter(moves.map(|it| (it.what, it.operation, it.cancelled, it.undoes)));
    let rest = (view.state, view.plan.name, view.next_plan, view.undoable, world.fold.code(&card));
    format!("{outcome:?} {dates:?} {rest:?} {service:?} {moves:?}")
}

/// Whether the changelog names a correction for this operation.
fn is_corrected(world: &World, (kind, days): (u8, u32)) -> bool {
    let view = license(world);
    let details = world.fold.license_details(&id()).unwrap();
    let has_stated_entries = details
        .changes
        .iter()
        .any(|it| it.operation == Some(LicenseOperation::Cancelled))
        || details.holds.iter().any(|it| it.owner.is_some())
        || details.payments.iter().any(|it| it.reference.as_ref().is_some_and(|it| it.starts_with("in_")));
    match kind {
        // Ending the pause shortened the renewal.
        0 | 1 => view.paused_until.is_some(),
        // A card ended a cancelled lifetime license.
        7 | 8 => view.paid_until() == Some(Timestamp::ZERO),
        // The API sends other events in this case.
        3 | 4 | 6 => details
            .holds
            .iter()
            .any(|it| it.status == "active" && it.owner.is_some() && it.name != "suspension"),
        // A voided order kept a later cancellation date.
        9 | 11 => (kind == 11 || days.is_multiple_of(4)) && has_stated_entries && view.cancellation.is_some(),
        // Undoing an earlier change took back the time that an undone pause had added.
        13 | 14 | 26 => details.holds.iter().any(|it| it.name == "pause" && Some(it.index) > view.undoable),
        _ => false,
    }
}

fn customer(level: u16) -> World {
    let mut world = World::with_codes(level, 2);
    terminal::alive(&mut world, 1);
    terminal::burned(&mut world, 2);
    (0..CARDS).for_each(|card| top_up_card(&mut world, 100 + card, "basic", false));
    world
}

/// The expected digests come from running this test on the source of release 0.3.0.
#[test]
fn released_levels_give_the_results_and_the_state_of_the_release() {
    let mut results = Sha256::new();
    let mut states = Sha256::new();
    for seed in 0..600_u16 {
        let level = if seed % 3 == 0 { 12 } else { 13 };
        let mut world = customer(level);
        for step in 0..24 {
            let random = Sha256::digest(format!("{seed} {step}"));
            let kind = random[0] % if seed % 3 == 2 { 27 } else { 18 };
            results.update(take(
                &mut world,
                (kind, 1 + u32::from(random[1]) * u32::from(1 + random[2] % 3)),
                12,
                true,
            ));
        }
        states.update(format!("{:?}", world.fold.digest()));
    }
    let found = [results, states].map(|hash| u64::from_be_bytes(hash.finalize()[..8].try_into().unwrap()));
    assert_eq!(found, [1_505_675_037_339_034_045, 18_366_675_296_836_347_261]);
}

fn compare(level: u16, operations: Vec<(u8, u32)>, raised_at: usize) -> Result<(), TestCaseError> {
    let [mut released, mut upgraded] = [level; 2].map(customer);
    // With stated entries, level 13 first reported a wrong end, and then a recalculation.
    let is_exact = operations.iter().all(|(kind, _)| *kind < 18);
    for (at, operation) in operations.into_iter().enumerate() {
        if at == raised_at {
            released.wait(0);
            upgraded.accept(LevelRaised { level: level + 1 });
        }
        if level == 12 || !is_corrected(&released, operation) {
            prop_assert_eq!(
                take(&mut released, operation, level, is_exact),
                take(&mut upgraded, operation, level, is_exact),
                "step {}",
                at
            );
        }
    }
    Ok(())
}

proptest! {
    #![proptest_config(Config { cases: 600, failure_persistence: None, ..Config::default() })]

    #[test]
    fn raising_the_level_at_any_time_changes_no_result(
        operations in prop::collection::vec((0..18_u8, 1..800_u32), 1..24),
        raised_at in 0..8_usize,
    ) {
        compare(12, operations, raised_at)?;
    }

    #[test]
    fn the_adapter_gives_the_results_and_changes_of_level_13(
        operations in prop::collection::vec((0..18_u8, 1..800_u32), 1..24),
        raised_at in 0..8_usize,
    ) {
        compare(13, operations, raised_at)?;
    }

    #[test]
    fn both_versions_mixed_give_the_results_of_level_13(
        operations in prop::collection::vec((0..27_u8, 1..800_u32), 1..24),
        raised_at in 0..8_usize,
    ) {
        compare(13, operations, raised_at)?;
    }
}
