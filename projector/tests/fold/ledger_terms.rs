//! Imports and manual payments, where they meet invoices that name a plan and the grace period.

use crate::ledger::{by_shop, details, may_play, period, sale, subscriber};
use crate::subscriptions::signed;
use crate::terminal::Terminal;
use crate::world::{DAY, HOUR, World};
use events::ids::LicenseId;
use events::time::Timestamp;
use events::vocabulary::billing::{End, HoldName, LedgerChange, PlanSelection, ServicePeriod};
use events::vocabulary::*;
use projector::view::CustomerAction;
use projector::{Decline, Outcome};

fn day(world: &World, offset: i64) -> Timestamp {
    Timestamp::from_millis(world.now().as_millis().saturating_add_signed(offset * DAY as i64))
}

/// A subscriber who was imported with `basic` for 30 days.
fn imported() -> (World, Terminal) {
    imported_at(projector::SNAPSHOT_VERSION)
}

fn imported_at(level: u16) -> (World, Terminal) {
    let (mut world, terminal) = crate::ledger::subscriber_at(level);
    for (name, entitlements) in
        [("mini", vec![]), ("movies", vec!["films".into()]), ("sports", vec!["tv".into(), "football".into()])]
    {
        world.accept(signed!(PlanDefined { name: name.into(), entitlements, lease_seconds: 259_200 }));
    }
    world.accept(signed!(GracePeriodSet { name: "basic".into(), grace_seconds: 7 * 86_400 }));
    world.accept(LicenseCreated { paid_until: Some(End::At(day(&world, 30))), ..sale(&terminal) });
    (world, terminal)
}

/// The date that support staff and the terminal see.
fn service_end(world: &World, terminal: &Terminal) -> Option<Timestamp> {
    world.fold.device(terminal.slot).unwrap().service().until
}

fn invoice(plan: &str, starts: Timestamp, until: Timestamp) -> LedgerChanged {
    let period = ServicePeriod {
        reference: "in_1".into(),
        starts: Some(starts),
        until: End::At(until),
        plan: Some(plan.into()),
        goodwill: false,
    };
    by_shop(LedgerChange::RecordPeriod(Box::new(period)))
}

#[test]
fn an_import_and_the_invoice_that_was_running_both_apply() {
    for (plan, until, expected) in
        [("sports", -30, &["tv"][..]), ("mini", 9, &["tv"]), ("movies", 9, &["tv", "films"])]
    {
        let (mut world, _) = imported();
        world.accept(invoice(plan, day(&world, -60), day(&world, until)));
        assert_eq!(details(&world).entitlements, expected, "{plan}");
        world.wait(10 * DAY);
        assert_eq!(details(&world).entitlements, ["tv"], "{plan}");
    }
}

#[test]
fn at_level_15_an_invoice_from_before_the_import_changes_the_plan_only_as_a_running_upgrade() {
    for (plan, starts, until, expected) in [
        ("sports", -60, -30, "basic"),
        ("mini", -9, 30, "basic"),
        ("sports", -1, 30, "sports"),
        ("mini", 0, 30, "mini"),
        ("movies", -1, 30, "movies"),
    ] {
        let (mut world, _) = imported_at(15);
        world.wait(HOUR);
        let event = invoice(plan, day(&world, starts), day(&world, until));
        assert_eq!(Event::from(event.clone()).level(), 14);
        world.accept(event);
        assert_eq!(details(&world).plan, expected, "{plan} from day {starts}");
    }
}

#[test]
fn a_license_in_its_grace_period_makes_way_only_for_a_paid_one_of_its_customer() {
    let (mut world, terminal) = imported();
    let license = LicenseId::from_bytes([9; 16]);
    let next = LicenseCreated { license, paid_until: Some(End::At(day(&world, 365))), ..sale(&terminal) };
    let taken = Outcome::Declined(Decline::DeviceLicensed);
    assert_eq!(world.tell(next.clone()), taken);
    world.wait(36 * DAY);
    assert_eq!(world.tell(LicenseCreated { paid_until: None, ..next.clone() }), taken);
    assert_eq!(world.tell(LicenseCreated { customer: "K-2".into(), ..next.clone() }), taken);
    world.accept(next);
    world.wait(30 * DAY);
    assert!(may_play(&world, &terminal) && details(&world).device.is_none());
}

