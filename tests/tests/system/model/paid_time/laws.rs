//! The laws of paid time. If the product breaks one, change the product.

use super::books::{Books, Day, Grant};
use super::writes::{Days, Plan};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Law {
    /// 1. Each paid day is delivered once, with the entitlements that were bought for it, unless a refund, a cancellation, a
    ///    hold, an overlapping paid period or an explicit plan change takes it.
    PaidDaysAreDelivered,
    /// 2. No day has an entitlement that nobody bought or gave for it. Grace, bridged gaps and cards for any plan count as
    ///    given.
    NothingElseIsDelivered,
    /// 3. A write that takes money or a card gives service for it, or is refused and uses up nothing.
    MoneyBuysService,
    /// 4. A hold stops service, and undoing it or its lift takes effect from now on. Laws 1 and 2 show if that recalculates.
    HoldsApplyFromNow,
    /// 5. A write that reports success, or that nothing changed, has the effect that was asked for.
    WritesHaveTheirEffect,
}

#[derive(Debug)]
pub struct Violation {
    pub law: Law,
    #[allow(dead_code, reason = "it is printed")]
    evidence: String,
}

impl Law {
    pub fn check(self, is_kept: bool, evidence: impl FnOnce() -> String) -> Result<(), Violation> {
        if is_kept { Ok(()) } else { Err(Violation { law: self, evidence: evidence() }) }
    }
}

/// Call it before the books record the day.
pub fn judge_day(books: &Books, day: &Day) -> Result<(), Violation> {
    let (today, terms) = (books.today(), &books.terms);
    let evidence = || format!("day {today} has {:?}", day.served);
    let is_paused = terms.pauses.iter().any(|(time, _)| time.contains(&today));
    if is_paused || day.is_held {
        return Law::HoldsApplyFromNow.check(day.served.is_none(), evidence);
    }
    if day.is_canceled {
        return Law::WritesHaveTheirEffect.check(day.served.is_none(), evidence);
    }
    let has = |plan: Plan| day.served.as_ref().is_some_and(|plans| plans.contains(&plan));
    for grant in books.live_grants().filter(|grant| grant.period.contains(&today)) {
        let is_overlapped = books.live_grants().any(|other| takes_day(other, grant, today));
        let owed = grant.plan.filter(|_| !is_overlapped && !is_changed(books, grant));
        Law::PaidDaysAreDelivered.check(day.served.is_some() && owed.is_none_or(has), evidence)?;
    }
    let promise =
        terms.promise.filter(|change| change.starts <= today && !change.may_move && day.served.is_some());
    let is_replaced =
        |starts| books.live_grants().any(|grant| (starts + 1..=today).contains(&grant.period.start));
    Law::WritesHaveTheirEffect
        .check(promise.is_none_or(|it| is_replaced(it.starts) || has(it.plan)), evidence)
}

/// Call it after the license has run out, without a hold or a cancellation.
pub fn judge_totals(books: &Books) -> Result<(), Violation> {
    for plan in Plan::ALL.map(Some).into_iter().chain([None]) {
        let delivered = books.delivered(plan);
        let (least, most) = (owed(books, plan), permitted(books, plan));
        let evidence = || format!("{plan:?} played on {delivered} days, expected {least} to {most}");
        Law::PaidDaysAreDelivered.check(delivered >= least, evidence)?;
        Law::NothingElseIsDelivered.check(delivered <= most, evidence)?;
    }
    Ok(())
}

/// A trial or a gift never takes a day, nor is one taken from it.
fn takes_day(other: &Grant, grant: &Grant, day: u64) -> bool {
    !grant.is_gift && other.is_paid_period_on(day) && other.period.start > grant.period.start
}

/// Whether a change to another plan was asked for while the grant could still be used.
fn is_changed(books: &Books, grant: &Grant) -> bool {
    books.changes.iter().filter(|change| Some(change.plan) != grant.plan).any(|change| match grant.credit {
        0 => change.starts >= grant.period.start || change.may_move,
        _ => change.requested >= grant.recorded,
    })
}

/// The paid days of a plan, or of any plan, that nothing has taken.
fn owed(books: &Books, plan: Option<Plan>) -> Days {
    let counts = |grant: &&Grant| plan.is_none() || grant.plan == plan && !is_changed(books, grant);
    let is_owed = |(number, day): &(u64, &Day)| {
        let mut periods = books.live_grants().filter(counts).filter(|it| it.is_paid_period_on(*number));
        let is_taken =
            |grant| plan.is_some() && books.grants.iter().any(|other| takes_day(other, grant, *number));
        !day.is_held && !day.is_canceled && periods.any(|grant| grant.recorded <= *number && !is_taken(grant))
    };
    let of_periods = (0..).zip(&books.days).filter(is_owed).count() as Days;
    let of_credit = books.live_grants().filter(counts).map(|grant| grant.credit).sum::<Days>();
    // Credit keeps running under a hold, and pays for the days that a refunded payment and its gap have had.
    let held = books.days.iter().filter(|day| day.is_held).count() as Days;
    let refunded = books.grants.iter().filter_map(|it| {
        let past = it.period.end.min(it.removed?).saturating_sub(it.period.start);
        Some(past + it.usable_credit() + 2)
    });
    (of_periods + of_credit).saturating_sub(held + refunded.sum::<Days>() + books.recalculated)
}

/// The days that were bought or given with a plan, or that may continue it.
fn permitted(books: &Books, plan: Option<Plan>) -> Days {
    if books.changes.iter().any(|change| Some(change.plan) == plan) {
        return permitted(books, None);
    }
    let is_named = |gifts_too| books.grants.iter().any(|it| it.plan == plan && (gifts_too || !it.is_gift));
    let may_continue = plan.is_none_or(|plan| plan == books.sold) || is_named(false);
    if !may_continue && !is_named(true) {
        return 0;
    }
    // A gift also has the plan of the credit that waits for it.
    let counts = |grant: &&Grant| {
        plan.is_none() || grant.plan == plan || may_continue && grant.plan.is_none() || grant.is_gift
    };
    let covers = |day: &u64| {
        let mut grants = books.grants.iter().filter(counts);
        grants.any(|grant| grant.period.contains(day) && grant.removed.is_none_or(|removed| *day < removed))
    };
    let of_periods = (0..books.today()).filter(covers).count() as Days;
    let of_credit = books.grants.iter().filter(counts).map(Grant::usable_credit).sum::<Days>();
    let periods = books.grants.iter().filter(|grant| grant.credit == 0).count() as Days;
    // Law 4: a late payment gives back the credit that has served its past days.
    let late = books.grants.iter().map(|it| it.recorded.min(it.period.end).saturating_sub(it.period.start));
    of_periods
        + of_credit
        + periods * (1 + books.grace)
        + books.recalculated
        + late.sum::<Days>().min(of_credit)
}
