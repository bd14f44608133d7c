//! Expiry, retirement and erasure.

use crate::challenges::{about, be_cloned};
use crate::ledger::{LICENSE, credit, details, may_play, refund, subscriber};
use crate::subscriptions::signed;
use crate::terminal::{self, COMMITTED};
use crate::world::{CLUSTER, DAY, HOUR, INTERVAL, World, code, device};
use events::ids::{DeviceId, Generation, LogIndex, Slot};
use events::log::horizon::Horizon;
use events::log::merkle::{Frontier, TreeHash};
use events::time::Timestamp;
use events::vocabulary::naming::UnitLabel;
use events::vocabulary::retention::{RESTORE_HOLD, ReferenceKey, RetentionChange};
use events::vocabulary::shared::{FlagKind, Legitimacy, OperationKind};
use events::vocabulary::*;
use projector::{Decline, Outcome};

fn change(world: &mut World, change: RetentionChange) -> Outcome {
    world.tell(signed!(RetentionChanged { change }))
}

fn set(world: &mut World, age: u64, delay_millis: u64) -> Outcome {
    change(world, RetentionChange::MaxAge { millis: Some(age), delay_millis })
}

fn horizon(world: &World, (index, stamp): (LogIndex, Timestamp)) -> HorizonAdvanced {
    let mut tree = Frontier::default();
    (0..=index).for_each(|_| tree.push(TreeHash::default()));
    let generation = world.fold.generation();
    HorizonAdvanced {
        horizon: Horizon { index, stamp, frontier: tree.encode(), generation, ..Horizon::default() },
    }
}

/// Ends a segment, and returns the event that expires it.
fn boundary(world: &mut World) -> HorizonAdvanced {
    let event = horizon(world, (world.applied(), world.now()));
    world.accept(SegmentBoundary {});
    event
}

fn run_hours(world: &mut World, hours: u64) {
    (0..2 * hours).for_each(|_| world.wait(HOUR / 2));
}

pub(crate) fn expire_all(world: &mut World) {
    set(world, 1_000, 0);
    change(world, RetentionChange::Release { name: RESTORE_HOLD.into() });
    let expiry = boundary(world);
    (0..2).for_each(|_| world.wait(2_500));
    world.accept(expiry);
    world.wait(0);
}

pub(crate) fn retirement(device: DeviceId, detach_license: bool) -> DeviceRetired {
    signed!(DeviceRetired { device, detach_license })
}

pub(crate) fn erasure(world: &World, name: &str) -> CustomerErased {
    let found = world.fold.customer_records(name).unwrap();
    let (licenses, devices) =
        (Vec::from_iter(&found.licenses | &found.tenures), Vec::from_iter(found.devices));
    CustomerErased { licenses, devices, key: ReferenceKey([3; 32]), by: "kim".into() }
}

fn state_has(world: &World, text: &str) -> bool {
    world.fold.to_snapshot().windows(text.len()).any(|bytes| bytes == text.as_bytes())
}

fn small_world() -> World {
    World::with_codes(projector::SNAPSHOT_VERSION, 4)
}

const TOO_EARLY: Outcome = Outcome::Declined(Decline::ChangedMeanwhile);

#[test]
fn nothing_expires_by_default_during_the_delay_after_a_cancel_or_on_hold() {
    let world = &mut small_world();
    let expiry = boundary(world);
    run_hours(world, 30);
    assert_eq!(world.tell(expiry.clone()), TOO_EARLY);
    set(world, DAY, 2 * HOUR);
    run_hours(world, 1);
    assert_eq!(world.tell(expiry.clone()), TOO_EARLY);
    change(world, RetentionChange::Cancel);
    run_hours(world, 2);
    assert_eq!(world.tell(expiry.clone()), TOO_EARLY);

    set(world, DAY, 0);
    change(world, RetentionChange::Hold { name: "court".into() });
    world.accept(ClusterCreated { cluster: CLUSTER, generation: Generation(2), heartbeat_millis: INTERVAL });
    let expiry = horizon(world, (expiry.horizon.index, expiry.horizon.stamp));
    for name in ["court", RESTORE_HOLD] {
        assert_eq!(world.tell(expiry.clone()), TOO_EARLY, "{name}");
        change(world, RetentionChange::Release { name: name.into() });
    }
    world.accept(expiry.clone());
    assert_eq!(world.tell(expiry), Outcome::Duplicate);
}

#[test]
fn a_clock_jump_shortens_neither_the_delay_nor_the_age() {
    let world = &mut small_world();
    set(world, DAY, 2 * HOUR);
    let expiry = boundary(world);
    world.wait(400 * DAY);
    assert_eq!(world.fold.retention().max_age_millis, None);
    run_hours(world, 23);
    assert_eq!(world.tell(expiry.clone()), TOO_EARLY);
    run_hours(world, 3);
    world.accept(expiry);
}

