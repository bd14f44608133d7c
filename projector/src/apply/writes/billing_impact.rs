//! Computes which devices a payment, a hold, an assignment or a plan affects.

use super::impact::plan_change;
use crate::apply::licensing::assignment::Assignment;
use crate::apply::working_state::WorkingState;
use crate::state::bulk_change::Harm;
use crate::state::handle::DeviceHandle;
use crate::state::license::{License, NO_DEVICE};
use events::ids::Slot;
use events::vocabulary::billing::LedgerChange;
use events::vocabulary::{
    GracePeriodSet, LedgerChanged, LicenseAssigned, LicenseCreated, PlanDefined, PlanSelected,
};

impl WorkingState {
    pub(super) fn hit_by_creation(&self, event: &LicenseCreated) -> Option<(Slot, Harm)> {
        let creation = self.creation(event).ok()?;
        let slot = creation
            .attaches
            .or_else(|| self.attached_handle(creation.existing?))
            .map_or(NO_DEVICE, DeviceHandle::slot);
        Some((slot, if creation.existing.is_some() { Harm::Extended } else { Harm::LicenseCreated }))
    }

    pub(super) fn hit_by_ledger(&self, event: &LedgerChanged) -> Option<(Slot, Harm)> {
        let at = self.license_by_id(&event.license)?;
        if let LedgerChange::Undo { change } = event.change
            && self.is_v1_change(at, change)
        {
            return self.hit_by_undo(&event.license, change);
        }
        let ledgers = [self.ledger(at), self.ledger_after(at, event).ok()?];
        let [holds_before, holds_after] =
            ledgers.each_ref().map(|ledger| ledger.open_holds(self.stamp).count());
        let plan = self.plan_of(self.licenses.get(at)?)?;
        let by_plan = self.plan_due(at, &ledgers[1]).map(|due| plan_change(plan, &due.plan.entitlements));
        let [before, after] = ledgers.map(|ledger| self.status_with(at, &ledger));
        let adds_hold = holds_after > holds_before || matches!(event.change, LedgerChange::PlaceHold { .. });
        let harm = if before.may_play() && !after.may_play() {
            Harm::LosesService
        } else if let Some(harm) = by_plan.filter(|harm| before.is_running && !harm.is_gift()) {
            harm
        } else if adds_hold {
            Harm::LosesServiceLater
        } else if holds_after < holds_before {
            Harm::Resumed
        } else if before.is_running && after.service_ends() < before.service_ends()
            || after.unused_millis < before.unused_millis
        {
            Harm::LosesServiceLater
        } else if after.ends > before.ends || after.unused_millis > before.unused_millis {
            Harm::Extended
        } else {
            by_plan?
        };
        Some((self.attached_handle(at).map_or(NO_DEVICE, DeviceHandle::slot), harm))
    }

    pub(super) fn hit_by_assignment(&self, event: &LicenseAssigned) -> Option<(Slot, Harm)> {
        let at = self.license_by_id(&event.license)?;
        match self.assignment(at, event).ok()? {
            Assignment::Attach { .. } => None,
            Assignment::Swap { to, .. } => Some((to.slot(), Harm::LosesEntitlements)),
            Assignment::Detach | Assignment::Move { .. } => {
                let handle = self.attached_handle(at)?;
                self.has_customer(handle).then_some((handle.slot(), Harm::LosesService))
            }
        }
    }

    pub(super) fn hit_by_selection(&self, event: &PlanSelected) -> Option<(Slot, Harm)> {
        let at = self.license_by_id(&event.license)?;
        let license = self.licenses.get(at)?;
        let selected = self.selected_plans(at, license, &event.selection).ok()?;
        let harm = plan_change(self.plan_of(license)?, &selected.first()?.plan.entitlements);
        Some((self.attached_handle(at).map_or(NO_DEVICE, DeviceHandle::slot), harm))
    }

    /// Reads every license.
    pub(super) fn hit_by_grace(&self, event: &GracePeriodSet) -> Vec<(Slot, Harm)> {
        let is_longer = event.grace_seconds > self.grace_seconds(&event.name);
        let hits =
            self.changed_by_grace(event).map(|(_, license, status)| match (is_longer, status.is_running) {
                (true, _) => (license.slot, Harm::Extended),
                (false, true) => (license.slot, Harm::LosesServiceLater),
                (false, false) => (license.slot, Harm::LosesService),
            });
        hits.collect()
    }

    /// Reads every license.
    pub(super) fn hit_by_definition(&self, event: &PlanDefined) -> Vec<(Slot, Harm)> {
        let Ok(redefinition) = self.redefinition(event) else { return Vec::new() };
        let hit = |license: &License| {
            let new = self.redefined_plan(&redefinition, license).filter(|_| !license.has_ended())?;
            Some((license.slot, plan_change(self.plan_of(license)?, &new.entitlements)))
        };
        self.licenses.iter().filter_map(hit).collect()
    }
}