#[test]
fn a_shop_can_repeat_an_invoice_that_staff_have_entered_in_whole_days() {
    let (mut world, _) = imported();
    let midnight = Timestamp::from_millis(day(&world, 30).as_millis() / DAY * DAY - 1_000);
    world.accept(period("in_1", midnight, 30));
    let exact =
        |plan, days| invoice(plan, midnight.plus_millis(9 * DAY), midnight.plus_millis(days * DAY - HOUR));
    let conflict = Outcome::Declined(Decline::PaymentConflict);
    let outcomes = [exact("sports", 60), exact("sports", 30), exact("sports", 30), exact("mini", 30)]
        .map(|it| world.tell(it));
    assert_eq!(outcomes, [conflict.clone(), Outcome::Accepted, Outcome::Duplicate, conflict]);
}

#[test]
fn an_import_continues_a_paid_license_after_a_new_subscription_or_a_changed_customer() {
    let (mut world, terminal) = imported();
    let row = |world: &World, days| LicenseCreated {
        paid_until: Some(End::At(day(world, days))),
        ..sale(&terminal)
    };
    let import = |world: &mut World, row| world.tell(world.fold.continued_import(row));
    let again = LicenseCreated {
        license: LicenseId::from_bytes([9; 16]),
        reference: "sub-2".into(),
        plan: "sports".into(),
        ..row(&world, 60)
    };
    world.accept(by_shop(LedgerChange::Cancel { ends: Some(day(&world, 2)) }));
    let foreign = LicenseCreated { customer: "K-2".into(), ..again.clone() };
    assert_eq!(import(&mut world, foreign), Outcome::Declined(Decline::DeviceLicensed));
    assert_eq!(
        [again.clone(), again].map(|row| import(&mut world, row)),
        [Outcome::Accepted, Outcome::Duplicate]
    );

    assert_eq!((details(&world).plan.as_str(), details(&world).term.cancels_at), ("sports", None));
    world.accept(CustomerSet {
        license: crate::ledger::LICENSE,
        customer: "K-3".into(),
        by: "support".into(),
    });
    let later = row(&world, 90);
    assert_eq!(
        import(&mut world, LicenseCreated { device: None, ..later.clone() }),
        Outcome::Declined(Decline::CustomerConflict)
    );
    assert_eq!(import(&mut world, later.clone()), Outcome::Accepted);
    let license = details(&world);
    assert_eq!(
        (license.term.ends.map(End::At), license.customer.as_deref()),
        (later.paid_until, Some("K-3"))
    );
}

#[test]
fn a_paid_license_takes_over_a_device_in_the_last_minutes_of_its_service() {
    let (mut world, terminal) = imported();
    let license = LicenseId::from_bytes([9; 16]);
    world.accept(LicenseCreated {
        license,
        device: None,
        paid_until: Some(End::At(day(&world, 365))),
        ..sale(&terminal)
    });
    let assignment = signed!(LicenseAssigned { license, device: Some(terminal.id), swap: false, code: None });
    world.wait(37 * DAY - 360_000);
    assert_eq!(world.tell(assignment.clone()), Outcome::Declined(Decline::DeviceLicensed));
    world.wait(120_000);
    world.accept(assignment);
    world.wait(DAY);
    assert!(may_play(&world, &terminal));
    assert_eq!((details(&world).device, details(&world).term.status.as_str()), (None, "expired"));
}

#[test]
fn a_new_subscription_that_adds_no_time_still_upgrades_and_continues_the_license() {
    for (plan, days, expected) in [("sports", 30, "sports"), ("sports", 10, "sports"), ("mini", 30, "basic")]
    {
        let (mut world, terminal) = imported();
        let row = LicenseCreated {
            license: LicenseId::from_bytes([9; 16]),
            reference: "sub-2".into(),
            plan: plan.into(),
            paid_until: Some(End::At(day(&world, days - 1))),
            ..sale(&terminal)
        };
        world.accept(by_shop(LedgerChange::Cancel { ends: Some(day(&world, 2)) }));
        for outcome in [Outcome::Accepted, Outcome::Duplicate] {
            assert_eq!(world.tell(world.fold.continued_import(row.clone())), outcome);
        }
        assert_eq!((details(&world).plan.as_str(), details(&world).term.cancels_at), (expected, None));
    }
}