#[test]
fn a_horizon_with_a_false_time_or_generation_expires_no_recent_entry() {
    let world = &mut small_world();
    set(world, DAY, 0);
    let old = boundary(world).horizon.stamp;
    run_hours(world, 30);
    let recent = boundary(world).horizon.index;
    for (index, generation) in [(recent - 1, 1), (recent, 1), (recent, 0)] {
        let horizon = Horizon { generation: Generation(generation), ..horizon(world, (index, old)).horizon };
        assert_eq!(world.tell(HorizonAdvanced { horizon }), TOO_EARLY);
    }
}

#[test]
fn finished_items_expire_and_everything_in_force_stays() {
    let world = &mut small_world();
    let [mut cleared, mut suspect, revoked] = [1, 2, 3].map(|unit| terminal::alive(world, unit));
    be_cloned(world, &mut cleared);
    be_cloned(world, &mut suspect);
    let flag = world.the_flag(FlagKind::Clone, &about(&cleared)).id;
    world.accept(signed!(FlagCleared { flag }));
    world.by_hand(OperationKind::Notify, cleared.id, "finished-command");
    world.by_hand(OperationKind::Revoke, revoked.id, "standing-command");
    let open = world.flags();
    expire_all(world);

    assert!(world.fold.flag(&flag).is_none() && !open.is_empty() && world.flags() == open);
    assert!(!state_has(world, "finished-command") && state_has(world, "standing-command"));
    assert_eq!(world.legitimacy(revoked.id), Legitimacy::Revoked);
    let reuse = terminal::burned(world, 9).activation(world, Some(code(1)));
    assert!(!matches!(world.tell(reuse), Outcome::Activated(_)));
    world.by_hand(OperationKind::Reinstate, revoked.id, "a mistake");
    assert!(may_play(world, &revoked));
}

#[test]
fn retiring_devices_shrinks_the_state_and_their_identities_stay_used() {
    let world = &mut small_world();
    let [mut other, mut scrapped] = [2, 1].map(|unit| terminal::alive(world, unit));
    let stock = Vec::from_iter((10..110).map(|unit| terminal::burned(world, unit).id));
    world.by_hand(OperationKind::Rekey, scrapped.id, "never obeyed");
    let before = world.fold.to_snapshot().len();
    assert_eq!(world.tell(retirement(scrapped.id, false)), Outcome::Declined(Decline::DeviceLicensed));
    world.accept(retirement(scrapped.id, true));
    stock.iter().for_each(|device| world.accept(retirement(*device, false)));

    assert!(world.fold.to_snapshot().len() < before);
    assert!(world.fold.operation_numbered(0).unwrap().settled.is_some());
    expire_all(world);
    assert_eq!(world.tell(retirement(scrapped.id, true)), Outcome::Duplicate);
    assert!(!matches!(world.tell(device(1)), Outcome::Imported { .. }));
    let again = scrapped.activation(world, Some(code(3)));
    assert!(!matches!(world.tell(again), Outcome::Activated(_)));
    world.by_hand(OperationKind::Reinstate, scrapped.id, "a mistake");
    assert_eq!((world.legitimacy(scrapped.id), world.flags()), (Legitimacy::Retired, Vec::new()));
    assert_eq!((world.import(200), other.beat(world)), (Slot(102), COMMITTED));
}

#[test]
fn an_erased_customer_keeps_service_and_a_late_payment_is_still_a_duplicate() {
    let (mut world, terminal) = subscriber();
    let attributed = WriteAttributed { name: "shop".into(), role: "admin".into(), is_person: false };
    let payment = LedgerChanged { reason: "PRIVATE paid".into(), ..credit("PRIVATE-invoice", 30) };
    world.commit(&[attributed.into(), payment.clone().into()]);
    world.accept(CustomerSet { license: LICENSE, customer: "PRIVATE".into(), by: "kim".into() });
    let labels = vec![UnitLabel { device: terminal.id, label: "PRIVATE-box".into() }];
    world.accept(UnitsLabelled { labels, by: "kim".into() });
    world.by_hand(OperationKind::Notify, terminal.id, "PRIVATE called");
    let ends = details(&world).term.ends;
    assert!(state_has(&world, "PRIVATE"));
    world.accept(erasure(&world, "PRIVATE"));

    assert!(!state_has(&world, "PRIVATE") && !state_has(&world, "sub-1") && may_play(&world, &terminal));
    let mut late = Event::from(payment);
    world.fold.conceal_erased(&mut late);
    assert!(!format!("{late:?}").contains("PRIVATE"));
    assert_eq!((world.tell(late), details(&world).term.ends), (Outcome::Duplicate, ends));
    world.accept(refund("PRIVATE-invoice"));
    assert!(!may_play(&world, &terminal) && !state_has(&world, "PRIVATE"));
}

