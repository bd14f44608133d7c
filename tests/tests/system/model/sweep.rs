//! Runs each change of a license with each second event, which a few fixed seeds would mostly miss.

use super::action::Action::{self, *};
use super::action::Fate;
use super::action::Version::{V1, V2};
use super::known::assert_laws_kept;

#[rustfmt::skip]
const CHANGES: &[Action] = &[
    Pay { gap: 2, days: 30 }, Credit(30), Refund(0), Card(V1), Card(V2), Renew(30), VoidOrder, Pause(V1, 10), Pause(V2, 10),
    PauseLater, Hold("unpaid"), Suspend, Cancel(V1, 10), Cancel(V2, 10), ChangePlan(V1, 3), ChangePlan(V2, 3), ToggleAddOn,
    PayOtherPlan { at_once: true, days: 10 }, PayOtherPlan { at_once: false, days: 30 }, AllowTime(40), GiveAddOn(10),
    CancelAtPeriodEnd, RenewUntil(10),
];

#[test]
fn each_change_survives_time_an_undo_an_upgrade_and_a_restore() {
    assert_laws_kept(CHANGES.iter().flat_map(|&change| {
        [
            vec![Subscribe(30), change, Watch, Wait(12), Watch, Wait(35)],
            vec![Buy(0), change, Watch, MarkStolen, MarkFound],
            vec![SubscribeLater(30), change, Wait(4)],
            vec![Buy(30), change, Undo, Wait(12)],
            vec![StartAtLevel(12), Buy(30), change, RaiseLevel, RaiseLevel, RaiseLevel, Credit(2), Wait(12)],
            vec![BackUp, Buy(30), change, Watch, Restore],
        ]
    }));
}

#[test]
fn a_change_that_timed_out_has_its_effect_once() {
    assert_laws_kept([Fate::Lost, Fate::Committed, Fate::CommittedAfterRetry].map(|fate| {
        let changes = CHANGES.iter().flat_map(|&change| [TimeOut(fate), change]);
        Vec::from_iter([Buy(30)].into_iter().chain(changes))
    }));
}

#[test]
fn credit_survives_the_merging_of_old_entries() {
    assert_laws_kept([[Subscribe(365), Credit(365), Wait(410), Credit(2)]]);
}

#[test]
fn each_change_works_in_the_grace_period_and_without_a_device() {
    assert_laws_kept(CHANGES.iter().flat_map(|&change| {
        [
            vec![Subscribe(2), SetGrace(7), Wait(4), change, Watch, Undo, Watch, Wait(12)],
            vec![Buy(30), Detach, change, Wait(4), Attach { by_code: false }, Watch, Wait(12)],
        ]
    }));
}
