//! Read models for licenses, and lookups by reference or label.

use super::api_types::{Cancellation, LicenseView};
use crate::apply::changes::{LicenseMoveView, PlanChange};
use crate::apply::projector::Projector;
use crate::state::license::{CodeStatus, LicenseChange, NO_DEVICE, UNASSIGNED};
use crate::state::subscription::ChangeDetail;
use crate::view::legacy;
use crate::vocabulary::{LicenseMove, LicenseOperation};
use events::ids::{CodeDigest, LicenseId, Slot};
use events::time::Timestamp;
use events::vocabulary::billing::HoldName;

impl Projector {
    pub(super) fn license_view(&self, at: u32) -> Option<LicenseView> {
        let license = self.state.licenses.get(at)?;
        let batch = self.state.batch_of(license)?;
        let id = self.state.id_of_license(at)?;
        Some(LicenseView {
            license: id,
            device: self.state.device_of_license(at).unwrap_or(UNASSIGNED),
            unassigned: license.slot == NO_DEVICE,
            state: license.state,
            plan: self.state.plan_of(license)?.clone(),
            reseller: batch.reseller.clone(),
            batch: batch.batch,
            created: license.created,
            created_at: license.created_at,
            expires: license.expires,
            grace_until: Some(license.grace_until).filter(|until| *until != Timestamp::ZERO),
            starts_at: license
                .has_ended()
                .then(|| self.state.stored_ledger(at)?.status(self.state.stamp).paid_again_at)
                .flatten(),
            leases: license.leases,
            moves: self.state.changes_of(at).map(Into::into).chain(self.unstored_change(at)).collect(),
            reference: self.state.references.get(license.code).map(ToOwned::to_owned),
            cancellation: self.cancellation(at),
            changed_at: self.license_changed_at(at),
            paused_until: self.paused_until(at),
            next_plan: self
                .state
                .plan_in(license.subscription.next_plan)
                .map(|(plan, starts)| PlanChange::of(plan, starts)),
            undoable: self.state.undoable_change(at),
        })
    }

    /// Stands for the latest payment, because clients take the index for a conditional write from the last move.
    fn unstored_change(&self, at: u32) -> Option<LicenseMoveView> {
        let license = self.state.licenses.get(at)?;
        let stored = self.state.changes_of(at).next_back().map_or(license.created, |change| change.index);
        let change = LicenseChange {
            index: self.state.last_license_change(at).filter(|index| *index > stored)?,
            stamp: self.state.additions.last_changes.licenses.get(at),
            license: self.state.id_of_license(at)?,
            what: LicenseMove::Renewed { expires: license.expires },
            by: "muster".to_owned(),
            reason: "see its payments".to_owned(),
            cancelled_from: self.state.cancellation(at).and_then(|change| change.cancelled_from),
            detail: ChangeDetail::Ledger(LicenseOperation::Recalculated),
            before: None,
            undoes: None,
        };
        Some((&change).into())
    }

    fn paused_until(&self, at: u32) -> Option<Timestamp> {
        let license = self.state.licenses.get(at)?;
        if !license.has_only_v2_holds {
            return license.is_paused().then_some(license.subscription.paused_until);
        }
        let holds = self.state.ledger(at).status(self.state.stamp).active_holds;
        let is_only_paused = holds.iter().all(|hold| hold.id.name == HoldName::Pause);
        holds.iter().map(|hold| hold.until).max().filter(|_| is_only_paused)?.time()
    }

    /// The change that made the present cancellation. Later payments, holds and undos only repeat it.
    fn cancelling_change(&self, at: u32) -> Option<&LicenseChange> {
        let latest = self.state.cancellation(at)?;
        let mut undone = std::collections::BTreeSet::new();
        let original = self.state.changes_of(at).rev().find(|change| {
            let is_undone = undone.contains(&change.index);
            undone.extend(change.undoes.filter(|_| !is_undone));
            let repeats = matches!(change.detail, ChangeDetail::Ledger(operation) if operation != LicenseOperation::Cancelled);
            !is_undone && change.undoes.is_none() && !repeats && change.new_end().is_some() && change.cancelled_from.is_some()
        });
        Some(original.unwrap_or(latest))
    }

