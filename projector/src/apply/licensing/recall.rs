//! Recalls the token of a license that a device lost, since the token stays valid until its lease ends.

use super::legacy;
use crate::apply::outcome::{Decline, Outcome};
use crate::apply::step::Step;
use crate::state::handle::DeviceHandle;
use crate::state::license::License;
use crate::vocabulary::{DirectiveView, LicenseMove, LicenseState};
use events::ids::{DeviceId, LicenseId};
use events::limits::RENEWALS_PER_LEASE;
use events::time::Timestamp;
use events::vocabulary::operation::Cause;
use events::vocabulary::shared::{DirectiveId, OperationKind};
use events::vocabulary::{LicenseTokenRecalled, OperationOrdered};

impl Step<'_> {
    /// The next verdict tells the device to delete its token. The directive ends when no such token can be valid any
    /// more.
    pub(crate) fn license_token_recalled(&mut self, ordinal: u16, event: &LicenseTokenRecalled) -> Outcome {
        let Some(at) = self.state.license_by_id(&event.license) else {
            return Outcome::Declined(Decline::UnknownLicense);
        };
        // The node read the owner before it proposed the suspension, and the license may have been transferred in
        // between.
        let device = self.owner_if_just_suspended(&event.license, at).unwrap_or(event.device);
        let event = &LicenseTokenRecalled { device, ..event.clone() };
        let (Some(license), Some(handle)) =
            (self.state.licenses.get(at), self.state.handle_of(&event.device))
        else {
            return Outcome::Declined(Decline::UnknownDevice);
        };
        let (license, is_owner) = (*license, license.slot == handle.slot());
        if is_owner && license.state == LicenseState::Active
            || !is_owner && !self.state.index.owned_before(&event.license, &event.device)
        {
            return Outcome::Declined(Decline::NotApplicable);
        }
        if self.was_recalled(event) {
            return Outcome::Duplicate;
        }
        // Without a stored ledger, this command would later pass for the cause of the suspension, which a shop may not lift.
        if !legacy::recalls_without_ledger(self.state) && self.state.stored_ledger(at).is_none() {
            self.preserve_suspension(at);
        }
        let id = DirectiveId { generation: self.state.generation, index: self.index, ordinal };
        let (kind, expires) = (OperationKind::SuspendLicense, self.token_ends(handle, &license));
        let (name, reason) = (event.by.clone(), event.reason.clone());
        let cause = Cause::Operator { name, reason };
        let order = OperationOrdered { kind, device: event.device, cause, expires };
        let directive = DirectiveView { id, kind, expires };
        let operation = self.record_order(handle, directive, &order);
        // If it has another license, or gets this one back, the next verdict brings a new token.
        self.state.renew_tokens_from(handle, Timestamp::ZERO);
        self.direct(handle, operation, directive)
    }

    /// The device of a license that this entry suspended.
    fn owner_if_just_suspended(&self, license: &LicenseId, at: u32) -> Option<DeviceId> {
        let last = self.state.moves.get(*self.state.index.moves_of.get(license)?.last()?)?;
        let owner = self.state.device_of_license(at)?;
        let is_suspended = last.index == self.index && last.what == LicenseMove::Suspended;
        (is_suspended && !legacy::recalls_from_named_device(self.state)).then_some(owner)
    }

    /// Whether the token was already recalled since the license last changed.
    fn was_recalled(&self, event: &LicenseTokenRecalled) -> bool {
        let moves = self.state.index.moves_of.get(&event.license).and_then(|moves| moves.last());
        let moved = moves.and_then(|&at| self.state.moves.get(at)).map_or(0, |last| last.index);
        let orders = self.state.index.operations_of.get(&event.device).into_iter().flatten().rev();
        let mut directives =
            orders.filter_map(|&at| self.state.operations.get(at)).map(|order| order.directive);
        directives.any(|order| order.kind == OperationKind::SuspendLicense && order.id.index >= moved)
    }

    /// The expiry of the latest token that the device may hold.
    fn token_ends(&self, handle: DeviceHandle, license: &License) -> Timestamp {
        let batch = self.state.batch_of(license);
        let lease_millis = batch.map_or(0, |batch| u64::from(batch.plan.lease_seconds) * 1_000);
        let latest = self.now.plus_millis(lease_millis);
        let due = self.state.row(handle).lease_due;
        let ends = match due {
            Timestamp::ZERO => latest,
            due => due.plus_millis(lease_millis - lease_millis / RENEWALS_PER_LEASE).min(latest),
        };
        if license.expires == Timestamp::ZERO { ends } else { ends.min(license.service_ends()) }
    }
}
