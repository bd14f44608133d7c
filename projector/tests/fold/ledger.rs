//! Payments and holds over time, and licenses without a code.

use crate::challenges::{about, be_cloned, both_speak, standing};
use crate::subscriptions::{id, license, signed};
use crate::terminal::{self, COMMITTED, Terminal};
use crate::world::{DAY, HOUR, World, code};
use events::ids::LicenseId;
use events::time::Timestamp;
use events::vocabulary::billing::{Actor, End, HoldAuthority, HoldName, LedgerChange};
use events::vocabulary::challenge::abilities::ANSWERS_CHALLENGES;
use events::vocabulary::shared::{Factors, Legitimacy, OperationKind};
use events::vocabulary::*;
use projector::view::{LicenseDetails, LicenseState};
use projector::{Decline, Outcome};

pub(crate) const LICENSE: LicenseId = LicenseId::from_bytes([8; 16]);

/// A device with [`LICENSE`], which has no paid time.
pub(crate) fn subscriber() -> (World, Terminal) {
    subscriber_at(projector::SNAPSHOT_VERSION)
}

pub(crate) fn subscriber_at(level: u16) -> (World, Terminal) {
    let mut world = World::with_codes(level, 4);
    let terminal = Terminal { abilities: ANSWERS_CHALLENGES, ..terminal::burned(&mut world, 1) };
    world.accept(signed!(PlanDefined {
        name: "basic".into(),
        entitlements: vec!["tv".into()],
        lease_seconds: 259_200
    }));
    world.accept(sale(&terminal));
    (world, terminal)
}

pub(crate) fn sale(terminal: &Terminal) -> LicenseCreated {
    signed!(LicenseCreated {
        license: LICENSE,
        reference: "sub-1".into(),
        customer: "K-1".into(),
        plan: "basic".into(),
        reseller: "direct".into(),
        device: Some(terminal.id),
        paid_until: None
    })
}

pub(crate) fn by_shop(change: LedgerChange) -> LedgerChanged {
    let actor = Actor { name: "shop".into(), authority: HoldAuthority::None };
    signed!(LedgerChanged { license: LICENSE, change, actor })
}

pub(crate) fn period(reference: &str, starts: Timestamp, days: u64) -> LedgerChanged {
    let until = End::At(starts.plus_millis(days * DAY));
    by_shop(LedgerChange::PayPeriod { reference: reference.into(), starts: Some(starts), until })
}

pub(crate) fn credit(reference: &str, days: u64) -> LedgerChanged {
    by_shop(LedgerChange::AddCredit { reference: reference.into(), seconds: days * 86_400 })
}

pub(crate) fn refund(reference: &str) -> LedgerChanged {
    by_shop(LedgerChange::Refund { reference: reference.into() })
}

pub(crate) fn details(world: &World) -> LicenseDetails {
    world.fold.license_details(&LICENSE).unwrap()
}

pub(crate) fn may_play(world: &World, terminal: &Terminal) -> bool {
    world.fold.device(terminal.slot).unwrap().service().may_play
}

#[test]
fn years_of_invoices_keep_a_gift_card_and_only_recent_references() {
    let (mut world, terminal) = subscriber();
    let start = world.now();
    let invoice = |month: u64| period(&format!("in-{month}"), start.plus_millis(month * 30 * DAY), 30);
    world.accept(invoice(0));
    world.accept(credit("gift", 14));
    for month in 1..48 {
        world.accept(invoice(month));
        world.wait(30 * DAY);
        assert!(may_play(&world, &terminal), "month {month}");
        assert_eq!(world.tell(invoice(month.saturating_sub(13))), Outcome::Duplicate, "month {month}");
    }
    assert_eq!(details(&world).term.ends, Some(start.plus_millis((48 * 30 + 14) * DAY)));
    assert!(details(&world).payments.len() <= 17);
}

