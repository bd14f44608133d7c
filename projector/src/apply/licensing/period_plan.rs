//! Plan changes that need no request: the timeline reaches another plan, or an add-on ends.

use super::legacy;
use super::plan::SelectedPlan;
use super::timeline::BasePlan;
use crate::apply::step::Step;
use crate::apply::working_state::WorkingState;
use crate::state::billing::{catalog_key, same_entitlements};
use crate::state::ledger::Ledger;
use crate::state::license::License;
use crate::state::subscription::PlanContext;
use events::time::Timestamp;
use events::vocabulary::billing::PlanSelection;

impl WorkingState {
    /// The name and entitlements of the plan at a time, without add-ons.
    pub(crate) fn deciding_plan(
        &self,
        license: &License,
        ledger: &Ledger,
        time: Timestamp,
    ) -> Option<BasePlan> {
        if legacy::infers_plans(self) {
            return legacy::plan_at(self, license, ledger, time);
        }
        Some(BasePlan::of_all(&self.timeline(license, ledger)?.since(time.as_millis()).first()?.plans))
    }

    /// When another plan applies without a further entry.
    pub(super) fn next_plan_at(&self, license: &License, ledger: &Ledger) -> Option<Timestamp> {
        if legacy::infers_plans(self) {
            return legacy::saved_plan_ends(self, license, ledger, self.stamp);
        }
        let timeline = self.timeline(license, ledger)?;
        let (present, later) = timeline.since(self.stamp.as_millis()).split_first()?;
        let next = later.iter().find(|it| !it.plans.iter().eq(present.plans.iter()))?;
        let starts = Timestamp::from_millis(next.time.start);
        ledger.cancellation_date().is_none_or(|ends| starts < ends).then_some(starts)
    }

    /// Whether some of the paid time has another plan than the present, or lacks one of its add-ons.
    pub(super) fn changes_within_paid_time(&self, at: u32, license: &License) -> bool {
        if legacy::infers_plans(self) {
            return legacy::changes_within_paid_time(self, at, license);
        }
        let Some(timeline) = self.timeline(license, &self.ledger(at)) else { return false };
        let add_on_ends = self.plan_context(license.subscription.plan).add_on_ends.into_values().min();
        let future = timeline.since(self.stamp.as_millis());
        future.iter().filter(|it| it.source.is_served()).any(|it| {
            BasePlan::of_all(&it.plans) != BasePlan::of_all(&future[0].plans)
                || add_on_ends.is_some_and(|end| end.as_millis() < it.time.end)
        })
    }

    /// The plan that this ledger gives the license, unless it has that plan already.
    pub(crate) fn plan_due(&self, at: u32, ledger: &Ledger) -> Option<SelectedPlan> {
        let license = self.licenses.get(at)?;
        if legacy::infers_plans(self) {
            return legacy::plan_due(self, license, ledger);
        }
        let timeline = self.timeline(license, ledger)?;
        let plans = &timeline.since(self.stamp.as_millis()).first()?.plans;
        let (current, add_ons) = (self.plan_of(license)?, self.add_ons_of(license));
        let select =
            |base: &BasePlan| self.select_plan(current, &base.name, &base.entitlements, &add_ons, self.stamp);
        // Several plans together may not fit into a license token.
        let due = select(&BasePlan::of_all(plans)).ok().or_else(|| select(plans.iter().next()?).ok())?;
        let is_present = catalog_key(&current.name) == catalog_key(&due.plan.name)
            && same_entitlements(&current.entitlements, &due.plan.entitlements);
        (!is_present).then_some(due)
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

    /// An edit of the catalog rewrites only the licenses that have exactly that plan. This reads every ledger.
    pub(super) fn update_plans_of_periods(&mut self) {
        let state = &*self.state;
        let is_outdated = |&(at, license): &(u32, &License)| {
            if legacy::infers_plans(state) {
                return legacy::has_outdated_plan(state, at, license);
            }
            state.stored_ledger(at).is_some_and(|ledger| {
                let timer =
                    state.account(at).map(|account| account.timer).filter(|timer| *timer > state.stamp);
                let next = state.next_plan_at(license, &ledger);
                state.plan_due(at, &ledger).is_some()
                    || next.is_some_and(|next| timer.is_none_or(|it| next < it))
            })
        };
        for at in Vec::from_iter(state.licenses.numbered().filter(is_outdated).map(|(at, _)| at)) {
            self.recalculate(at);
        }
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
        if !legacy::lacks_plan_context(self.state) {
            self.ledger_timer_due(at);
        }
    }
}
