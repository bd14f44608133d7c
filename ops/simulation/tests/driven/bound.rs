//! Devices with a hardware key.

use super::*;
use edge_agent::machine::WhyNot;
use events::identity::hardware_key::{HardwareKey, SoftwareKey};
use events::vocabulary::{HardwareKeyBound, HardwareKeyReplaced, HardwareKeyUnbound};
use projector::view::NextActionKind;

fn chip(name: &str) -> SoftwareKey {
    SoftwareKey::from_seed(name.as_bytes())
}

fn bound_key(fleet: &DrivenFleet) -> Option<HardwareKey> {
    device(fleet, OWNER, |device| device.bound_key())
}

/// Whether the device is bound to this chip afterwards.
fn bind(fleet: &mut DrivenFleet, name: &str) -> bool {
    let (device, key) = (fleet.device(OWNER), Some(chip(name).public()));
    fleet.commit(&[HardwareKeyBound { device, key, by: "support".into(), reason: "a test".into() }.into()]);
    bound_key(fleet) == key
}

fn unbind(fleet: &mut DrivenFleet) {
    let device = fleet.device(OWNER);
    fleet.commit(&[HardwareKeyUnbound { device, by: "support".into(), reason: "a repair".into() }.into()]);
}

fn restart_with(fleet: &mut DrivenFleet, terminal: usize, key: Option<SoftwareKey>) {
    fleet.set_chip(terminal, key);
    restart(fleet, terminal);
    pass(fleet, 2 * MINUTE);
}

fn bound_fleet() -> DrivenFleet {
    let mut fleet = fleet_of(1);
    restart_with(&mut fleet, OWNER, Some(chip("owner")));
    assert!(bind(&mut fleet, "owner"));
    fleet
}

fn lacks_key(fleet: &DrivenFleet, terminal: usize) -> bool {
    fleet.screen(terminal).unwrap().why_not == Some(WhyNot::HardwareKey)
}

#[test]
fn copies_get_no_grant_and_do_not_harm_an_original_that_is_on_or_off() {
    let mut fleet = bound_fleet();
    let copies = [fleet.copy(OWNER), fleet.copy(OWNER), fleet.copy(OWNER)];
    fleet.set_chip(copies[1], Some(chip("pirate")));
    let epoch = device(&fleet, OWNER, |device| device.next_epoch());
    copies.iter().for_each(|copy| fleet.switch_on(*copy));
    // Not even the owner's code helps.
    fleet.type_code(copies[2]);
    for minute in 0..90 {
        if minute == 30 {
            assert!(explained(&fleet, OWNER).hardware_key.unwrap().refused.is_some());
            fleet.cut_power(OWNER);
        }
        pass(&mut fleet, MINUTE);
        assert!(
            copies.iter().all(|copy| lacks_key(&fleet, *copy) && !fleet.is_served(*copy)),
            "minute {minute}"
        );
        assert!(minute >= 30 || plays(&fleet, OWNER));
    }
    assert_eq!(
        device(&fleet, OWNER, |device| (device.next_epoch(), device.legitimacy())),
        (epoch, Legitimacy::Legitimate)
    );
    fleet.switch_on(OWNER);
    pass(&mut fleet, 2);
    assert!(plays(&fleet, OWNER) && device(&fleet, OWNER, |device| device.next_epoch()) == epoch + 1);
    assert!(cases(&fleet).is_empty() && flags(&fleet).is_empty(), "{:#?}", flags(&fleet));
}

#[test]
fn a_hundred_copies_add_no_more_to_the_log_than_one() {
    let refusals = |count: usize| {
        let mut fleet = bound_fleet();
        fleet.cut_power(OWNER);
        for _ in 0..count {
            let copy = fleet.copy(OWNER);
            fleet.switch_on(copy);
        }
        pass(&mut fleet, MINUTE);
        let before = fleet.logged_bytes();
        pass(&mut fleet, 10 * MINUTE);
        fleet.logged_bytes() - before
    };
    assert_eq!(refusals(100), refusals(1));
}

#[test]
fn a_failed_chip_is_reported_on_both_sides_and_unbinding_restores_service() {
    let mut fleet = bound_fleet();
    restart_with(&mut fleet, OWNER, None);
    pass(&mut fleet, 30 * MINUTE);
    assert!(lacks_key(&fleet, OWNER) && !is_restricted(&fleet, OWNER) && flags(&fleet).is_empty());
    let why = explained(&fleet, OWNER);
    assert_eq!(
        Vec::from_iter(why.actions.iter().map(|next| next.action)),
        [NextActionKind::UnbindKey],
        "{why:#?}"
    );

    unbind(&mut fleet);
    within(&mut fleet, MINUTE, "the service", |fleet| plays(fleet, OWNER));
    assert!(!bind(&mut fleet, "owner"), "the chip is still dead");
    restart_with(&mut fleet, OWNER, Some(chip("spare part")));
    assert!(!bind(&mut fleet, "owner") && bind(&mut fleet, "spare part") && plays(&fleet, OWNER));
}

