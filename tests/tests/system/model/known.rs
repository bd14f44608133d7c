//! The shrunk sequences of defects that the model has found.

use super::action::Action::{self, *};
use super::action::Version::{V1, V2};
use super::action::{Review, Step};
use super::client::Role;
use super::search::Search;

pub const CLONE: Action = CloneTerminal { owner_reboots: false, review: Review::Keep };
const CLONE_AT_REBOOT: Action = CloneTerminal { owner_reboots: true, review: Review::Keep };

pub fn steps(actions: &[Action]) -> Vec<Step> {
    actions.iter().map(|action| Step(0, Role::Usual, *action)).collect()
}

#[test]
fn a_late_period_around_an_upgrade_makes_that_upgrade_temporary() {
    assert_laws_kept([[
        SubscribeLater(2),
        PayOtherPlan { at_once: true, days: 2 },
        Pay { gap: -5, days: 30 },
    ]]);
}

#[test]
fn a_pause_that_moves_credit_into_a_bridged_gap_keeps_every_paid_day() {
    assert_laws_kept([[Buy(30), PauseLater, Pay { gap: 1, days: 30 }, Wait(12), PauseLater]]);
}

#[test]
fn credit_waits_after_a_void() {
    assert_laws_kept([[SubscribeLater(30), VoidOrder, Cancel(V2, 0), Credit(365), Wait(12)]]);
    assert_laws_kept([[SubscribeLater(30), VoidOrder, Credit(30), Wait(40), WithdrawCancellation, Wait(12)]]);
}

#[test]
fn an_erasure_keeps_a_second_pause_replaceable() {
    assert_laws_kept([[
        SubscribeLater(2),
        Credit(30),
        PauseLater,
        Pause(V1, 2),
        Erase,
        Pause(V1, 30),
        PauseLater,
        Wait(1),
    ]]);
}

#[test]
fn a_void_removes_the_credit_that_a_cancellation_has_stopped() {
    let void = [Cancel(V2, 0), Credit(2), Wait(410), VoidOrder];
    assert_laws_kept(
        [&[Import(1)][..], &[Import(1), CancelAtPeriodEnd]].map(|start| [start, &void].concat()),
    );
}

#[test]
fn staff_can_repeat_the_void_of_a_license_that_has_had_a_card_since() {
    let mut sequence = steps(&[Subscribe(30), VoidOrder, CancelAtPeriodEnd, Card(V2)]);
    sequence.push(Step(0, Role::Operator, VoidOrder));
    Search::new().run(&sequence).unwrap_or_else(|failure| panic!("{failure}"));
}

