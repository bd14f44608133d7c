//! The grace periods of plans.

use crate::apply::outcome::{Decline, Outcome};
use crate::apply::step::{RENEWALS_APART_MILLIS, Step};
use crate::apply::working_state::WorkingState;
use crate::state::billing::{Grace, catalog_key};
use crate::state::ledger::{Ledger, LedgerStatus};
use crate::state::license::License;
use events::limits::GRACE_SECONDS_MAX;
use events::time::Timestamp;
use events::vocabulary::GracePeriodSet;
use events::vocabulary::billing::End;

impl WorkingState {
    /// The present status of a license that has this ledger, with its grace period.
    pub(crate) fn status_with(&self, at: u32, ledger: &Ledger) -> LedgerStatus {
        self.status_with_plans(at, ledger, self.scheduled_plan(at), |plan| self.grace_seconds(plan))
    }

    fn scheduled_plan(&self, at: u32) -> Option<(&str, Timestamp)> {
        let (plan, starts) = self.plan_in(self.licenses.get(at)?.subscription.next_plan)?;
        Some((&plan.name, starts))
    }

    /// The grace period is that of the present plan until `next_plan` starts, and then that of `next_plan`.
    pub(crate) fn status_with_plans(
        &self,
        at: u32,
        ledger: &Ledger,
        next_plan: Option<(&str, Timestamp)>,
        grace_seconds: impl Fn(&str) -> u32,
    ) -> LedgerStatus {
        let due = self.plan_due(at, ledger);
        let plan = due.as_ref().map(|due| &due.plan).or_else(|| self.plan_of(self.licenses.get(at)?));
        let present = ledger.status_with_grace(self.stamp, plan.map_or(0, |plan| grace_seconds(&plan.name)));
        let next_plan = next_plan.filter(|(_, starts)| Some(End::At(*starts)) <= present.service_ends());
        let Some((name, starts)) = next_plan else { return present };
        let changed = ledger.status_with_grace(self.stamp, grace_seconds(name));
        if starts <= self.stamp || Some(End::At(starts)) <= changed.service_ends() {
            return changed;
        }
        LedgerStatus {
            grace_until: Some(starts),
            next_change: present.next_change.min(Some(starts)),
            ..present
        }
    }

    /// The licenses whose service ends at another time after this event, with their new status. It reads every license.
    pub(crate) fn changed_by_grace<'a>(
        &'a self,
        event: &'a GracePeriodSet,
    ) -> impl Iterator<Item = (u32, &'a License, LedgerStatus)> {
        let is_changed = |plan: &str| plan.trim().eq_ignore_ascii_case(event.name.trim());
        let grace_seconds =
            move |plan: &str| if is_changed(plan) { event.grace_seconds } else { self.grace_seconds(plan) };
        self.licenses.numbered().filter_map(move |(at, license)| {
            let next_plan = self.scheduled_plan(at);
            if !is_changed(&self.plan_of(license)?.name)
                && !next_plan.is_some_and(|(name, _)| is_changed(name))
            {
                return None;
            }
            let status = self.status_with_plans(at, &self.stored_ledger(at)?, next_plan, grace_seconds);
            (status.grace_until.unwrap_or_default() != license.grace_until).then_some((at, license, status))
        })
    }
}

impl Step<'_> {
    pub(crate) fn grace_period_set(&mut self, event: &GracePeriodSet) -> Outcome {
        let Some(plan) = self.state.additions.billing.catalog.get_mut(&catalog_key(&event.name)) else {
            return Outcome::Declined(Decline::UnknownPlan);
        };
        if event.grace_seconds > GRACE_SECONDS_MAX {
            return Outcome::Declined(Decline::Malformed);
        }
        if event.grace_seconds == plan.grace.seconds {
            return Outcome::Duplicate;
        }
        plan.grace =
            Grace { seconds: event.grace_seconds, index: self.index, previous_seconds: plan.grace.seconds };
        let changed = Vec::from_iter(
            self.state
                .changed_by_grace(event)
                .map(|(at, license, status)| (at, license.expires, status.grace_until)),
        );
        let mut due = self.now;
        for (at, expires, grace_until) in changed {
            if expires <= self.now {
                self.recalculate(at);
            } else if let Some(license) = self.state.licenses.get_mut(at) {
                // Its state stays, and its timer is set already. The fleet must not fetch its new tokens all at once.
                license.grace_until = grace_until.unwrap_or_default();
                self.license_changed(at);
                if let Some(handle) = self.state.handle_of_license_at(at) {
                    self.device_changed(handle);
                    self.state.renew_tokens_from(handle, due);
                    due = due.plus_millis(RENEWALS_APART_MILLIS);
                }
            }
        }
        Outcome::Accepted
    }
}
