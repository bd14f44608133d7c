//! Devices without a hardware key.

use super::*;
use events::vocabulary::{BreakerReset, FlagCleared, LicenseResumed, LicenseSuspended, SubjectAllowed};

fn running_copies(fleet: &mut DrivenFleet, of: usize, count: usize) -> Vec<usize> {
    let copies: Vec<_> = (0..count).map(|_| fleet.copy(of)).collect();
    for copy in &copies {
        fleet.switch_on(*copy);
        pass(fleet, 3);
    }
    copies
}

/// The terminals ask for the code, and are in use again a day later.
fn ignore_the_prompt(fleet: &mut DrivenFleet) {
    within(fleet, 10 * MINUTE, "the question for the code", |fleet| fleet.screen(OWNER).unwrap().ask_code);
    pass(fleet, 2 * MINUTE);
    fleet.sleep(24 * 60 * MINUTE);
}

/// The owner and one full copy, both restricted.
fn restricted_pair() -> (DrivenFleet, usize) {
    let mut fleet = fleet_of(1);
    let copy = running_copies(&mut fleet, OWNER, 1)[0];
    ignore_the_prompt(&mut fleet);
    within(&mut fleet, 30 * MINUTE, "the restriction", |fleet| {
        is_restricted(fleet, OWNER) && !fleet.screen(OWNER).unwrap().play
    });
    (fleet, copy)
}

#[test]
fn an_owner_who_enters_the_code_in_time_is_never_interrupted_by_a_full_clone() {
    for reboots in 0..2 {
        let mut fleet = fleet_of(1);
        // The second image is taken while the first copy is restricted.
        for image in 0..2 {
            let copy = fleet.copy(OWNER);
            (0..reboots).for_each(|_| restart(&mut fleet, OWNER));
            pass(&mut fleet, 2 * MINUTE);
            fleet.switch_on(copy);
            for second in 0..16 * MINUTE {
                if second == 13 * MINUTE {
                    assert!(fleet.screen(OWNER).unwrap().ask_code, "{:#?}", explained(&fleet, OWNER));
                    fleet.type_code(OWNER);
                }
                fleet.pass_second();
                let is_checked = second % 20 == 0 || second / 10 == 13 * MINUTE / 10;
                assert!(
                    !is_checked || plays(&fleet, OWNER),
                    "{reboots}, {image}, {second} s: {:#?}",
                    explained(&fleet, OWNER)
                );
            }
            assert!(!fleet.is_served(copy));
        }
    }
}

#[test]
fn copies_that_keep_restarting_do_not_extend_the_time_for_the_code() {
    let mut fleet = fleet_of(1);
    let copies = running_copies(&mut fleet, OWNER, 6);
    ignore_the_prompt(&mut fleet);
    for copy in copies.iter().cycle().take(16) {
        restart(&mut fleet, *copy);
        pass(&mut fleet, MINUTE);
    }
    assert!(!copies.iter().any(|copy| fleet.is_served(*copy)), "{:#?}", explained(&fleet, OWNER));
}

#[test]
fn a_copy_that_takes_turns_with_its_original_leads_to_a_case_and_is_stopped_by_the_code() {
    let mut fleet = fleet_of(1);
    let copy = fleet.copy(OWNER);
    let mut has_typed = false;
    for turn in 0..8 {
        let (on, off) = if turn % 2 == 0 { (copy, OWNER) } else { (OWNER, copy) };
        fleet.cut_power(off);
        fleet.switch_on(on);
        for _ in 0..20 {
            pass(&mut fleet, MINUTE);
            if on == OWNER && fleet.screen(OWNER).unwrap().ask_code {
                assert!(!has_typed, "the owner types the code once");
                fleet.type_code(OWNER);
                has_typed = true;
            }
        }
        assert!(
            !has_typed || plays(&fleet, on) == (on == OWNER),
            "turn {turn}: {:#?}",
            explained(&fleet, OWNER)
        );
    }
    assert!(has_typed && !cases(&fleet).is_empty(), "{:#?}", flags(&fleet));
}

