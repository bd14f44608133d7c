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

/// Before feature level 15, old entries were merged even if the ledger still needed them.
pub(crate) fn merges_needed_entries(state: &WorkingState) -> bool {
    !state.has_level(features::EXACT_PAID_TIME)
}

/// Before feature level 14, a merge also dropped the pauses that delay a smaller plan.
pub(crate) fn merge_old_entries(state: &WorkingState, ledger: &mut Ledger) {
    match state.has_level(features::SINGLE_LEDGER) {
        true => ledger.merge_old_entries(state.stamp),
        false => ledger.legacy_merge_old_entries(state.stamp),
    }
}
