//! How earlier feature levels ran the requests of API version 1. The results must never change.

mod end_date;
mod requests;
mod translation;

use super::request::Request;
use super::undo::Reversal;
pub(crate) use crate::apply::licensing::legacy::infers_plans;
pub(super) use crate::apply::licensing::legacy::omits_code_history;
use crate::apply::licensing::license_edit::LicenseEdit;
use crate::apply::outcome::Outcome;
use crate::apply::step::Step;
use crate::apply::working_state::WorkingState;
use crate::features;
use crate::state::handle::DeviceHandle;
use crate::state::license::LicenseChange;
pub(crate) use requests::Retired;
pub(crate) use translation::with_ledger_entries;

/// Before feature level 13, licenses had no ledgers. Back-tests keep none at any level, because they invent licenses and
/// set their states directly.
pub(super) fn keeps_no_ledgers(state: &WorkingState) -> bool {
    !state.has_level(features::BILLING) || state.trial.is_some()
}

/// Before feature level 14, requests calculated with a single end date. Back-tests do so at any level.
pub(crate) fn has_single_end_date(state: &WorkingState) -> bool {
    !state.has_level(features::SINGLE_LEDGER) || state.trial.is_some()
}

/// Before feature level 14, a request changed the end date, and its ledger entries were inferred afterwards.
pub(super) fn run_request(step: &mut Step<'_>, edit: &LicenseEdit<'_>, request: Request) {
    with_ledger_entries(step, edit, |step| step.run_on_end_date(edit, request));
}

/// Before feature level 14, an undo restored the former terms. It still does if removing ledger entries cannot undo the
/// change.
pub(super) fn undo_change(
    step: &mut Step<'_>,
    edit: &LicenseEdit<'_>,
    undo: &LicenseEdit<'_>,
    reversal: &Reversal,
) {
    with_ledger_entries(step, edit, |step| step.restore_terms(undo, reversal));
}

/// Before feature level 12, a refund was an immediate cancellation.
pub(super) fn refund_as_cancellation(
    step: &mut Step<'_>,
    edit: &LicenseEdit<'_>,
) -> Option<Result<(), Outcome>> {
    (!step.state.has_level(features::SUBSCRIPTIONS))
        .then(|| step.run_retired(edit, Retired::Cancel(step.now)))
}

/// Before feature level 12, nothing told a refund from an immediate cancellation, so each of those counts as a refund.
pub(super) fn may_be_refund(cancellation: &LicenseChange) -> bool {
    cancellation.before.is_none() && cancellation.new_end().is_some_and(|end| end <= cancellation.stamp)
}

/// Before feature level 12, the projector did not recall the token of a suspended license by itself.
pub(super) fn suspends_without_recall(state: &WorkingState) -> bool {
    !state.has_level(features::SUBSCRIPTIONS)
}

/// Before feature level 13, undoing the refund of a top-up did not report its code.
pub(super) fn restores_top_ups_silently(state: &WorkingState) -> bool {
    !state.has_level(features::RESTORED_TOP_UPS)
}

/// Before feature level 15, requests ignored paid periods that had not begun.
pub(super) fn ignores_later_periods(state: &WorkingState) -> bool {
    !state.has_level(features::EXACT_PAID_TIME)
}

/// Before feature level 15, paid time with several plans could be converted to one code.
pub(super) fn converts_mixed_plans(state: &WorkingState) -> bool {
    !state.has_level(features::EXACT_PAID_TIME)
}

/// Before feature level 15, a disputed device accepted a top-up only from its primary terminal.
pub(super) fn tops_up_only_at_primary(state: &WorkingState, handle: DeviceHandle) -> bool {
    !state.has_level(features::HOME_NETWORKS) && state.is_disputed(handle)
}