#[test]
fn defects_that_the_model_has_found_stay_fixed() {
    let sequences: &[&[Action]] = &[
        &[Subscribe(30), CLONE, Command("challenge"), Watch, Watch, Watch, Wait(1)],
        &[Subscribe(30), CLONE, LoseWrites, Watch, LoseWrites],
        &[Subscribe(30), LoseWrites, Detach, Browse],
        &[Subscribe(2), CLONE, StopCopies, Detach, Attach { by_code: true }, CLONE],
        &[Subscribe(30), CLONE, StopCopies, CLONE],
        &[Buy(0), CLONE, LoseWrites, VoidOrder],
        &[Buy(0), CLONE, LoseWrites, StopCopies, CLONE],
        &[Subscribe(30), CLONE, Restrict(0)],
        &[Import(1), BackUp, ReplaceTerminal(V1), Detach, Restore, Settle],
        &[Import(1), CLONE, Detach, Reset],
        &[Import(1), CLONE, Detach, Reset, Attach { by_code: false }, Watch],
        &[Subscribe(2), Revoke, Detach, BackUp, CutPower { after_steps: 12 }, Wait(4), Restore, Wait(12)],
        &[Buy(30), Bind, CLONE, Browse, Browse, ResetCopies, Browse, Browse],
        &[Buy(30), Retire, BackUp, Restore, Wait(4)],
        &[Buy(30), Detach, Renew(30)],
        &[Buy(30), NodeClocks(365)],
        &[Buy(0), NodeClocks(5), Cancel(V1, 0)],
        &[Buy(30), Reset, Reset],
        &[Subscribe(30), Reset, Reset],
        &[Buy(30), MarkStolen, Reset, Reset, MarkFound, Reset],
        &[Buy(30), Restrict(0), Reset, Reset, Reinstate, Reset],
        &[Buy(30), ToggleAddOn, ChangePlan(V1, 0)],
        &[Buy(0), Cancel(V1, 10), Card(V1)],
        &[Buy(30), Suspend, Restrict(0), Reinstate],
        &[Import(1), Pay { gap: 0, days: 365 }, ImportAgain, Refund(0)],
        &[Subscribe(2), Wait(4), Pay { gap: 1, days: 30 }, Renew(10), Wait(2), Undo],
        &[StartAtLevel(12), Buy(30), Pause(V1, 10), RaiseLevel, Wait(4), PayMany(1)],
        &[Buy(30), Pause(V1, 10), Renew(30), Resume],
        &[Buy(30), Hold("unpaid"), Cancel(V1, 3), VoidOrder, PayMany(1)],
        &[Subscribe(30), SetGrace(30), Pause(V2, 10), PayMany(1), Wait(410), Wait(12), Wait(12)],
        &[Buy(30), Pause(V1, 10), Cancel(V2, 0), Renew(30)],
        &[StartAtLevel(13), Buy(30), Pause(V1, 10), Cancel(V2, 0), Card(V1)],
        &[Buy(365), Pause(V1, 10), Refund(1), Card(V1), Undo, Pay { gap: 0, days: 30 }],
        &[StartAtLevel(14), Buy(365), Pause(V1, 10), Refund(1), Card(V1), Undo, Pay { gap: 0, days: 30 }],
        &[Buy(30), LoseWrites, Reset, Suspend, Reset],
        &[Buy(30), Suspend, Resume, CLONE],
        &[Buy(365), Suspend, Watch, Suspend, Resume],
        &[StartAtLevel(12), Buy(30), SuspendMany(6, Review::Keep), Wait(35), RaiseLevel, Credit(30)],
        &[StartAtLevel(12), Buy(30), Suspend, Renew(10), RaiseLevel, RaiseLevel, RaiseLevel, Suspend, Resume],
        &[Buy(0), VoidOrder, PauseLater, Renew(2), AddPause],
        &[Buy(0), VoidOrder, PauseLater, Renew(2), Pay { gap: 0, days: 30 }],
        &[Subscribe(365), CloneTerminal { owner_reboots: true, review: Review::Reject }, Wait(35), Chore(1)],
        &[Buy(365), CLONE_AT_REBOOT, Wait(35), Reissue, StopCopies, CLONE_AT_REBOOT],
        &[Buy(30), CLONE, Suspend, StopCopies, Reset, Watch, Watch, Watch, Watch, Resume],
        &[Buy(365), CLONE_AT_REBOOT, StopCopies, NodeClocks(1), Wait(4), Forge],
    ];
    assert_laws_kept(sequences);
}

