//! What the shipped rules make of an import of subscribers.

use crate::large_changes::guard;
use crate::ledger::{LICENSE, credit, period, subscriber_at};
use crate::subscriptions::signed;
use crate::world::{DAY, World};
use events::ids::LicenseId;
use events::vocabulary::billing::End;
use events::vocabulary::*;
use projector::rule::{RuleSet, shipped};
use projector::view::AuditFilter;
use projector::{Decline, Outcome, policy};
use std::ops::Range;

const STAFF_IMPORTS: &str = "[rule.staff-imports]\non = 'license_changed'\nwhere = { change = 'imported' }\n\
                             group_by = 'caller'\ncapacity = 0\nleak_every = '1d'\n";

pub(crate) fn with_shipped_rules(level: u16) -> World {
    let (mut world, _) = subscriber_at(level);
    world.adopt(&shipped().for_level(level).text(), policy::SHIPPED);
    world
}

pub(crate) fn license(number: u8) -> LicenseId {
    LicenseId::from_bytes([100 + number; 16])
}

pub(crate) fn by_kim(world: &mut World, events: &[Event]) {
    let head = WriteGuarded { alone_max: None, ..guard("kim", "a test", events) };
    let caller = WriteAttributed { name: "kim".into(), role: "billing".into(), is_person: true };
    let outcomes = world.commit(&[&[head.into()], events, &[caller.into()]].concat());
    assert!(outcomes.iter().all(|outcome| *outcome == Outcome::Accepted), "{outcomes:?}");
}

fn row(world: &World, license: LicenseId, customer: String, days: u64) -> Event {
    Event::from(signed!(LicenseCreated {
        license,
        reference: String::new(),
        customer,
        plan: "basic".into(),
        reseller: "direct".into(),
        device: None,
        paid_until: Some(End::At(world.now().plus_millis(days * DAY)))
    }))
}

pub(crate) fn import(world: &mut World, numbers: Range<u8>, days: u64) {
    let rows = numbers.map(|number| row(world, license(number), format!("C-{number}"), days));
    let rows = Vec::from_iter(rows);
    by_kim(world, &rows);
}

fn flagged(world: &World) -> Vec<(&str, u64)> {
    world.fold.flags().map(|flag| (flag.rule(), flag.count)).collect()
}

#[test]
fn the_audit_log_counts_the_licenses_that_an_import_creates_from_level_15() {
    for (level, counts) in [(14, [2, 0]), (15, [5, 8])] {
        let (mut world, _) = subscriber_at(level);
        import(&mut world, 0..8, 30);
        // Extends two licenses, and creates three.
        import(&mut world, 6..11, 60);
        let entries = world.fold.audit().latest(&AuditFilter::default(), 2);
        assert_eq!(Vec::from_iter(entries.iter().map(|entry| entry.license_count)), counts, "level {level}");
    }
}

#[test]
fn an_import_raises_no_flag_from_level_15() {
    for (level, lines, flags) in [(14, 8, 1), (15, 8, 0), (15, 5, 0)] {
        let mut world = with_shipped_rules(level);
        import(&mut world, 0..lines, 365);
        assert_eq!(flagged(&world).len(), flags, "level {level}, {lines} lines");
    }
}

#[test]
fn a_repeated_import_raises_no_flag_and_each_is_listed_as_a_bulk_change() {
    let mut world = with_shipped_rules(15);
    import(&mut world, 0..8, 365);
    world.wait(10 * DAY);
    import(&mut world, 0..16, 730);
    assert_eq!((flagged(&world), world.fold.large_changes().count()), (Vec::new(), 2));
}

#[test]
fn gifts_after_an_import_raise_their_own_flag() {
    let mut world = with_shipped_rules(15);
    import(&mut world, 0..8, 365);
    for number in 0..5 {
        assert_eq!(flagged(&world), []);
        by_kim(&mut world, &[LedgerChanged { license: license(number), ..credit("gift", 90) }.into()]);
    }
    assert_eq!(flagged(&world), [("long-grants", 5)]);
}

#[test]
fn each_import_that_is_no_bulk_change_counts_as_one_grant() {
    for lines in [1, 5] {
        let mut world = with_shipped_rules(15);
        for first in (0..5).map(|import| import * lines) {
            assert_eq!(flagged(&world), []);
            import(&mut world, first..first + lines, 365);
        }
        assert_eq!(flagged(&world), [("long-grants", 5)]);
    }
}

#[test]
fn an_import_that_extends_a_billed_license_counts_as_a_grant() {
    let mut world = with_shipped_rules(15);
    import(&mut world, 0..8, 30);
    for license in (0..8).map(license).chain([LICENSE]) {
        world.accept(LedgerChanged { license, ..period("in-1", world.now(), 60) });
    }
    import(&mut world, 0..8, 365);
    assert_eq!(flagged(&world), [("long-grants", 8)]);
}

#[test]
fn a_rule_can_count_imports_from_level_15() {
    let adoption = || signed!(ScenariosAdopted { text: STAFF_IMPORTS.into() });
    assert_eq!(with_shipped_rules(14).tell(adoption()), Outcome::Declined(Decline::Malformed));
    let mut world = with_shipped_rules(15);
    world.accept(adoption());
    import(&mut world, 0..8, 365);
    assert_eq!(flagged(&world), [("staff-imports", 8)]);
    let for_released_clients = RuleSet::read(STAFF_IMPORTS).unwrap().for_level(14).text();
    assert!(!for_released_clients.contains("\"imported\""), "{for_released_clients}");
}
