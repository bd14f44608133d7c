//! Trials: licenses whose plan is named as one, and periods that a shop has marked as one.

use super::legacy;
use super::license_edit::LicenseEdit;
use crate::apply::step::Step;
use crate::apply::working_state::WorkingState;
use crate::state::license::CodeBatch;
use events::ids::LogIndex;
use events::vocabulary::billing::PlanSelection;

/// The plan that the shipped rules take for a trial.
pub(crate) const TRIAL_PLAN: &str = "trial";

/// Such as `trial` or `sports-trial`, but not `industrial`.
fn is_trial_plan(name: &str) -> bool {
    name.split(|it: char| !it.is_ascii_alphabetic()).any(|word| word.eq_ignore_ascii_case(TRIAL_PLAN))
}

impl WorkingState {
    /// Whether a code of this batch would give the license the plan that follows its running trial.
    pub(crate) fn follows_trial(&self, at: u32, batch: &CodeBatch) -> bool {
        if legacy::knows_no_trials(self) {
            return false;
        }
        self.licenses.get(at).is_some_and(|license| {
            license.expires > self.stamp
                && license.subscription.next_plan.is_none()
                && self.plan_of(license).is_some_and(|plan| is_trial_plan(&plan.name))
                && !is_trial_plan(&batch.plan.name)
                // A card that only adds time may name any plan.
                && (!batch.kind.is_top_up() || self.known_plan(&batch.plan.name).is_some())
        })
    }

    /// The plan that a running trial will have next.
    pub(crate) fn plan_after_trial(&self, at: u32) -> Option<&str> {
        if legacy::knows_no_trials(self) {
            return None;
        }
        let license = self.licenses.get(at)?;
        let (next, _) = self.plan_in(license.subscription.next_plan)?;
        is_trial_plan(&self.plan_of(license)?.name).then_some(next.name.as_str())
    }

    /// Whether a shop has recorded a trial, and no payment.
    pub(crate) fn has_only_trials(&self, at: u32) -> bool {
        self.stored_ledger(at).is_some_and(|ledger| ledger.has_only_trials())
    }
}

impl Step<'_> {
    /// Undoes what [`Step::continue_trial`] did in the log entry `change`.
    pub(super) fn withdraw_plan_after_trial(&mut self, edit: &LicenseEdit<'_>, change: LogIndex) {
        if self.state.plan_after_trial(edit.at).is_some()
            && let Ok(reversal) = self.state.reversal(edit.at, change)
        {
            self.restore_plan(edit, &reversal);
        }
    }

    /// Schedules the plan of a code for the end of the trial. Call it before the code's time is added.
    pub(super) fn continue_trial(&mut self, edit: &LicenseEdit<'_>, code: u32) {
        let batch = self.state.codes.get(code).and_then(|code| self.state.code_batches.get(code.batch));
        if let Some(CodeBatch { plan, .. }) =
            batch.filter(|it| self.state.follows_trial(edit.at, it)).cloned()
        {
            let starts = Some(edit.license.expires);
            // The plan of a code always fits. With too many add-ons, the license keeps the plan that it has.
            _ = self.apply_selection(
                edit,
                &PlanSelection::Plan { name: plan.name, entitlements: plan.entitlements, starts },
            );
        }
    }
}
