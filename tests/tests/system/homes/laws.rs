//! Attacks on the four laws of docs/fraud/clones.md.

use super::household::Customer::{WithCode, WithoutCode};
use super::household::{ABROAD, HOME, HOUR, Household, MINUTE, OWNER};
use super::rulings::{REFUSED_WITHIN, with_refused_copy};
use ops_simulation::Rules;

#[test]
fn a_copy_that_resets_and_restarts_takes_nothing_from_a_home() {
    let (mut home, copy) = with_refused_copy();
    home.forget_counts();
    for round in 0..24 {
        match round % 3 {
            0 => home.reset(copy),
            _ => home.switch_on(copy, ABROAD + round),
        }
        home.pass(5 * MINUTE);
    }
    home.assert_owner_noticed_nothing();
    let served = home.players[copy].served_seconds;
    assert!(served < 12 * MINUTE, "the copy played for {served} s in two hours\n{}", home.history());
}

#[test]
fn an_owner_resets_at_once_although_a_copy_has_just_done_so() {
    let (mut home, copy) = with_refused_copy();
    home.reset(copy);
    home.pass(5 * MINUTE);
    home.reset(OWNER);
    home.until_served(OWNER, true, MINUTE);
    home.watch(20 * MINUTE, &[OWNER], &[]);
    assert_eq!((home.players[OWNER].prompted_seconds, home.players[copy].is_served), (0, false));
}

#[test]
fn an_owner_resets_twice_during_a_dispute() {
    let (mut home, copy) = with_refused_copy();
    home.reset(copy);
    home.pass(5 * MINUTE);
    for _ in 0..2 {
        home.reset(OWNER);
        home.until_served(OWNER, true, MINUTE);
        home.watch(MINUTE, &[OWNER], &[]);
    }
    assert_eq!(home.players[OWNER].prompted_seconds, 0);
}

#[test]
fn a_second_copy_of_the_recognized_owner_does_not_take_its_place() {
    let (mut home, first) = with_refused_copy();
    let second = home.start_copy(ABROAD + 20);
    home.until_served(second, false, REFUSED_WITHIN + MINUTE);
    home.watch(10 * MINUTE, &[OWNER], &[first, second]);
    home.assert_owner_noticed_nothing();
}

#[test]
fn a_copy_that_passes_for_a_moved_owner_protects_no_other_once_the_owner_returns() {
    let (mut home, first) = with_refused_copy();
    home.switch_off(OWNER);
    let second = home.start_copy(ABROAD);
    home.pass(HOUR);
    home.switch_on(first, ABROAD);
    home.pass(5 * MINUTE);
    home.switch_on(OWNER, HOME);
    home.until_served(OWNER, true, 2 * MINUTE);
    home.pass(REFUSED_WITHIN + MINUTE);
    home.watch(10 * MINUTE, &[OWNER], &[first]);
    assert!(home.asks_a_person(), "{}", home.history());

    home.approve();
    home.until_served(second, false, 7 * MINUTE);
    home.watch(5 * MINUTE, &[OWNER], &[first, second]);
    assert_eq!(home.players[OWNER].prompted_seconds, 0);
}

#[test]
fn a_recognized_owner_gets_a_session_although_copies_hold_all_slots() {
    let mut home = Household::settled(WithCode);
    let copies = [ABROAD, ABROAD + 20].map(|network| home.start_copy(network));
    home.pass(10 * MINUTE);
    home.switch_off(OWNER);
    home.standby(HOUR);
    // After a restart, each copy plays until it is located again.
    home.switch_on(copies[0], ABROAD);
    home.switch_on(copies[1], ABROAD + 20);
    home.watch(4, &copies, &[]);
    home.switch_on(OWNER, HOME);
    home.watch(5 * MINUTE, &[OWNER], &[]);
}

#[test]
fn an_owner_at_home_keeps_its_older_token_while_a_copy_sends_the_heartbeats() {
    let mut home = Household::settled(WithCode);
    let [online, offline] = [(); 2].map(|()| home.copy());
    // The owner's agent cannot get a session, as when copies have used up the re-keys.
    home.switch_off(OWNER);
    home.players[OWNER].is_modified = true;
    home.switch_on(online, ABROAD);
    home.standby(10 * HOUR);
    home.pass(2 * MINUTE);
    (home.players[offline].network, home.players[offline].is_playing) = (ABROAD + 20, true);
    home.pass(MINUTE);
    home.players[OWNER].is_playing = true;
    home.until_served(OWNER, true, MINUTE);
    home.watch(25 * MINUTE, &[OWNER], &[]);
}