#[test]
fn copies_harm_no_owner() {
    let sequences: &[&[Action]] = &[
        &[Buy(30), Watch, StartCopy, Unattended],
        &[Subscribe(30), LoseWrites, Watch, Reset],
        &[Buy(0), CLONE, StopCopies, Wait(35), Reset],
        &[SubscribeLater(365), Forge, Reinstate, ExpireHistory, StartCopy, ShareToken],
        &[Buy(0), Settle, StartCopy, ShareToken],
        &[Subscribe(30), TypeVoidCode, ReplaceTerminal(V2), StartCopy, LoseWrites, TypeCard],
        &[Buy(30), Settle, StartCopy, Watch, TypeCard, Watch],
        &[Subscribe(365), StartCopy, LoseWrites, Browse, Restrict(3), Watch],
        &[
            Buy(365),
            Settle,
            StartCopy,
            Watch,
            LoseWrites,
            Wait(4),
            Unattended,
            Watch,
            Watch,
            StartCopy,
            Watch,
        ],
        &[SubscribeLater(30), StartCopy, Rename, Wait(12), Watch, Resume, Watch],
        &[
            Subscribe(30),
            MarkStolen,
            Cancel(V1, 3),
            MarkFound,
            Attach { by_code: false },
            StartCopy,
            Watch,
            StartCopy,
            Watch,
            StopCopies,
            ExpireHistory,
        ],
        &[Buy(0), StartCopy, Watch, Wait(35), StopCopies, Wait(1), Bind],
        &[Buy(365), ReplaceTerminal(V2), CLONE, Wait(35)],
        &[Subscribe(30), Settle, StartCopy, Watch, ShareToken, Watch, Erase, Reboot, Watch, Settle, Watch],
        &[
            SubscribeLater(10),
            SellTerminal,
            CloneTerminal { owner_reboots: false, review: Review::Reject },
            ExpireHistory,
            Unattended,
        ],
        &[Import(1), StartCopy, Flood { zombies: 2, is_long: true }],
        &[
            Import(3),
            Watch,
            StartCopy,
            Watch,
            Detach,
            MoveCopies,
            Unattended,
            Attach { by_code: false },
            Wait(1),
            Watch,
        ],
        &[Buy(0), Settle, CLONE, Restrict(0), Watch, Unattended, Watch],
        &[Buy(0), Settle, CLONE, ResetCopies, Watch, Reset, Watch, MoveCopies, Watch, Wait(2), Watch],
        &[Buy(0), Settle, StartCopy, Unattended, TypeCodeOnCopy, Watch, Wait(2), Unattended, Watch],
        &[Subscribe(365), Settle, BackUp, CLONE, Restore, Watch, Offline { minutes: 10 }, Watch, Move, Watch],
        &[Buy(0), Settle, Move, Watch, Reset, Settle, BackUp, Move, Restore, Watch],
        &[StartAtLevel(14), Buy(0), CLONE, StopCopies, RaiseLevel, Wait(35), Reset],
        &[StartAtLevel(14), Buy(0), CLONE, StopCopies, Wait(35), RaiseLevel, Reset],
        &[StartAtLevel(14), Buy(0), StartCopy, Watch, RaiseLevel, Unattended, Watch],
        &[StartAtLevel(14), Buy(0), Settle, StartCopy, Watch, RaiseLevel, Unattended, Watch, Wait(2), Watch],
    ];
    assert_laws_kept(sequences);
}

