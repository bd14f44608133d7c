//! Devices that are bound to a hardware key.

use crate::large_changes::{make, undo};
use crate::terminal::{self, COMMITTED, Terminal};
use crate::world::{DAY, HOUR, World, code, device, device_id, source};
use events::identity::hardware_key::{HardwareKey, SoftwareKey};
use events::ids::Slot;
use events::vocabulary::challenge::abilities::ANSWERS_CHALLENGES;
use events::vocabulary::challenge::extensions::SIGNED_IN_HARDWARE;
use events::vocabulary::rejection::RejectionReason;
use events::vocabulary::shared::{FlagKind, Legitimacy};
use events::vocabulary::*;
use projector::{Decline, Outcome};

const SIGNED: u8 = (SIGNED_IN_HARDWARE as u8) << 4;
const REFUSED: Outcome = Outcome::Refused(RejectionReason::Unavailable);

fn key(number: u8) -> HardwareKey {
    SoftwareKey::from_seed(&[number]).public()
}

/// Resumes as a node logs it: with the key that signed the request, if any.
fn resume(world: &mut World, terminal: &mut Terminal, signer: Option<HardwareKey>) -> Outcome {
    terminal.boot = terminal.random();
    let (device, boot, abilities) =
        (terminal.id, terminal.boot_id(), ANSWERS_CHALLENGES | signer.map_or(0, |_| SIGNED));
    let mut events = Vec::from_iter(signer.map(|key| HardwareKeyProven { device, boot, key }.into()));
    events.push(AbilitiesSeen { device, boot, abilities, signed_ticket: false }.into());
    events.push(terminal.resumption(world).into());
    let outcome = world.commit(&events).pop().unwrap();
    if let Outcome::Resumed(grant) = &outcome {
        terminal.enter(grant);
        assert_eq!(terminal.beat(world), COMMITTED);
    }
    outcome
}

fn with_proven_key(world: &mut World, unit: u8) -> Terminal {
    let mut terminal = terminal::alive(world, unit.into());
    resume(world, &mut terminal, Some(key(unit)));
    terminal
}

fn binding(terminal: &Terminal, key: HardwareKey) -> Event {
    HardwareKeyBound { device: terminal.id, key: Some(key), by: "kim".into(), reason: "a test".into() }.into()
}

fn unbinding(terminal: &Terminal) -> Event {
    HardwareKeyUnbound { device: terminal.id, by: "kim".into(), reason: "a test".into() }.into()
}

fn bound_key(world: &World, terminal: &Terminal) -> Option<HardwareKey> {
    world.fold.device(terminal.slot).unwrap().bound_key()
}

#[test]
fn a_node_that_has_not_applied_the_binding_cannot_get_a_grant_for_a_copy() {
    let mut world = World::new();
    let mut original = with_proven_key(&mut world, 1);
    world.accept(binding(&original, key(1)));
    let mut copy = Terminal { entropy: 500_000, ..original.clone() };
    assert_eq!(resume(&mut world, &mut copy, None), REFUSED);
    assert_eq!(resume(&mut world, &mut copy, Some(key(2))), REFUSED);
    for code in [None, Some(code(1))] {
        let activation = copy.activation(&world, code);
        assert_eq!(world.tell(activation), REFUSED);
    }
    std::assert_matches!(resume(&mut world, &mut original, Some(key(1))), Outcome::Resumed(_));
    assert_eq!((world.flags(), bound_key(&world, &original)), (vec![], Some(key(1))));
}

#[test]
fn copies_of_the_session_keys_never_get_the_original_restricted_whether_it_is_on_or_off() {
    let is_restricted = |mut world: World, is_bound: bool, is_on: bool| {
        world.adopt(&projector::rule::shipped().for_level(14).text(), projector::policy::SHIPPED);
        let mut original = with_proven_key(&mut world, 1);
        if is_bound {
            world.accept(binding(&original, key(1)));
        }
        let mut copies = [(1, "eu.garage"), (2, "us.garage")].map(|(number, name)| Terminal {
            source: source(name),
            entropy: number * 500_000,
            ..original.clone()
        });
        let mut was_restricted = false;
        for _ in 0..2 * DAY / (HOUR / 6) {
            for terminal in copies.iter_mut().chain(is_on.then_some(&mut original)) {
                terminal.beat(&mut world);
            }
            world.wait(HOUR / 6);
            world.obey_wants();
            was_restricted |= world.legitimacy(original.id) == Legitimacy::Restricted;
        }
        if is_bound {
            assert!(world.flags().iter().all(|(kind, _)| *kind != FlagKind::Clone), "{:?}", world.flags());
            std::assert_matches!(resume(&mut world, &mut original, Some(key(1))), Outcome::Resumed(_));
            assert!(copies.iter_mut().all(|copy| copy.beat(&mut world) != COMMITTED));
        }
        was_restricted
    };
    assert!(is_restricted(World::of_level(14), false, false), "this attack works without a binding");
    assert!(!is_restricted(World::new(), true, false) && !is_restricted(World::new(), true, true));
}

