//! Bulk changes from level 12 on: lists, corrections, what the second approver sees, and that an undo is exact.

use crate::large_changes::{WAITS, ask, confirm, guard, latest, license, make, orders, suspension, undo};
use crate::terminal::Terminal;
use crate::updates::fleet;
use crate::world::{DAY, HOUR, World, code};
use events::time::Timestamp;
use events::vocabulary::shared::OperationKind;
use events::vocabulary::*;
use projector::{Decline, Outcome};
use proptest::prelude::*;
use proptest::test_runner::{Config, RngSeed};

fn cancellation(unit: u32, ends: Timestamp) -> Event {
    LicenseCancelled { license: license(unit), ends, by: "kim".into(), reason: "unpaid".into() }.into()
}

fn renewal(unit: u32, expires: Timestamp) -> Event {
    LicenseRenewed { license: license(unit), expires, by: "kim".into(), reason: "paid".into() }.into()
}

fn send_part(world: &mut World, head: WriteGuarded, list: &str, events: &[Event]) -> Outcome {
    let listed = WriteListed { list: list.into() }.into();
    world.commit(&[&[head.into()], events, &[listed]].concat()).remove(0)
}

/// Applies the part as a program without a limit.
fn make_part(world: &mut World, list: &str, events: &[Event]) {
    let head = WriteGuarded { alone_max: None, is_person: false, ..guard("shop", "a test", events) };
    assert_eq!(send_part(world, head, list, events), Outcome::Accepted);
}

#[test]
fn a_correction_of_a_waiting_request_is_refused_and_a_repetition_adds_nothing() {
    let mut world = World::new();
    fleet(&mut world, 12);
    let all = |ends| (1..=12).map(|unit| cancellation(unit, ends)).collect::<Vec<_>>();
    let (now, later) = (all(Timestamp::ZERO), all(world.now().plus_millis(20 * DAY)));
    for list in ["first run", "second run"] {
        assert_eq!(send_part(&mut world, guard("kim", "unpaid", &now), list, &now), WAITS);
        world.wait(HOUR / 10);
    }
    assert_eq!(ask(&mut world, "kim", "unpaid", &later), Outcome::Declined(Decline::ContradictsWaiting));
    assert_eq!(world.fold.large_changes().count(), 1);

    let wrong = latest(&world).id;
    world.accept(LargeChangeRejected { large_change: wrong, by: "kim".into(), reason: "too early".into() });
    assert_eq!(ask(&mut world, "kim", "unpaid", &later), WAITS);
    assert!(latest(&world).impact.says.contains("earlier than agreed"));
}

#[test]
fn two_lists_with_one_reason_are_two_changes() {
    let mut world = World::new();
    let terminals = fleet(&mut world, 12);
    for (list, part) in ["a", "b"].into_iter().zip(terminals.chunks(6)) {
        make_part(&mut world, list, &orders(OperationKind::Revoke, part));
    }
    assert_eq!((world.fold.large_changes().count(), latest(&world).impact.count), (2, 6));
}

#[test]
fn the_approver_of_a_refund_sees_a_renewal_since_the_request() {
    let mut world = World::new();
    fleet(&mut world, 12);
    let refund =
        SaleVoided { codes: (1..=12).map(code).collect(), by: "kim".into(), reason: "refund".into() };
    assert_eq!(ask(&mut world, "kim", "refund", &[refund.into()]), WAITS);
    let id = latest(&world).id;
    world.accept(renewal(2, Timestamp::ZERO));
    let since = world.fold.large_change_in_detail(id).unwrap().changed_since;
    std::assert_matches!(&since[..], [only] if only.contains(&license(2).to_string()), "{since:?}");
}

