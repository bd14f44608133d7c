//! The entries of feature level 14. Their results must never change.

use super::Draft;
pub(super) use crate::apply::licensing::v1::legacy::{has_single_end_date, infers_plans};
use crate::apply::working_state::WorkingState;
use crate::features;
use crate::state::ledger::Fact;
use events::time::Timestamp;
use events::vocabulary::billing::End;

/// Before feature level 15, renewals and repayments set the end, which discarded later periods and pauses.
pub(super) fn discards_later_entries(state: &WorkingState) -> bool {
    !state.has_level(features::EXACT_PAID_TIME)
}

pub(super) fn renew(draft: &mut Draft<'_>, until: End) {
    draft.add_renewal_period(until);
    draft.restart();
    draft.set_end(until);
}

pub(super) fn repayment(state: &WorkingState, ends: Timestamp) -> Option<Fact> {
    discards_later_entries(state).then_some(Fact::EndSet { until: End::At(ends) })
}
