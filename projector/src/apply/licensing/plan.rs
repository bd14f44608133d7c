//! Plan changes, either immediate or scheduled. The license's end time is unchanged.

use super::catalog::{fitting, with_add_ons};
use super::legacy;
use super::license_edit::LicenseEdit;
use crate::apply::outcome::{Decline, Outcome};
use crate::apply::step::Step;
use crate::apply::working_state::WorkingState;
use crate::state::billing::same_entitlements;
use crate::state::device_history::HistoryEvent;
use crate::state::license::License;
use crate::state::subscription::{ChangeDetail, PlanContext, PlanRequest};
use crate::vocabulary::LicenseMove;
use events::time::Timestamp;
use events::vocabulary::PlanSelected;
use events::vocabulary::billing::PlanSelection;
use events::vocabulary::license::Plan;
use std::collections::BTreeMap;

pub(crate) struct SelectedPlan {
    pub plan: Plan,
    pub(super) add_ons: Vec<String>,
    pub(super) starts: Timestamp,
    /// False if it leaves the license's own plan as it is.
    pub(super) is_choice: bool,
}

impl WorkingState {
    /// Includes those that add nothing to the present plan.
    pub(crate) fn add_ons_of(&self, license: &License) -> Vec<String> {
        let change = license.subscription.plan;
        with_add_ons(self.add_ons_in(change), &self.plan_context(change).all_add_ons)
    }

    /// The plan changes that a selection makes, in order.
    pub(crate) fn selected_plans(
        &self,
        at: u32,
        license: &License,
        selection: &PlanSelection,
    ) -> Result<Vec<SelectedPlan>, Outcome> {
        let current = self.plan_of(license).ok_or(Outcome::Declined(Decline::UnknownCode))?;
        let add_ons = self.add_ons_in(license.subscription.plan);
        let scheduled = self.plan_in(license.subscription.next_plan);
        let select = |name: &str, base: &[String], add_ons: &[String], starts| {
            self.select_plan(current, name, base, add_ons, starts)
        };
        match selection {
            PlanSelection::Plan { name, entitlements, starts } => {
                let starts = starts.unwrap_or_default().max(self.stamp);
                if legacy::infers_plans(self) {
                    return Ok(vec![legacy::chosen_plan(self, license, (name, entitlements), starts)?]);
                }
                Ok(vec![self.chosen_plan(at, license, (name, entitlements), starts)?])
            }
            PlanSelection::AddOns { .. } | PlanSelection::TemporaryAddOns { .. } => {
                let (names, ends) = self.selected_add_ons(license, selection);
                let context = self.plan_context(license.subscription.plan);
                let now = select(&current.name, &self.without_add_ons(current, add_ons), &names, self.stamp)?;
                if now.plan == *current
                    && now.add_ons == add_ons
                    && (legacy::forgets_redundant_add_ons(self)
                        || same_entitlements(&names, &self.add_ons_of(license)))
                    && ends == context.add_on_ends
                    && self.shorter_add_on_ends(license, selection, &ends) == context.shorter_add_on_ends
                {
                    return Err(Outcome::Duplicate);
                }
                let later = scheduled.map(|(plan, starts)| {
                    let base = self.without_add_ons(plan, self.add_ons_in(license.subscription.next_plan));
                    select(&plan.name, &base, &names, starts)
                });
                [Ok(now)].into_iter().chain(later).collect()
            }
        }
    }

    pub(super) fn select_plan(
        &self,
        current: &Plan,
        name: &str,
        base: &[String],
        add_ons: &[String],
        starts: Timestamp,
    ) -> Result<SelectedPlan, Outcome> {
        let plan =
            fitting(Plan { name: name.to_owned(), entitlements: with_add_ons(base, add_ons), ..*current })?;
        // Without the catalog, nothing would tell later that such an entitlement is also part of the plan.
        let follows = self.followed_plan(&plan, add_ons).is_some_and(|defined| {
            // A special order can look like the catalog's plan with this add-on.
            legacy::confuses_special_orders_with_add_ons(self)
                || same_entitlements(&defined.entitlements, base)
        });
        let is_add_on = |it: &&String| !base.contains(it) || follows;
        let add_ons = add_ons.iter().filter(is_add_on).cloned().collect();
        Ok(SelectedPlan { plan, add_ons, starts, is_choice: false })
    }