#[test]
fn a_pending_challenge_names_its_factors_instead_of_its_event() {
    let mut world = World::new();
    let factor = shared::Factor::ALL[0];
    let challenge = |terminal: &Terminal| {
        Event::from(ChallengeOrdered {
            device: terminal.id,
            factors: vec![factor],
            expires: Timestamp::ZERO,
            by: "kim".into(),
            reason: "audit".into(),
        })
    };
    let challenges: Vec<_> = fleet(&mut world, 12).iter().map(challenge).collect();
    assert_eq!(ask(&mut world, "kim", "audit", &challenges), WAITS);
    let steps = world.fold.large_change_in_detail(latest(&world).id).unwrap().steps;
    assert!(steps[0].contains(factor.as_str()) && !steps[0].contains(challenges[0].name()), "{steps:?}");
}

#[test]
fn the_second_approver_sees_every_step_the_order_and_what_has_changed() {
    let mut world = World::new();
    fleet(&mut world, 14);
    let suspensions: Vec<_> = (1..=11).map(suspension).collect();
    let resumed = LicenseResumed { license: license(13), by: "kim".into(), reason: "paid".into() }.into();
    let harmless = [renewal(12, Timestamp::ZERO), resumed];
    let sale = [SaleVoided { codes: vec![code(14)], by: "kim".into(), reason: "refund".into() }.into()];
    world.accept(ReferenceSet { codes: vec![code(14)], reference: "order-7".into(), by: "kim".into() });
    for part in [&suspensions[..], &harmless, &sale] {
        assert_eq!(send_part(&mut world, guard("kim", "billing", part), "a", part), WAITS);
    }
    let id = latest(&world).id;
    let shown = world.fold.large_change_in_detail(id).unwrap();
    let steps = [
        "1 × renew a license without end",
        "1 × resume a license",
        "11 × suspend a license",
        "1 × void a code or end its license, of the order order-7",
    ];
    assert_eq!((shown.steps, shown.impact_now), (steps.map(String::from).to_vec(), None));
    assert_eq!(shown.changed_since, [""; 0]);
    world.accept(suspension(1));
    assert_eq!(world.fold.large_change_in_detail(id).unwrap().impact_now.unwrap().count, 11);
    world.accept(renewal(2, Timestamp::ZERO));
    world.accept(suspension(2));
    world.accept(LoginRevoked { name: "kim".into(), by: "ali".into(), reason: "left".into() });
    let since = world.fold.large_change_in_detail(id).unwrap().changed_since;
    let line = since.iter().find(|line| line.contains(&license(2).to_string())).unwrap();
    assert!(
        line.contains("renewed") && line.contains("suspended"),
        "a later change hides no earlier one: {line}"
    );
    assert_eq!((since.len(), since[0].as_str()), (3, "the access of its author kim was revoked"));
    assert_eq!(confirm(&mut world, id, "ali"), Outcome::Accepted);
    assert_eq!(world.fold.license(&license(12)).unwrap().expires, Timestamp::ZERO);
}

#[test]
fn an_undo_reports_a_skipped_license_with_its_former_expiry() {
    let mut world = World::new();
    fleet(&mut world, 6);
    let end = world.fold.license(&license(6)).unwrap().expires;
    let change =
        make(&mut world, &(1..=6).map(|unit| cancellation(unit, Timestamp::ZERO)).collect::<Vec<_>>());
    assert_eq!(world.fold.left_alone_by_undo(change.id), [""; 0]);
    world.accept(renewal(6, world.now().plus_millis(DAY)));
    let [left] = &world.fold.left_alone_by_undo(change.id)[..] else { panic!("one was renewed") };
    assert!(left.contains(&license(6).to_string()) && left.contains(&end.to_string()), "{left}");
}

#[test]
fn an_undo_reverts_the_renewals_of_a_list() {
    let mut world = World::new();
    fleet(&mut world, 7);
    let end = world.fold.license(&license(7)).unwrap().expires;
    make_part(&mut world, "a", &[renewal(7, Timestamp::ZERO)]);
    make_part(&mut world, "a", &(1..=6).map(suspension).collect::<Vec<_>>());
    let id = latest(&world).id;
    assert_eq!(world.fold.left_alone_by_undo(id), [""; 0]);
    undo(&mut world, id);
    assert_eq!(world.fold.license(&license(7)).unwrap().expires, end);
}

