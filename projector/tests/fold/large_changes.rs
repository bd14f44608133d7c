//! Bulk changes: their impact preview, who must confirm them, and what an undo restores.

use crate::breaker::{NEW_CUSTOMERS, RESTRICTS};
use crate::terminal::Terminal;
use crate::updates::{created, fleet, rules, view};
use crate::world::{DAY, HOUR, STATION, World, code, source};
use events::ids::{LicenseId, LogIndex};
use events::time::Timestamp;
use events::vocabulary::operation::Cause;
use events::vocabulary::shared::{Legitimacy, OperationKind};
use events::vocabulary::*;
use projector::bulk_change::{KEPT, WAITING_OF_AUTHOR_MAX};
use projector::view::{BulkChangeStatus as Standing, BulkChangeView, LicenseState};
use projector::{Decline, Outcome};

pub(crate) const WAITS: Outcome = Outcome::Declined(Decline::NeedsSecondPerson);

/// The guard of an operator who may affect ten terminals without a second approver.
pub(crate) fn guard(author: &str, reason: &str, events: &[Event]) -> WriteGuarded {
    WriteGuarded {
        guarded: events.len().try_into().unwrap(),
        author: author.into(),
        is_person: true,
        right: "operate".into(),
        what: "a change".into(),
        hit_by_rules: 0,
        alone_max: Some(10),
        by: author.into(),
        reason: reason.into(),
    }
}

pub(crate) fn write(world: &mut World, head: WriteGuarded, events: &[Event]) -> Outcome {
    world.commit(&[&[head.into()], events].concat()).remove(0)
}

pub(crate) fn ask(world: &mut World, author: &str, reason: &str, events: &[Event]) -> Outcome {
    write(world, guard(author, reason, events), events)
}

/// Applies the change as a program without a limit.
pub(crate) fn make(world: &mut World, events: &[Event]) -> BulkChangeView {
    let head = WriteGuarded { alone_max: None, is_person: false, ..guard("shop", "a test", events) };
    assert_eq!(write(world, head, events), Outcome::Accepted);
    latest(world)
}

fn confirm_these(
    world: &mut World,
    id: LogIndex,
    (name, is_person): (&str, bool),
    events: &[Event],
) -> Outcome {
    let (guarded, by, reason) = (events.len().try_into().unwrap(), name.to_owned(), "seen".to_owned());
    let head =
        LargeChangeConfirmed { large_change: id, guarded, confirmer: name.into(), is_person, by, reason };
    world.commit(&[&[head.into()], events].concat()).remove(0)
}

pub(crate) fn confirm(world: &mut World, id: LogIndex, name: &str) -> Outcome {
    let events = world.fold.held_events(id).unwrap().0;
    confirm_these(world, id, (name, true), &events)
}

pub(crate) fn undo(world: &mut World, id: LogIndex) {
    let head =
        LargeChangeUndone { large_change: id, is_complete: true, by: "ali".into(), reason: "wrong".into() };
    let events: Vec<Event> =
        [head.into()].into_iter().chain(world.fold.undo_of(id, "ali", "wrong").flatten()).collect();
    let outcomes = world.commit(&events);
    assert!(!outcomes.iter().any(|outcome| matches!(outcome, Outcome::Declined(_))), "{outcomes:?}");
    assert_eq!(world.fold.large_change(id).unwrap().standing, Standing::Undone);
}

pub(crate) fn latest(world: &World) -> BulkChangeView {
    world.fold.large_change(world.fold.large_changes().next().unwrap().0).unwrap()
}

pub(crate) fn by_kim() -> Cause {
    Cause::Operator { name: "kim".into(), reason: "a test".into() }
}

fn ban() -> Event {
    SourceBanned { source: source("home-1"), until: Timestamp::ZERO, cause: by_kim() }.into()
}

pub(crate) fn orders(kind: OperationKind, terminals: &[Terminal]) -> Vec<Event> {
    let order =
        |it: &Terminal| OperationOrdered { kind, device: it.id, cause: by_kim(), expires: Timestamp::ZERO };
    terminals.iter().map(|terminal| order(terminal).into()).collect()
}

pub(crate) fn count(world: &World, terminals: &[Terminal], legitimacy: Legitimacy) -> usize {
    terminals.iter().filter(|terminal| world.legitimacy(terminal.id) == legitimacy).count()
}

pub(crate) fn license(unit: u32) -> LicenseId {
    LicenseId::from_bytes(*code(unit).as_bytes())
}

pub(crate) fn suspension(unit: u32) -> Event {
    LicenseSuspended { license: license(unit), by: "kim".into(), reason: "unpaid".into() }.into()
}

fn state_of(world: &World, unit: u32) -> LicenseState {
    world.fold.license(&license(unit)).unwrap().state
}