#[test]
fn a_dozen_copies_with_the_code_take_nothing_from_a_home() {
    let mut home = Household::settled(WithCode);
    let copies = Vec::from_iter((0..12).map(|_| home.copy()));
    home.switch_on(OWNER, HOME);
    copies.iter().zip(ABROAD..).for_each(|(copy, network)| home.switch_on(*copy, network));
    for _ in 0..20 {
        home.pass(MINUTE);
        for &copy in &copies {
            if home.fleet.asks_for_code(copy) {
                home.fleet.type_code(copy);
            }
        }
    }
    home.assert_owner_lost_nothing();

    home.live(1);
    home.pass(5 * MINUTE);
    home.assert_owner_lost_nothing();
}

#[test]
fn in_a_dispute_a_shared_token_takes_nothing_from_a_home_under_a_policy_that_does_not_confine() {
    let steps = "  { confine = \"7d\" },\n  { challenge = [\"code\"], within = \"15m\" },\n";
    let policies = Some(projector::policy::SHIPPED.replace(steps, ""));
    let rules = Rules { policies, ..Rules::shipped_for(projector::SNAPSHOT_VERSION) };
    for (mut home, is_disputed) in [(Household::settled(WithCode), false), (with_refused_copy().0, true)] {
        home.fleet.adopt(&rules);
        for _ in 0..60 {
            (ABROAD..ABROAD + 120).step_by(10).for_each(|network| home.lend_token(OWNER, network));
            home.pass(10);
        }
        assert_eq!(home.players[OWNER].refused_seconds == 0, is_disputed, "{}", home.history());
    }
}

#[test]
fn a_code_on_a_second_copy_of_the_recognized_owner_was_not_entered_at_home() {
    let (mut home, _) = with_refused_copy();
    let second = home.start_copy(ABROAD + 20);
    home.fleet.type_code(second);
    home.watch(6 * MINUTE, &[OWNER], &[]);
    home.assert_owner_noticed_nothing();
}

#[test]
fn the_owner_plays_through_a_restore_and_an_outage_of_its_connection() {
    let (mut home, copy) = with_refused_copy();
    let backup = home.fleet.back_up();
    home.switch_on(OWNER, HOME);
    home.pass(5 * MINUTE);
    home.restore(&backup);
    home.pass(30 * MINUTE);
    home.fleet.disconnect(OWNER);
    home.reset(copy);
    home.pass(30 * MINUTE);
    home.log_in(OWNER, HOME);
    home.pass(10 * MINUTE);
    home.watch(5 * MINUTE, &[OWNER], &[copy]);
    home.assert_owner_noticed_nothing();
}

#[test]
fn a_reset_copy_that_a_restore_has_admitted_is_refused_again() {
    let (mut home, copy) = with_refused_copy();
    for _ in 0..2 {
        home.reset(copy);
        home.pass(4 * MINUTE);
    }
    let backup = home.fleet.back_up();
    home.restore(&backup);
    home.pass(16 * MINUTE);
    home.watch(10 * MINUTE, &[OWNER], &[copy]);
    home.assert_owner_lost_nothing();
}

#[test]
fn an_owner_returns_to_two_copies_that_are_restricted_for_a_missing_code() {
    let mut home = Household::settled(WithCode);
    home.switch_off(OWNER);
    let copies = [home.start_copy(ABROAD), home.start_copy(ABROAD + 20)];
    home.pass(30 * MINUTE);
    home.live(1);
    home.watch(2 * MINUTE, &[], &copies);
    home.switch_on(OWNER, HOME);
    home.until_served(OWNER, true, MINUTE);
    home.pass(REFUSED_WITHIN);
    home.watch(20 * MINUTE, &[OWNER], &copies);
}

#[test]
fn an_owner_returns_to_two_copies_that_hold_all_sessions() {
    let mut home = Household::settled(WithoutCode);
    home.switch_off(OWNER);
    home.pass(11 * MINUTE);
    let copies = [home.start_copy(ABROAD), home.start_copy(ABROAD + 20)];
    home.pass(30 * MINUTE);
    home.switch_on(OWNER, HOME);
    home.until_served(OWNER, true, 2 * MINUTE);
    home.pass(2 * MINUTE);
    home.watch(20 * MINUTE, &[OWNER], &copies);
}