#[test]
fn importing_a_manifest_again_does_not_undo_an_unbinding() {
    let mut world = World::new();
    let import = [device(1).into(), HardwareKeyProvisioned { device: device_id(1), key: key(1) }.into()];
    let key_now = |world: &World| world.fold.device(world.fold.slot_of(&device_id(1))?)?.bound_key();
    world.commit(&import);
    assert_eq!(key_now(&world), Some(key(1)));
    world.accept(HardwareKeyUnbound { device: device_id(1), by: "kim".into(), reason: "a repair".into() });
    world.commit(&import);
    assert_eq!(key_now(&world), None);
}

#[test]
fn a_bulk_binding_and_a_bulk_unbinding_can_be_undone() {
    let mut world = World::new();
    let mut terminals = Vec::from_iter((1..=8).map(|unit| with_proven_key(&mut world, unit)));
    let bindings =
        Vec::from_iter(terminals.iter().zip(1..).map(|(terminal, unit)| binding(terminal, key(unit))));
    let bound = |world: &World, all: &[Terminal]| all.iter().filter_map(|one| bound_key(world, one)).count();
    let change = make(&mut world, &bindings);
    assert_eq!((change.impact.count, bound(&world, &terminals)), (8, 8));
    undo(&mut world, change.id);
    assert_eq!(bound(&world, &terminals), 0);

    let first = make(&mut world, &bindings);
    world.wait(2 * HOUR);
    let change = make(&mut world, &Vec::from_iter(terminals.iter().map(unbinding)));
    // Meanwhile another key has signed for the first device. The undo must not bind that one.
    resume(&mut world, &mut terminals[0], Some(key(99)));
    // The second device has connected without its key, so its chip may be dead.
    resume(&mut world, &mut terminals[1], None);
    let left_alone = world.fold.left_alone_by_undo(change.id);
    std::assert_matches!(&left_alone[..], [one, two] if one.starts_with(&terminals[0].id.to_string()) && two.starts_with(&terminals[1].id.to_string()),
        "{left_alone:?}");
    undo(&mut world, change.id);
    assert_eq!((bound_key(&world, &terminals[0]), bound(&world, &terminals)), (None, 6));
    undo(&mut world, first.id);
    assert_eq!(bound(&world, &terminals), 0);
}

#[test]
fn nothing_is_bound_before_level_12() {
    let mut world = World::of_level(11);
    let terminal = terminal::alive(&mut world, 1);
    assert_eq!(world.tell(binding(&terminal, key(1))), Outcome::Declined(Decline::Unsupported));
}

#[test]
fn an_unbound_key_counts_as_proven_only_after_it_has_signed_again() {
    let mut world = World::new();
    let mut terminal = with_proven_key(&mut world, 1);
    let needs_proof = |world: &World| world.fold.device(Slot(0)).unwrap().needs_new_key_proof();
    for change in [binding(&terminal, key(1)), unbinding(&terminal)] {
        assert!(!needs_proof(&world));
        world.accept(change);
    }
    assert!(needs_proof(&world));
    resume(&mut world, &mut terminal, Some(key(1)));
    assert!(!needs_proof(&world));
}

#[test]
fn before_level_13_an_undo_also_binds_a_device_that_connected_without_its_key() {
    let mut world = World::of_level(12);
    let mut terminals = Vec::from_iter((1..=8).map(|unit| with_proven_key(&mut world, unit)));
    let bindings = terminals.iter().zip(1..).map(|(terminal, unit)| binding(terminal, key(unit)));
    make(&mut world, &Vec::from_iter(bindings));
    world.wait(2 * HOUR);
    let change = make(&mut world, &Vec::from_iter(terminals.iter().map(unbinding)));
    resume(&mut world, &mut terminals[0], None);
    undo(&mut world, change.id);
    assert_eq!(bound_key(&world, &terminals[0]), Some(key(1)));
}