#[test]
fn after_the_owner_has_typed_the_code_no_copy_is_served_however_many_there_are() {
    for count in [1, 8, 10, 20, 40, 200] {
        let mut fleet = fleet_of(1);
        let copies = running_copies(&mut fleet, OWNER, count);
        within(&mut fleet, 60 * MINUTE, "the clone flag and the question for the code", |fleet| {
            device(fleet, OWNER, |device| device.is_disputed()) && fleet.screen(OWNER).unwrap().ask_code
        });
        fleet.type_code(OWNER);
        within(&mut fleet, MINUTE, &format!("the owner's service beside {count} copies"), |fleet| {
            !fleet.screen(OWNER).unwrap().code_pending && plays(fleet, OWNER)
        });
        // Run past the end of the restriction, and past the cooldown between two re-keys.
        for minute in 0..100 {
            let served = Vec::from_iter(copies.iter().filter(|copy| fleet.is_served(**copy)));
            assert!(
                served.is_empty(),
                "{count} copies, minute {minute}: {served:?}\n{:#?}",
                explained(&fleet, OWNER)
            );
            assert!(plays(&fleet, OWNER), "{count} copies, minute {minute}: {:#?}", explained(&fleet, OWNER));
            if minute % 30 == 29 {
                copies.iter().for_each(|copy| restart(&mut fleet, *copy));
            }
            pass(&mut fleet, MINUTE);
        }
    }
}

#[test]
fn every_owner_is_served_within_a_minute_after_each_restriction_ends() {
    const OWNERS: usize = 22;
    // From level 15 on, no owner is restricted on the first day.
    let mut fleet = DrivenFleet::new(&["eu"; OWNERS]).anew(14);
    fleet.activate(&rules());
    (0..OWNERS).for_each(|owner| drop(running_copies(&mut fleet, owner, 1 + owner % 2)));
    // For each owner: restrictions that have ended, and the seconds without service since the last one.
    let (mut ended, mut was_restricted, mut waits) = ([0; OWNERS], [false; OWNERS], [None; OWNERS]);
    for step in 0..4 * 60 * MINUTE / 5 {
        pass(&mut fleet, 5);
        // This many restrictions exceed the circuit breaker's limit for this fleet.
        if step % 60 == 0 {
            fleet.commit(&[BreakerReset { by: "an operator".into(), reason: "a test".into() }.into()]);
        }
        for owner in 0..OWNERS {
            let is_restricted = is_restricted(&fleet, owner);
            if std::mem::replace(&mut was_restricted[owner], is_restricted) && !is_restricted {
                (ended[owner], waits[owner]) = (ended[owner] + 1, Some(0));
            }
            waits[owner] =
                waits[owner].filter(|_| !is_restricted && !plays(&fleet, owner)).map(|waited| waited + 5);
            assert!(
                waits[owner].is_none_or(|waited| waited <= MINUTE + 5),
                "owner {owner} after restriction {}: {:#?}\n{:#?}",
                ended[owner],
                fleet.screen(owner),
                explained(&fleet, owner)
            );
        }
        if ended.iter().all(|ended| *ended >= 2) && waits.iter().all(Option::is_none) {
            return;
        }
    }
    panic!("not every owner was restricted twice: {ended:?}");
}

#[test]
fn an_owner_whose_flag_is_cleared_is_served_again() {
    let (mut fleet, copy) = restricted_pair();
    fleet.cut_power(copy);
    let flag = flags(&fleet).into_iter().find(|flag| flag.cleared.is_none()).unwrap().id;
    fleet.commit(&[FlagCleared { flag, by: "an analyst".into(), reason: "a repair".into() }.into()]);
    within(&mut fleet, MINUTE + 5, "the service", |fleet| plays(fleet, OWNER));
    assert!(cases(&fleet).iter().all(|case| case.standing == projector::CaseStatus::Ended));
}

/// The flash of the owner as it was four days and several boots ago, on a terminal that is switched off like the owner's.
fn four_days_old(fleet: &mut DrivenFleet, owner: usize) -> usize {
    let old = fleet.copy(owner);
    for _ in 0..4 {
        fleet.cut_power(owner);
        fleet.skip_seconds(24 * 60 * MINUTE);
        fleet.switch_on(owner);
        pass(fleet, 2 * MINUTE);
    }
    fleet.cut_power(owner);
    old
}

