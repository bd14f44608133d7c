//! Plans and add-ons at earlier feature levels.

use crate::apply::step::Step;
use crate::apply::working_state::WorkingState;
use crate::features;
use crate::state::license::License;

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

/// Before feature level 16, the plan was inferred from the periods, and credit had none.
pub(crate) fn infers_plans(state: &WorkingState) -> bool {
    !state.has_level(features::TIMELINE)
}

/// Before feature level 15, paused time was counted differently. This migration reads every ledger.
pub(crate) fn upgrade_saved_plans(step: &mut Step<'_>) {
    let state = &*step.state;
    let is_affected = |&(at, license): &(u32, &License)| {
        state
            .stored_ledger(at)
            .is_some_and(|it| state.plan_due(at, &it).is_some() || state.next_plan_at(license, &it).is_some())
    };
    for at in Vec::from_iter(state.licenses.numbered().filter(is_affected).map(|(at, _)| at)) {
        step.recalculate(at);
    }
}
