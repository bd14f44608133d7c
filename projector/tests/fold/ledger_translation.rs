//! The operations of API version 1 give the same results with ledgers as at feature level 12, that of release 0.2.0.

use crate::subscriptions::{id, license, signed, sports, top_up_card};
use crate::terminal;
use crate::world::{DAY, World, code, device_id};
use events::time::Timestamp;
use events::vocabulary::*;
use proptest::prelude::*;
use proptest::test_runner::{Config, RngSeed};

const CARDS: u32 = 3;

/// Applies one operation, and describes its result.
fn take(world: &mut World, (kind, days): (u8, u32)) -> String {
    let date = world.now().plus_millis(u64::from(days) * DAY);
    let date_or_zero = if days.is_multiple_of(5) { Timestamp::ZERO } else { date };
    let card = code(100 + days % CARDS);
    let from = license(world).device;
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
        _ => {
            world.wait(u64::from(days) * DAY / 3);
            Tick {}.into()
        }
    };
    let outcome = world.tell(event);
    let view = license(world);
    let service = world.fold.device(world.fold.slot_of(&view.device).unwrap()).unwrap().service();
    let dates = (view.expires, view.paid_until(), view.paused_until);
    let rest =
        (view.state, view.plan.name, view.next_plan, view.undoable, view.moves.len(), world.fold.code(&card));
    format!("{outcome:?} {dates:?} {rest:?} {service:?}")
}

proptest! {
    #![proptest_config(Config { cases: 600, rng_seed: RngSeed::Fixed(58), failure_persistence: None, ..Config::default() })]

    #[test]
    fn raising_the_level_at_any_time_changes_no_result(
        operations in prop::collection::vec((0..18_u8, 1..800_u32), 1..24),
        raised_at in 0..8_usize,
    ) {
        let [mut released, mut upgraded] = [(); 2].map(|()| {
            let mut world = World::with_codes(12, 2);
            terminal::alive(&mut world, 1);
            terminal::burned(&mut world, 2);
            (0..CARDS).for_each(|card| top_up_card(&mut world, 100 + card, "basic", false));
            world
        });
        for (at, operation) in operations.into_iter().enumerate() {
            if at == raised_at {
                released.wait(0);
                upgraded.accept(LevelRaised { level: 13 });
            }
            prop_assert_eq!(take(&mut released, operation), take(&mut upgraded, operation), "step {}", at);
        }
    }
}