#[test]
fn a_copy_cannot_displace_a_home_while_its_owner_is_away() {
    let mut home = Household::settled(WithCode);
    home.switch_off(OWNER);
    let copy = home.copy();
    for network in 0..8 {
        home.switch_on(copy, ABROAD + 10 * network);
        home.pass(3 * MINUTE);
        home.live(3);
    }
    home.switch_on(copy, 250);
    home.switch_on(OWNER, HOME);
    home.until_served(OWNER, true, MINUTE);
    home.forget_counts();
    home.pass(30 * MINUTE);
    home.live(2);
    home.assert_owner_lost_nothing();
    assert!(home.terminals().iter().any(|it| it.at_home == Some(true)), "{}", home.history());
}

#[test]
fn a_copy_creates_no_home_in_a_dispute_or_by_daily_visits() {
    for visit in [0, 45, 5 * MINUTE] {
        let mut home = Household::settled(WithoutCode);
        let copy = home.copy();
        for _ in 0..4 {
            home.switch_on(copy, ABROAD);
            home.pass(visit);
            home.switch_off(copy);
            home.pass(3 * MINUTE);
            home.standby(25 * HOUR);
            home.pass(2 * MINUTE);
        }
        let copy = home.start_copy(ABROAD);
        home.until_served(copy, false, REFUSED_WITHIN + MINUTE);
        home.assert_owner_noticed_nothing();
    }
}

#[test]
fn a_copy_borrows_neither_the_owners_login_nor_its_sessions() {
    let mut home = Household::settled(WithCode);
    let copy = home.start_copy(ABROAD);
    home.log_in(OWNER, HOME);
    // The owner's player keeps the token that both terminals have.
    home.players[OWNER].keeps_token = true;
    home.players[OWNER].is_modified = true;
    home.pass(20 * MINUTE);
    let mut locations = Vec::from_iter(home.terminals().iter().map(|it| it.at_home));
    locations.sort();
    assert_eq!(locations, [None, Some(false)], "{}", home.history());
    assert!(home.players[copy].is_served);
    home.assert_owner_lost_nothing();
}

#[test]
fn a_copy_that_continues_the_owners_session_is_not_at_home() {
    for delay in [0, 14, 28, 42] {
        let mut home = Household::settled(WithCode);
        home.pass(delay);
        let copy = home.copy();
        home.share_session(copy);
        home.switch_on(copy, ABROAD);
        for _ in 0..REFUSED_WITHIN {
            // Before each report, the latest request is the owner's.
            home.lend_token(OWNER, HOME);
            home.pass(1);
            let epoch = home.fleet.epoch(copy);
            assert!(
                home.terminals().iter().all(|it| Some(it.epoch) != epoch || it.at_home != Some(true)),
                "{}",
                home.history()
            );
        }
        home.restrict();
        home.watch(10 * MINUTE, &[OWNER], &[copy]);
        home.assert_owner_noticed_nothing();
    }
}

#[test]
fn an_idle_owner_is_not_taken_to_be_away() {
    let mut home = Household::settled(WithCode);
    home.players[OWNER].is_playing = false;
    home.pass(11 * MINUTE);
    let neighbor = home.start_copy(HOME);
    let installer = home.start_copy(ABROAD);
    home.pass(10 * MINUTE);
    home.fleet.type_code(installer);
    home.pass(20 * MINUTE);
    home.live(2);
    home.switch_off(neighbor);
    home.pass(MINUTE);
    home.players[OWNER].is_playing = true;
    home.watch(10 * MINUTE, &[OWNER], &[]);
}

#[test]
fn moves_resets_and_restores_without_a_copy_cause_no_prompt() {
    for customer in [WithCode, WithoutCode] {
        let mut home = Household::settled(customer);
        let backup = home.fleet.back_up();
        home.switch_on(OWNER, 50);
        home.live(3);
        home.restore(&backup);
        home.pass(15 * MINUTE);
        for network in [60, 70, 80, 90, HOME] {
            home.log_in(OWNER, network);
            home.live(1);
            home.reset(OWNER);
            home.pass(2 * MINUTE);
        }
        home.assert_owner_noticed_nothing();
        assert!(home.cases().is_empty());
    }
}

#[test]
fn support_is_told_about_the_restriction_of_an_owner_who_was_reset_elsewhere() {
    let (mut home, copy) = with_refused_copy();
    home.switch_off(copy);
    home.switch_off(OWNER);
    home.players[OWNER].network = 50;
    home.reset(OWNER);
    home.pass(10 * MINUTE);
    let explanation = home.device(|device| device.explain());
    assert!(
        explanation
            .holders
            .iter()
            .any(|it| it.has_lost_service() && Some(it.epoch) == home.fleet.epoch(OWNER))
    );
    assert!(
        explanation.next_step.as_ref().is_some_and(|step| step.contains("activation code")),
        "{explanation:?}"
    );
}
