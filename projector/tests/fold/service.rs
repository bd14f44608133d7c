//! Whether a device may play, why not, until when, and what its customer can do.

use crate::cancel::cancel;
use crate::terminal::{self, COMMITTED};
use crate::world::{DAY, HOUR, World, code};
use events::ids::{Sequence, Slot, SourceId};
use events::time::Timestamp;
use events::vocabulary::SourceBanned;
use events::vocabulary::operation::Cause;
use events::vocabulary::shared::OperationKind;
use projector::view::CustomerAction::{ContactSupport, EnterCode, Renew, Wait};
use projector::view::ServiceReason::{
    Banned, Cancelled, Expired, HardwareChanged, NoLicense, Restricted, Revoked, Suspended,
};
use projector::view::{CustomerAction, Service, ServiceReason};

fn service(world: &World) -> Service {
    world.fold.device(Slot(0)).unwrap().service()
}

fn why_not(world: &World) -> (ServiceReason, CustomerAction, Option<Timestamp>) {
    let service = service(world);
    assert!(!service.may_play);
    (service.reason.unwrap(), service.action.unwrap(), service.until)
}

fn ban(source: SourceId, until: Timestamp) -> SourceBanned {
    SourceBanned { source, until, cause: Cause::Operator { name: "ada".into(), reason: "noise".into() } }
}

#[test]
fn a_device_has_service_from_its_activation_to_the_end_of_its_term() {
    let mut world = World::new();
    let mut terminal = terminal::burned(&mut world, 1);
    assert_eq!(why_not(&world), (NoLicense, EnterCode, None));
    terminal.activate(&mut world, code(1));
    let until = Some(world.now().plus_millis(365 * DAY));
    assert_eq!(
        service(&world),
        Service { may_play: true, reason: None, also: vec![], until, action: None, case: None }
    );
    world.wait(365 * DAY);
    assert_eq!(why_not(&world), (Expired, Renew, None));
}

#[test]
fn a_manual_loss_of_service_has_a_reason_and_no_end_time() {
    let kinds = [OperationKind::Restrict, OperationKind::Revoke, OperationKind::SuspendLicense];
    for (kind, reason) in kinds.into_iter().zip([Restricted, Revoked, Suspended]) {
        let mut world = World::new();
        let terminal = terminal::alive(&mut world, 1);
        world.by_hand(kind, terminal.id, "a test");
        assert_eq!((why_not(&world), service(&world).case), ((reason, ContactSupport, None), None));
    }
}

#[test]
fn a_temporary_automatic_loss_of_service_has_a_case_and_ends_at_the_stated_time() {
    for (step, reason) in [("restrict", Restricted), ("suspend_license", Suspended)] {
        let (mut world, _) = terminal::under(&format!("{step} = \"1h\""));
        assert_eq!(why_not(&world), (reason, Wait, Some(world.now().plus_millis(HOUR))));
        assert!(service(&world).case.is_some());
        world.wait(HOUR);
        assert!(service(&world).may_play);
    }
}

#[test]
fn a_ban_denies_service_and_shows_no_end_time_if_the_license_ends_first() {
    for at_gate in [false, true] {
        let mut world = World::new();
        let mut terminal = terminal::alive(&mut world, 1);
        if at_gate {
            terminal.source = crate::world::source("eu.gate");
            assert_eq!(terminal.beat(&mut world), COMMITTED);
        }
        let until = world.now().plus_millis(2 * HOUR);
        let source = if at_gate { SourceId::of_terminal(terminal.id) } else { terminal.source.clone() };
        world.accept(ban(source, until));
        assert_eq!(terminal.beat(&mut world), COMMITTED, "it was under way");
        assert_eq!(why_not(&world), (Banned, Wait, Some(until)));
        world.accept(cancel(&world, world.now().plus_millis(HOUR)));
        assert_eq!(why_not(&world), (Banned, Wait, None));
        world.wait(HOUR);
        assert_eq!(service(&world).also, [Cancelled]);
        world.wait(HOUR);
        assert_eq!(why_not(&world), (Cancelled, Renew, None));
    }
}

#[test]
fn a_device_whose_boot_check_fails_has_no_service() {
    let mut world = World::new();
    let terminal = terminal::alive(&mut world, 1);
    let heard = projector::HeardHeader {
        epoch: terminal.epoch,
        sequence: Sequence(2),
        digest: 2,
        acked: Sequence(1),
        seen: terminal.seen,
    };
    let condition = events::vocabulary::heartbeat::condition::RESTRICTED;
    world.row(events::batch::HeartbeatRow { condition, ..terminal.row(&heard) });
    assert_eq!(why_not(&world), (HardwareChanged, ContactSupport, None));
}