#[test]
fn a_terminal_that_reverts_to_old_flash_is_served_within_a_minute() {
    let mut fleet = fleet_of(1);
    let old = four_days_old(&mut fleet, OWNER);
    fleet.switch_on(old);
    assert!(!fleet.screen(old).unwrap().play, "its token has expired");
    within(&mut fleet, MINUTE, "the service", |fleet| plays(fleet, old));
    assert!(flags(&fleet).iter().all(|flag| flag.kind != events::vocabulary::shared::FlagKind::Clone));
}

#[test]
fn old_flash_asks_for_the_code_if_only_the_code_opens_a_session() {
    let (mut fleet, copy) = restricted_pair();
    fleet.cut_power(copy);
    fleet.type_code(OWNER);
    pass(&mut fleet, 2 * MINUTE);
    let old = four_days_old(&mut fleet, OWNER);
    fleet.switch_on(old);
    within(&mut fleet, MINUTE, "the question for the code", |fleet| fleet.screen(old).unwrap().ask_code);
    fleet.type_code(old);
    within(&mut fleet, 10, "the service", |fleet| plays(fleet, old));
}

#[test]
fn every_fork_is_counted() {
    let mut fleet = fleet_of(1);
    restart(&mut fleet, OWNER);
    for _ in 0..5 {
        pass(&mut fleet, 2 * MINUTE);
        fleet.discard_writes(OWNER);
        fleet.switch_on(OWNER);
    }
    pass(&mut fleet, 5);
    let sentence = explained(&fleet, OWNER).sentence;
    assert!(sentence.contains("taken back 5 times"), "{sentence}");
}

#[test]
fn the_flag_on_kiosks_with_a_write_filter_suggests_an_exception_that_resolves_it() {
    let mut fleet = fleet_of(12);
    let open_flags = |fleet: &DrivenFleet| {
        let is_stable = |flag: &&Flag| flag.cleared.is_none() && !flag.reports_only();
        fleet.projector().read(|fold| Vec::from_iter(fold.flags().filter(is_stable).cloned()))
    };
    let reboot_all = |fleet: &mut DrivenFleet| {
        for _ in 0..3 {
            for kiosk in 0..12 {
                fleet.connect(kiosk, events::ids::AddressDigest::from_bytes([7; 8]));
                fleet.discard_writes(kiosk);
                fleet.switch_on(kiosk);
            }
            pass(fleet, 3 * MINUTE);
        }
    };
    (0..12).for_each(|kiosk| restart(&mut fleet, kiosk));
    reboot_all(&mut fleet);
    let [flag] = &open_flags(&fleet)[..] else { panic!("{:#?}", open_flags(&fleet)) };
    let (subject, says) = (flag.subject.to_string(), flag.says().unwrap());
    assert!(says.contains(&format!("exempt \"{subject}\"")), "{says}");

    let (by, reason) = (|| "an analyst".to_owned(), || "kiosks".to_owned());
    let until = fleet.now().plus_millis(365 * 86_400_000);
    fleet.commit(&[
        SubjectAllowed { subject, until, by: by(), reason: reason() }.into(),
        FlagCleared { flag: flag.id, by: by(), reason: reason() }.into(),
    ]);
    reboot_all(&mut fleet);
    assert_eq!(open_flags(&fleet), []);
    assert!((0..12).all(|kiosk| plays(&fleet, kiosk)));
}

#[test]
fn a_restore_that_loses_the_entered_code_gives_the_owner_time_to_enter_it_again() {
    // The backup is taken during the wait for the code, and after it.
    for minutes in [13, 20] {
        let mut fleet = fleet_of(1);
        let copy = running_copies(&mut fleet, OWNER, 1)[0];
        pass(&mut fleet, minutes * MINUTE);
        restore_around(&mut fleet, &[], |fleet| {
            fleet.type_code(OWNER);
            pass(fleet, 5 * MINUTE);
        });
        for minute in 0..14 {
            pass(&mut fleet, MINUTE);
            assert!(plays(&fleet, OWNER), "{minutes}, {minute}: {:#?}", explained(&fleet, OWNER));
        }
        assert!(fleet.screen(OWNER).unwrap().ask_code);
        fleet.type_code(OWNER);
        pass(&mut fleet, MINUTE);
        assert!(plays(&fleet, OWNER) && !fleet.is_served(copy));
    }
}