    pub(super) fn cancellation(&self, at: u32) -> Option<Cancellation> {
        let LicenseChange { index, stamp, by, reason, .. } = self.cancelling_change(at)?.clone();
        let cancelled_from = self.state.cancellation(at)?.cancelled_from;
        let offline_until = self.state.token_before_cancellation_ends(at)?.max(self.license_expires(at));
        let repaid = self.state.is_repaid(at);
        Some(Cancellation {
            index,
            stamp,
            by,
            reason,
            former_expires: cancelled_from?,
            offline_until,
            repaid,
        })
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

    /// Whether a device command, from a policy or an operator, has suspended the license.
    #[must_use]
    pub fn is_suspended_by_order(&self, license: &LicenseId) -> bool {
        self.state.license_by_id(license).is_some_and(|at| {
            let mut holds = self.state.ledger(at).open_holds(self.state.stamp);
            self.state.is_suspended_by_policy(at)
                || holds.any(|hold| hold.id.is_v1() && hold.id.owner.is_some())
        })
    }

    /// Whether a policy has suspended the license.
    #[must_use]
    pub fn is_suspended_by_policy(&self, license: &LicenseId) -> bool {
        self.state.license_by_id(license).is_some_and(|at| self.state.is_suspended_by_policy(at))
    }

    /// When the license with this number last changed, if that is known.
    #[must_use]
    pub fn license_changed_at(&self, at: u32) -> Option<Timestamp> {
        let changes = &self.state.additions.last_changes;
        (!legacy::omits_change_times(&self.state)).then(|| changes.all.max(changes.licenses.get(at)))
    }

    /// When the license with this number expires; zero means never.
    #[must_use]
    pub fn license_expires(&self, at: u32) -> Timestamp {
        self.state.licenses.get(at).map_or(Timestamp::ZERO, |license| license.expires)
    }

    /// The codes with exactly this reference and their numbers, ascending from `from`. A license is represented by its
    /// first code.
    pub fn codes_with_reference<'a>(
        &'a self,
        reference: &'a str,
        from: u32,
    ) -> impl Iterator<Item = (u32, CodeDigest)> + 'a {
        let codes = self.state.index.references.find(&self.state.references, reference, from);
        codes.filter_map(|at| Some((at, self.state.code_digest_at(at)?)))
    }

    /// The numbers of the licenses with exactly this reference, and the slots of their devices.
    pub fn licenses_with_reference<'a>(
        &'a self,
        reference: &'a str,
    ) -> impl Iterator<Item = (u32, Slot)> + 'a {
        let codes = self.state.index.references.find(&self.state.references, reference, 0);
        codes.filter_map(|code| match self.state.codes.get(code)?.status {
            CodeStatus::Used(at) | CodeStatus::Replaced(at) => Some((at, self.state.licenses.get(at)?.slot)),
            CodeStatus::Unused | CodeStatus::Void | CodeStatus::ToppedUp(_) => None,
        })
    }

    /// The devices with exactly this label.
    pub fn devices_with_label<'a>(&'a self, label: &'a str) -> impl Iterator<Item = Slot> + 'a {
        self.state.index.labels.find(&self.state.labels, label, Slot(0))
    }
}

impl LicenseView {
    /// The end that the customer has paid for, if a cancellation ends the license earlier. Zero means no end.
    #[must_use]
    pub fn paid_until(&self) -> Option<Timestamp> {
        let cancellation = self.cancellation.as_ref().filter(|cancellation| !cancellation.repaid)?;
        Some(cancellation.former_expires).filter(|paid| *paid != self.expires)
    }
}

impl LicenseMoveView {
    /// What happened, such as `paused until 2027-03-01T00:00:00.000Z`. It may contain the name of a plan.
    #[must_use]
    pub fn summary(&self) -> String {
        let end = match self.what {
            LicenseMove::Renewed { expires: Timestamp::ZERO } => "never".to_owned(),
            LicenseMove::Renewed { expires } => expires.to_string(),
            _ => String::new(),
        };
        let what = match (self.operation, self.what) {
            _ if let Some(plan) = &self.plan => match plan.starts > self.stamp {
                true => format!("plan {} scheduled for {}", plan.name, plan.starts),
                false if plan.entitlements.is_empty() => format!("plan changed to {}", plan.name),
                false => format!("plan changed to {} ({})", plan.name, plan.entitlements.join(", ")),
            },
            _ if let Some(until) = self.paused_until => format!("paused until {until}"),
            (Some(LicenseOperation::ToppedUp), _) => format!("topped up, ends {end}"),
            (Some(LicenseOperation::TopUpRefunded), _) => format!("top-up refunded, ends {end}"),
            (Some(LicenseOperation::PauseEnded), _) => "pause ended".to_owned(),
            (Some(LicenseOperation::MovedByPause), _) => format!("end date moved to {end} for the pause"),
            (Some(LicenseOperation::Refunded), _) => format!("refunded and cancelled as of {end}"),
            (Some(LicenseOperation::ConvertedToCode), _) => {
                "ended, and its remaining time became a new code".to_owned()
            }
            (Some(LicenseOperation::Paid), _) => format!("payment recorded, ends {end}"),
            (Some(LicenseOperation::PaymentRefunded), _) => format!("payment refunded, ends {end}"),
            (Some(LicenseOperation::HoldPlaced), _) => "suspension or pause placed".to_owned(),
            (Some(LicenseOperation::HoldStarted), _) => "suspension or pause started".to_owned(),
            (Some(LicenseOperation::HoldLifted), _) => "suspension or pause lifted".to_owned(),
            (Some(LicenseOperation::CancellationWithdrawn), _) => {
                format!("cancellation withdrawn, ends {end}")
            }
            (Some(LicenseOperation::Recalculated), _) => format!("ends {end}"),
            (Some(LicenseOperation::Detached), LicenseMove::Transferred { from, .. }) => {
                format!("detached from {from}")
            }
            (_, LicenseMove::Transferred { from, to }) => format!("transferred from {from} to {to}"),
            (_, LicenseMove::Renewed { .. }) if self.cancelled => format!("cancelled as of {end}"),
            (_, LicenseMove::Renewed { .. }) if self.undoes.is_some() => format!("ends {end}"),
            (_, LicenseMove::Renewed { .. }) => format!("renewed, ends {end}"),
            (_, LicenseMove::Suspended) => "suspended".to_owned(),
            (_, LicenseMove::Resumed) => "resumed".to_owned(),
            (_, LicenseMove::Reissued { .. }) => "reissued".to_owned(),
        };
        if self.undoes.is_some() { format!("undo: {what}") } else { what }
    }
}
