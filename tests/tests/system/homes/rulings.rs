//! What each kind of evidence decides.

use super::household::Customer::{WithCode, WithoutCode};
use super::household::{ABROAD, HOME, HOUR, Household, MINUTE, OWNER, address};
use events::vocabulary::shared::Factor;
use events::vocabulary::{CustomerSet, LevelRaised};
use tests_lab::simulated::network_digest;

/// Two heartbeats prove the clone, a report locates both, and a further heartbeat delivers the owner's new token.
pub const REFUSED_WITHIN: u64 = 4 * MINUTE;

/// A settled household in which a copy abroad has just been refused.
pub fn with_refused_copy() -> (Household, usize) {
    let mut home = Household::settled(WithCode);
    let copy = home.start_copy(ABROAD);
    home.until_served(copy, false, REFUSED_WITHIN);
    (home, copy)
}

#[test]
fn a_copy_that_leaves_again_costs_its_owner_nothing() {
    for customer in [WithCode, WithoutCode] {
        let mut home = Household::settled(customer);
        for seconds in [25, 100, 130, 160] {
            let copy = home.start_copy(ABROAD);
            home.pass(seconds);
            home.switch_off(copy);
            home.pass(20 * MINUTE);
            home.live(2);
        }
        home.assert_owner_noticed_nothing();
    }
}

#[test]
fn a_copy_that_stays_is_refused_with_nobody_at_the_console() {
    for customer in [WithCode, WithoutCode] {
        let mut home = Household::settled(customer);
        let copy = home.start_copy(ABROAD);
        home.until_served(copy, false, REFUSED_WITHIN);
        home.watch(20 * MINUTE, &[OWNER], &[copy]);
        home.assert_owner_noticed_nothing();
        assert!(!home.asks_a_person());
        assert!(home.device(|device| device.authorization().disputed));

        let screen = home.fleet.screen(copy).unwrap();
        assert_eq!(
            (screen.play, screen.ask_code, screen.case.is_some()),
            (false, customer == WithCode, true)
        );
        let terminals = Vec::from_iter(home.terminals().iter().map(|it| (it.at_home, it.network)));
        let digest = |network| Some(network_digest(&home.fleet, address(network)));
        assert_eq!(terminals, [(Some(true), digest(HOME)), (Some(false), digest(ABROAD))]);
    }
}

#[test]
fn the_owner_stays_the_owner_at_another_address() {
    let (mut home, copy) = with_refused_copy();
    home.switch_on(OWNER, 50);
    home.watch(10 * MINUTE, &[OWNER], &[copy]);
}

/// The owner gets a new address while it runs, or is switched on at another one.
const MOVES: [fn(&mut Household); 2] = [|home| home.log_in(OWNER, 50), |home| home.switch_on(OWNER, 50)];

#[test]
fn an_owner_that_has_moved_is_recognized_after_a_reset() {
    for relocate in MOVES {
        let (mut home, copy) = with_refused_copy();
        relocate(&mut home);
        home.pass(6 * MINUTE);
        home.reset(OWNER);
        home.until_served(OWNER, true, MINUTE);
        home.watch(20 * MINUTE, &[OWNER], &[copy]);
        assert_eq!(home.players[OWNER].prompted_seconds, 0);
        assert!(!home.asks_a_person());
    }
}

#[test]
fn an_owner_that_has_moved_wins_the_next_dispute_too() {
    for relocate in MOVES {
        let (mut home, copy) = with_refused_copy();
        home.standby(12 * HOUR);
        relocate(&mut home);
        home.pass(6 * MINUTE);
        home.standby(13 * HOUR);
        home.pass(10 * MINUTE);
        home.reset(copy);
        home.pass(10 * MINUTE);
        home.watch(20 * MINUTE, &[OWNER], &[copy]);
        home.assert_owner_noticed_nothing();
    }
}

#[test]
fn an_owner_that_was_reset_replaces_its_former_record() {
    let (mut home, _) = with_refused_copy();
    home.reset(OWNER);
    home.pass(4 * MINUTE);
    assert_eq!(Some(home.terminals()[0].epoch), home.fleet.epoch(OWNER), "{}", home.history());
}

