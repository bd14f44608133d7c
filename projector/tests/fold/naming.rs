//! Device labels and code references: lookup, change and complete erasure.

use crate::terminal;
use crate::world::{World, code, device_id};
use events::ids::Slot;
use events::vocabulary::naming::UnitLabel;
use events::vocabulary::{ReferenceSet, UnitsLabelled};
use projector::find::SearchWords;
use projector::{Decline, Outcome};

fn labelled(units: &[(u32, &str)]) -> UnitsLabelled {
    let label = |&(unit, label): &(u32, &str)| UnitLabel { device: device_id(unit), label: label.into() };
    UnitsLabelled { labels: units.iter().map(label).collect(), by: "ada".into() }
}

#[test]
fn a_unit_is_found_by_its_printed_label_until_the_label_is_erased() {
    let mut world = World::new();
    (1..=3).for_each(|unit| {
        world.import(unit);
    });
    world.accept(labelled(&[(1, "SN 0001"), (3, "SN 0003")]));
    let found = |world: &World, words: &str| {
        let hits = world.fold.devices_like(&SearchWords::new(words).unwrap(), Slot(0), 100).unwrap();
        hits.iter().map(|hit| (hit.what, hit.by_id, hit.whole)).collect::<Vec<_>>()
    };
    assert_eq!(found(&world, "sn-0003"), [(Slot(2), false, true)]);
    assert_eq!(found(&world, "000"), [(Slot(0), false, false), (Slot(2), false, false)]);
    assert_eq!(found(&world, &device_id(2).to_string()[..12]), [(Slot(1), true, false)]);
    let almost = world.fold.devices_almost_like(&SearchWords::new("sn 0013").unwrap(), Slot(0), 100).unwrap();
    assert_eq!(almost.iter().map(|(errors, hit)| (*errors, hit.what)).collect::<Vec<_>>(), [(1, Slot(2))]);
    assert_eq!(world.tell(labelled(&[(3, "SN 0003")])), Outcome::Duplicate);
    world.accept(labelled(&[(3, "")]));
    assert_eq!(found(&world, "sn-0003"), []);
    assert!(!world.fold.to_snapshot().windows(7).any(|part| part == b"SN 0003"), "the state forgot it");
}

#[test]
fn a_label_list_with_an_unknown_device_changes_nothing() {
    let mut world = World::new();
    world.import(1);
    let unknown = world.tell(labelled(&[(1, "SN 0001"), (9, "SN 0009")]));
    assert_eq!(unknown, Outcome::Declined(Decline::UnknownDevice));
    let endless = world.tell(labelled(&[(1, &"x".repeat(65))]));
    assert_eq!(endless, Outcome::Declined(Decline::Malformed));
    assert_eq!(world.fold.device(Slot(0)).unwrap().label(), None);
}

#[test]
fn a_license_keeps_the_reference_of_the_code_that_it_was_sold_as() {
    let mut world = World::new();
    let set = |n, reference: &str| ReferenceSet {
        codes: vec![code(n)],
        reference: reference.into(),
        by: "ada".into(),
    };
    world.accept(set(1, "order 4711"));
    let terminal = terminal::alive(&mut world, 1);
    let license = world.fold.device(terminal.slot).unwrap().license().unwrap();
    assert_eq!(world.fold.license(&license).unwrap().reference.as_deref(), Some("order 4711"));
    let hits = world.fold.references_like(&SearchWords::new("4711").unwrap(), 0, 100).unwrap();
    assert_eq!(hits.iter().map(|hit| hit.what).collect::<Vec<_>>(), [license]);
    let almost = world.fold.references_almost_like(&SearchWords::new("order 4771").unwrap(), 0, 100).unwrap();
    assert_eq!(almost.iter().map(|(errors, hit)| (*errors, hit.what)).collect::<Vec<_>>(), [(1, license)]);
    world.accept(set(1, ""));
    assert_eq!(world.fold.license(&license).unwrap().reference, None);
    assert_eq!(world.tell(set(5_000, "x")), Outcome::Declined(Decline::UnknownCode));
}

#[test]
fn built_in_counters_are_known_by_their_kinds_only_until_rules_are_adopted() {
    let mut world = World::new();
    assert_eq!(world.fold.unknown_rule("code_reuse"), None);
    assert!(world.fold.unknown_rule("code_reus").is_some());
    world.adopt(&projector::rule::shipped().text(), projector::policy::SHIPPED);
    assert!(world.fold.unknown_rule("code_reuse").is_some());
    assert_eq!(world.fold.unknown_rule("clone"), None);
}
