//! Plan changes, top-ups, pauses, conversions, thefts, and their undo. No sequence of them creates or loses paid time.

use crate::large_changes::{latest, make, undo as undo_large};
use crate::terminal::{self, Terminal};
use crate::world::{DAY, HOUR, World, code, codes, plan};
use events::ids::{CodeBatchId, LicenseId};
use events::time::Timestamp;
use events::vocabulary::license::Plan;
use events::vocabulary::rejection::RejectionReason;
use events::vocabulary::shared::{Legitimacy, OperationKind};
use events::vocabulary::*;
use projector::view::{CodeState, LicenseState, LicenseView, NextActionKind, ServiceReason};
use projector::{Change, Decline, Outcome};

/// The license of the first terminal.
pub(crate) fn id() -> LicenseId {
    LicenseId::from_bytes(*code(1).as_bytes())
}

macro_rules! signed {
    ($event:ident { $($field:ident $(: $value:expr)?),* }) => {
        $event { $($field $(: $value)?,)* by: "kim".into(), reason: "a call".into() }
    };
}
pub(crate) use signed;

fn customer() -> (World, Terminal) {
    let mut world = World::new();
    let terminal = terminal::alive(&mut world, 1);
    (world, terminal)
}

pub(crate) fn license(world: &World) -> LicenseView {
    world.fold.license(&id()).unwrap()
}

fn reason(world: &World, terminal: &Terminal) -> Option<ServiceReason> {
    world.fold.device(terminal.slot).unwrap().service().reason
}

fn undo(world: &mut World) -> Outcome {
    let change = license(world).undoable.unwrap();
    world.tell(signed!(LicenseChangeUndone { license: id(), change }))
}

/// Issues the top-up code with this number, for 30 days.
pub(crate) fn top_up_card(world: &mut World, number: u32, plan_name: &str, same_plan: bool) {
    let plan = Plan { name: plan_name.into(), term_seconds: 30 * 86_400, ..plan() };
    let batch = CodeBatchId::from_bytes(u64::from(number).to_le_bytes());
    world.accept(TopUpCodesIssued {
        codes: CodesIssued { batch, plan, ..codes(number..number + 1) },
        same_plan,
    });
}

pub(crate) fn sports(starts: Timestamp) -> PlanChanged {
    signed!(PlanChanged {
        license: id(),
        name: "sports".into(),
        entitlements: vec!["football".into()],
        starts
    })
}

#[test]
fn a_plan_changes_now_or_at_its_date_and_the_end_stays() {
    let (mut world, _) = customer();
    let end = license(&world).expires;
    world.accept(sports(Timestamp::ZERO));
    assert_eq!(world.tell(sports(Timestamp::ZERO)), Outcome::Duplicate);
    assert_eq!(
        (license(&world).plan.entitlements, license(&world).expires),
        (vec!["football".to_owned()], end)
    );
    assert_eq!((undo(&mut world), license(&world).plan), (Outcome::Accepted, plan()));

    world.accept(sports(world.now().plus_millis(DAY)));
    world.wait(DAY - HOUR);
    assert_eq!(
        (license(&world).plan, license(&world).next_plan.unwrap().name),
        (plan(), "sports".to_owned())
    );
    world.wait(HOUR);
    assert_eq!(
        (license(&world).plan.name, license(&world).next_plan, license(&world).expires),
        ("sports".to_owned(), None, end)
    );
}

#[test]
fn only_a_matching_top_up_code_extends_the_license_at_the_terminal() {
    let (mut world, mut terminal) = customer();
    let end = license(&world).expires;
    top_up_card(&mut world, 5_000, "other", false);
    top_up_card(&mut world, 5_001, "other", true);
    terminal.activate(&mut world, code(5_000));
    assert_eq!((license(&world).expires, license(&world).plan), (end.plus_millis(30 * DAY), plan()));
    for (number, refusal) in [
        (5_000, RejectionReason::NotLicensed),
        (5_001, RejectionReason::CodeRefused),
        (2, RejectionReason::CodeRefused),
    ] {
        assert_eq!(world.fold.judge_code(terminal.slot, Some(&code(number))), Err(refusal), "{number}");
    }
    assert_eq!((undo(&mut world), license(&world).expires), (Outcome::Accepted, end));
    assert_eq!(world.fold.code(&code(5_000)), CodeState::Unused);
}