#[test]
fn a_chip_that_works_again_needs_no_support() {
    let mut fleet = bound_fleet();
    restart_with(&mut fleet, OWNER, None);
    fleet.set_chip(OWNER, Some(chip("owner")));
    within(&mut fleet, MINUTE, "the service", |fleet| plays(fleet, OWNER));
    assert_eq!(explained(&fleet, OWNER).hardware_key.unwrap().refused, None);
}

#[test]
fn a_failed_chip_does_not_affect_an_unbound_device() {
    let mut fleet = fleet_of(1);
    let epoch = device(&fleet, OWNER, |device| device.epoch());
    restart_with(&mut fleet, OWNER, None);
    assert!(plays(&fleet, OWNER) && device(&fleet, OWNER, |device| device.epoch()) > epoch);
    assert!(!bind(&mut fleet, "owner"), "it has proven no key");
}

#[test]
fn the_key_of_a_copy_cannot_be_bound_while_the_original_is_online() {
    let mut fleet = fleet_of(1);
    let copy = fleet.copy(OWNER);
    fleet.set_chip(copy, Some(chip("pirate")));
    fleet.switch_on(copy);
    pass(&mut fleet, 3 * MINUTE);
    for _ in 0..20 {
        assert!(!bind(&mut fleet, "pirate"));
        pass(&mut fleet, MINUTE);
    }
}

#[test]
fn the_owner_of_a_copied_terminal_can_be_bound_after_typing_the_code() {
    let mut fleet = fleet_of(1);
    restart_with(&mut fleet, OWNER, Some(chip("owner")));
    let copy = fleet.copy(OWNER);
    fleet.set_chip(copy, Some(chip("pirate")));
    fleet.switch_on(copy);
    within(&mut fleet, 30 * MINUTE, "the question for the code", |fleet| {
        fleet.screen(OWNER).unwrap().ask_code
    });
    assert!(!bind(&mut fleet, "owner") && !bind(&mut fleet, "pirate"));
    fleet.type_code(OWNER);
    pass(&mut fleet, MINUTE);
    restart(&mut fleet, copy);
    pass(&mut fleet, MINUTE);
    assert!(!bind(&mut fleet, "pirate") && bind(&mut fleet, "owner"));
    assert!(plays(&fleet, OWNER) && !fleet.is_served(copy));
}

fn replace(fleet: &mut DrivenFleet, name: &str) {
    let (device, key) = (fleet.device(OWNER), chip(name).public());
    fleet.commit(&[
        HardwareKeyReplaced { device, key, by: "support".into(), reason: "a repair".into() }.into()
    ]);
}

#[test]
fn a_replaced_chip_is_bound_in_one_step_while_a_copy_keeps_trying() {
    let mut fleet = bound_fleet();
    let copy = fleet.copy(OWNER);
    restart_with(&mut fleet, copy, Some(chip("pirate")));
    restart_with(&mut fleet, OWNER, Some(chip("spare part")));
    assert!(lacks_key(&fleet, OWNER) && !bind(&mut fleet, "spare part"));
    replace(&mut fleet, "spare part");
    within(&mut fleet, MINUTE, "the service", |fleet| plays(fleet, OWNER));
    pass(&mut fleet, 40 * MINUTE);
    assert!(plays(&fleet, OWNER) && lacks_key(&fleet, copy) && flags(&fleet).is_empty());
}

/// A restore that loses the binding admits the copy.
#[test]
fn binding_the_owners_key_ends_a_dispute_at_any_stage() {
    for (minutes, knows_code) in [(0, false), (3, false), (10, false), (25, false), (40, false), (25, true)] {
        let mut fleet = fleet_of(1);
        restart_with(&mut fleet, OWNER, Some(chip("owner")));
        let copy = fleet.copy(OWNER);
        fleet.set_chip(copy, Some(chip("pirate")));
        fleet.switch_on(copy);
        pass(&mut fleet, minutes * MINUTE + 2);
        if knows_code {
            fleet.type_code(copy);
            pass(&mut fleet, 3 * MINUTE);
        }
        replace(&mut fleet, "owner");
        let stage = format!("after {minutes} minutes, code: {knows_code}");
        within(&mut fleet, 3 * MINUTE, &stage, |fleet| plays(fleet, OWNER));
        for _ in 0..45 {
            pass(&mut fleet, MINUTE);
            within(&mut fleet, 0, &stage, |fleet| plays(fleet, OWNER) && !is_restricted(fleet, OWNER));
        }
        assert_eq!(device(&fleet, OWNER, |device| device.legitimacy()), Legitimacy::Legitimate, "{stage}");
        assert!(!fleet.is_served(copy) && !fleet.screen(OWNER).unwrap().ask_code, "{stage}");
    }
}
