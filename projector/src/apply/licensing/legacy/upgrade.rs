//! Starts feature level 16. Every ledger follows the timeline from then on, and keeps what level 15 would have given.

use super::ranking::{period_at, plan_at, saved_plan_ends};
use crate::apply::licensing::license_edit::LicenseEdit;
use crate::apply::licensing::timeline::BasePlan;
use crate::apply::step::Step;
use crate::apply::working_state::WorkingState;
use crate::state::ledger::legacy::LedgerLevel;
use crate::state::ledger::{Fact, Ledger, Origin, PeriodTerms, RENEWAL_PREFIX};
use crate::state::license::License;
use crate::state::subscription::ChangeDetail;
use events::time::Timestamp;
use events::vocabulary::billing::End;
use projector_ledger::NEVER;
use std::collections::BTreeSet;
use std::ops::Range;

/// This reads every ledger.
pub(crate) fn upgrade_ledgers(step: &mut Step<'_>) {
    for at in 0..u32::try_from(step.state.licenses.len()).unwrap_or(u32::MAX) {
        let state = &*step.state;
        let has_card = || state.changes_of(at).any(|change| matches!(change.detail, ChangeDetail::TopUp(_)));
        let Some(before) = state.stored_ledger(at).or_else(|| has_card().then(|| state.ledger(at))) else {
            continue;
        };
        let Some(edit) = state.edit_by_timer(at, "paid time now carries its plan") else { continue };
        let (license, status) = (&edit.license, state.status_with(at, &before));
        let ledger = upgraded(state, at, license, &before);
        let is_affected = ledger != before
            || state.plan_due(at, &ledger).is_some()
            || state.next_plan_at(license, &ledger).is_some()
            || status.ends.map_or(license.created_at, End::to_expiry) != license.expires
            || status.grace_until.unwrap_or_default() != license.grace_until;
        if is_affected {
            step.store_ledger(&LicenseEdit { before: state.terms(at), ..edit }, ledger, None);
        }
    }
}

fn upgraded(state: &WorkingState, at: u32, license: &License, before: &Ledger) -> Ledger {
    let former = Ledger { level: LedgerLevel::BEFORE_TIMELINE, ..before.clone() };
    let mut ledger = with_card_as_credit(state, at, before, &former).unwrap_or_else(|| before.clone());
    let old = service(state, &former, |time| plan_at(state, license, &former, time));
    let new = service(state, &ledger, |time| state.deciding_plan(license, &ledger, time));
    // Another plan may have a shorter grace period.
    for (number, lost) in old.iter().flat_map(|time| uncovered(time.clone(), &new)).enumerate() {
        let fact = Fact::Period {
            reference: format!("upgrade-{}-{number}", state.applied),
            starts: Timestamp::from_millis(lost.start),
            until: end(lost.end),
            terms: PeriodTerms { plan: None, is_goodwill: true },
        };
        state.add_entry(&mut ledger, Origin::Derived, fact);
    }
    for fact in kept_entitlements(state, license, &former, &ledger, &old) {
        state.add_entry(&mut ledger, Origin::Derived, fact);
    }
    ledger
}

/// The code that created the license was a period. `None` if it has run out, or if a renewal or a bridged gap counts on it.
fn with_card_as_credit(state: &WorkingState, at: u32, before: &Ledger, former: &Ledger) -> Option<Ledger> {
    let is_rewritten = |fact: &Fact| {
        fact.replaces_payments()
            || matches!(fact, Fact::Balance { .. })
            || fact.payment_reference().is_some_and(|it| it.starts_with(RENEWAL_PREFIX))
    };
    let mut ledger = before.clone();
    let card = ledger.entries.first_mut().filter(|it| it.code() == state.id_of_license(at))?;
    let Fact::Period { reference, starts, until: End::At(until), .. } = card.fact.clone() else {
        return None;
    };
    card.fact = Fact::Credit { reference, millis: until.millis_since(starts) };
    card.recorded = starts;
    let stretches = ledger.paid_stretches();
    let is_whole = former.paid_stretches().into_iter().all(|time| uncovered(time, &stretches).is_empty());
    (until > state.stamp && is_whole && !before.facts().any(is_rewritten)).then_some(ledger)
}