#[test]
fn a_code_on_the_copy_lets_both_play_until_a_new_code_decides() {
    let (mut home, copy) = with_refused_copy();
    home.fleet.type_code(copy);
    home.until_served(copy, true, 2 * MINUTE);
    home.watch(5 * MINUTE, &[OWNER, copy], &[]);
    home.live(2);
    assert!(home.asks_a_person(), "{}", home.history());

    home.assert_owner_noticed_nothing();
    home.enter_new_code(OWNER);
    home.until_served(copy, false, MINUTE);
    home.watch(10 * MINUTE, &[OWNER], &[copy]);
}

#[test]
fn a_code_on_a_reset_copy_takes_nothing_from_a_home() {
    let mut home = Household::settled(WithCode);
    let copy = home.start_copy(ABROAD);
    home.reset(copy);
    home.fleet.type_code(copy);
    home.pass(20 * MINUTE);
    home.assert_owner_noticed_nothing();
}

#[test]
fn of_the_terminals_that_only_entered_the_code_the_latest_plays() {
    let (mut home, first) = with_refused_copy();
    let second = home.start_copy(ABROAD + 20);
    home.pass(10 * MINUTE);
    for (latest, other) in [(first, second), (second, first)] {
        home.fleet.type_code(latest);
        home.pass(REFUSED_WITHIN);
        home.watch(3 * MINUTE, &[OWNER, latest], &[other]);
    }
    home.assert_owner_noticed_nothing();
}

#[test]
fn an_approval_stops_the_terminal_that_only_entered_the_code() {
    let (mut home, copy) = with_refused_copy();
    home.fleet.type_code(copy);
    home.pass(5 * MINUTE);
    home.approve();
    home.until_served(copy, false, 7 * MINUTE);
    home.watch(5 * MINUTE, &[OWNER], &[copy]);
    home.assert_owner_noticed_nothing();
}

#[test]
fn a_refused_owner_plays_again_at_home_or_with_the_code_or_after_a_call() {
    let ways_back: [fn(&mut Household); 3] = [
        |home| {
            home.standby(HOUR);
            home.switch_on(OWNER, HOME);
        },
        |home| home.fleet.type_code(OWNER),
        |home| home.confirm_owner(OWNER),
    ];
    for way_back in ways_back {
        let mut home = Household::settled(WithCode);
        let neighbor = home.copy();
        home.switch_on(OWNER, ABROAD);
        home.switch_on(neighbor, HOME);
        home.until_served(OWNER, false, REFUSED_WITHIN);
        home.pass(2 * MINUTE);
        way_back(&mut home);
        home.until_served(OWNER, true, 2 * MINUTE);
        home.watch(10 * MINUTE, &[OWNER], &[]);
    }
}

#[test]
fn support_can_correct_a_confirmed_copy_after_the_owner_was_reset() {
    for network in [HOME, 50] {
        let mut home = Household::settled(WithoutCode);
        let copy = home.start_copy(ABROAD);
        home.until_served(copy, false, REFUSED_WITHIN);
        home.confirm_owner(copy);
        home.pass(5 * MINUTE);
        home.players[OWNER].network = network;
        home.reset(OWNER);
        home.pass(5 * MINUTE);
        assert_eq!(home.fleet.epoch(OWNER), None);
        assert!(home.device(|device| device.explain()).next_step.is_some());

        // The owner has no epoch, so this confirms the copy again. It must admit the owner without serving it.
        home.confirm_owner(OWNER);
        home.watch(10 * MINUTE, &[copy], &[OWNER]);
        assert!(home.fleet.epoch(OWNER).is_some(), "{}", home.history());
        assert!(home.terminals().iter().all(|it| !it.asked.contains(&Factor::Code)));
        home.confirm_owner(OWNER);
        home.pass(REFUSED_WITHIN);
        home.watch(10 * MINUTE, &[OWNER], &[copy]);
    }
}

#[test]
fn the_code_admits_an_owner_whom_an_operator_has_restricted_as_a_copy() {
    for network in [HOME, 50] {
        let (mut home, copy) = with_refused_copy();
        // Support takes the copy for the owner.
        home.confirm_owner(copy);
        home.pass(5 * MINUTE);
        home.restrict();
        home.switch_on(OWNER, network);
        home.pass(2 * MINUTE);
        home.watch(MINUTE, &[copy], &[OWNER]);
        home.fleet.type_code(OWNER);
        home.until_served(OWNER, true, 2 * MINUTE);
        home.watch(10 * MINUTE, &[OWNER], &[]);
    }
}

