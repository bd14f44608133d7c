//! Subscribers who were never given an activation code.

use super::*;
use events::ids::{Epoch, LicenseId};
use events::time::Timestamp;
use events::vocabulary::OperationOrdered;
use events::vocabulary::billing::End;
use events::vocabulary::operation::Cause;
use events::vocabulary::shared::OperationKind;
use events::vocabulary::{BreakerTripped, FlagCleared, LicenseCreated, OwnerConfirmed, PlanDefined};
use projector::CaseStatus;

fn text() -> String {
    "a test".to_owned()
}

fn subscriber() -> DrivenFleet {
    let mut fleet = DrivenFleet::new(&["eu"]);
    fleet.adopt(&rules());
    let plan = PlanDefined {
        name: "tv".into(),
        entitlements: vec!["tv".into()],
        lease_seconds: 259_200,
        by: text(),
        reason: text(),
    };
    let license = LicenseCreated {
        license: LicenseId::from_bytes([8; 16]),
        reference: "sub-1".into(),
        customer: "K-1".into(),
        plan: "tv".into(),
        reseller: "direct".into(),
        device: Some(fleet.device(OWNER)),
        paid_until: Some(End::At(fleet.now().plus_millis(300 * 86_400_000))),
        by: text(),
        reason: text(),
    };
    fleet.commit(&[plan.into(), license.into()]);
    fleet.switch_on(OWNER);
    pass(&mut fleet, 3 * MINUTE);
    fleet
}

/// Checks every 20 seconds that the owner plays, and that none of these copies does.
#[track_caller]
fn watch(fleet: &mut DrivenFleet, minutes: u64, stopped: &[usize]) {
    for step in 0..minutes * 3 {
        assert!(plays(fleet, OWNER), "after {} s: {:#?}", 20 * step, explained(fleet, OWNER));
        assert!(
            !stopped.iter().any(|copy| fleet.is_served(*copy)),
            "after {} s: {:#?}",
            20 * step,
            explained(fleet, OWNER)
        );
        pass(fleet, 20);
    }
}

/// The owner's box is imaged and rebooted, and then the copy starts.
fn imaged(reboots: usize) -> (DrivenFleet, usize) {
    let mut fleet = subscriber();
    let copy = fleet.copy(OWNER);
    for _ in 0..reboots {
        restart(&mut fleet, OWNER);
        pass(&mut fleet, 2 * MINUTE);
    }
    fleet.switch_on(copy);
    watch(&mut fleet, 30, &[]);
    (fleet, copy)
}

fn confirm(fleet: &mut DrivenFleet, epoch: Option<Epoch>) {
    let patience = if plays(fleet, OWNER) { 0 } else { 3 * MINUTE };
    fleet.commit(&[OwnerConfirmed { device: fleet.device(OWNER), epoch, by: text(), reason: text() }.into()]);
    within(fleet, patience, "the owner's service", |fleet| plays(fleet, OWNER));
    watch(fleet, 1, &[]);
    pass(fleet, 10);
}

/// Support asks the caller to restart the box, and confirms the terminal with the newest epoch.
fn confirm_caller(fleet: &mut DrivenFleet) {
    fleet.cut_power(OWNER);
    pass(fleet, 2 * MINUTE);
    fleet.switch_on(OWNER);
    pass(fleet, 10);
    let epoch = explained(fleet, OWNER).holders.iter().map(|holder| holder.epoch).max();
    confirm(fleet, epoch);
}

fn reset(fleet: &mut DrivenFleet, terminal: usize) {
    fleet.reset(terminal);
    fleet.switch_on(terminal);
}

#[test]
fn the_owner_of_an_imaged_box_keeps_playing_and_the_case_asks_for_a_decision() {
    for reboots in 0..3 {
        let (mut fleet, _) = imaged(reboots);
        assert_eq!(Vec::from_iter(cases(&fleet).iter().map(|case| case.standing)), [CaseStatus::Asks]);
        watch(&mut fleet, 60, &[]);
    }
}

#[test]
fn a_confirmation_outlasts_the_restriction_and_any_reset_of_the_copy() {
    for is_reset in [false, true] {
        let (mut fleet, copy) = imaged(1);
        confirm_caller(&mut fleet);
        for _ in 0..6 {
            if is_reset {
                reset(&mut fleet, copy)
            } else {
                restart(&mut fleet, copy)
            }
            watch(&mut fleet, 20, &[copy]);
            restart(&mut fleet, OWNER);
        }
        assert!(!device(&fleet, OWNER, |device| device.is_disputed()));
    }
}

#[test]
fn a_confirmation_lasts_if_the_copy_was_never_restricted() {
    let (mut fleet, copy) = imaged(1);
    fleet.commit(&[BreakerTripped { by: text(), reason: text() }.into()]);
    confirm_caller(&mut fleet);
    let flag = cases(&fleet)[0].flag;
    fleet.commit(&[FlagCleared { flag, by: text(), reason: text() }.into()]);
    watch(&mut fleet, 60, &[copy]);
}

#[test]
fn a_confirmation_stops_a_copy_that_has_never_connected_and_is_safe_to_repeat() {
    let mut fleet = subscriber();
    let copy = fleet.copy(OWNER);
    for _ in 0..2 {
        confirm(&mut fleet, None);
        watch(&mut fleet, 2, &[copy]);
        restart(&mut fleet, copy);
        watch(&mut fleet, 60, &[copy]);
    }
}

