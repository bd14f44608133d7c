//! Cancelled licenses, refunded sales, and code cards that are lost before use.

use crate::terminal::{self, COMMITTED, Terminal};
use crate::world::{DAY, HOUR, World, code};
use events::time::Timestamp;
use events::vocabulary::shared::OperationKind;
use events::vocabulary::{
    CodeReplaced, Event, LicenseCancelled, LicenseReissued, LicenseRenewed, LicenseSuspended, ReferenceSet,
    SaleVoided, WriteGuarded,
};
use projector::view::{CodeState, LicenseState, LicenseView};
use projector::{Decline, Outcome};

fn license(world: &World) -> LicenseView {
    world.fold.license_numbered(0).unwrap()
}

pub(crate) fn cancel(world: &World, ends: Timestamp) -> Event {
    LicenseCancelled { license: license(world).license, ends, by: "kim".into(), reason: "moves".into() }
        .into()
}

fn renew(world: &World, expires: Timestamp) -> Event {
    LicenseRenewed { license: license(world).license, expires, by: "kim".into(), reason: "stays".into() }
        .into()
}

fn is_told_to_delete_its_token(world: &mut World, terminal: &mut Terminal) -> bool {
    assert_eq!(terminal.beat(world), COMMITTED);
    terminal.directive.is_some_and(|directive| directive.kind == OperationKind::SuspendLicense)
}

#[test]
fn a_license_that_is_cancelled_at_once_loses_its_token_and_its_device_can_buy_again() {
    let mut world = World::new();
    let mut terminal = terminal::alive(&mut world, 1);
    world.accept(cancel(&world, Timestamp::ZERO));
    assert_eq!((license(&world).state, license(&world).expires), (LicenseState::Expired, world.now()));
    assert!(is_told_to_delete_its_token(&mut world, &mut terminal));
    assert_eq!(world.tell(cancel(&world, Timestamp::ZERO)), Outcome::Duplicate);
    let story = world.fold.story(&terminal.id);
    assert!(
        story
            .iter()
            .any(|line| line.what.contains("cancelled as of") && line.what.ends_with("by kim: moves"))
    );
    terminal.activate(&mut world, code(2));
    assert!(!is_told_to_delete_its_token(&mut world, &mut terminal), "the new token stays");
    assert!(world.fold.device(terminal.slot).unwrap().service().may_play);
}

#[test]
fn until_its_date_a_cancelled_license_works_with_a_token_that_ends_then() {
    let mut world = World::new();
    let mut terminal = terminal::alive(&mut world, 1);
    let ends = world.now().plus_millis(DAY);
    world.accept(cancel(&world, ends));
    assert_eq!(world.tell(cancel(&world, ends)), Outcome::Duplicate);
    assert_eq!(world.tell(cancel(&world, ends.plus_millis(1))), Outcome::Declined(Decline::EndsEarlier));
    assert!(!is_told_to_delete_its_token(&mut world, &mut terminal));
    let resume = terminal.resumption(&world);
    let Outcome::Resumed(grant) = world.tell(resume) else { panic!("not resumed") };
    assert_eq!(grant.license.unwrap().lease_expires, ends);
    assert_eq!((license(&world).state, world.fold.operation_count()), (LicenseState::Active, 0));
}

#[test]
fn a_token_from_before_the_cancellation_is_recalled_on_the_date_if_it_can_still_be_valid() {
    for (days, is_recalled) in [(1, true), (4, false)] {
        let mut world = World::new();
        let mut terminal = terminal::alive(&mut world, 1);
        world.accept(cancel(&world, world.now().plus_millis(days * DAY)));
        world.wait(days * DAY);
        assert_eq!(license(&world).state, LicenseState::Expired);
        assert_eq!(is_told_to_delete_its_token(&mut world, &mut terminal), is_recalled);
    }
}

#[test]
fn a_renewal_to_the_former_expiry_undoes_cancellations() {
    let mut world = World::new();
    let mut terminal = terminal::alive(&mut world, 1);
    let term_ends = license(&world).expires;
    world.accept(cancel(&world, world.now().plus_millis(HOUR)));
    world.accept(cancel(&world, Timestamp::ZERO));
    assert_eq!(license(&world).cancellation.unwrap().former_expires, term_ends);
    world.accept(renew(&world, term_ends));
    world.wait(2 * HOUR);
    assert_eq!((license(&world).state, license(&world).cancellation), (LicenseState::Active, None));
    assert!(!is_told_to_delete_its_token(&mut world, &mut terminal));

    world.accept(cancel(&world, term_ends));
    world.accept(renew(&world, term_ends));
    assert_eq!(license(&world).cancellation, None, "also one to the end of the term");
}

