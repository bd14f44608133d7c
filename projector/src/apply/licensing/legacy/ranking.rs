//! Before feature level 16, the plan was inferred from neighboring periods and pauses, and plans were ranked by their
//! number of entitlements.

use super::{delays_plans_by_one_period, freezes_plans_of_periods};
use crate::apply::licensing::catalog::with_add_ons;
use crate::apply::licensing::plan::SelectedPlan;
use crate::apply::licensing::timeline::BasePlan;
use crate::apply::outcome::{Decline, Outcome};
use crate::apply::working_state::WorkingState;
use crate::state::billing::{catalog_key, same_entitlements};
use crate::state::ledger::legacy::RankedPlan;
use crate::state::ledger::{Ledger, Period};
use crate::state::license::License;
use crate::state::subscription::Subscription;
use events::time::Timestamp;
use events::vocabulary::billing::{End, HoldName};

/// Stands for the end of a lifetime license where plans are compared.
const CENTURY_MS: u64 = 100 * 365 * 86_400_000;

/// The explicit choice that applies at a time.
fn choice_at(state: &WorkingState, license: &License, time: Timestamp) -> Option<u32> {
    let Subscription { plan, next_plan, .. } = license.subscription;
    let is_scheduled = state.plan_in(next_plan).is_some_and(|(_, starts)| starts <= time);
    if is_scheduled { next_plan } else { state.plan_context(plan).choice }
}

pub(crate) fn plan_at(
    state: &WorkingState,
    license: &License,
    ledger: &Ledger,
    time: Timestamp,
) -> Option<BasePlan> {
    plan_with_choice(state, license, choice_at(state, license, time), ledger, time)
}

/// The period that gives the license its plan at a time, unless the plan was sold or chosen.
pub(super) fn period_at<'a>(
    state: &'a WorkingState,
    license: &License,
    ledger: &'a Ledger,
    time: Timestamp,
) -> Option<Period<'a>> {
    deciding_period(state, license, choice_at(state, license, time), ledger, time)
}

fn deciding_period<'a>(
    state: &'a WorkingState,
    license: &License,
    choice: Option<u32>,
    ledger: &'a Ledger,
    time: Timestamp,
) -> Option<Period<'a>> {
    if delays_plans_by_one_period(state) {
        let chosen = state.plan_with(license, Subscription { plan: choice, ..license.subscription })?;
        let period = ledger.legacy_deciding_period(time, rank(state, &chosen.name), |name| rank(state, name));
        return period.filter(|it| Some(it.starts) > state.plan_in(choice).map(|(_, starts)| starts));
    }
    let named = named_plans(state, license, choice, ledger)?;
    ledger.saved_plan(time, &named).map_or_else(|| named(time).0, |saved| saved.period)
}

fn plan_with_choice(
    state: &WorkingState,
    license: &License,
    choice: Option<u32>,
    ledger: &Ledger,
    time: Timestamp,
) -> Option<BasePlan> {
    let chosen = state.plan_with(license, Subscription { plan: choice, ..license.subscription })?;
    let period = deciding_period(state, license, choice, ledger, time);
    let due = period.and_then(|it| state.catalog_plan(it.terms.plan.as_ref()?)).unwrap_or(chosen);
    // A special order keeps its own entitlements. Under another plan, it keeps those that its plan lacks, from feature
    // level 15.
    let mut entitlements = state.without_add_ons(chosen, state.add_ons_in(choice));
    if catalog_key(&due.name) != catalog_key(&chosen.name) {
        let regular = state.catalog_plan(&chosen.name).filter(|_| !delays_plans_by_one_period(state));
        entitlements.retain(|it| regular.is_some_and(|plan| !plan.entitlements.contains(it)));
        entitlements = with_add_ons(&due.entitlements, &entitlements);
    }
    Some(BasePlan { name: due.name.clone(), entitlements })
}

/// The plan for each time, apart from pauses. Of the latest period and the explicit `choice`, the one that started
/// later wins. A period without a plan takes no larger plan from another one that it overlaps.
fn named_plans<'a>(
    state: &'a WorkingState,
    license: &License,
    choice: Option<u32>,
    ledger: &'a Ledger,
) -> Option<impl Fn(Timestamp) -> RankedPlan<'a> + use<'a>> {
    let chosen = state.plan_with(license, Subscription { plan: choice, ..license.subscription })?;
    let chosen_rank = rank(state, &chosen.name);
    let chosen_at = state.plan_in(choice).map(|(_, starts)| starts);
    Some(move |time| {
        let rank = |name: &str| rank(state, name);
        let ranked = |period: Option<Period<'a>>| {
            let period = period.filter(|it| Some(it.starts) > chosen_at);
            (period, period.and_then(|it| it.terms.plan.as_deref()).map_or(chosen_rank, rank))
        };
        let continued = ledger.continued_periods(time, chosen_rank, rank).into_iter().map(ranked);
        let latest = ranked(ledger.latest_period(time, chosen_rank, rank));
        continued.fold(latest, |largest, other| if other.1 > largest.1 { other } else { largest })
    })
}

