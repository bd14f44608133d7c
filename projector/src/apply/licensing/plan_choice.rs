//! What an explicit choice of a plan does to the timeline, and how a pause postpones one.

use super::legacy;
use super::license_edit::LicenseEdit;
use super::plan::SelectedPlan;
use super::timeline::{BasePlan, own_plan};
use crate::apply::outcome::{Decline, Outcome};
use crate::apply::step::Step;
use crate::apply::working_state::WorkingState;
use crate::state::billing::catalog_key;
use crate::state::ledger::Ledger;
use crate::state::license::License;
use crate::state::subscription::{PlanContext, Subscription, loses_entitlements};
use events::time::{DAY_MILLIS, Timestamp};
use events::vocabulary::billing::End;
use projector_ledger::{NEVER, PlanChange};
use std::rc::Rc;

impl WorkingState {
    /// `entitlements` applies only if neither the license nor the catalog has this plan.
    pub(super) fn chosen_plan(
        &self,
        at: u32,
        license: &License,
        (name, entitlements): (&str, &[String]),
        starts: Timestamp,
    ) -> Result<SelectedPlan, Outcome> {
        let unscheduled =
            License { subscription: Subscription { next_plan: None, ..license.subscription }, ..*license };
        let (current, choices) = self
            .plan_of(license)
            .zip(self.choices(&unscheduled))
            .ok_or(Outcome::Declined(Decline::UnknownCode))?;
        let own = Rc::clone(own_plan(&choices, self.stamp));
        let plan = match self.catalog_plan(name) {
            _ if own.is_named(name) && catalog_key(&current.name) == catalog_key(name) => Rc::clone(&own),
            Some(plan) => {
                Rc::new(BasePlan { name: plan.name.clone(), entitlements: plan.entitlements.clone() })
            }
            None => Rc::new(BasePlan { name: name.to_owned(), entitlements: entitlements.to_vec() }),
        };
        let mut changed = choices.clone();
        let now = self.stamp.as_millis();
        changed.changes.push(PlanChange {
            requested: now,
            starts: starts.as_millis(),
            plan: Rc::clone(&plan),
        });
        let ledger = self.ledger(at);
        let future = |choices| self.with_payments(choices, license, &ledger).timeline().outline(now..NEVER);
        let scheduled = self.plan_in(license.subscription.next_plan);
        let changed = future(changed);
        if plan == own && changed == future(choices) {
            scheduled.ok_or(Outcome::Duplicate)?;
            let add_ons = self.add_ons_in(license.subscription.plan).to_vec();
            return Ok(SelectedPlan { plan: current.clone(), add_ons, starts: self.stamp, is_choice: false });
        }
        let chosen =
            self.select_plan(current, &plan.name, &plan.entitlements, &self.add_ons_of(license), starts)?;
        if scheduled == Some((&chosen.plan, starts)) && self.choices(license).map(future) == Some(changed) {
            return Err(Outcome::Duplicate);
        }
        Ok(SelectedPlan { is_choice: true, ..chosen })
    }

    /// The new date of a scheduled downgrade, so that the pauses of this ledger leave as much service before it.
    pub(crate) fn postponed_downgrade(&self, at: u32, after: &Ledger) -> Option<Timestamp> {
        let license = self.licenses.get(at).filter(|_| !legacy::isolates_holds(self))?;
        let (next, starts) = self.plan_in(license.subscription.next_plan)?;
        let before = self.ledger(at);
        if before.pauses() == after.pauses()
            || !loses_entitlements(&self.plan_of(license)?.entitlements, &next.entitlements)
        {
            return None;
        }
        let now = self.stamp.as_millis();
        let paused = before
            .pauses()
            .into_iter()
            .map(|it| it.end.min(starts.as_millis()).saturating_sub(it.start.max(now)));
        let mut moved = starts.as_millis() - paused.sum::<u64>();
        for pause in after.pauses().into_iter().filter(|pause| pause.end > now) {
            if pause.start < moved {
                moved += pause.end - pause.start.max(now);
            }
        }
        // Only a change at the end of the paid time can move before its date without taking any time away.
        let paid_until = before.status(self.stamp).paid_until.and_then(End::time);
        let is_at_end =
            paid_until.is_some_and(|end| end.as_millis().abs_diff(starts.as_millis()) <= DAY_MILLIS);
        let earliest =
            if is_at_end { self.stamp } else { self.plan_request(license.subscription.next_plan?)?.starts };
        Some(Timestamp::from_millis(moved).max(earliest).max(self.stamp.plus_millis(1)))
            .filter(|moved| *moved != starts)
    }

    /// Whether a paid period that names a plan starts between the requested and the postponed date of the scheduled change. Without
    /// the pause, it would have replaced that change.
    pub(crate) fn overtakes_downgrade(&self, at: u32, after: &Ledger) -> bool {
        let delay = || {
            let scheduled = self.licenses.get(at)?.subscription.next_plan;
            let starts = self.postponed_downgrade(at, after).unwrap_or(self.plan_in(scheduled)?.1);
            Some(self.plan_request(scheduled?)?.starts..starts)
        };
        let mut named =
            after.periods().filter(|it| !it.is_refunded && !it.terms.is_goodwill && it.terms.plan.is_some());
        delay().is_some_and(|delay| named.any(|period| delay.contains(&period.starts)))
    }
}

impl Step<'_> {
    /// Call it before the ledger is stored.
    pub(super) fn postpone_downgrade(&mut self, edit: &LicenseEdit<'_>, ledger: &Ledger) {
        if self.state.overtakes_downgrade(edit.at, ledger) {
            return self.change_subscription(edit.at, |subscription| subscription.next_plan = None);
        }
        let Some(starts) = self.state.postponed_downgrade(edit.at, ledger) else { return };
        let scheduled = edit.license.subscription.next_plan;
        let Some((plan, _)) = self.state.plan_in(scheduled) else { return };
        let (plan, add_ons) = (plan.clone(), self.state.add_ons_in(scheduled).to_vec());
        let request = scheduled.and_then(|change| self.state.plan_request(change));
        let context = PlanContext { is_automatic: true, request, ..self.state.plan_context(scheduled) };
        let edit = LicenseEdit { before: None, undoes: None, ..*edit };
        let change = self.record_plan(&edit, plan, &add_ons, starts);
        self.set_plan_context(change, context);
        self.change_subscription(edit.at, |subscription| subscription.next_plan = Some(change));
        self.set_license_timers(edit.at);
    }
}
