//! A cluster restored from a backup takes a new generation (protocol.md rule 7).

use crate::terminal::{self, COMMITTED, Heartbeat, Terminal};
use crate::world::{CLUSTER, INTERVAL, World};
use events::ids::{ClusterId, Epoch, Generation, LicenseId};
use events::vocabulary::rejection::RejectionReason;
use events::vocabulary::shared::{Legitimacy, OperationKind};
use events::vocabulary::{ActivationLost, ClusterCreated};
use projector::{Decline, Judgement, Outcome};

pub(crate) fn generation(generation: Generation) -> ClusterCreated {
    ClusterCreated { cluster: CLUSTER, generation, heartbeat_millis: INTERVAL }
}

#[test]
fn rule_7_a_fork_across_a_restore_is_granted_and_makes_no_device_suspect() {
    let mut world = World::new();
    let mut terminal = terminal::alive(&mut world, 1);
    let older = terminal.clone();
    assert!(terminal.resume(&mut world));
    assert_eq!(terminal.beat(&mut world), COMMITTED);
    world.accept(generation(Generation(2)));
    let mut older = Terminal { entropy: older.entropy + 100, ..older };
    assert!(older.resume(&mut world));
    assert_eq!(older.beat(&mut world), COMMITTED);
    assert_eq!(world.legitimacy(older.id), Legitimacy::Legitimate);
    assert_eq!(world.flags(), []);
}

#[test]
fn rule_7_a_fork_from_before_a_restore_is_no_evidence_after_it() {
    let mut world = World::new();
    let mut honest = terminal::alive(&mut world, 1);
    let copy = honest.clone();
    assert!(honest.resume(&mut world));
    assert_eq!(honest.beat(&mut world), COMMITTED);
    assert!(Terminal { entropy: 90_000, ..copy }.resume(&mut world));
    world.accept(generation(Generation(2)));
    assert_eq!(honest.beat(&mut world), COMMITTED);
    assert_eq!(honest.beat(&mut world), COMMITTED);
    assert_eq!(world.flags(), []);
}

#[test]
fn rule_7_the_same_sequence_with_other_content_proves_nothing_across_a_restore() {
    let mut world = World::new();
    let mut terminal = terminal::alive(&mut world, 1);
    let mut forgotten = terminal.clone();
    assert_eq!(terminal.beat(&mut world), COMMITTED);
    world.accept(generation(Generation(2)));
    forgotten.entropy += 1;
    assert_eq!(forgotten.beat(&mut world), Heartbeat::Refused(Judgement::Stale));
    assert_eq!(world.flags(), []);
}

#[test]
fn rule_7_failures_just_after_a_restore_are_no_evidence() {
    let mut world = World::new();
    world.refuse("home-1", RejectionReason::Replayed, None, 10);
    world.accept(generation(Generation(2)));
    world.refuse("home-1", RejectionReason::Replayed, None, 1000);
    assert_eq!(world.flags(), []);
    world.wait(600_000);
    world.refuse("home-1", RejectionReason::Replayed, None, 10);
    assert_eq!(world.flags(), []);
    world.refuse("home-1", RejectionReason::Replayed, None, 1);
    assert_eq!(world.flags().len(), 1);
}

#[test]
fn rule_7_directives_of_the_new_generation_are_above_all_older_ones() {
    let mut world = World::new();
    let mut terminal = terminal::alive(&mut world, 1);
    world.by_hand(OperationKind::Rekey, terminal.id, "before");
    terminal.beat(&mut world);
    terminal.obey();
    let before = terminal.obeyed;
    world.accept(generation(Generation(2)));
    world.by_hand(OperationKind::Rekey, terminal.id, "after");
    terminal.beat(&mut world);
    assert!(terminal.directive.unwrap().id > before);
    assert_eq!(terminal.directive.unwrap().id.generation, Generation(2));
}

#[test]
fn only_a_newer_generation_of_the_same_cluster_is_a_restore() {
    let mut world = World::new();
    assert_eq!(world.tell(generation(Generation(1))), Outcome::Duplicate);
    assert_eq!(world.tell(generation(Generation(0))), Outcome::Declined(Decline::WrongCluster));
    let other = ClusterCreated { cluster: ClusterId::from_bytes([8; 16]), ..generation(Generation(2)) };
    assert_eq!(world.tell(other), Outcome::Declined(Decline::WrongCluster));
    assert_eq!(world.fold.generation(), Generation(1));
    world.accept(generation(Generation(5)));
    assert_eq!(world.fold.generation(), Generation(5));
}

#[test]
fn a_restore_counts_who_has_returned_and_who_needs_the_code() {
    let mut world = World::new();
    let [mut back, away] = [1, 2].map(|unit| terminal::alive(&mut world, unit));
    let mut late = terminal::burned(&mut world, 3);
    let lost = ActivationLost { device: late.id };
    assert_eq!(
        (world.tell(lost.clone()), world.fold.freeze().restore_progress()),
        (Outcome::Duplicate, None)
    );
    let recovery_point = world.now();
    world.wait(600_000);
    world.accept(generation(Generation(2)));
    let counts = |world: &World| {
        let progress = world.fold.freeze().restore_progress().unwrap();
        assert_eq!(progress.recovery_point, Some(recovery_point));
        [progress.returned, progress.not_returned, progress.awaiting_code]
    };
    assert_eq!(counts(&world), [0, 2, 0]);

    back.rekey(&mut world);
    assert_eq!(back.beat(&mut world), COMMITTED);
    // A terminal that was never activated claims no epoch, and one with a license has lost nothing.
    let is_logged = |world: &World, slot, epoch| world.fold.is_new_lost_activation(slot, epoch);
    assert!(
        !is_logged(&world, late.slot, Epoch(0))
            && !is_logged(&world, away.slot, Epoch(9))
            && is_logged(&world, late.slot, Epoch(1))
    );
    world.accept(lost.clone());
    assert_eq!((world.tell(lost), is_logged(&world, late.slot, Epoch(1))), (Outcome::Duplicate, false));
    assert_eq!(counts(&world), [1, 1, 1]);
    let explains =
        |world: &World, slot| world.fold.device(slot).unwrap().explain().sentence.contains("restored");
    assert_eq!([back.slot, away.slot, late.slot].map(|slot| explains(&world, slot)), [false, true, true]);

    late.activate(&mut world, crate::world::code(3));
    assert_eq!(late.beat(&mut world), COMMITTED);
    assert_eq!((counts(&world), world.flags()), ([2, 1, 0], vec![]));
}

#[test]
fn after_a_restore_a_terminal_is_offered_a_token_with_a_counter_that_it_cannot_have_seen() {
    let mut world = World::new();
    let mut terminal = terminal::alive(&mut world, 1);
    let leases = |world: &World| {
        world.fold.license(&LicenseId::from_bytes(*crate::world::code(1).as_bytes())).unwrap().leases
    };
    let before = leases(&world);
    world.accept(generation(Generation(2)));
    let skipped_to = leases(&world);
    assert_eq!([(); 2].map(|()| terminal.beat(&mut world)), [COMMITTED; 2]);
    assert!(skipped_to >= before + 100 && leases(&world) == skipped_to + 1);
    assert_eq!(world.fold.freeze().restore_progress().unwrap().recovery_point, None, "the log had no pause");
}