#[test]
fn a_renewal_that_is_delivered_again_after_its_refund_changes_nothing() {
    let (mut world, terminal) = subscriber();
    let renewal = period("in-1", world.now(), 365);
    world.accept(renewal.clone());
    world.accept(refund("in-1"));
    world.wait(2 * DAY);
    assert_eq!((world.tell(renewal), may_play(&world, &terminal)), (Outcome::Duplicate, false));
    assert_eq!(world.tell(period("in-1", world.now(), 30)), Outcome::Declined(Decline::PaymentConflict));
}

#[test]
fn a_scheduled_pause_starts_and_ends_by_itself() {
    let (mut world, terminal) = subscriber();
    let start = world.now();
    let day = |days: u64| start.plus_millis(days * DAY);
    world.accept(period("in-1", start, 30));
    world.accept(by_shop(LedgerChange::PlaceHold {
        name: HoldName::Pause,
        reference: None,
        starts: Some(day(5)),
        until: End::At(day(15)),
    }));
    for today in 0..42 {
        assert_eq!(may_play(&world, &terminal), matches!(today, 0..5 | 15..40), "day {today}");
        world.wait(DAY);
    }
}

#[test]
fn an_operators_suspension_outlasts_the_period_from_level_13() {
    for (level, expected) in [(12, LicenseState::Active), (13, LicenseState::Suspended)] {
        let mut world = World::with_codes(level, 4);
        let terminal = terminal::alive(&mut world, 1);
        world.by_hand(OperationKind::SuspendLicense, terminal.id, "fraud");
        world.wait(366 * DAY);
        world.accept(signed!(LicenseRenewed { license: id(), expires: world.now().plus_millis(30 * DAY) }));
        assert_eq!(license(&world).state, expected, "level {level}");
        world.by_hand(OperationKind::Reinstate, terminal.id, "cleared");
        assert!(may_play(&world, &terminal), "level {level}");
    }
}

#[test]
fn undoing_a_refund_restores_the_earlier_cancellation() {
    let mut world = World::with_codes(13, 4);
    terminal::alive(&mut world, 1);
    let ends = world.now().plus_millis(20 * DAY);
    world.accept(LicenseCancelled { license: id(), ends, by: "ali".into(), reason: "moves".into() });
    world.accept(signed!(SaleVoided { codes: vec![code(1)] }));
    world.accept(signed!(LicenseChangeUndone { license: id(), change: world.applied() }));
    let cancellation = license(&world).cancellation.unwrap();
    assert_eq!((&*cancellation.by, &*cancellation.reason, license(&world).expires), ("ali", "moves", ends));
}

#[test]
fn lifting_a_pause_that_an_undo_restored_adds_only_the_time_that_has_passed() {
    for level in [12, 13] {
        let mut world = World::with_codes(level, 4);
        terminal::alive(&mut world, 1);
        let paid = license(&world).expires;
        world.accept(signed!(LicensePaused { license: id(), until: world.now().plus_millis(33 * DAY) }));
        world.accept(signed!(LicenseResumed { license: id() }));
        let change = world.applied();
        world.tell(LevelRaised { level: 13 });
        world.accept(signed!(LicenseChangeUndone { license: id(), change }));
        world.wait(DAY);
        let lift = by_shop(LedgerChange::LiftHold { name: Some(HoldName::Pause), reference: None });
        world.accept(LedgerChanged { license: id(), ..lift });
        assert_eq!(license(&world).expires.millis_since(paid) / HOUR, 24, "level {level}");
    }
}

