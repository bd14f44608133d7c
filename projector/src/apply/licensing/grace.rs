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
    /// The present status of a license that has this ledger, with the grace period of its plan.
    pub(crate) fn status_with(&self, at: u32, ledger: &Ledger) -> LedgerStatus {
        let due = self.plan_due(at, ledger);
        let plan = due.as_ref().map(|due| &due.plan).or_else(|| self.plan_of(self.licenses.get(at)?));
        ledger.status_with_grace(self.stamp, plan.map_or(0, |plan| self.grace_seconds(&plan.name)))
    }

    /// The end of the grace period once a scheduled plan change has taken effect. `present` is its end without that change.
    pub(crate) fn expected_grace(
        &self,
        license: &License,
        ledger: impl FnOnce() -> Ledger,
        present: Option<Timestamp>,
    ) -> Option<Timestamp> {
        let Some((next, starts)) = self.plan_in(license.subscription.next_plan) else { return present };
        let changed = ledger().status_with_grace(self.stamp, self.grace_seconds(&next.name));
        if Some(End::At(starts)) <= changed.ends {
            return changed.grace_until;
        }
        // The change falls into the present grace period, or after it.
        present.map(
            |until| if starts < until { changed.grace_until.unwrap_or(starts).max(starts) } else { until },
        )
    }

    /// The licenses whose service ends at another time after this event, with their new status. It reads every license.
    pub(crate) fn changed_by_grace<'a>(
        &'a self,
        event: &'a GracePeriodSet,
    ) -> impl Iterator<Item = (u32, &'a License, LedgerStatus)> {
        self.licenses.numbered().filter_map(move |(at, license)| {
            self.plan_of(license).filter(|plan| plan.name.trim().eq_ignore_ascii_case(event.name.trim()))?;
            let status = self.stored_ledger(at)?.status_with_grace(self.stamp, event.grace_seconds);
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
                let slot = license.slot;
                self.license_changed(at);
                self.device_changed(slot);
                if let Some(row) = self.state.rows.get_mut(slot) {
                    row.lease_due = row.lease_due.min(due);
                    due = due.plus_millis(RENEWALS_APART_MILLIS);
                }
            }
        }
        Outcome::Accepted
    }
}
