//! One example for each rule. Plans are letters, and times are days.

use crate::GrantKind::{AddOn, Goodwill, Paid, Trial};
use crate::{Account, Grant, GrantKind, GrantTime, NEVER, PlanChange};
use std::ops::Range;

const DAY: u64 = 86_400_000;

fn days(days: Range<u64>) -> Range<u64> {
    days.start * DAY..days.end * DAY
}

fn period(kind: GrantKind, plan: impl Into<Option<char>>, time: Range<u64>) -> Grant<char> {
    Grant { plan: plan.into(), kind, time: GrantTime::Period(days(time)) }
}

fn credit(plan: impl Into<Option<char>>, from: u64, length: u64) -> Grant<char> {
    Grant {
        plan: plan.into(),
        kind: Paid,
        time: GrantTime::Credit { from: from * DAY, millis: length * DAY },
    }
}

fn change(plan: char, requested: u64, starts: u64) -> Vec<PlanChange<char>> {
    vec![PlanChange { requested: requested * DAY, starts: starts * DAY, plan }]
}

/// A license that was sold with the plan `L`.
fn account(grants: impl Into<Vec<Grant<char>>>) -> Account<char> {
    Account { grants: grants.into(), ..Account::new('L') }
}

/// The plans of each day until the last with service, or `-`.
fn served(account: &Account<char>) -> String {
    let timeline = account.timeline();
    let day = |day| match &timeline.since(day * DAY)[0] {
        segment if segment.source.is_served() => String::from_iter(segment.plans.iter()),
        _ => "-".to_owned(),
    };
    Vec::from_iter((0..12).map(day)).join(" ").trim_end_matches(['-', ' ']).to_owned()
}

#[test]
fn a_grant_without_a_plan_continues_the_paid_time_that_reaches_it() {
    assert_eq!(served(&account([period(Paid, 'A', 0..2), period(Paid, None, 3..5)])), "A A A A A");
    assert_eq!(served(&account([period(Paid, 'A', 0..2), period(Paid, None, 4..5)])), "A A - - L");
    assert_eq!(served(&account([period(Paid, 'A', 0..2), credit(None, 0, 1)])), "A A A");
    assert_eq!(served(&account([period(Trial, 'A', 0..2), period(Paid, None, 2..3)])), "A A L");
    let goodwill = [period(Paid, 'A', 0..1), period(Goodwill, None, 1..4), period(Paid, None, 4..5)];
    assert_eq!(served(&account(goodwill)), "A A A A A");
}

#[test]
fn the_paid_period_that_started_last_decides() {
    assert_eq!(served(&account([period(Paid, 'B', 1..2), period(Paid, 'A', 0..4)])), "A B A A");
    assert_eq!(served(&account([period(Paid, 'B', 0..1), period(Paid, 'A', 0..2)])), "AB A");
}

#[test]
fn credit_waits_for_periods_and_runs_oldest_first() {
    let cards = [credit('A', 0, 2), credit('B', 0, 2), period(Paid, 'C', 1..3)];
    assert_eq!(served(&account(cards)), "A C C A B B");
    assert_eq!(served(&account([credit('A', 0, 2), period(Paid, 'C', 3..4)])), "A A A C");
    let lifetime = Grant { time: GrantTime::Credit { from: 0, millis: NEVER }, ..credit('A', 0, 0) };
    let timeline = account([lifetime, period(Paid, 'B', 1..2)]).timeline();
    assert!(timeline.since(0).iter().all(|segment| segment.source.is_served()));
}

#[test]
fn a_pause_turns_time_into_credit_of_its_plan() {
    let periods = account([period(Paid, 'A', 0..3), period(Paid, 'B', 3..5)]);
    let paused = Account { pauses: vec![days(1..4)], ..periods };
    assert_eq!(served(&paused), "A - - - B A A B");
    assert_eq!([2, 4, 6].map(|day| paused.timeline().credit_millis(day * DAY) / DAY), [1, 3, 2]);
    assert_eq!(Vec::from_iter(paused.credit_at(6 * DAY).iter().map(|it| it.millis / DAY)), [1, 1]);
}

#[test]
fn credit_does_not_run_during_a_cancellation() {
    assert_eq!(
        served(&Account { cancellations: vec![days(1..3)], ..account([credit('A', 0, 3)]) }),
        "A - - A A"
    );
}

#[test]
fn trials_goodwill_and_add_ons_only_add() {
    assert_eq!(served(&account([period(Paid, 'A', 0..3), period(Trial, 'B', 1..2)])), "A AB A");
    assert_eq!(served(&account([period(Goodwill, None, 0..3), period(Paid, 'A', 1..2)])), "L A L");
    assert_eq!(served(&account([credit('A', 0, 2), period(Trial, 'B', 1..3)])), "A AB AB A");
    assert_eq!(served(&account([period(Paid, 'A', 0..2), period(AddOn, 'B', 1..5)])), "A AB");
}

#[test]
fn a_plan_change_applies_until_a_period_names_a_plan() {
    let grants = account([period(Paid, 'A', 0..2), credit('B', 0, 1), credit('C', 1, 1)]);
    assert_eq!(served(&Account { changes: change('X', 0, 1), ..grants }), "A X X C");
    let grants = account([credit('B', 0, 3), period(Paid, 'A', 2..3)]);
    assert_eq!(served(&Account { changes: change('X', 1, 1), ..grants }), "B X A B");
    let grants = account([period(Paid, 'A', 0..1), period(Paid, None, 4..5)]);
    assert_eq!(served(&Account { changes: change('X', 0, 0), ..grants }), "X - - - X");
}

#[test]
fn each_renewal_is_a_period_that_started_last() {
    let renewals = [0..2, 2..4, 4..6].map(|time| period(Paid, 'A', time));
    let with = |other| served(&account([&renewals[..], &[period(Paid, 'B', other)]].concat()));
    assert_eq!(with(0..5), "AB AB A A A A");
    assert_eq!(with(1..5), "A B A A A A");
    assert_eq!(with(2..5), "A A AB AB A A");
}

#[test]
fn an_opening_passes_on_the_plan_of_earlier_periods() {
    let grants = account([period(Paid, 'A', 0..1), period(Paid, None, 4..7), credit('B', 0, 1)]);
    let outline = Account { opens: 5 * DAY, ..grants }.timeline().outline(0..8 * DAY);
    let plans = Vec::from_iter(outline.iter().map(|it| (it.time.clone(), it.plans.paid[0])));
    assert_eq!(plans, [(days(5..7), 'A'), (days(7..8), 'B')]);
}
