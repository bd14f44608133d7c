//! How cases, commands and bans differed at earlier feature levels. These results must never change.

use crate::features;
use crate::state::State;
use events::time::Timestamp;

/// Before feature level 11, a ban did not appear in the history of the devices that it cut off.
pub(super) fn omits_bans_from_history(state: &State) -> bool {
    !state.has_level(features::BAN_HISTORY)
}

/// Before feature level 11, a reopened case was not reported.
pub(super) fn reopens_cases_silently(state: &State) -> bool {
    !state.has_level(features::CASE_TIMES)
}

/// Before feature level 11, a case did not record when its step was taken.
pub(super) fn step_time(state: &State) -> Option<Timestamp> {
    (!state.has_level(features::CASE_TIMES)).then_some(Timestamp::ZERO)
}

/// Before feature level 12, a reinstatement withdrew the recall of a license token, whatever had caused it.
pub(super) fn withdraws_every_recall(state: &State) -> bool {
    !state.has_level(features::SUBSCRIPTIONS)
}

/// Before feature level 13, automation's suspension of a license outlasted the license.
pub(super) fn holds_ended_licenses(state: &State) -> bool {
    !state.has_level(features::BILLING)
}

/// Before feature level 13, names that differed only in case belonged to different approvers.
pub(super) fn name_comparison(state: &State) -> Option<fn(&str, &str) -> bool> {
    (!state.has_level(features::APPROVER_NAMES)).then_some(|one, other| one == other)
}
