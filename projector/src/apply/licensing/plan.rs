//! Plan changes, either immediate or scheduled. The license's end time is unchanged.

use super::codes::is_valid_plan;
use super::license_edit::LicenseEdit;
use crate::apply::outcome::{Decline, Outcome};
use crate::apply::step::Step;
use crate::state::device_history::HistoryEvent;
use crate::state::subscription::ChangeDetail;
use crate::vocabulary::LicenseMove;
use events::ids::Slot;
use events::time::Timestamp;
use events::vocabulary::PlanChanged;
use events::vocabulary::license::Plan;

impl Step<'_> {
    pub(crate) fn plan_changed(&mut self, event: PlanChanged) -> Outcome {
        let PlanChanged { license, name, entitlements, starts, by, reason } = event;
        self.edit_license((&license, &by, &reason), |step, edit| {
            let current = step.state.plan_of(&edit.license).ok_or(Outcome::Declined(Decline::UnknownCode))?;
            let plan = Plan { name, entitlements, ..*current };
            if !is_valid_plan(&plan) {
                return Err(Outcome::Declined(Decline::Malformed));
            }
            if edit.license.has_ended() {
                return Err(Outcome::Declined(Decline::LicenseEnded));
            }
            let is_repeated = match step.state.plan_in(edit.license.subscription.next_plan) {
                Some(scheduled) => scheduled == (&plan, starts),
                None => plan == *current,
            };
            if is_repeated {
                return Err(Outcome::Duplicate);
            }
            // Changing to the present plan only drops the scheduled change.
            let starts = if plan == *current { step.now } else { starts.max(step.now) };
            step.set_plan(edit, plan, starts);
            Ok(())
        })
    }

    pub(crate) fn start_plan_when_due(&mut self, slot: Slot) {
        let at = self.state.records.get(slot).and_then(|record| record.license);
        let Some(edit) = at.and_then(|at| self.state.edit_by_timer(at, "the scheduled plan started")) else {
            return;
        };
        let scheduled = self.state.plan_in(edit.license.subscription.next_plan);
        if let Some((plan, starts)) = scheduled.filter(|(_, starts)| *starts <= self.now) {
            self.set_plan(&edit, plan.clone(), starts);
        }
    }

    fn set_plan(&mut self, edit: &LicenseEdit<'_>, plan: Plan, starts: Timestamp) {
        let change = Some(self.record_plan(edit, plan, starts));
        if starts > self.now {
            self.change_subscription(edit.at, |subscription| subscription.next_plan = change);
            self.set_license_timers(edit.at);
        } else {
            self.change_subscription(edit.at, |subscription| {
                (subscription.plan, subscription.next_plan) = (change, None)
            });
            self.announce_plan(edit);
        }
    }

    /// Released clients do not support plan changes. They see a renewal with the same end time, which is still marked
    /// as canceled if the license was.
    pub(crate) fn record_plan(&mut self, edit: &LicenseEdit<'_>, plan: Plan, starts: Timestamp) -> u32 {
        let (expires, cancelled_from) =
            self.state.terms(edit.at).map(|terms| (terms.expires, terms.cancelled_from)).unwrap_or_default();
        let detail = ChangeDetail::Plan { plan: Box::new(plan), starts };
        self.record_move(edit, LicenseMove::Renewed { expires }, cancelled_from, detail)
    }

    /// Authorizers and the terminal get the plan that the license has now.
    pub(crate) fn announce_plan(&mut self, edit: &LicenseEdit<'_>) {
        self.refresh_token(edit.at);
        self.add_history(edit.license.slot, HistoryEvent::PlanChanged { license: edit.id });
    }
}
