//! Activation codes at earlier feature levels.

use crate::apply::working_state::WorkingState;
use crate::features;

/// Before feature level 12, codes that were voided, or refused at a terminal, were neither recorded nor reported.
pub(crate) fn omits_code_history(state: &WorkingState) -> bool {
    !state.has_level(features::SUBSCRIPTIONS)
}

/// Before feature level 15, codes that named only a plan got no entitlements from its earlier codes.
pub(crate) fn takes_plans_only_from_catalog(state: &WorkingState) -> bool {
    !state.has_level(features::PLANS_FROM_CODES)
}

/// Before feature level 15, a batch of codes had no time of issue.
pub(crate) fn omits_issue_times(state: &WorkingState) -> bool {
    !state.has_level(features::RESELLER_TOKENS)
}

/// Before feature level 15, a code that extended a trial did not bring its plan.
pub(crate) fn knows_no_trials(state: &WorkingState) -> bool {
    !state.has_level(features::TRIALS)
}
