//! Ledgers, imports and assignments at earlier feature levels.

use super::has_single_end_date;
use crate::apply::working_state::WorkingState;
use crate::features;
use crate::state::ledger::Ledger;
use events::time::Timestamp;
use events::vocabulary::billing::End;

/// Before feature level 12, a change did not record the terms before it, and could not be undone.
pub(crate) fn keeps_no_former_terms(state: &WorkingState) -> bool {
    !state.has_level(features::SUBSCRIPTIONS)
}

/// Before feature level 14, an import added its whole period, and only once.
pub(crate) fn imports_whole_periods(state: &WorkingState) -> bool {
    !state.has_level(features::SINGLE_LEDGER)
}

/// Before feature level 14, an imported period also covered the time that was paid already.
pub(crate) fn imported_periods(
    state: &WorkingState,
    starts: Timestamp,
    until: End,
) -> Option<Vec<(Timestamp, End)>> {
    imports_whole_periods(state).then(|| vec![(starts, until)])
}

/// Before feature level 14, an import neither continued nor corrected an earlier one.
pub(crate) fn isolates_imports(state: &WorkingState) -> bool {
    has_single_end_date(state)
}

/// Before feature level 14, API version 1 knew no license without a device.
pub(crate) fn requires_device(state: &WorkingState) -> bool {
    has_single_end_date(state)
}

/// Before feature level 14, a license could not take a device over from one that was about to end.
pub(crate) fn refuses_takeovers(state: &WorkingState) -> bool {
    has_single_end_date(state)
}

/// Before feature level 14, a pause with the reference of another owner's pause was a second pause.
pub(crate) fn keeps_pauses_apart_by_owner(state: &WorkingState) -> bool {
    has_single_end_date(state)
}

/// Before feature level 14, a period in whole days did not match the same period with exact times.
pub(crate) fn requires_exact_period_times(state: &WorkingState) -> bool {
    has_single_end_date(state)
}

/// Before feature level 14, reinstating a device also ended a manual suspension of its license.
pub(crate) fn reinstates_manual_suspensions(state: &WorkingState) -> bool {
    has_single_end_date(state)
}

/// Before feature level 16, a merge kept one sum of credit. Before level 15, it did not wait while the ledger needed the old
/// entries, and before level 14, it also dropped the pauses that delay a smaller plan.
pub(crate) fn merge_old_entries(state: &WorkingState, ledger: &mut Ledger) {
    if !state.has_level(features::EXACT_PAID_TIME) || !ledger.needs_old_entries() {
        ledger.legacy_merge(state.stamp, state.has_level(features::SINGLE_LEDGER));
    }
}

/// Before feature level 16, a payment or a card was recorded even if it gave nothing, and so was the refund of an unknown
/// payment.
pub(crate) fn accepts_useless_payments(state: &WorkingState) -> bool {
    !state.has_level(features::TIMELINE)
}

/// Before feature level 16, a hold belonged to one token, no payment lifted it, and a pause replaced any other one without a
/// reference and moved no dates.
pub(crate) fn isolates_holds(state: &WorkingState) -> bool {
    !state.has_level(features::TIMELINE)
}

/// Before feature level 16, a reseller without a quota could issue any codes.
pub(crate) fn trusts_resellers_without_quota(state: &WorkingState) -> bool {
    !state.has_level(features::TIMELINE)
}
