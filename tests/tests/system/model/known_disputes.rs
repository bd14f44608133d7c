//! The shrunk sequences of defects that concern disputes and hardware keys.

use super::action::Action::{self, *};
use super::action::Review;
use super::action::Step;
use super::action::Version::V2;
use super::client::Role::{Billing, Usual};
use super::known::assert_laws_kept;
use super::search::Search;

#[test]
fn lost_writes_do_not_undo_a_code_entry() {
    let sequences: &[&[Action]] = &[
        &[SubscribeLater(365), VoidOrder, Forge, StartCopy, Watch, Buy(0), LoseWrites],
        &[Buy(0), Forge, StartCopy, Watch, Reissue, LoseWrites],
        &[Buy(2), Watch, StartCopy, Wait(4), Buy(0), LoseWrites],
        &[Buy(0), Forge, StartCopy, Watch, Reissue, LoseWrites, Watch, LoseWrites],
        &[Buy(0), Forge, StartCopy, Watch, Reissue, CutPower { after_steps: 3 }, LoseWrites],
        &[Buy(0), Forge, StartCopy, Watch, BackUp, Reissue, LoseWrites, Restore],
    ];
    assert_laws_kept(sequences);
}

#[test]
fn a_prompt_for_the_code_ends_with_its_dispute() {
    let stops: [&[Action]; 4] =
        [&[SuspendMany(3, Review::Reject)], &[Pause(V2, 60)], &[Cancel(V2, 0)], &[Hold("unpaid")]];
    let dispute = [StartCopy, Settle, StopCopies, Wait(35)];
    assert_laws_kept(stops.map(|stop| [&[Buy(0)], stop, &dispute].concat()));
}

#[test]
fn a_key_replacement_is_repeated_after_a_restore() {
    let sequences: &[&[Action]] = &[
        &[Buy(0), Bind, BackUp, Bind, Restore],
        &[Buy(0), Bind, BackUp, TypeCard, Bind, Bind, Restore],
        &[Buy(0), Bind, BackUp, Unbind, Bind, Restore],
        &[Buy(0), Bind, BackUp, Bind, Unbind, Restore],
        &[Buy(0), BackUp, Bind, Bind, Restore],
    ];
    assert_laws_kept(sequences);
}

#[test]
fn support_admits_an_owner_who_resets_twice() {
    let clone = CloneTerminal { owner_reboots: true, review: Review::Keep };
    assert_laws_kept([[Subscribe(30), clone, Reset, Watch, Reset]]);
}

#[test]
fn a_copys_reset_does_not_delay_an_owner_who_has_no_home_yet() {
    let clone = CloneTerminal { owner_reboots: true, review: Review::Reject };
    assert_laws_kept([[Buy(0), clone, Flood { zombies: 2, is_long: true }, ResetCopies, Reset]]);
}

#[test]
fn a_token_from_a_jump_of_one_day_does_not_outlast_its_license() {
    assert_laws_kept([[Buy(365), StartCopy, Watch, Watch, NodeClocks(1), Detach]]);
}

#[test]
fn a_token_from_a_lost_period_does_not_outlast_a_refund() {
    assert_laws_kept([[Buy(365), StartCopy, Wait(2), NodeClocks(1), Refund(2)]]);
}

#[test]
fn an_operators_restriction_stops_somebody() {
    assert_laws_kept([[Buy(365), Wait(4), Watch, StartCopy, Settle, Resume, Watch, Restrict(0)]]);
}

#[test]
fn a_copys_login_before_the_upgrade_becomes_no_home() {
    let clone = CloneTerminal { owner_reboots: false, review: Review::Revert };
    assert_laws_kept([[StartAtLevel(14), Buy(0), clone, RaiseLevel, Wait(410), ShareToken]]);
}

#[test]
fn an_operators_restriction_does_not_delay_the_refusal_of_a_copy() {
    // The other customers' steps put the restriction just after the automatic one.
    #[rustfmt::skip]
    let steps = [
        (0, Buy(365)), (1, Buy(365)), (2, Buy(30)), (2, TypeVoidCode), (1, Settle), (1, Unbind), (1, Suspend), (0, Watch),
        (2, Reinstate), (0, Watch), (1, Settle), (0, Watch), (1, MarkStolen), (0, VoidOrder), (0, Watch),
        (0, Offline { minutes: 10 }), (2, StartCopy), (0, Watch), (0, Watch), (2, Restrict(10)),
    ];
    let mut steps = steps.map(|(customer, action)| Step(customer, Usual, action));
    steps[4].1 = Billing;
    Search::new().run(&steps).unwrap_or_else(|failure| panic!("{failure}"));
}

#[test]
fn a_copy_that_resets_does_not_delay_an_operators_restriction() {
    #[rustfmt::skip]
    let steps = [
        (0, Buy(365)), (1, Buy(365)), (2, Buy(30)), (2, TypeVoidCode), (1, Settle), (1, Unbind), (1, Suspend), (0, Watch),
        (2, Reinstate), (0, Watch), (1, Settle), (0, Watch), (1, MarkStolen), (0, VoidOrder), (0, Watch),
        (0, Offline { minutes: 10 }), (2, StartCopy), (0, Watch), (1, Erase), (0, Watch), (2, ResetCopies), (2, Restrict(10)),
    ];
    let mut steps = steps.map(|(customer, action)| Step(customer, Usual, action));
    steps[4].1 = Billing;
    Search::new().run(&steps).unwrap_or_else(|failure| panic!("{failure}"));
}

#[test]
fn a_second_copy_does_not_get_an_identified_owner_restricted() {
    #[rustfmt::skip]
    let steps = [
        (1, Buy(0)), (0, Rename), (0, Watch), (0, ShareToken), (0, Browse), (1, Wait(4)), (0, TypeCodeOnCopy),
        (0, BuyByPlanName(30)), (0, AddPause), (1, PauseLater), (0, Watch), (1, StartCopy), (0, Watch), (1, Move), (1, Unbind),
        (0, AddPause), (1, ImportAgain), (0, Watch), (0, ShareToken), (1, AddPause), (0, Rename), (0, Watch), (0, Rename),
        (1, StartCopy), (0, Move), (0, Watch), (1, StopCopies),
    ];
    let steps = steps.map(|(customer, action)| Step(customer, Usual, action));
    Search::new().run(&steps).unwrap_or_else(|failure| panic!("{failure}"));
}
