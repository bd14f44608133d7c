//! Plan changes, either immediate or scheduled. The license's end time is unchanged.

use super::catalog::{fitting, with_add_ons};
use super::codes::is_valid_plan;
use super::license_edit::LicenseEdit;
use crate::apply::outcome::{Decline, Outcome};
use crate::apply::step::Step;
use crate::apply::working_state::WorkingState;
use crate::state::billing::catalog_key;
use crate::state::device_history::HistoryEvent;
use crate::state::license::License;
use crate::state::subscription::ChangeDetail;
use crate::vocabulary::LicenseMove;
use events::time::Timestamp;
use events::vocabulary::billing::PlanSelection;
use events::vocabulary::license::Plan;
use events::vocabulary::{PlanChanged, PlanSelected};

pub(crate) struct SelectedPlan {
    pub plan: Plan,
    add_ons: Vec<String>,
    starts: Timestamp,
}

impl WorkingState {
    /// The plan changes that a selection makes, in order.
    pub(crate) fn selected_plans(
        &self,
        license: &License,
        selection: &PlanSelection,
    ) -> Result<Vec<SelectedPlan>, Outcome> {
        let current = self.plan_of(license).ok_or(Outcome::Declined(Decline::UnknownCode))?;
        let add_ons = self.add_ons_in(license.subscription.plan);
        let scheduled = self.plan_in(license.subscription.next_plan);
        let select = |name: &str, base: &[String], add_ons: &[String], starts| {
            let plan = fitting(Plan {
                name: name.to_owned(),
                entitlements: with_add_ons(base, add_ons),
                ..*current
            })?;
            // Without the catalog, nothing would tell later that such an entitlement is also part of the plan.
            let is_add_on = |it: &&String| !base.contains(it) || self.followed_plan(&plan, add_ons).is_some();
            let add_ons = add_ons.iter().filter(is_add_on).cloned().collect();
            Ok::<_, Outcome>(SelectedPlan { plan, add_ons, starts })
        };
        match selection {
            PlanSelection::Plan { name, .. } if catalog_key(name) == catalog_key(&current.name) => {
                scheduled.ok_or(Outcome::Duplicate)?;
                Ok(vec![SelectedPlan {
                    plan: current.clone(),
                    add_ons: add_ons.to_vec(),
                    starts: self.stamp,
                }])
            }
            PlanSelection::Plan { name, entitlements, starts } => {
                let (name, base) =
                    self.catalog_plan(name).map_or((name, entitlements), |it| (&it.name, &it.entitlements));
                let next = select(name, base, add_ons, starts.unwrap_or_default().max(self.stamp))?;
                if scheduled == Some((&next.plan, next.starts)) {
                    Err(Outcome::Duplicate)
                } else {
                    Ok(vec![next])
                }
            }
            PlanSelection::AddOns { entitlements } => {
                let now =
                    select(&current.name, &self.without_add_ons(current, add_ons), entitlements, self.stamp)?;
                if now.plan == *current && now.add_ons == add_ons {
                    return Err(Outcome::Duplicate);
                }
                let later = scheduled.map(|(plan, starts)| {
                    let base = self.without_add_ons(plan, self.add_ons_in(license.subscription.next_plan));
                    select(&plan.name, &base, entitlements, starts)
                });
                [Ok(now)].into_iter().chain(later).collect()
            }
        }
    }

    fn without_add_ons(&self, plan: &Plan, add_ons: &[String]) -> Vec<String> {
        match self.followed_plan(plan, add_ons) {
            Some(defined) => defined.entitlements.clone(),
            None => plan.entitlements.iter().filter(|it| !add_ons.contains(it)).cloned().collect(),
        }
    }
}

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
            let mut add_ons = step.state.add_ons_in(edit.license.subscription.plan).to_vec();
            add_ons.retain(|add_on| plan.entitlements.contains(add_on));
            step.set_plan(edit, plan, &add_ons, starts);
            Ok(())
        })
    }

    pub(crate) fn plan_selected(&mut self, event: &PlanSelected) -> Outcome {
        self.edit_any_license((&event.license, &event.by, &event.reason), |step, edit| {
            for SelectedPlan { plan, add_ons, starts } in
                step.state.selected_plans(&edit.license, &event.selection)?
            {
                step.set_plan(edit, plan, &add_ons, starts);
            }
            Ok(())
        })
    }

    pub(crate) fn start_plan_when_due(&mut self, at: u32) {
        let Some(edit) = self.state.edit_by_timer(at, "the scheduled plan started") else { return };
        let scheduled = self.state.plan_in(edit.license.subscription.next_plan);
        if let Some((plan, starts)) = scheduled.filter(|(_, starts)| *starts <= self.now) {
            let add_ons = self.state.add_ons_in(edit.license.subscription.next_plan).to_vec();
            self.set_plan(&edit, plan.clone(), &add_ons, starts);
        }
    }

    pub(super) fn set_plan(
        &mut self,
        edit: &LicenseEdit<'_>,
        plan: Plan,
        add_ons: &[String],
        starts: Timestamp,
    ) {
        let change = Some(self.record_plan(edit, plan, add_ons, starts));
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
    pub(crate) fn record_plan(
        &mut self,
        edit: &LicenseEdit<'_>,
        plan: Plan,
        add_ons: &[String],
        starts: Timestamp,
    ) -> u32 {
        let (expires, cancelled_from) =
            self.state.terms(edit.at).map(|terms| (terms.expires, terms.cancelled_from)).unwrap_or_default();
        let detail =
            ChangeDetail::Plan { plan: Box::new(plan), starts, add_ons: add_ons.into(), redefined: None };
        self.record_move(edit, LicenseMove::Renewed { expires }, cancelled_from, detail)
    }

    /// Authorizers and the terminal get the plan that the license has now.
    pub(crate) fn announce_plan(&mut self, edit: &LicenseEdit<'_>) {
        self.refresh_token(edit.at);
        self.add_history(edit.license.slot, HistoryEvent::PlanChanged { license: edit.id });
    }
}