#[test]
fn a_top_up_extends_from_the_paid_expiry_and_its_refund_removes_only_its_own_time() {
    let (mut world, terminal) = customer();
    let paid = license(&world).expires;
    top_up_card(&mut world, 5_000, "basic", false);
    world.accept(signed!(LicenseCancelled { license: id(), ends: Timestamp::ZERO }));
    assert_eq!(license(&world).paid_until(), Some(paid));
    let top_up = signed!(LicenseToppedUp { license: id(), code: code(5_000) });
    let canceled = world.fold.stamp();
    world.accept(top_up.clone());
    // The license's credit has waited during the cancellation.
    let paid = paid.plus_millis(world.fold.stamp().millis_since(canceled));
    assert_eq!(world.tell(top_up), Outcome::Duplicate);
    assert_eq!((license(&world).expires, reason(&world, &terminal)), (paid.plus_millis(30 * DAY), None));
    world.accept(signed!(SaleVoided { codes: vec![code(5_000)] }));
    assert_eq!((license(&world).expires, world.fold.code(&code(5_000))), (paid, CodeState::Void));
    assert!(!world.fold.is_restorable(&code(5_000)));
}

#[test]
fn undoing_the_refund_of_a_top_up_reports_its_code_as_restored_from_level_13() {
    for (level, expected) in [(12, &[true][..]), (13, &[true, false])] {
        let mut world = World::of_level(level);
        terminal::alive(&mut world, 1);
        top_up_card(&mut world, 5_000, "basic", false);
        world.accept(signed!(LicenseToppedUp { license: id(), code: code(5_000) }));
        world.accept(signed!(SaleVoided { codes: vec![code(5_000)] }));
        assert_eq!(undo(&mut world), Outcome::Accepted);
        let reported = world.changes.iter().filter_map(|change| match change {
            Change::Code { is_void, .. } => Some(*is_void),
            _ => None,
        });
        assert_eq!(Vec::from_iter(reported), expected, "level {level}");
    }
}

#[test]
fn a_pause_costs_no_paid_time_however_it_ends() {
    let ends: [fn(&mut World); 3] = [
        |world| world.wait(50 * DAY),
        |world| world.accept(signed!(LicenseResumed { license: id() })),
        |world| assert_eq!(undo(world), Outcome::Accepted),
    ];
    for end_pause in ends {
        let (mut world, terminal) = customer();
        let left = |world: &World| license(world).expires.millis_since(world.now()).div_ceil(HOUR);
        let (before, until) = (left(&world), world.now().plus_millis(60 * DAY));
        world.accept(signed!(LicensePaused { license: id(), until }));
        world.wait(10 * DAY);
        assert_eq!(
            (license(&world).state, reason(&world, &terminal)),
            (LicenseState::Suspended, Some(ServiceReason::Paused))
        );
        end_pause(&mut world);
        assert_eq!(
            (left(&world), reason(&world, &terminal), license(&world).paused_until),
            (before, None, None)
        );
    }
}

#[test]
fn the_device_history_shows_a_pause_as_a_pause() {
    let (mut world, terminal) = customer();
    let until = world.now().plus_millis(DAY);
    world.accept(signed!(LicensePaused { license: id(), until }));
    world.wait(2 * DAY);
    let history = Vec::from_iter(world.fold.story(&terminal.id).into_iter().map(|line| line.what)).join("\n");
    let moved = format!("end date moved to {} for the pause", license(&world).expires);
    for change in [&format!("paused until {until}"), &moved, "pause ended"] {
        assert!(history.contains(&format!("license {}: {change} by ", id())), "{change}\n{history}");
    }
    assert!(!history.contains("suspended") && !history.contains("renewed"), "{history}");
}