#[test]
fn an_owner_who_needs_the_code_after_a_restore_is_listed_and_plays_throughout() {
    let (mut fleet, _) = restricted_pair();
    fleet.type_code(OWNER);
    pass(&mut fleet, 2 * MINUTE);
    restore_around(&mut fleet, &[OWNER], |_| {});
    let is_listed = |fleet: &DrivenFleet| device(fleet, OWNER, |device| device.has_lost_activation());
    within(&mut fleet, 4 * MINUTE, "the lost activation", is_listed);
    fleet.type_code(OWNER);
    for _ in 0..10 {
        fleet.pass_second();
        assert!(plays(&fleet, OWNER));
    }
    assert!(!is_listed(&fleet));
}

#[test]
fn an_owner_keeps_its_decision_if_its_flash_loses_the_writes_that_follow_the_code() {
    for seconds in [1, 2, 3, 10, 70] {
        let mut fleet = fleet_of(1);
        let copy = running_copies(&mut fleet, OWNER, 1)[0];
        within(&mut fleet, 10 * MINUTE, "the prompt", |fleet| fleet.screen(OWNER).unwrap().ask_code);
        fleet.type_code(OWNER);
        pass(&mut fleet, seconds);
        restart(&mut fleet, OWNER);
        pass(&mut fleet, 70);
        fleet.discard_writes(OWNER);
        fleet.switch_on(OWNER);
        pass(&mut fleet, 5 * MINUTE);
        let asks_for_code = fleet.screen(OWNER).unwrap().ask_code;
        assert!(plays(&fleet, OWNER) && !asks_for_code, "{seconds} s: {:#?}", explained(&fleet, OWNER));
        assert!(!fleet.is_served(copy), "{seconds} s");
    }
}

#[test]
fn a_prompt_outlasts_an_outage_only_until_30_days_after_the_last_sign_of_a_copy() {
    for (days, is_asked) in [(29, true), (31, false)] {
        let mut fleet = fleet_of(1);
        let copy = running_copies(&mut fleet, OWNER, 1)[0];
        within(&mut fleet, 10 * MINUTE, "the prompt", |fleet| fleet.screen(OWNER).unwrap().ask_code);
        fleet.cut_power(copy);
        fleet.sleep(days * 24 * 60 * MINUTE);
        pass(&mut fleet, 3 * MINUTE);
        assert!(plays(&fleet, OWNER), "{days} days");
        assert_eq!(fleet.screen(OWNER).unwrap().ask_code, is_asked, "{:#?}", explained(&fleet, OWNER));

        fleet.switch_on(copy);
        within(&mut fleet, 10 * MINUTE, "a new prompt", |fleet| fleet.screen(OWNER).unwrap().ask_code);
    }
}

#[test]
fn every_terminal_of_an_undecided_dispute_plays_again_after_a_suspension() {
    // The order of their heartbeats decides which terminal holds the latest token.
    for (last, seconds) in [0, 1].into_iter().flat_map(|last| [0, 15, 30, 45].map(|seconds| (last, seconds)))
    {
        let mut fleet = fleet_of(1);
        let terminals = [OWNER, running_copies(&mut fleet, OWNER, 1)[0]];
        within(&mut fleet, 10 * MINUTE, "the prompt", |fleet| fleet.screen(OWNER).unwrap().ask_code);
        restart(&mut fleet, terminals[last]);
        pass(&mut fleet, 2 * MINUTE);
        let license = device(&fleet, OWNER, |device| device.license().unwrap());
        fleet.commit(&[LicenseSuspended { license, by: "shop".into(), reason: "unpaid".into() }.into()]);
        pass(&mut fleet, 2 * MINUTE + seconds);
        assert!(!terminals.iter().any(|it| plays(&fleet, *it)));
        fleet.commit(&[LicenseResumed { license, by: "shop".into(), reason: "paid".into() }.into()]);
        pass(&mut fleet, 2 * MINUTE);
        assert_eq!(terminals.map(|it| plays(&fleet, it)), [true; 2], "{last}, {seconds} s");
    }
}