fn rank(state: &WorkingState, name: &str) -> usize {
    state.catalog_plan(name).map_or(0, |plan| plan.entitlements.len())
}

/// When the paused time that delays a smaller plan at this time is used up, unless a pause intervenes.
pub(crate) fn saved_plan_ends(
    state: &WorkingState,
    license: &License,
    ledger: &Ledger,
    time: Timestamp,
) -> Option<Timestamp> {
    if delays_plans_by_one_period(state) {
        return None;
    }
    let named = named_plans(state, license, state.plan_context(license.subscription.plan).choice, ledger)?;
    let saved = ledger.saved_plan(time, named)?;
    let pause = ledger.open_holds(time).find(|it| it.id.name == HoldName::Pause && it.is_active(time));
    Some(pause.and_then(|it| it.until.time()).unwrap_or(time).plus_millis(saved.millis))
}

pub(crate) fn changes_within_paid_time(state: &WorkingState, at: u32, license: &License) -> bool {
    let (now, ledger) = (state.stamp, state.ledger(at));
    let scheduled = state.plan_in(license.subscription.next_plan).map(|(_, starts)| starts);
    let add_on_ends = state.plan_context(license.subscription.plan).add_on_ends.into_values().min();
    let plan_at = |time| plan_at(state, license, &ledger, time);
    let paid_until = |time| ledger.status(time).paid_until;
    let holds = ledger.open_holds(now).map(|it| (it.starts, it.until));
    let times = ledger.periods().map(|it| (it.starts, it.until)).chain(holds);
    let edges = times.flat_map(|(starts, until)| [Some(starts), until.time()]);
    let edges = edges.chain([scheduled, add_on_ends, Some(now)]).flatten();
    let edges = edges.filter(|time| *time >= now);
    // Between two edges, paused time can delay a smaller plan, so both ends are compared.
    let end_of = |end: End| end.time().unwrap_or(now.plus_millis(CENTURY_MS));
    let edges = edges.flat_map(|time| [Some(time), paid_until(time).map(end_of)]).flatten();
    let mut paid = edges
        .flat_map(|time| [time, Timestamp::from_millis(time.as_millis().saturating_sub(1))])
        .filter(|time| *time > now && paid_until(*time) > Some(End::At(*time)));
    paid.any(|time| add_on_ends.is_some_and(|end| end <= time) || plan_at(time) != plan_at(now))
}

pub(crate) fn plan_due(state: &WorkingState, license: &License, ledger: &Ledger) -> Option<SelectedPlan> {
    let choice = state.plan_context(license.subscription.plan).choice;
    let base = plan_with_choice(state, license, choice, ledger, state.stamp)?;
    let current = state.plan_of(license)?;
    let is_same_plan = catalog_key(&current.name) == catalog_key(&base.name);
    if is_same_plan && (freezes_plans_of_periods(state) || !has_plan_of_period(state, license)) {
        return None;
    }
    let due = state
        .select_plan(current, &base.name, &base.entitlements, &state.add_ons_of(license), state.stamp)
        .ok()?;
    (!is_same_plan || !same_entitlements(&due.plan.entitlements, &current.entitlements)).then_some(due)
}

/// After an edit of the catalog. Between the edits of two plans, their order by size can differ, which must switch no plan.
pub(crate) fn has_outdated_plan(state: &WorkingState, at: u32, license: &License) -> bool {
    has_plan_of_period(state, license)
        && plan_due(state, license, &state.ledger(at))
            .zip(state.plan_of(license))
            .is_some_and(|(due, current)| due.plan.name == current.name)
}

/// Whether a period has replaced the plan that was sold or chosen.
fn has_plan_of_period(state: &WorkingState, license: &License) -> bool {
    let Some((current, _)) = state.plan_in(license.subscription.plan) else { return false };
    let choice = state.plan_context(license.subscription.plan).choice;
    state
        .plan_with(license, Subscription { plan: choice, ..license.subscription })
        .is_some_and(|chosen| catalog_key(&chosen.name) != catalog_key(&current.name))
}

/// Choosing the present plan only withdrew a scheduled change.
pub(crate) fn chosen_plan(
    state: &WorkingState,
    license: &License,
    (name, entitlements): (&str, &[String]),
    starts: Timestamp,
) -> Result<SelectedPlan, Outcome> {
    let current = state.plan_of(license).ok_or(Outcome::Declined(Decline::UnknownCode))?;
    let scheduled = state.plan_in(license.subscription.next_plan);
    if catalog_key(name) == catalog_key(&current.name) {
        scheduled.ok_or(Outcome::Duplicate)?;
        let add_ons = state.add_ons_in(license.subscription.plan).to_vec();
        return Ok(SelectedPlan { plan: current.clone(), add_ons, starts: state.stamp, is_choice: true });
    }
    let (name, base) =
        state.catalog_plan(name).map_or((name, entitlements), |it| (&it.name, &it.entitlements));
    let next = state.select_plan(current, name, base, &state.add_ons_of(license), starts)?;
    if scheduled == Some((&next.plan, next.starts)) {
        return Err(Outcome::Duplicate);
    }
    Ok(SelectedPlan { is_choice: true, ..next })
}
