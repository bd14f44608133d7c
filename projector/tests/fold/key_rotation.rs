//! Key sets in the projector. The ingress tests cover stolen sessions.

use crate::terminal::{self, COMMITTED, Terminal};
use crate::world::World;
use events::keyring::KeyNumbers;
use events::vocabulary::KeyringChanged;
use events::vocabulary::challenge::{abilities::HAS_EXTENSIONS, extensions::READS_TRUST_BUNDLES};
use events::vocabulary::shared::OperationKind;
use projector::Outcome;
use protocol::envelope::Header;

pub(crate) fn promote_second_set(world: &mut World, stolen_through: u32) -> Outcome {
    let key_sets = KeyNumbers { oldest: 1, active: 2, newest: 2, stolen_through };
    world.tell(KeyringChanged { key_sets, ticket_keys: KeyNumbers::default() })
}

/// Restarts, and re-keys under the second set. Returns whether that was granted.
pub(crate) fn move_to_second_set(world: &mut World, terminal: &mut Terminal) -> bool {
    terminal.boot = terminal.random();
    let mut event = terminal.activation(world, None);
    event.transcript = [&[0; Header::BYTES][..], &2_u32.to_le_bytes(), &event.transcript].concat();
    event.epoch_claimed = terminal.epoch;
    let Outcome::Activated(grant) = terminal.introduced(world, event) else { return false };
    terminal.enter(&grant);
    true
}

#[test]
fn a_leader_with_an_older_keyring_does_not_lift_a_theft() {
    let mut world = World::new();
    assert_eq!(promote_second_set(&mut world, 1), Outcome::Accepted);
    assert_eq!(promote_second_set(&mut world, 0), Outcome::Duplicate);
    assert!(world.fold.key_rotation().has_theft());
}

#[test]
fn copies_that_never_confirm_a_move_get_only_a_few_tokens() {
    let mut world = World::new();
    let mut terminal = terminal::alive(&mut world, 1);
    promote_second_set(&mut world, 1);
    // Three moves, and then the burst of ordinary re-keys.
    assert_eq!((0..20).filter(|_| move_to_second_set(&mut world, &mut terminal)).count(), 3 + 2);
}

#[test]
fn other_firmware_must_rekey_only_if_it_may_pin_another_set() {
    let mut world = World::new();
    let mut terminal = terminal::alive(&mut world, 1);
    let must_rekey = |world: &mut World, terminal: &mut Terminal, firmware| {
        terminal.firmware = firmware;
        assert!(terminal.resume(world));
        assert_eq!(terminal.beat(world), COMMITTED);
        terminal.directive.is_some_and(|directive| directive.kind == OperationKind::Rekey)
    };
    assert!(!must_rekey(&mut world, &mut terminal, 2));
    promote_second_set(&mut world, 0);
    assert!(!must_rekey(&mut world, &mut terminal, 2));
    assert!(must_rekey(&mut world, &mut terminal, 3));
    assert!(move_to_second_set(&mut world, &mut terminal));
    terminal.obey();
    assert!(!must_rekey(&mut world, &mut terminal, 4));
    assert!(must_rekey(&mut world, &mut terminal, 2), "a rollback");
}

#[test]
fn an_agent_that_stops_accepting_bundles_must_rekey() {
    let mut world = World::new();
    let mut terminal = terminal::alive(&mut world, 1);
    promote_second_set(&mut world, 0);
    terminal.abilities = HAS_EXTENSIONS | (READS_TRUST_BUNDLES as u8) << 4;
    assert!(move_to_second_set(&mut world, &mut terminal));
    terminal.abilities = HAS_EXTENSIONS;
    assert!(terminal.resume(&mut world));
    assert_eq!(terminal.beat(&mut world), COMMITTED);
    assert_eq!(terminal.directive.map(|directive| directive.kind), Some(OperationKind::Rekey));
}
