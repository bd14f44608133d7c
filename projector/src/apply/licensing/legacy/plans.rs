//! Plans and add-ons at earlier feature levels.

use crate::apply::step::Step;
use crate::apply::working_state::WorkingState;
use crate::features;
use crate::state::billing::catalog_key;
use crate::state::ledger::Ledger;
use events::time::Timestamp;
use events::vocabulary::license::Plan;

/// Before feature level 14, a plan depended on nothing but its last change, so it was never derived again.
pub(crate) fn lacks_plan_context(state: &WorkingState) -> bool {
    !state.has_level(features::SINGLE_LEDGER)
}

/// Before feature level 14, a `PlanChanged` event replaced the add-ons too.
pub(crate) fn drops_add_ons_with_plan(state: &WorkingState) -> bool {
    !state.has_level(features::SINGLE_LEDGER)
}

/// Before feature level 15, an add-on that added nothing to the present plan was not remembered.
pub(crate) fn forgets_redundant_add_ons(state: &WorkingState) -> bool {
    !state.has_level(features::EXACT_PAID_TIME)
}

/// Before feature level 15, a special order could pass for the catalog's plan with an add-on.
pub(crate) fn confuses_special_orders_with_add_ons(state: &WorkingState) -> bool {
    !state.has_level(features::EXACT_PAID_TIME)
}

/// Before feature level 15, the latest request set the end of an add-on, even to an earlier time.
pub(crate) fn shortens_add_ons(state: &WorkingState) -> bool {
    !state.has_level(features::EXACT_PAID_TIME)
}

/// Before feature level 15, a license that had a period's plan kept its entitlements until the plan's name changed.
pub(crate) fn freezes_plans_of_periods(state: &WorkingState) -> bool {
    !state.has_level(features::EXACT_PAID_TIME)
}

/// Before feature level 15, a smaller plan waited only for the pauses in the one period before it.
pub(crate) fn delays_plans_by_one_period(state: &WorkingState) -> bool {
    !state.has_level(features::EXACT_PAID_TIME)
}

/// Before feature level 15, a special order also lost its own entitlements under the plan of a period.
pub(crate) fn deciding_plan<'a>(
    state: &'a WorkingState,
    chosen: &'a Plan,
    choice: Option<u32>,
    ledger: &Ledger,
    time: Timestamp,
) -> (&'a str, Vec<String>) {
    let period =
        ledger.legacy_deciding_period(time, state.plan_rank(&chosen.name), |name| state.plan_rank(name));
    let period = period.filter(|it| Some(it.starts) > state.plan_in(choice).map(|(_, starts)| starts));
    let due = period.and_then(|it| state.catalog_plan(it.terms.plan.as_ref()?)).unwrap_or(chosen);
    if catalog_key(&due.name) == catalog_key(&chosen.name) {
        return (&due.name, state.without_add_ons(chosen, state.add_ons_in(choice)));
    }
    (&due.name, due.entitlements.clone())
}

/// Before feature level 15, paused time was counted differently. This migration reads every ledger.
pub(crate) fn upgrade_saved_plans(step: &mut Step<'_>) {
    let state = &*step.state;
    let is_affected = |&at: &u32| {
        state
            .stored_ledger(at)
            .is_some_and(|it| state.plan_due(at, &it).is_some() || state.saved_plan_ends(at, &it).is_some())
    };
    for at in Vec::from_iter(state.licenses.numbered().map(|(at, _)| at).filter(is_affected)) {
        step.recalculate(at);
    }
}