#[test]
fn at_level_15_a_smaller_plan_waits_until_paused_time_is_used() {
    for (plan, resumes, changes) in [("mini", 25, 35), ("mini", 40, 50), ("sports", 25, 30)] {
        let (mut world, _) = imported_at(15);
        world.accept(invoice(plan, day(&world, 30), day(&world, 60)));
        let (starts, until) = (Some(day(&world, 20)), End::At(day(&world, resumes)));
        world.accept(by_shop(LedgerChange::PlaceHold {
            name: HoldName::Pause,
            reference: None,
            starts,
            until,
        }));
        let goodwill = ServicePeriod {
            reference: "apology".into(),
            starts: Some(day(&world, 27)),
            until: End::At(day(&world, 28)),
            plan: None,
            goodwill: true,
        };
        world.accept(by_shop(LedgerChange::RecordPeriod(Box::new(goodwill))));
        world.wait(changes * DAY - HOUR);
        assert_eq!(details(&world).plan, "basic");
        world.wait(2 * HOUR);
        assert_eq!(details(&world).plan, plan);
    }
}

#[test]
fn the_grace_period_that_is_shown_allows_for_a_scheduled_plan_change() {
    // `basic` has 7 days of grace after day 30, `movies` has 14, and `mini` has none.
    for (plan, starts, ends) in
        [("mini", 20, 30), ("mini", 33, 33), ("mini", 40, 37), ("movies", 30, 44), ("movies", 33, 44)]
    {
        let (mut world, terminal) = imported();
        world.accept(signed!(GracePeriodSet { name: "movies".into(), grace_seconds: 14 * 86_400 }));
        let license = details(&world).license;
        let paid_until = details(&world).term.ends.unwrap().as_millis();
        let [starts, end] =
            [starts, ends].map(|day| Timestamp::from_millis(paid_until + day * DAY - 30 * DAY));
        world.accept(signed!(PlanChanged { license, name: plan.into(), entitlements: Vec::new(), starts }));
        let term = details(&world).term;
        assert_eq!(term.grace_until.or(term.ends), Some(end), "{plan} from {starts}");
        assert_eq!(world.fold.license(&license).unwrap().grace_until, term.grace_until);
        assert_eq!(service_end(&world, &terminal), Some(end), "{plan} from {starts}");
        // A real cluster has log entries in between.
        while world.now().plus_millis(DAY) < end {
            world.wait(DAY / 2);
        }
        world.wait(end.millis_since(world.now()) - HOUR);
        assert!(may_play(&world, &terminal), "{plan} from {starts}");
        world.wait(2 * HOUR);
        assert!(!may_play(&world, &terminal), "{plan} from {starts}");
    }
}

#[test]
fn the_end_of_service_follows_an_edit_and_an_undo_of_the_scheduled_plan() {
    let (mut world, terminal) = imported();
    let license = details(&world).license;
    let starts = details(&world).term.ends.unwrap();
    world.accept(signed!(PlanChanged { license, name: "mini".into(), entitlements: Vec::new(), starts }));
    let change = world.fold.applied();
    world.accept(signed!(GracePeriodSet { name: "mini".into(), grace_seconds: 2 * 86_400 }));
    assert_eq!(service_end(&world, &terminal), Some(starts.plus_millis(2 * DAY)));
    world.accept(by_shop(LedgerChange::Undo { change }));
    assert_eq!(service_end(&world, &terminal), Some(starts.plus_millis(7 * DAY)));
}

#[test]
fn setting_the_plan_back_restores_a_grace_period_that_a_scheduled_plan_has_ended() {
    let (mut world, terminal) = imported();
    let license = details(&world).license;
    let select = |name: &str, starts| {
        let selection = PlanSelection::Plan { name: name.into(), entitlements: Vec::new(), starts };
        signed!(PlanSelected { license, selection })
    };
    world.accept(select("mini", Some(day(&world, 31))));
    for _ in 0..64 {
        world.wait(DAY / 2);
    }
    assert!(!may_play(&world, &terminal));
    world.accept(select("basic", None));
    assert!(may_play(&world, &terminal));
}

#[test]
fn the_explanation_names_the_start_of_future_paid_time() {
    let (mut world, terminal) = subscriber();
    let starts = day(&world, 10);
    world.accept(invoice("basic", starts, day(&world, 40)));
    let explanation = world.fold.device(terminal.slot).unwrap().explain();
    assert!(explanation.sentence.contains(&starts.to_string()), "{explanation:?}");
}

#[test]
fn a_customer_with_future_paid_time_is_told_to_wait_and_not_to_pay_again() {
    let (mut world, terminal) = subscriber();
    let advice = |world: &World| {
        let service = world.fold.device(terminal.slot).unwrap().service();
        (service.action, service.until)
    };
    assert_eq!(advice(&world), (Some(CustomerAction::Renew), None));
    let starts = day(&world, 10);
    world.accept(invoice("basic", starts, day(&world, 40)));
    assert_eq!(advice(&world), (Some(CustomerAction::Wait), Some(starts)));
}