#[test]
fn a_ban_of_297_terminals_shows_its_impact_needs_a_second_approver_and_can_be_undone() {
    let mut world = World::new();
    let terminals = fleet(&mut world, 297);
    (298..=304).for_each(|unit| _ = world.import(unit));
    let impact = world.fold.impact_of(&guard("kim", "a flood", &[ban()]), None, &[ban()]);
    assert_eq!(impact.says, "297 of 304 terminals lose their service now");
    assert_eq!((impact.count, impact.licensed, impact.needs_second_person), (297, 297, true));

    assert_eq!(ask(&mut world, "kim", "a flood", &[ban()]), WAITS);
    let id = latest(&world).id;
    for same in [("kim", true), ("KIM", true), ("a token that kim knows", false)] {
        assert_eq!(confirm_these(&mut world, id, same, &[ban()]), Outcome::Declined(Decline::SamePerson));
    }
    assert_eq!(world.fold.bans().count(), 0);

    assert_eq!(confirm(&mut world, id, "ali"), Outcome::Accepted);
    assert_eq!((world.fold.bans().count(), latest(&world).can_be_undone), (1, true));
    let line = world.fold.story(&terminals[296].id).pop().unwrap();
    assert!(line.what.contains("banned") && line.what.contains("by kim: a flood"), "{line:?}");
    assert_eq!(line.large_change, Some(id));

    undo(&mut world, id);
    assert_eq!(world.fold.bans().count(), 0);
    assert!(world.fold.story(&terminals[0].id).pop().unwrap().what.contains("unbanned its source"));
    let again = confirm_these(&mut world, id, ("ali", true), &[ban()]);
    assert_eq!((again, world.fold.bans().count()), (Outcome::Declined(Decline::DoesNotWait), 0));
}

#[test]
fn splitting_a_list_into_parts_with_different_reasons_does_not_bypass_the_hourly_limit() {
    let mut world = World::new();
    let terminals = fleet(&mut world, 16);
    let mut outcomes = Vec::new();
    for (at, part) in terminals.chunks(2).enumerate() {
        let kind = [OperationKind::Revoke, OperationKind::Restrict][at % 2];
        outcomes.push(ask(&mut world, ["kim", "Kim"][at % 2], &format!("reason {at}"), &orders(kind, part)));
        world.wait(HOUR / 10);
    }
    assert_eq!(outcomes[4..], [Outcome::Accepted, WAITS, WAITS, WAITS]);
    assert_eq!(count(&world, &terminals, Legitimacy::Legitimate), 6);
    let last = orders(OperationKind::Revoke, &terminals[15..]);
    assert_eq!(ask(&mut world, "ali", "his own", &last), Outcome::Accepted, "each has a limit of their own");
    world.wait(HOUR);
    assert_eq!(
        ask(&mut world, "kim", "later", &orders(OperationKind::Revoke, &terminals[10..])),
        Outcome::Accepted
    );
}

#[test]
fn the_parts_of_a_list_wait_as_one_change_and_a_repetition_adds_nothing() {
    let mut world = World::new();
    let terminals = fleet(&mut world, 14);
    let (most, rest) =
        (orders(OperationKind::Revoke, &terminals[..12]), orders(OperationKind::Revoke, &terminals[12..]));
    for part in [&most, &most, &rest, &most] {
        assert_eq!(ask(&mut world, "kim", "stolen", part), WAITS);
    }
    let change = latest(&world);
    assert_eq!((world.fold.large_changes().count(), change.impact.count), (1, 14));
    let seen_before = confirm_these(&mut world, change.id, ("ali", true), &most);
    assert_eq!(seen_before, Outcome::Declined(Decline::ChangedMeanwhile));
    assert_eq!(confirm(&mut world, change.id, "ali"), Outcome::Accepted);
    assert_eq!(count(&world, &terminals, Legitimacy::Revoked), 14);
}

#[test]
fn unconfirmed_changes_expire_and_pending_changes_are_bounded() {
    let mut world = World::new();
    fleet(&mut world, 11);
    for attempt in 0..WAITING_OF_AUTHOR_MAX {
        assert_eq!(ask(&mut world, "kim", &format!("attempt {attempt}"), &[ban()]), WAITS);
    }
    assert_eq!(ask(&mut world, "kim", "one more", &[ban()]), Outcome::Declined(Decline::TooManyWaiting));
    let rejected = latest(&world).id;
    world.accept(LargeChangeRejected { large_change: rejected, by: "ali".into(), reason: "no".into() });
    assert_eq!(ask(&mut world, "kim", "one more", &[ban()]), WAITS);
    world.wait(HOUR);
    assert_eq!(latest(&world).standing, Standing::Expired);
    for id in [rejected, latest(&world).id] {
        assert_eq!(
            confirm_these(&mut world, id, ("ali", true), &[ban()]),
            Outcome::Declined(Decline::DoesNotWait)
        );
    }
    assert_eq!(world.fold.bans().count(), 0);

    for number in 0..KEPT + 2 {
        let until = world.now().plus_millis(DAY);
        let longer = [SourceBanned { source: source("home-1"), until, cause: by_kim() }.into()];
        let head = WriteGuarded { alone_max: None, ..guard("shop", &number.to_string(), &longer) };
        assert_eq!(write(&mut world, head, &longer), Outcome::Accepted);
    }
    assert_eq!(world.fold.large_changes().count(), KEPT);
}