/// The time from now on that is paid for, or is in a grace period.
fn service(
    state: &WorkingState,
    ledger: &Ledger,
    plan_at: impl Fn(Timestamp) -> Option<BasePlan>,
) -> Vec<Range<u64>> {
    let now = state.stamp.as_millis();
    let with_grace = |time: Range<u64>| {
        let mut until = time.end;
        // The grace period is that of the plan that applies during it.
        let moment = Timestamp::from_millis(until.max(now).min(NEVER - 1));
        let grace = plan_at(moment).map_or(0, |plan| state.grace_seconds(&plan.name));
        let last = Timestamp::from_millis(until - 1);
        until = ledger.status_with_grace(last, grace).grace_until.map_or(until, Timestamp::as_millis);
        time.start.max(now)..until
    };
    ledger.paid_stretches().into_iter().map(with_grace).filter(|time| !time.is_empty()).collect()
}

/// The parts of a time that none of the ascending ranges contains.
fn uncovered(mut time: Range<u64>, ranges: &[Range<u64>]) -> Vec<Range<u64>> {
    let mut parts = Vec::new();
    for range in ranges {
        parts.push(time.start..time.end.min(range.start));
        time.start = time.start.max(range.end);
    }
    parts.into_iter().chain([time]).filter(|part| !part.is_empty()).collect()
}

fn kept_entitlements(
    state: &WorkingState,
    license: &License,
    former: &Ledger,
    ledger: &Ledger,
    service: &[Range<u64>],
) -> Vec<Fact> {
    let Some(timeline) = state.timeline(license, ledger) else { return Vec::new() };
    let periods = former.periods().flat_map(|it| [Some(it.starts), it.until.time()]).flatten();
    let edges = timeline.since(0).iter().map(|it| it.time.start).chain(periods.map(Timestamp::as_millis));
    let edges = BTreeSet::from_iter(edges);
    let last_payment =
        former.facts().rev().filter_map(Fact::payment_reference).find(|it| !former.is_refunded(it));
    let pauses = former.pauses();
    let mut facts = Vec::new();
    for mut time in service.iter().flat_map(|time| uncovered(time.clone(), &pauses)) {
        while !time.is_empty() {
            let starts = Timestamp::from_millis(time.start);
            let saved_ends = saved_plan_ends(state, license, former, starts).map(Timestamp::as_millis);
            let next = edges.range(time.start + 1..).next().copied().into_iter().chain(saved_ends);
            time.start = next.filter(|next| *next > time.start).fold(time.end, u64::min);
            let new = timeline.since(starts.as_millis()).first().map(|it| BasePlan::of_all(&it.plans));
            let mut lost =
                plan_at(state, license, former, starts).map(|plan| plan.entitlements).unwrap_or_default();
            lost.retain(|it| new.as_ref().is_none_or(|plan| !plan.entitlements.contains(it)));
            let period = period_at(state, license, former, starts);
            let paid_by =
                period.and_then(|it| former.entries[it.position].fact.payment_reference()).or(last_payment);
            match facts.last_mut() {
                _ if lost.is_empty() => {}
                Some(Fact::Kept { payment, entitlements, until, .. })
                    if (payment.as_deref(), &*entitlements, *until) == (paid_by, &lost, End::At(starts)) =>
                {
                    *until = end(time.start);
                }
                _ => facts.push(Fact::Kept {
                    payment: paid_by.map(str::to_owned),
                    entitlements: lost,
                    starts,
                    until: end(time.start),
                }),
            }
        }
    }
    facts
}

fn end(millis: u64) -> End {
    if millis == NEVER { End::Never } else { End::At(Timestamp::from_millis(millis)) }
}