#[test]
fn the_device_history_does_not_show_an_undone_renewal_as_a_renewal() {
    let (mut world, terminal) = customer();
    let end = license(&world).expires;
    world.accept(signed!(LicenseRenewed { license: id(), expires: end.plus_millis(DAY) }));
    assert_eq!(undo(&mut world), Outcome::Accepted);
    let last = world.fold.story(&terminal.id).pop().unwrap().what;
    assert!(last.starts_with(&format!("license {}: undo: ends {end} by ", id())), "{last}");
}

#[test]
fn a_pause_cannot_end_a_suspension() {
    let (mut world, _) = customer();
    world.accept(signed!(LicenseSuspended { license: id() }));
    let until = world.now().plus_millis(DAY);
    assert_eq!(
        world.tell(signed!(LicensePaused { license: id(), until })),
        Outcome::Declined(Decline::LicenseSuspended)
    );
    assert_eq!(
        world.tell(signed!(LicenseConvertedToCode { license: id(), code: code(5_000) })),
        Outcome::Declined(Decline::LicenseSuspended)
    );
}

#[test]
fn the_remaining_time_is_in_the_code_or_in_the_license_and_never_in_both() {
    let (mut world, _) = customer();
    let end = license(&world).expires;
    world.wait(100 * DAY);
    let convert = |number| signed!(LicenseConvertedToCode { license: id(), code: code(number) });
    world.accept(convert(5_000));
    assert_eq!(
        [world.tell(convert(5_000)), world.tell(convert(5_001))],
        [Outcome::Duplicate, Outcome::Declined(Decline::NoPaidTime)]
    );
    assert_eq!(
        (undo(&mut world), license(&world).expires, world.fold.code(&code(5_000))),
        (Outcome::Accepted, end, CodeState::Void)
    );
    assert_eq!(
        world.tell(signed!(CodeRestored { code: code(5_000) })),
        Outcome::Declined(Decline::NothingToUndo)
    );

    world.accept(convert(5_001));
    let change = world.applied();
    terminal::burned(&mut world, 2).activate(&mut world, code(5_001));
    assert!(world.fold.license_numbered(1).unwrap().expires.millis_since(end) < 2_000);
    assert_eq!(
        world.tell(signed!(LicenseChangeUndone { license: id(), change })),
        Outcome::Declined(Decline::CodeUsed)
    );
    assert_eq!(license(&world).paid_until(), None);
}

#[test]
fn a_stolen_device_accepts_no_code_license_or_reinstatement_until_the_mark_is_lifted() {
    let (mut world, stolen) = customer();
    let (device, spare) = (stolen.id, terminal::burned(&mut world, 2).id);
    world.accept(signed!(LicenseTransferred { license: id(), from: device, to: spare }));
    let _ordered = world.tell(signed!(DeviceMarkedStolen { device }));
    assert_eq!(
        (world.legitimacy(device), reason(&world, &stolen)),
        (Legitimacy::Revoked, Some(ServiceReason::Stolen))
    );
    assert!(world.fold.judge_code(stolen.slot, Some(&code(3))).is_err());
    let declined = Outcome::Declined(Decline::DeviceStolen);
    assert_eq!(world.by_hand(OperationKind::Reinstate, device, "it is mine"), declined);
    assert_eq!(world.tell(signed!(LicenseTransferred { license: id(), from: spare, to: device })), declined);
    let actions = world.fold.device(stolen.slot).unwrap().explain().actions;
    assert_eq!(Vec::from_iter(actions.iter().map(|next| next.action)), [NextActionKind::LiftStolenMark]);
    let _ordered = world.tell(signed!(StolenMarkLifted { device }));
    assert_eq!(
        (reason(&world, &stolen), world.fold.judge_code(stolen.slot, Some(&code(3)))),
        (Some(ServiceReason::NoLicense), Ok(()))
    );
}

