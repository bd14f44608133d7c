//! When a device loses its license, its token is recalled. The device deletes the token on its next verdict, and the
//! log records how long an offline device can keep using it.

use crate::terminal::{self, COMMITTED, Terminal};
use crate::world::{DAY, HOUR, World, plan};
use events::ids::{DeviceId, LicenseId};
use events::vocabulary::operation::Settlement;
use events::vocabulary::shared::OperationKind;
use events::vocabulary::{
    Event, LicenseResumed, LicenseSuspended, LicenseTokenRecalled, LicenseTransferred, RequestKeyed,
    WriteKeyed,
};
use projector::{Decline, Outcome};

fn license_of(world: &World, terminal: &Terminal) -> LicenseId {
    world.fold.device(terminal.slot).unwrap().license().unwrap()
}

fn transfer(license: LicenseId, from: DeviceId, to: DeviceId) -> Event {
    LicenseTransferred { license, from, to, by: "kim".into(), reason: "broken board".into() }.into()
}

fn suspend(license: LicenseId) -> Event {
    LicenseSuspended { license, by: "kim".into(), reason: "chargeback".into() }.into()
}

fn recall(license: LicenseId, device: DeviceId) -> Event {
    LicenseTokenRecalled { license, device, by: "kim".into(), reason: "broken board".into() }.into()
}

#[test]
fn the_old_device_learns_from_its_next_verdict_that_its_token_is_void() {
    let mut world = World::new();
    let (mut old, new) = (terminal::alive(&mut world, 1), terminal::burned(&mut world, 2));
    let license = license_of(&world, &old);
    let outcomes = world.commit(&[transfer(license, old.id, new.id), recall(license, old.id)]);
    let [Outcome::Accepted, Outcome::Ordered { directive: Some(directive) }] = &outcomes[..] else {
        panic!("{outcomes:?}")
    };
    let lease = u64::from(plan().lease_seconds) * 1_000;
    assert!(directive.expires > world.now() && directive.expires <= world.now().plus_millis(lease));
    assert_eq!(old.beat(&mut world), COMMITTED);
    assert_eq!(old.directive.unwrap().kind, OperationKind::SuspendLicense);
    old.obey();
    assert_eq!(old.beat(&mut world), COMMITTED);
    let order = world.fold.operations_of(&old.id).next_back().unwrap();
    assert_eq!(order.settled.as_ref().unwrap().settlement, Settlement::Obeyed);
    assert_eq!(world.tell(recall(license, old.id)), Outcome::Duplicate);
    let history = Vec::from_iter(world.fold.story(&old.id).into_iter().map(|line| line.what));
    assert!(
        history.contains(&"suspend-license ordered by an operator (kim): broken board".into()),
        "{history:?}"
    );
}

#[test]
fn a_suspension_recalls_the_token_of_the_current_owner_even_if_its_node_read_the_previous_one() {
    for level in [10, 11] {
        let mut world = World::of_level(level);
        let (old, new) = (terminal::alive(&mut world, 1), terminal::burned(&mut world, 2));
        let license = license_of(&world, &old);
        world.commit(&[transfer(license, old.id, new.id), recall(license, old.id)]);
        world.commit(&[suspend(license), recall(license, old.id)]);
        assert_eq!(world.fold.operations_of(&new.id).count(), usize::from(level == 11));
    }
}

#[test]
fn a_recall_ends_when_the_last_token_does() {
    let mut world = World::new();
    let (old, new) = (terminal::alive(&mut world, 1), terminal::burned(&mut world, 2));
    let license = license_of(&world, &old);
    world.commit(&[transfer(license, old.id, new.id), recall(license, old.id)]);
    world.wait(u64::from(plan().lease_seconds) * 1_000 + HOUR);
    let order = world.fold.operations_of(&old.id).next_back().unwrap();
    assert_eq!(order.settled.as_ref().unwrap().settlement, Settlement::Expired);
}

#[test]
fn a_device_keeps_the_token_of_its_own_license() {
    let mut world = World::new();
    let (owner, stranger) = (terminal::alive(&mut world, 1), terminal::alive(&mut world, 2));
    let license = license_of(&world, &owner);
    for device in [owner.id, stranger.id] {
        assert_eq!(world.tell(recall(license, device)), Outcome::Declined(Decline::NotApplicable));
    }
}

#[test]
fn a_restored_license_brings_a_new_token_with_the_next_verdict() {
    let mut world = World::new();
    let mut terminal = terminal::alive(&mut world, 1);
    let license = license_of(&world, &terminal);
    world.commit(&[suspend(license), recall(license, terminal.id)]);
    assert_eq!(terminal.beat(&mut world), COMMITTED);
    terminal.obey();
    assert_eq!(terminal.beat(&mut world), COMMITTED);
    let before = world.fold.license(&license).unwrap().leases;
    world.accept(LicenseResumed { license, by: "kim".into(), reason: "settled".into() });
    assert_eq!(terminal.beat(&mut world), COMMITTED);
    assert_eq!(world.fold.license(&license).unwrap().leases, before + 1);
}

fn write(key: u8, content: u8, bytes: u8) -> Event {
    WriteKeyed { caller: [1; 8], key: [key; 16], content: [content; 16], bytes: [bytes; 16] }.into()
}

#[test]
fn an_idempotency_key_is_matched_for_a_day_by_request_meaning_and_not_by_encoding() {
    let mut world = World::new();
    let terminal = terminal::alive(&mut world, 1);
    let license = license_of(&world, &terminal);
    world.commit(&[write(1, 1, 1), suspend(license)]);
    let first = world.applied();
    world.accept(LicenseResumed { license, by: "kim".into(), reason: "settled".into() });
    world.wait(DAY - HOUR);
    let again = Outcome::Repeated { first };
    assert_eq!(world.commit(&[write(1, 1, 2), suspend(license)]), [again.clone(), again]);
    let reused = Outcome::Declined(Decline::KeyReused);
    assert_eq!(world.commit(&[write(1, 2, 1), suspend(license)]), [reused.clone(), reused]);
}

#[test]
fn an_idempotency_key_recorded_by_an_older_member_is_matched_by_request_bytes() {
    let mut world = World::new();
    let terminal = terminal::alive(&mut world, 1);
    let license = license_of(&world, &terminal);
    world.commit(&[RequestKeyed { key: [1; 16], content: [7; 16] }.into(), suspend(license)]);
    let first = world.applied();
    assert_eq!(world.commit(&[write(1, 1, 7), suspend(license)])[1], Outcome::Repeated { first });
    assert_eq!(world.commit(&[write(1, 1, 8), suspend(license)])[1], Outcome::Declined(Decline::KeyReused));
    assert_eq!(world.fold.request(&[1; 16]), Some(first));
}