#[test]
fn requests_take_only_what_they_name() {
    const UPGRADE: Action = PayOtherPlan { at_once: true, days: 30 };
    const NEXT_PLAN: Action = PayOtherPlan { at_once: false, days: 30 };
    let sequences: &[&[Action]] = &[
        &[SubscribeLater(365), VoidOrder],
        &[SubscribeLater(30), Cancel(V1, 0)],
        &[SubscribeLater(365), CancelAtPeriodEnd, Cancel(V1, 0), Undo],
        &[Subscribe(2), Wait(4), VoidOrder, SetGrace(7)],
        &[Subscribe(30), PauseLater, VoidOrder, Card(V2)],
        &[Buy(30), Pause(V2, 60), VoidOrder, Card(V1), Wait(35), Wait(35)],
        &[Subscribe(2), NEXT_PLAN, VoidOrder, Card(V1)],
        &[Import(1), Card(V1), VoidOrder, VoidOrder],
        &[Buy(30), Card(V1), VoidOrder],
        &[Buy(30), Card(V1), Renew(30), VoidOrder],
        &[Buy(30), Renew(30), VoidOrder],
        &[Buy(2), Card(V1), Wait(410), Renew(365), VoidOrder],
        &[Buy(2), Pay { gap: 0, days: 30 }, Wait(410), Renew(365), VoidOrder],
        &[Buy(2), Renew(30), Wait(410), Renew(365), VoidOrder],
        &[Buy(30), Pay { gap: 0, days: 30 }, Renew(30), VoidOrder],
        &[Subscribe(30), Renew(30), Card(V2), VoidOrder],
        &[Buy(30), Credit(2), Wait(410), Wait(35), Pay { gap: 0, days: 30 }, VoidOrder],
        &[StartWithoutCatalog, Buy(0), Cancel(V2, 0), BuyByPlanName(30)],
        &[StartWithoutCatalog, Buy(30), IssueByPlanName, IssueByPlanName, ChangePlan(V2, 0), EditPlan],
        &[SubscribeLater(365), RenewUntil(2)],
        &[Buy(365), Cancel(V1, 3), RenewUntil(30)],
        &[Buy(2), Wait(4), Pause(V2, 60), Renew(10)],
        &[Import(1), AddPause, Renew(10), Pause(V2, 30), Resume],
        &[Subscribe(30), GiveAddOn(365), GiveAddOn(2)],
        &[Buy(0), ToggleAddOn, SellTerminal, GiveAddOn(30)],
        &[Buy(0), GiveAddOn(10), SellTerminal],
        &[Subscribe(2), Card(V2), Renew(2), Renew(10), Refund(0), Undo],
        &[Subscribe(30), Card(V2), Renew(365), Wait(410), VoidOrder, Credit(2)],
        &[
            Subscribe(2),
            Pay { gap: 20, days: 400 },
            Card(V1),
            Wait(410),
            VoidOrder,
            Pay { gap: -5, days: 365 },
        ],
        &[SubscribeLater(2), ToggleAddOn, SellTerminal, ToggleAddOn, ChangePlan(V1, 0)],
        &[Buy(30), ToggleAddOn, SellTerminal, UPGRADE, EditPlan, ToggleAddOn, ToggleAddOn, EditPlan],
        &[Subscribe(30), NEXT_PLAN, SellTerminal],
        &[Buy(0), UPGRADE, Pause(V1, 30), SellTerminal],
        &[Buy(0), Credit(10), ChangePlan(V1, 3), Wait(410), VoidOrder, Credit(365)],
        &[Buy(0), Credit(10), Wait(410), Credit(2), Refund(0), VoidOrder, Watch, Wait(12)],
        &[Buy(0), Credit(10), Wait(410), Pause(V2, 2), VoidOrder, Watch, Wait(12)],
        &[Buy(365), Credit(365), ChangePlan(V1, 3), Wait(410), VoidOrder, Watch],
        &[Buy(30), Credit(10), ChangePlan(V1, 3), Wait(410), VoidOrder, Credit(365)],
        &[Subscribe(10), UPGRADE, NEXT_PLAN, Renew(30), Pause(V1, 30), Pause(V1, 2), Resume],
        &[Subscribe(2), UPGRADE, PauseLater, Renew(2), NEXT_PLAN, SellTerminal],
        &[SubscribeLater(30), CancelAtPeriodEnd, TypeCard],
        &[Import(1), PauseLater, UPGRADE],
        &[Subscribe(30), Credit(365), ChangePlan(V1, 10), Renew(365), AddPause, Wait(410), NEXT_PLAN],
        &[Subscribe(30), Credit(365), ChangePlan(V1, 10), Renew(365), AddPause, Wait(35), NEXT_PLAN],
        &[Import(1), Pause(V2, 2), Renew(365), Pay { gap: 0, days: 30 }, Credit(30), SetGrace(30)],
        &[Subscribe(2), UPGRADE, Pay { gap: 0, days: 30 }, NEXT_PLAN, Pause(V2, 10)],
        &[Buy(30), UPGRADE, AddPause, RenewUntil(365), Pay { gap: 0, days: 365 }, NEXT_PLAN],
    ];
    assert_laws_kept(sequences);
}