#[test]
fn restoring_a_replaced_code_voids_its_replacement() {
    let mut world = World::new();
    world.accept(signed!(CodeReplaced { code: code(7), new: code(5_000) }));
    world.accept(signed!(CodeRestored { code: code(7) }));
    assert_eq!([7, 5_000].map(|number| world.fold.code(&code(number))), [CodeState::Unused, CodeState::Void]);
    assert_eq!(
        world.tell(signed!(CodeRestored { code: code(5_000) })),
        Outcome::Declined(Decline::NothingToUndo)
    );
}

#[test]
fn a_license_that_was_reissued_twice_counts_as_one_used_code() {
    let (mut world, _) = customer();
    for number in [5_000, 5_001] {
        world.accept(signed!(LicenseReissued { license: id(), code: code(number) }));
    }
    let batch = world.fold.code_batch_numbered(0).unwrap();
    assert_eq!((batch.issued, batch.used, batch.void), (1_000, 1, 0));
    assert_eq!(world.fold.codes_of_batch(&batch.batch, 0..u32::MAX).count(), 1_000);
}

#[test]
fn bulk_renewals_are_recorded_and_their_undo_keeps_time_paid_for_since() {
    let mut world = World::new();
    let _terminals = [1, 2, 3, 4, 5, 6].map(|unit| terminal::alive(&mut world, unit));
    let ends = |world: &World| Vec::from_iter(world.fold.licenses().map(|license| license.expires));
    let (mut expected, expires) = (ends(&world), world.now().plus_millis(20_000 * DAY));
    let renew = |license: LicenseView| signed!(LicenseRenewed { license: license.license, expires }).into();
    let renewals: Vec<Event> = world.fold.licenses().map(renew).collect();
    let change = make(&mut world, &renewals);
    assert_eq!((change.impact.count, change.impact.total(), change.can_be_undone), (0, 6, true));
    world.accept(signed!(LicenseToppedUp { license: id(), code: code(7) }));
    expected[0] = license(&world).expires;
    assert_eq!(world.fold.left_alone_by_undo(change.id).len(), 1);
    undo_large(&mut world, change.id);
    assert_eq!((ends(&world), latest(&world).can_be_undone), (expected, false));
}

#[test]
fn an_order_that_was_refunded_before_level_12_has_no_paid_time_to_keep() {
    let mut world = World::of_level(11);
    terminal::alive(&mut world, 1);
    world.accept(signed!(SaleVoided { codes: vec![code(1)] }));
    world.accept(LevelRaised { level: 12 });
    assert_eq!(license(&world).paid_until(), None);
    let conversion = signed!(LicenseConvertedToCode { license: id(), code: code(6_000) });
    assert_eq!(world.tell(conversion), Outcome::Declined(Decline::NoPaidTime));
}

#[test]
fn nobody_is_told_to_wait_for_a_pause_that_a_cancellation_ends() {
    let (mut world, terminal) = customer();
    world.accept(signed!(LicensePaused { license: id(), until: world.now().plus_millis(60 * DAY) }));
    world.accept(signed!(LicenseCancelled { license: id(), ends: world.now().plus_millis(DAY) }));
    let service = world.fold.device(terminal.slot).unwrap().service();
    assert_eq!(
        (service.until, service.action),
        (None, Some(projector::view::CustomerAction::ContactSupport))
    );
}

#[test]
fn a_pause_from_before_ledgers_is_listed_once() {
    let mut world = World::of_level(12);
    terminal::alive(&mut world, 1);
    let until = world.now().plus_millis(30 * DAY);
    world.accept(signed!(LicensePaused { license: id(), until }));
    let began = world.now();
    world.wait(DAY);
    world.accept(LevelRaised { level: 14 });
    for has_stored_ledger in [false, true] {
        if has_stored_ledger {
            let later = crate::ledger::period("invoice", world.now().plus_millis(500 * DAY), 30);
            world.accept(billing::LedgerChanged { license: id(), ..later });
        }
        let holds = world.fold.license_details(&id()).unwrap().holds;
        let holds = Vec::from_iter(holds.iter().map(|it| (it.status.as_str(), it.starts, it.until)));
        assert_eq!(holds, [("active", began, Some(until))]);
    }
}