#[test]
fn an_account_cannot_confirm_what_was_requested_under_a_name_that_it_took_later() {
    let mut world = World::new();
    fleet(&mut world, 12);
    world.accept(AccountNamed { account: "1".into(), name: "lee".into() });
    assert_eq!(ask(&mut world, "kim", "unpaid", &(1..=12).map(suspension).collect::<Vec<_>>()), WAITS);
    world.accept(AccountNamed { account: "1".into(), name: "kim".into() });
    let id = latest(&world).id;
    assert_eq!(confirm(&mut world, id, "lee"), Outcome::Declined(Decline::SamePerson));
}

#[test]
fn two_changes_of_the_same_devices_are_undone_latest_first() {
    for kinds in (0..6).flat_map(|first| (0..6).map(move |second| [first, second])) {
        let mut world = World::new();
        let terminals = fleet(&mut world, 6);
        let mut made = Vec::new();
        for (kind, list) in kinds.into_iter().zip(["a", "b"]) {
            let before = state(&world, &terminals);
            let events: Vec<_> = (1..).zip(&terminals).flat_map(|unit| step(&world, unit, kind)).collect();
            make_part(&mut world, list, &events);
            if state(&world, &terminals) != before {
                made.push((latest(&world).id, before));
            }
        }
        for (id, before) in made.into_iter().rev() {
            undo(&mut world, id);
            assert_eq!(state(&world, &terminals), before, "{kinds:?}");
        }
    }
}

/// What an undo restores, for each terminal.
fn state(world: &World, terminals: &[Terminal]) -> Vec<String> {
    let of = |(unit, terminal): (u32, &Terminal)| {
        let it = world.fold.license(&license(unit)).unwrap();
        format!("{:?}", (world.legitimacy(terminal.id), it.state, it.expires, it.cancellation.is_some()))
    };
    (1..).zip(terminals).map(of).collect()
}

/// One of the operations that can be undone, or nothing.
fn step(world: &World, (unit, terminal): (u32, &Terminal), kind: u8) -> Vec<Event> {
    let order = |kind| orders(kind, std::slice::from_ref(terminal));
    match kind {
        0 => order(OperationKind::Restrict),
        1 => order(OperationKind::Revoke),
        2 => vec![suspension(unit)],
        3 => vec![cancellation(unit, Timestamp::ZERO)],
        4 => vec![cancellation(unit, world.now().plus_millis(5 * DAY))],
        5 => vec![cancellation(unit, world.now().plus_millis(9 * DAY))],
        _ => Vec::new(),
    }
}

proptest! {
    #![proptest_config(Config { cases: 48, rng_seed: RngSeed::Fixed(39), failure_persistence: None, ..Config::default() })]

    #[test]
    fn any_change_in_any_batches_is_undone_exactly(
        devices in prop::collection::vec((0..9_u8, 0..6_u8), 1..30),
        is_mixed: bool,
        batch in 1..12_usize,
    ) {
        let mut world = World::new();
        let terminals = fleet(&mut world, devices.len().try_into().unwrap());
        let units = || (1..).zip(&terminals).zip(&devices);
        for (unit, (earlier, _)) in units() {
            let events = step(&world, unit, *earlier);
            if !events.is_empty() {
                world.commit(&events);
            }
        }
        world.wait(HOUR);
        let state = |world: &World| state(world, &terminals);
        let before = state(&world);
        let kind = |own: u8| if is_mixed { own } else { devices[0].1 };
        let events: Vec<_> = units().flat_map(|(unit, (_, own))| step(&world, unit, kind(*own))).collect();
        events.chunks(batch).for_each(|part| make_part(&mut world, "list", part));
        let changed = before.iter().zip(state(&world)).filter(|(before, now)| **before != *now).count();
        world.wait(HOUR);

        let changes: Vec<_> = world.fold.large_changes().collect();
        prop_assert!(changes.len() == 1 || changes.is_empty() && changed <= 5, "{changed} changed: {changes:?}");
        for (id, ..) in changes {
            undo(&mut world, id);
            prop_assert_eq!(state(&world), before.clone());
        }
    }
}