#[test]
fn an_operators_restriction_of_all_terminals_is_explained_as_needing_a_reinstatement() {
    let mut home = Household::settled(WithCode);
    home.start_copy(HOME);
    home.pass(10 * MINUTE);
    home.restrict();
    home.pass(2 * MINUTE);
    let actions = home.device(|device| device.explain()).actions;
    assert_eq!(serde_json::json!(actions), serde_json::json!([{ "action": "reinstate" }]));
}

#[test]
fn between_two_terminals_at_home_the_code_decides() {
    let mut home = Household::settled(WithCode);
    let neighbor = home.start_copy(HOME);
    home.watch(20 * MINUTE, &[OWNER, neighbor], &[]);
    home.live(3);
    assert!(home.asks_a_person() && home.fleet.asks_for_code(OWNER), "{}", home.history());
    home.watch(2 * MINUTE, &[OWNER, neighbor], &[]);

    home.fleet.type_code(OWNER);
    home.until_served(neighbor, false, MINUTE);
    home.watch(10 * MINUTE, &[OWNER], &[neighbor]);
    home.assert_owner_lost_nothing();
}

#[test]
fn without_a_home_both_play_for_two_days_and_then_only_one_at_a_time() {
    let mut home = Household::new(WithCode, projector::SNAPSHOT_VERSION);
    let copy = home.start_copy(ABROAD);
    home.watch(40 * MINUTE, &[OWNER, copy], &[]);
    assert!(home.asks_a_person() && home.fleet.asks_for_code(OWNER), "{}", home.history());

    home.live(1);
    home.watch(20 * MINUTE, &[], &[OWNER, copy]);
    home.switch_off(copy);
    home.until_served(OWNER, true, 22 * MINUTE);
    home.watch(10 * MINUTE, &[OWNER], &[]);
    assert!(!home.fleet.asks_for_code(OWNER));
}

#[test]
fn without_a_home_and_a_code_only_a_person_decides() {
    let mut home = Household::new(WithoutCode, projector::SNAPSHOT_VERSION);
    let copy = home.start_copy(ABROAD);
    home.pass(20 * MINUTE);
    home.live(4);
    assert!(home.asks_a_person() && home.players[copy].is_served);
    home.assert_owner_noticed_nothing();
}

#[test]
fn a_home_of_a_device_that_roams_protects_but_does_not_decide() {
    let mut home = Household::settled(WithCode);
    for network in [20, 40, 60, 80] {
        home.switch_on(OWNER, network);
        home.pass(3 * MINUTE);
        home.standby(12 * HOUR);
    }
    home.switch_on(OWNER, HOME);
    home.live(1);
    let copy = home.start_copy(ABROAD);
    home.watch(30 * MINUTE, &[OWNER, copy], &[]);
    home.live(1);
    home.watch(5 * MINUTE, &[OWNER], &[copy]);
}

#[test]
fn the_homes_of_a_former_customer_do_not_count() {
    let mut home = Household::settled(WithoutCode);
    let reseller = home.copy();
    let license = home.device(|device| device.license().unwrap());
    home.fleet.commit(&[CustomerSet { license, customer: "K-2".into(), by: "shop".into() }.into()]);
    home.switch_on(OWNER, 50);
    home.switch_on(reseller, HOME);
    home.watch(30 * MINUTE, &[OWNER], &[]);
}

#[test]
fn homes_count_from_the_day_of_an_upgrade() {
    let mut home = Household::new(WithCode, 14);
    home.live(8);
    home.fleet.commit(&[LevelRaised { level: 15 }.into()]);
    home.pass(MINUTE);
    let copy = home.start_copy(ABROAD);
    home.until_served(copy, false, REFUSED_WITHIN);
    home.pass(20 * MINUTE);
    home.assert_owner_noticed_nothing();
}

#[test]
fn an_upgrade_frees_an_owner_that_was_restricted_without_evidence() {
    let mut home = Household::new(WithCode, 14);
    home.start_copy(ABROAD);
    home.pass(40 * MINUTE);
    home.watch(MINUTE, &[], &[OWNER]);
    home.fleet.commit(&[LevelRaised { level: 15 }.into()]);
    home.until_served(OWNER, true, 6 * MINUTE);
    home.watch(40 * MINUTE, &[OWNER], &[]);
    assert!(home.asks_a_person(), "{}", home.history());
}