#[test]
fn a_voided_sale_ends_its_licenses_and_its_unused_codes_and_nothing_else() {
    let mut world = World::new();
    let mut terminals = [1, 2, 3].map(|unit| terminal::alive(&mut world, unit));
    let (by, reason) = ("kim".to_owned(), "refund".to_owned());
    let license = license(&world).license;
    world.accept(LicenseReissued { license, code: code(5_000), by: by.clone(), reason: reason.clone() });
    let void = |codes: &[u32]| SaleVoided {
        codes: codes.iter().copied().map(code).collect(),
        by: by.clone(),
        reason: reason.clone(),
    };
    assert_eq!(world.tell(void(&[3, 9_999])), Outcome::Declined(Decline::UnknownCode));
    world.accept(void(&[1, 2, 7]));
    assert_eq!(world.tell(void(&[1, 2, 7])), Outcome::Duplicate);
    assert_eq!([7, 8].map(|n| world.fold.code(&code(n))), [CodeState::Void, CodeState::Unused]);
    let told = terminals.each_mut().map(|terminal| is_told_to_delete_its_token(&mut world, terminal));
    assert_eq!(told, [true, true, false]);
}

#[test]
fn the_code_of_a_lost_card_is_replaced_once_and_keeps_its_reference() {
    let mut world = World::new();
    world.accept(ReferenceSet { codes: vec![code(7)], reference: "Order 7".into(), by: "kim".into() });
    let replace =
        |old, new| CodeReplaced { code: code(old), new: code(new), by: "kim".into(), reason: "lost".into() };
    assert_eq!(world.tell(replace(7, 8)), Outcome::Declined(Decline::CodeConflict));
    world.accept(replace(7, 5_000));
    assert_eq!(world.tell(replace(7, 5_000)), Outcome::Duplicate);
    assert_eq!(world.tell(replace(7, 5_001)), Outcome::Declined(Decline::CodeVoid));
    assert_eq!(world.fold.code(&code(7)), CodeState::Void);
    terminal::burned(&mut world, 1).activate(&mut world, code(5_000));
    assert_eq!(license(&world).reference.as_deref(), Some("Order 7"));
    assert_eq!(world.fold.codes_with_reference("ORDER  7", 0).count(), 2);
    assert_eq!(world.tell(replace(5_000, 5_002)), Outcome::Declined(Decline::CodeUsed));
}

#[test]
fn a_voided_sale_is_a_bulk_change_whose_undo_restores_each_license() {
    let mut world = World::new();
    let terminals = [1, 2, 3, 4, 5, 6].map(|unit| terminal::alive(&mut world, unit));
    let (by, reason) = ("kim".to_owned(), "refund".to_owned());
    world.accept(cancel(&world, world.now().plus_millis(30 * DAY)));
    let unpaid = world.fold.device(terminals[1].slot).unwrap().license().unwrap();
    world.accept(LicenseSuspended { license: unpaid, by: by.clone(), reason: "unpaid".into() });
    let standing = |world: &World| -> Vec<_> {
        world.fold.licenses().map(|it| (it.state, it.expires, it.cancellation.is_some())).collect()
    };
    let before = standing(&world);
    let guard = WriteGuarded {
        guarded: 1,
        author: by.clone(),
        is_person: true,
        right: "license".into(),
        what: "void a sale".into(),
        hit_by_rules: 0,
        alone_max: None,
        by: by.clone(),
        reason: reason.clone(),
    };
    let void = Event::from(SaleVoided { codes: [1, 2, 3, 4, 5, 6, 7].map(code).into(), by, reason });
    let says = world.fold.impact_of(&guard, None, std::slice::from_ref(&void)).says;
    assert!(says.starts_with("6 of 6 terminals lose their service now, and 1 code"), "{says}");
    world.commit(&[guard.into(), void]);
    let undo: Vec<_> = world.fold.undo_of(world.applied(), "ada", "the wrong order").flatten().collect();
    let outcomes = world.commit(&undo);
    assert!(!outcomes.iter().any(|outcome| matches!(outcome, Outcome::Declined(_))), "{outcomes:?}");
    assert_eq!(standing(&world), before);
}