#[test]
fn an_erasure_whose_audit_record_was_dropped_before_the_upgrade_still_conceals_the_label() {
    let mut world = World::with_codes(15, 1);
    world.import(1);
    let shop = || WriteAttributed { name: "shop".into(), role: "admin".into(), is_person: false }.into();
    let label = |unit, label: String| {
        Event::from(UnitsLabelled {
            labels: vec![UnitLabel { device: device(unit).device, label }],
            by: "kim".into(),
        })
    };
    world.commit(&[label(1, "PRIVATE".into())]);
    let labeled_at = world.applied();
    world.commit(&[erasure(&world, "PRIVATE").into(), shop()]);
    world.import(2);
    // The audit log keeps at most this many records of one name. `commit` would check the whole state each time.
    for number in 0..100_000 {
        let batch = world.batch(&[label(2, format!("box-{}", number % 2)), shop()], &[]);
        let payload = events::batch::stamped(world.now(), &batch.encode().unwrap());
        _ = world.fold.apply(world.applied() + 1, &payload).unwrap();
        world.log.push((world.applied(), payload));
    }
    world.accept(LevelRaised { level: 16 });

    let mut events = [label(1, "PRIVATE".into())];
    world.fold.conceal_events(labeled_at, &mut events);
    assert!(!format!("{events:?}").contains("PRIVATE"));
}

#[test]
fn an_erasure_covers_the_name_on_a_license_that_has_gone_to_another_customer() {
    let (mut world, terminal) = subscriber();
    let set = |license, customer: &str| CustomerSet { license, customer: customer.into(), by: "kim".into() };
    world.accept(CustomerKeySet { key: crate::rule_facts::KEY });
    world.accept(set(LICENSE, "PRIVATE"));
    let sold_at = world.applied();
    world.accept(set(LICENSE, "other"));
    let second = terminal::alive(&mut world, 2);
    let license = world.fold.device(second.slot).unwrap().license().unwrap();
    world.accept(set(license, "PRIVATE"));
    world.accept(erasure(&world, "PRIVATE"));

    let mut events = [set(LICENSE, "PRIVATE").into(), set(LICENSE, "other").into()];
    world.fold.conceal_events(sold_at, &mut events);
    assert_eq!(events, [set(LICENSE, "(erased)").into(), set(LICENSE, "other").into()]);
    assert!(details(&world).device == Some(terminal.id));
}

#[test]
fn a_former_customer_is_erased_from_a_license_whose_buyer_keeps_name_references_and_service() {
    let (mut world, terminal) = subscriber();
    let set = |customer: &str| CustomerSet { license: LICENSE, customer: customer.into(), by: "kim".into() };
    world.accept(CustomerKeySet { key: crate::rule_facts::KEY });
    world.accept(set("PRIVATE"));
    let payment = LedgerChanged { reason: "PRIVATE paid".into(), ..credit("PRIVATE-invoice", 30) };
    world.accept(payment.clone());
    let (paid_at, before_handover) = (world.applied(), world.fold.clone());
    world.accept(set("buyer"));
    world.accept(credit("buyers-invoice", 10));
    let (ends, before_erasure) = (details(&world).term.ends, world.fold.clone());
    let erasure = erasure(&world, "private");
    let returned = erasure.licenses.iter().map(|it| world.fold.license_during(it, &before_handover));
    assert_eq!(Vec::from_iter(returned), [Some(LICENSE)], "a rollback erases the license that it hands back");
    world.accept(erasure);

    assert!(!state_has(&world, "PRIVATE") && !state_has(&world, "sub-1"));
    assert!(state_has(&world, "buyers-invoice") && may_play(&world, &terminal));
    assert_eq!(details(&world).customer.as_deref(), Some("buyer"));
    assert_eq!(world.fold.customer_records("PRIVATE"), Some(Default::default()));
    for past in [before_handover, before_erasure] {
        let shown = world.fold.shown_state(&past).to_snapshot();
        assert!(!shown.windows(7).any(|bytes| bytes == b"PRIVATE"));
    }
    let mut logged = [payment.clone().into()];
    world.fold.conceal_events(paid_at, &mut logged);
    let mut late = Event::from(payment);
    world.fold.conceal_erased(&mut late);
    assert!(!format!("{logged:?} {late:?}").contains("PRIVATE"));
    assert_eq!((world.tell(late), details(&world).term.ends), (Outcome::Duplicate, ends));
    world.accept(credit("next-invoice", 10));
    assert!(state_has(&world, "next-invoice"));
}

#[test]
fn a_name_that_is_also_the_label_of_another_customers_device_is_ambiguous() {
    let (mut world, _) = subscriber();
    let labels = vec![UnitLabel { device: terminal::alive(&mut world, 2).id, label: "K-1".into() }];
    assert!(world.fold.customer_records("K-1").is_some());
    world.accept(UnitsLabelled { labels, by: "kim".into() });
    assert_eq!(world.fold.customer_records("K-1"), None);
}

#[test]
fn an_erasure_removes_the_network_digests_of_only_that_customer() {
    let world = &mut small_world();
    let [erased, other] = [1, 2].map(|unit| terminal::alive(world, unit));
    for (terminal, network) in [(&erased, *b"NET-HOME"), (&erased, *b"NET-AWAY"), (&other, *b"NET-ELSE")] {
        world.accept(ConnectionSeen { device: terminal.id, source: terminal.source.clone(), network });
    }
    let known = |world: &World| ["NET-HOME", "NET-AWAY", "NET-ELSE"].map(|it| state_has(world, it));
    assert_eq!(known(world), [true; 3]);
    world.accept(erasure(world, &erased.id.to_string()));
    assert_eq!(known(world), [false, false, true]);
}