    /// All add-ons after a selection, and the ends of the temporary ones. An add-on without an end never gets one.
    fn selected_add_ons(
        &self,
        license: &License,
        selection: &PlanSelection,
    ) -> (Vec<String>, BTreeMap<String, Timestamp>) {
        let mut ends = self.plan_context(license.subscription.plan).add_on_ends;
        let mut names = self.add_ons_of(license);
        names.retain(|name| !ends.contains_key(name));
        match selection {
            PlanSelection::Plan { .. } => {}
            PlanSelection::AddOns { entitlements } => names.clone_from(entitlements),
            PlanSelection::TemporaryAddOns { entitlements, until } => {
                // Only a time in the past asks to take an add-on away.
                let only_extends = *until > self.stamp && !legacy::shortens_add_ons(self);
                for name in entitlements {
                    let end = ends.entry(name.clone()).or_default();
                    *end = if only_extends { (*end).max(*until) } else { *until };
                }
            }
        }
        ends.retain(|name, until| *until > self.stamp && !names.contains(name));
        names.extend(ends.keys().cloned());
        (names, ends)
    }

    /// Keeps the requests that `ends` outlasts, so that a shop can return to them when it takes its own add-on back.
    fn shorter_add_on_ends(
        &self,
        license: &License,
        selection: &PlanSelection,
        ends: &BTreeMap<String, Timestamp>,
    ) -> BTreeMap<String, Timestamp> {
        let mut shorter = self.plan_context(license.subscription.plan).shorter_add_on_ends;
        if let PlanSelection::TemporaryAddOns { entitlements, until } = selection {
            for name in entitlements.iter().filter(|it| *until > self.stamp && ends.get(*it) > Some(until)) {
                shorter.entry(name.clone()).and_modify(|end| *end = (*end).max(*until)).or_insert(*until);
            }
        }
        shorter.retain(|name, _| ends.contains_key(name));
        shorter
    }

    /// The entitlements after a `PlanChanged` event that names these.
    pub(crate) fn changed_entitlements(&self, license: &License, named: &[String]) -> Vec<String> {
        if legacy::drops_add_ons_with_plan(self) {
            return named.to_vec();
        }
        with_add_ons(named, &self.add_ons_of(license))
    }

    pub(super) fn without_add_ons(&self, plan: &Plan, add_ons: &[String]) -> Vec<String> {
        match self.followed_plan(plan, add_ons) {
            Some(defined) => defined.entitlements.clone(),
            None => plan.entitlements.iter().filter(|it| !add_ons.contains(it)).cloned().collect(),
        }
    }
}

