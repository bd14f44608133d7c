//! How cases, commands and bans differed at earlier feature levels. These results must never change.

use crate::apply::outcome::{Decline, Outcome};
use crate::apply::step::Step;
use crate::features;
use crate::state::State;
use events::time::Timestamp;
use events::vocabulary::OperationSettled;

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

impl Step<'_> {
    /// A retired event. Heartbeats now report how a command ended.
    pub(crate) fn operation_settled(&mut self, event: &OperationSettled) -> Outcome {
        let orders = self.state.index.operations.range((event.ordered, 0)..=(event.ordered, u16::MAX));
        let of_device = |&at: &u32| {
            self.state.operations.get(at).filter(|o| o.device == event.device).map(|o| (at, o.directive.id))
        };
        let known: Vec<_> = orders.map(|(_, at)| at).filter_map(of_device).collect();
        let open: Vec<_> =
            known.iter().filter(|(at, _)| self.state.index.unsettled.contains(at)).copied().collect();
        let handle = self.state.handle_of(&event.device);
        match handle {
            Some(_) if known.is_empty() => Outcome::Declined(Decline::UnknownOrder),
            None => Outcome::Declined(Decline::UnknownDevice),
            Some(_) if open.is_empty() => Outcome::Duplicate,
            Some(handle) => {
                for (_, id) in open {
                    self.settle(handle, id, event.settlement);
                }
                Outcome::Accepted
            }
        }
    }
}