#[test]
fn support_admits_a_confirmed_owner_who_resets_the_box() {
    // During the copy's restriction, and after it.
    for (minutes, is_copy_on) in [(2, true), (60, false), (60, true)] {
        let (mut fleet, copy) = imaged(1);
        confirm_caller(&mut fleet);
        watch(&mut fleet, minutes, &[copy]);
        if !is_copy_on {
            fleet.cut_power(copy);
        }
        reset(&mut fleet, OWNER);
        pass(&mut fleet, 5 * MINUTE);
        assert!(!plays(&fleet, OWNER) && explained(&fleet, OWNER).next_step.is_some());
        confirm(&mut fleet, None);
        watch(&mut fleet, 20, &[]);
        // A copy that was waiting looks like the reset box, so support decides again.
        if fleet.is_served(copy) {
            assert_eq!(cases(&fleet).last().unwrap().standing, CaseStatus::Asks);
            confirm_caller(&mut fleet);
        }
        reset(&mut fleet, copy);
        watch(&mut fleet, 60, &[copy]);
    }
}

#[test]
fn a_reset_copy_does_not_displace_an_owner_who_was_just_admitted() {
    // A copy that follows closely could be the customer's box, so both play.
    for (minutes, is_stopped) in [(0, false), (2, true)] {
        let (mut fleet, copy) = imaged(1);
        confirm_caller(&mut fleet);
        reset(&mut fleet, OWNER);
        pass(&mut fleet, 2 * MINUTE);
        confirm(&mut fleet, None);
        watch(&mut fleet, minutes, &[copy]);
        reset(&mut fleet, copy);
        watch(&mut fleet, 10, is_stopped.then_some(copy).as_slice());
    }
}

#[test]
fn support_finds_the_owner_beside_a_copy_in_a_crash_loop() {
    for seconds in [2, 5, 7, 10, 15, 20] {
        let mut fleet = subscriber();
        let copy = fleet.copy(OWNER);
        fleet.switch_on(copy);
        for _ in 0..10 * MINUTE / seconds {
            pass(&mut fleet, seconds);
            restart(&mut fleet, copy);
            assert!(plays(&fleet, OWNER));
        }
        fleet.cut_power(copy);
        confirm_caller(&mut fleet);
        fleet.switch_on(copy);
        watch(&mut fleet, 3, &[copy]);
    }
}

#[test]
fn confirming_the_owners_epoch_never_favors_a_copy_that_has_taken_over_the_session() {
    for seconds in (10..200).step_by(15) {
        let mut fleet = subscriber();
        let copies = [(); 2].map(|()| fleet.copy(OWNER));
        for copy in copies {
            fleet.switch_on(copy);
            pass(&mut fleet, 5);
        }
        pass(&mut fleet, seconds);
        for _ in 0..5 {
            if !explained(&fleet, OWNER).owner_confirmed {
                let epoch = fleet.epoch(OWNER);
                fleet.commit(&[OwnerConfirmed {
                    device: fleet.device(OWNER),
                    epoch,
                    by: text(),
                    reason: text(),
                }
                .into()]);
            }
            pass(&mut fleet, 2 * MINUTE);
            assert!(plays(&fleet, OWNER), "confirmed after {seconds} s: {:#?}", explained(&fleet, OWNER));
        }
        watch(&mut fleet, 1, &copies);
    }
}

#[test]
fn a_reinstatement_restores_the_owner_after_support_has_confirmed_the_copy() {
    // The owner is restricted at first, and has no session once the flag is closed.
    for is_flag_closed in [false, true] {
        let (mut fleet, copy) = imaged(1);
        let device = fleet.device(OWNER);
        fleet.commit(&[
            OwnerConfirmed { device, epoch: fleet.epoch(copy), by: text(), reason: text() }.into()
        ]);
        pass(&mut fleet, 2 * MINUTE);
        if is_flag_closed {
            fleet.commit(&[FlagCleared { flag: cases(&fleet)[0].flag, by: text(), reason: text() }.into()]);
        }
        pass(&mut fleet, 3 * MINUTE);
        assert!(!plays(&fleet, OWNER));
        let cause = Cause::Operator { name: text(), reason: text() };
        fleet.commit(&[OperationOrdered {
            kind: OperationKind::Reinstate,
            device,
            cause,
            expires: Timestamp::ZERO,
        }
        .into()]);
        within(&mut fleet, 2 * MINUTE, "the owner's service", |fleet| plays(fleet, OWNER));
        watch(&mut fleet, 5, &[]);
        confirm_caller(&mut fleet);
        watch(&mut fleet, 5, &[copy]);
    }
}

#[test]
fn a_copy_that_returns_first_after_a_restore_does_not_lock_out_the_owner() {
    for (is_confirmed, minutes_off) in [(true, 3), (true, 20), (false, 3)] {
        let (mut fleet, copy) = imaged(1);
        if is_confirmed {
            confirm_caller(&mut fleet);
        }
        restore_around(&mut fleet, &[OWNER, copy], |_| {});
        let lost_epoch = fleet.epoch(OWNER);
        fleet.cut_power(OWNER);
        pass(&mut fleet, minutes_off * MINUTE);
        fleet.switch_on(OWNER);
        within(&mut fleet, 3 * MINUTE, "a new session", |fleet| fleet.epoch(OWNER) > lost_epoch);
        assert!(!explained(&fleet, OWNER).owner_confirmed);
        watch(&mut fleet, 15, &[]);
        confirm_caller(&mut fleet);
        watch(&mut fleet, 3, &[copy]);
    }
}
