//! Plan changes that need no request: a period names another plan, or an add-on ends.

use super::plan::SelectedPlan;
use crate::apply::step::Step;
use crate::apply::working_state::WorkingState;
use crate::features;
use crate::state::billing::catalog_key;
use crate::state::ledger::Ledger;
use crate::state::license::License;
use crate::state::subscription::{PlanContext, Subscription};
use events::time::Timestamp;
use events::vocabulary::billing::PlanSelection;

impl WorkingState {
    /// The name and entitlements of the plan at a time, without add-ons. Of the deciding period and the explicit
    /// `choice`, the one that started later wins.
    pub(crate) fn deciding_plan(
        &self,
        license: &License,
        choice: Option<u32>,
        ledger: &Ledger,
        time: Timestamp,
    ) -> Option<(&str, Vec<String>)> {
        let chosen = self.plan_with(license, Subscription { plan: choice, ..license.subscription })?;
        let chosen_at = self.plan_in(choice).map(|(_, starts)| starts);
        let size = |name: &str| self.catalog_plan(name).map_or(0, |plan| plan.entitlements.len());
        let period =
            ledger.deciding_period(time, size(&chosen.name), size).filter(|it| Some(it.starts) > chosen_at);
        let due = period.and_then(|it| self.catalog_plan(it.terms.plan.as_ref()?)).unwrap_or(chosen);
        // A special order keeps its own entitlements.
        let base = match catalog_key(&due.name) == catalog_key(&chosen.name) {
            true => self.without_add_ons(chosen, self.add_ons_in(choice)),
            false => due.entitlements.clone(),
        };
        Some((&due.name, base))
    }

    /// The plan that this ledger gives the license, unless it has that plan already.
    pub(crate) fn plan_due(&self, at: u32, ledger: &Ledger) -> Option<SelectedPlan> {
        let license = self.licenses.get(at)?;
        let choice = self.plan_context(license.subscription.plan).choice;
        let (name, base) = self.deciding_plan(license, choice, ledger, self.stamp)?;
        let current = self.plan_of(license).filter(|it| catalog_key(&it.name) != catalog_key(name))?;
        self.select_plan(current, name, &base, self.add_ons_in(license.subscription.plan), self.stamp).ok()
    }
}

impl Step<'_> {
    /// A scheduled plan change stays.
    pub(super) fn follow_periods(&mut self, at: u32, due: SelectedPlan) {
        let Some(edit) = self.state.edit_by_timer(at, "the plan follows the paid periods") else { return };
        let context = self.state.plan_context(edit.license.subscription.plan);
        let change = self.record_plan(&edit, due.plan, &due.add_ons, due.starts);
        self.set_plan_context(change, PlanContext { is_automatic: true, ..context });
        self.change_subscription(at, |subscription| subscription.plan = Some(change));
        self.announce_plan(&edit);
    }

    pub(super) fn end_add_ons_when_due(&mut self, at: u32) {
        let Some(edit) = self.state.edit_by_timer(at, "an add-on ended") else { return };
        if self
            .state
            .plan_context(edit.license.subscription.plan)
            .add_on_ends
            .values()
            .any(|end| *end <= self.now)
        {
            // Every selection drops the add-ons that have ended, and fewer entitlements always fit.
            _ = self.apply_selection(
                &edit,
                &PlanSelection::TemporaryAddOns { entitlements: Vec::new(), until: self.now },
            );
        }
    }

    /// Derives the plan and the status again, because the grace period depends on the plan.
    pub(crate) fn recalculate(&mut self, at: u32) {
        if self.state.has_level(features::SINGLE_LEDGER) {
            self.ledger_timer_due(at);
        }
    }
}