#[test]
fn an_undo_restores_only_what_the_change_removed() {
    let mut world = World::new();
    let terminals = fleet(&mut world, 8);
    world.by_hand(OperationKind::Restrict, terminals[0].id, "a copy");
    world.by_hand(OperationKind::Revoke, terminals[1].id, "stolen");
    world.accept(suspension(3));
    let change = make(&mut world, &orders(OperationKind::Revoke, &terminals));
    assert_eq!(change.impact.count, 7);
    world.by_hand(OperationKind::Reinstate, terminals[3].id, "found");
    world.by_hand(OperationKind::Revoke, terminals[3].id, "stolen after all");

    undo(&mut world, change.id);
    let stands: Vec<_> = terminals.iter().map(|terminal| world.legitimacy(terminal.id)).collect();
    assert_eq!(
        stands[..4],
        [Legitimacy::Restricted, Legitimacy::Revoked, Legitimacy::Legitimate, Legitimacy::Revoked]
    );
    assert_eq!(stands[4..], [Legitimacy::Legitimate; 4]);
    assert_eq!(state_of(&world, 3), LicenseState::Suspended, "it is still unpaid");
}

#[test]
fn an_undo_restores_suspended_and_cancelled_licenses_and_void_codes_are_marked_irreversible() {
    let mut world = World::new();
    fleet(&mut world, 7);
    world.accept(suspension(7));
    let change = make(&mut world, &(1..=7).map(suspension).collect::<Vec<_>>());
    assert_eq!((change.impact.count, change.impact.irreversible().count()), (6, 0));
    undo(&mut world, change.id);
    assert_eq!(
        [1, 6, 7].map(|unit| state_of(&world, unit)),
        [LicenseState::Active, LicenseState::Active, LicenseState::Suspended]
    );

    let end = world.fold.license(&license(1)).unwrap().expires;
    let sale = SaleVoided { codes: (1..=10).map(code).collect(), by: "kim".into(), reason: "refund".into() };
    let impact = world.fold.impact_of(&guard("kim", "", &[]), None, &[sale.clone().into()]);
    assert_eq!(impact.says, "7 of 7 terminals lose their service now, and 3 codes become void");
    assert!(impact.irreversible().any(|says| says.contains("must type it again")));
    world.wait(HOUR);
    let change = make(&mut world, &[sale.into()]);
    assert_eq!(state_of(&world, 1), LicenseState::Expired);
    undo(&mut world, change.id);
    assert_eq!(
        (state_of(&world, 1), world.fold.license(&license(1)).unwrap().expires),
        (LicenseState::Active, end)
    );
    assert_eq!(state_of(&world, 7), LicenseState::Suspended, "it is still unpaid");

    let change = make(&mut world, &[StationRevoked { station: STATION, reason: "stolen".into() }.into()]);
    assert_eq!((change.impact.count, change.can_be_undone), (10_000 - 7, false));
}

#[test]
fn the_impact_of_released_steps_and_of_a_breaker_reset_counts_the_resulting_commands() {
    let mut world = World::new();
    world.adopt(NEW_CUSTOMERS, RESTRICTS);
    let terminals = fleet(&mut world, 22);
    world.obey_wants();
    let (by, reason) = (|| "kim".to_owned(), || "looked".to_owned());
    let reset = [BreakerReset { by: by(), reason: reason() }.into()];
    assert_eq!(world.fold.impact_of(&guard("kim", "", &reset), None, &reset).count, 10);
    let release = |(_, held): (u32, projector::HeldStep)| {
        HeldStepAllowed { flag: held.flag, policy: None, by: by(), reason: reason() }.into()
    };
    let released: Vec<Event> = world.fold.held_steps().into_iter().map(release).collect();
    assert_eq!(ask(&mut world, "kim", "looked", &released), WAITS);
    let id = latest(&world).id;
    assert_eq!(confirm(&mut world, id, "ali"), Outcome::Accepted);
    world.obey_wants();
    assert_eq!(count(&world, &terminals, Legitimacy::Restricted), 22);
    undo(&mut world, id);
    assert_eq!(count(&world, &terminals, Legitimacy::Restricted), 10);
}

#[test]
fn a_rollout_affects_all_its_target_devices_and_its_undo_aborts_it() {
    let mut world = World::new();
    fleet(&mut world, 12);
    let rollout = [created(&world, 1, 2, rules(&[(100, 3_600), (1_000, 0)])).into()];
    let change = make(&mut world, &rollout);
    assert_eq!(change.impact.says, "12 of 12 terminals get the update");
    undo(&mut world, change.id);
    assert!(view(&world, 1).end.is_some());
}