impl Step<'_> {
    pub(crate) fn plan_selected(&mut self, event: &PlanSelected) -> Outcome {
        self.edit_any_license((&event.license, &event.by, &event.reason), |step, edit| {
            step.apply_selection(edit, &event.selection)?;
            step.recalculate(edit.at);
            Ok(())
        })
    }

    pub(super) fn apply_selection(
        &mut self,
        edit: &LicenseEdit<'_>,
        selection: &PlanSelection,
    ) -> Result<(), Outcome> {
        let (names, add_on_ends) = self.state.selected_add_ons(&edit.license, selection);
        let context = PlanContext {
            shorter_add_on_ends: self.state.shorter_add_on_ends(&edit.license, selection, &add_on_ends),
            add_on_ends,
            all_add_ons: if legacy::forgets_redundant_add_ons(self.state) { Vec::new() } else { names },
            is_automatic: edit.before.is_none(),
            ..self.state.plan_context(edit.license.subscription.plan)
        };
        for selected in self.state.selected_plans(edit.at, &edit.license, selection)? {
            let change = self.set_plan(edit, selected.plan, &selected.add_ons, selected.starts);
            if !selected.is_choice {
                // The scheduled change is recorded again, with the new add-ons.
                let request = self.scheduled_request(edit).filter(|_| selected.starts > self.now);
                self.set_plan_context(change, PlanContext { request, ..context.clone() });
            }
        }
        if let PlanSelection::TemporaryAddOns { until, .. } = *selection
            && until > self.now
        {
            self.state.timers.set_for_ledger(until, edit.at);
        }
        Ok(())
    }

    pub(super) fn set_plan_context(&mut self, change: u32, new: PlanContext) {
        if legacy::lacks_plan_context(self.state) {
            return;
        }
        if let Some(ChangeDetail::Plan { context, .. }) =
            self.state.moves.get_mut(change).map(|it| &mut it.detail)
        {
            *context = Some(Box::new(new));
        }
    }

    pub(crate) fn start_plan_when_due(&mut self, at: u32) {
        let Some(edit) = self.state.edit_by_timer(at, "the scheduled plan started") else { return };
        let scheduled = self.state.plan_in(edit.license.subscription.next_plan);
        if let Some((plan, starts)) = scheduled.filter(|(_, starts)| *starts <= self.now) {
            let add_ons = self.state.add_ons_in(edit.license.subscription.next_plan).to_vec();
            let change = self.set_plan(&edit, plan.clone(), &add_ons, starts);
            if let Some(request) = self.scheduled_request(&edit) {
                let previous = self.state.plan_context(edit.license.subscription.plan).choice;
                let request = Some(PlanRequest { previous, ..request });
                self.set_plan_context(
                    change,
                    PlanContext { request, ..self.state.plan_context(Some(change)) },
                );
            }
            self.recalculate(at);
        }
    }

    fn scheduled_request(&self, edit: &LicenseEdit<'_>) -> Option<PlanRequest> {
        self.state
            .plan_request(edit.license.subscription.next_plan.filter(|_| !legacy::infers_plans(self.state))?)
    }

    /// Records an explicit choice of a plan, and returns the index of the change.
    pub(super) fn set_plan(
        &mut self,
        edit: &LicenseEdit<'_>,
        plan: Plan,
        add_ons: &[String],
        starts: Timestamp,
    ) -> u32 {
        let recorded = self.record_plan(edit, plan, add_ons, starts);
        let change = Some(recorded);
        let context = self.state.plan_context(edit.license.subscription.plan);
        let request = PlanRequest { made: self.now, starts, previous: context.choice };
        let request = (!legacy::infers_plans(self.state)).then_some(request);
        if request.is_some() || !context.add_on_ends.is_empty() || !context.all_add_ons.is_empty() {
            self.set_plan_context(recorded, PlanContext { choice: change, request, ..context });
        }
        if starts > self.now {
            self.change_subscription(edit.at, |subscription| subscription.next_plan = change);
            self.set_license_timers(edit.at);
        } else {
            self.change_subscription(edit.at, |subscription| {
                (subscription.plan, subscription.next_plan) = (change, None)
            });
            self.announce_plan(edit);
        }
        recorded
    }

    /// Released clients do not support plan changes. They see a renewal with the same end time, which is still marked
    /// as canceled if the license was.
    pub(crate) fn record_plan(
        &mut self,
        edit: &LicenseEdit<'_>,
        plan: Plan,
        add_ons: &[String],
        starts: Timestamp,
    ) -> u32 {
        let (expires, cancelled_from) =
            self.state.terms(edit.at).map(|terms| (terms.expires, terms.cancelled_from)).unwrap_or_default();
        let detail = ChangeDetail::Plan {
            plan: Box::new(plan),
            starts,
            add_ons: add_ons.into(),
            redefined: None,
            context: None,
        };
        self.record_move(edit, LicenseMove::Renewed { expires }, cancelled_from, detail)
    }

    /// Authorizers and the terminal get the plan that the license has now.
    pub(crate) fn announce_plan(&mut self, edit: &LicenseEdit<'_>) {
        self.refresh_token(edit.at);
        self.add_license_history(&edit.license, HistoryEvent::PlanChanged { license: edit.id });
    }
}
