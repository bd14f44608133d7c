//! Licenses, and what is found by a reference or a label.

use super::shapes::{Cancellation, LicenseView};
use crate::apply::changes::{Change, LicenseMoveView};
use crate::apply::projector::Projector;
use crate::state::license::{CodeStatus, LicenseChange};
use events::ids::{CodeDigest, LicenseId, Slot};
use events::time::Timestamp;

impl Projector {
    pub(super) fn license_view(&self, at: u32) -> Option<LicenseView> {
        let license = self.state.licenses.get(at)?;
        let batch = self.state.batch_of(license)?;
        let id = self.state.id_of_license(at)?;
        let moves = self.state.index.moves_of.get(&id).into_iter().flatten();
        Some(LicenseView {
            license: id,
            device: self.state.records.get(license.slot)?.factory.device,
            state: license.state,
            plan: batch.plan.clone(),
            reseller: batch.reseller.clone(),
            batch: batch.batch,
            created: license.created,
            created_at: license.created_at,
            expires: license.expires,
            leases: license.leases,
            moves: moves.filter_map(|&at| self.state.moves.get(at)).map(Into::into).collect(),
            reference: self.state.references.get(license.code).map(ToOwned::to_owned),
            cancellation: self.cancellation(at),
            changed_at: self.license_changed_at(at),
        })
    }

    fn cancellation(&self, at: u32) -> Option<Cancellation> {
        let LicenseChange { index, stamp, by, reason, cancelled_from, .. } =
            self.state.cancellation(at)?.clone();
        let offline_until = self.state.token_before_cancellation_ends(at)?.max(self.license_expires(at));
        Some(Cancellation { index, stamp, by, reason, former_expires: cancelled_from?, offline_until })
    }

    #[must_use]
    pub fn license_count(&self) -> u32 {
        u32::try_from(self.state.licenses.len()).unwrap_or(u32::MAX)
    }

    /// The number of a license in the order in which they were created.
    #[must_use]
    pub fn license_number(&self, license: &LicenseId) -> Option<u32> {
        self.state.license_by_id(license)
    }

    /// Of the license with this number; not known before level 11.
    #[must_use]
    pub fn license_changed_at(&self, at: u32) -> Option<Timestamp> {
        let changes = &self.state.additions.last_changes;
        self.state.has_level(11).then(|| changes.all.max(changes.licenses.get(at)))
    }

    /// Of the license with this number; zero is without end.
    #[must_use]
    pub fn license_expires(&self, at: u32) -> Timestamp {
        self.state.licenses.get(at).map_or(Timestamp::ZERO, |license| license.expires)
    }

    /// The codes with this whole reference and their numbers, ascending from `from` on. Of a license it is its first code.
    pub fn codes_with_reference<'a>(
        &'a self,
        reference: &'a str,
        from: u32,
    ) -> impl Iterator<Item = (u32, CodeDigest)> + 'a {
        let codes = self.state.index.references.find(&self.state.references, reference, from);
        codes.filter_map(|at| Some((at, self.state.code_digest_at(at)?)))
    }

    /// The numbers of the licenses with this whole reference, and the slots of their devices.
    pub fn licenses_with_reference<'a>(
        &'a self,
        reference: &'a str,
    ) -> impl Iterator<Item = (u32, Slot)> + 'a {
        let codes = self.state.index.references.find(&self.state.references, reference, 0);
        codes.filter_map(|code| match self.state.codes.get(code)?.status {
            CodeStatus::Used(at) | CodeStatus::Replaced(at) => Some((at, self.state.licenses.get(at)?.slot)),
            CodeStatus::Unused | CodeStatus::Void => None,
        })
    }

    /// The devices with this whole label.
    pub fn devices_with_label<'a>(&'a self, label: &'a str) -> impl Iterator<Item = Slot> + 'a {
        self.state.index.labels.find(&self.state.labels, label, 0)
    }

    /// A change as it is sent, with the reference of its license. Kept changes have none, so that an erased reference is in no
    /// answer.
    #[must_use]
    pub fn with_reference(&self, change: &Change) -> Change {
        let mut told = change.clone();
        if let Change::License { license, reference, .. }
        | Change::LicenseActivated { license, reference, .. }
        | Change::LicenseMoved(LicenseMoveView { license, reference, .. }) = &mut told
        {
            *reference = self.reference(license).map(ToOwned::to_owned);
        }
        told
    }
}