#[test]
fn a_void_finds_the_time_of_a_code_from_before_ledgers() {
    let upgraded = |before: &[Action], after: &[Action]| {
        [&[StartAtLevel(12)], before, &[RaiseLevel; 3], after, &[VoidOrder]].concat()
    };
    let undone = [Buy(30), Renew(30), Undo];
    assert_laws_kept([
        upgraded(&undone, &[]),
        upgraded(&undone, &[Card(V1)]),
        upgraded(&undone, &[Pay { gap: 0, days: 30 }]),
        upgraded(&[Buy(30), Renew(30)], &[]),
        upgraded(&[Buy(30), Renew(30)], &[VoidOrder]),
        upgraded(&[Buy(30), Renew(30)], &[Pay { gap: 2, days: 30 }, VoidOrder]),
        upgraded(&[Buy(30), Card(V1)], &[VoidOrder]),
        upgraded(&[Buy(30), Card(V1), Pause(V1, 10), Wait(12)], &[]),
    ]);
}

#[test]
fn a_period_for_a_smaller_plan_is_a_downgrade_for_its_length() {
    let other = |days| PayOtherPlan { at_once: true, days };
    assert_laws_kept([[Subscribe(30), other(30), other(10)]]);
}

#[test]
fn a_plan_returns_after_the_periods_that_named_it_are_400_days_old() {
    let other = PayOtherPlan { at_once: true, days: 10 };
    let actions = [SubscribeLater(30), other, PayMany(1), Pay { gap: 20, days: 10 }, other];
    assert_laws_kept([actions]);
}

#[test]
fn editing_plans_one_by_one_keeps_the_plan_of_paused_time() {
    let other = |days| PayOtherPlan { at_once: true, days };
    let actions = [Import(1), other(365), AddPause, Wait(12), other(30), EditPlan];
    assert_laws_kept([actions]);
}

#[test]
fn paused_time_keeps_its_plan_for_a_payment_after_400_days() {
    let other = PayOtherPlan { at_once: true, days: 30 };
    let actions = [Buy(0), Pause(V1, 30), ChangePlan(V2, 3), Wait(410), other];
    assert_laws_kept([actions]);
}

#[test]
fn a_payment_without_a_plan_keeps_the_larger_plan_of_time_that_it_overlaps() {
    let downgrade = PayOtherPlan { at_once: true, days: 2 };
    let before = [Subscribe(10), PauseLater, Renew(30), ChangePlan(V2, 0), Wait(12), Cancel(V1, 0)];
    assert_laws_kept([[&before[..], &[downgrade, RenewUntil(30), PayMany(1)]].concat()]);
}

#[test]
fn a_payment_without_a_plan_keeps_the_larger_plan_of_goodwill() {
    let other = PayOtherPlan { at_once: true, days: 30 };
    assert_laws_kept([[Subscribe(30), Pause(V2, 30), other, Renew(30), AllowTime(365), other, Renew(10)]]);
}

#[test]
fn a_renewal_before_level_15_saves_no_paused_time() {
    let other = |at_once, days| PayOtherPlan { at_once, days };
    let upgrade =
        [StartAtLevel(13), Import(1), RaiseLevel, PauseLater, Wait(12), RenewUntil(365), RaiseLevel];
    assert_laws_kept([[&upgrade[..], &[PauseLater, other(true, 365), other(false, 30)]].concat()]);
}

#[test]
fn an_approval_says_why_its_write_was_rejected() {
    let mut steps = steps(&[Import(52), SuspendMany(25, Review::Reject), SuspendMany(25, Review::Keep)]);
    steps.push(Step(0, Role::Operator, SellTerminal));
    Search::new().run(&steps).unwrap_or_else(|failure| panic!("{failure}"));
}

pub fn assert_laws_kept(sequences: impl IntoIterator<Item = impl AsRef<[Action]>>) {
    let mut search = Search::new();
    let failures = sequences.into_iter().filter_map(|it| search.run(&steps(it.as_ref())).err());
    let failures = Vec::from_iter(failures.map(|failure| failure.to_string()));
    assert!(failures.is_empty(), "{}", failures.join("\n\n"));
}