#[test]
fn a_new_license_displaces_neither_a_later_period_nor_a_fraud_hold() {
    let now = subscriber().0.now();
    let fraud =
        LedgerChange::PlaceHold { name: HoldName::Fraud, reference: None, starts: None, until: End::Never };
    let taken = Outcome::Declined(Decline::DeviceLicensed);
    for (earlier, paid_until, expected) in [
        (by_shop(fraud), End::Never, &taken),
        (period("in-1", now.plus_millis(2 * DAY), 30), End::Never, &taken),
        (refund("in-1"), End::At(now), &taken),
        (refund("in-1"), End::Never, &Outcome::Accepted),
    ] {
        let (mut world, terminal) = subscriber();
        world.accept(earlier);
        let second = LicenseCreated {
            license: LicenseId::from_bytes([9; 16]),
            paid_until: Some(paid_until),
            ..sale(&terminal)
        };
        assert_eq!(world.tell(second), *expected);
    }
}

#[test]
fn a_code_does_not_displace_a_license_that_is_paid_for_a_later_period() {
    for (code, is_paid) in [(code(1), true), (code(99), true), (code(1), false), (code(99), false)] {
        let (mut world, mut terminal) = subscriber();
        let license = LicenseId::from_bytes([9; 16]);
        world.accept(LicenseCreated {
            license,
            device: None,
            paid_until: Some(End::Never),
            ..sale(&terminal)
        });
        world.accept(signed!(LicenseCodeIssued { license, code: self::code(99) }));
        if is_paid {
            world.accept(period("in-1", world.now().plus_millis(2 * DAY), 30));
        }
        let activation = terminal.activation(&world, Some(code));
        let outcome = terminal.introduced(&mut world, activation);
        assert_eq!(matches!(outcome, Outcome::Activated(_)), !is_paid, "{outcome:?}");
        assert_eq!(world.fold.device(terminal.slot).unwrap().license() == Some(LICENSE), is_paid);
    }
}

#[test]
fn swapping_two_devices_keeps_both_licenses() {
    let (mut world, first) = subscriber();
    world.accept(period("in-1", world.now(), 30));
    let second = terminal::alive(&mut world, 2);
    let licenses = |world: &World| [&first, &second].map(|it| world.fold.device(it.slot).unwrap().license());
    let [one, other] = licenses(&world);
    let assign =
        |swap| signed!(LicenseAssigned { license: LICENSE, device: Some(second.id), swap, code: None });
    assert_eq!(world.tell(assign(false)), Outcome::Declined(Decline::DeviceLicensed));
    assert_eq!([world.tell(assign(true)), world.tell(assign(true))], [Outcome::Accepted, Outcome::Duplicate]);
    assert_eq!(licenses(&world), [other, one]);
    assert!(may_play(&world, &first) && may_play(&world, &second));
}

#[test]
fn a_cloned_customer_without_a_code_keeps_playing_until_support_confirms_the_owner() {
    let (mut world, mut owner) = subscriber();
    let text = "[policy.clone]\nwhen = { flag = \"clone\" }\n\
                ladder = [{ challenge = [\"code\"], within = \"15m\" }, { restrict = \"24h\" }]\n";
    world.accept(signed!(PoliciesAdopted { text: text.into() }));
    world.accept(period("in-1", world.now(), 30));
    owner.rekey(&mut world);
    assert_eq!(owner.beat(&mut world), COMMITTED);
    let mut copy = be_cloned(&mut world, &mut owner);
    for _ in 0..3 {
        world.obey_wants();
        both_speak(&mut world, &mut owner, &mut copy, 2);
        assert_ne!(crate::challenges::asks(&world, &owner), Factors::CODE);
        assert_ne!(standing(&world, &owner), Legitimacy::Restricted);
        world.wait(HOUR / 4);
    }
    assert_eq!(world.fold.cases_of(&about(&owner)).len(), 1);

    let confirm = |epoch| signed!(OwnerConfirmed { device: owner.id, epoch });
    assert_eq!(world.tell(confirm(None)), Outcome::Declined(Decline::UnknownTerminal));
    world.accept(confirm(Some(owner.epoch)));
    world.obey_wants();
    assert_eq!(
        [&owner, &copy].map(|it| standing(&world, it)),
        [Legitimacy::Legitimate, Legitimacy::Restricted]
    );
}
