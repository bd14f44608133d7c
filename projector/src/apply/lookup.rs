//! Looks up stored items through the index.

use super::working_state::WorkingState;
use crate::state::case::Case;
use crate::state::flag::Flag;
use crate::state::handle::DeviceHandle;
use crate::state::license::{Code, CodeStatus, code_of};
use crate::state::update::Rollout;
use crate::vocabulary::FlagClass;
use crate::vocabulary::LicenseMove;
use crate::vocabulary::subject::FlagSubject;
use events::ids::RolloutId;
use events::ids::{CodeDigest, DeviceId, LicenseId, RecordDigest, StationId};
use events::vocabulary::policy::Decision;

impl WorkingState {
    /// A rollout and its index.
    pub(crate) fn rollout_mut(&mut self, id: &RolloutId) -> Option<(u32, &mut Rollout)> {
        let at = *self.index.rollouts.get(id)?;
        Some((at, self.rollouts.get_mut(at)?))
    }

    pub(crate) fn handle_of(&self, device: &DeviceId) -> Option<DeviceHandle> {
        self.find_device(&self.index.devices, device, |factory| factory.device)
    }

    /// The device that a flag is about; none if it is about something else.
    pub(crate) fn handle_of_subject(&self, subject: &FlagSubject) -> Option<DeviceHandle> {
        match subject {
            FlagSubject::Device(device) => self.handle_of(device),
            _ => None,
        }
    }

    /// The device whose OTP record has this digest.
    pub(crate) fn handle_of_record(&self, record: &RecordDigest) -> Option<DeviceHandle> {
        self.find_device(&self.index.records, record, |factory| factory.record)
    }

    /// The first device that was imported with this unit number.
    pub(crate) fn handle_of_unit(&self, station: StationId, unit: u32) -> Option<DeviceHandle> {
        self.find_device(&self.index.units, &(station, unit), |factory| (factory.station, factory.unit))
    }

    /// Index of a code.
    pub(crate) fn code_at(&self, digest: &CodeDigest) -> Option<u32> {
        self.index.codes.find(digest, |at| self.code_digest_at(at))
    }

    pub(crate) fn code(&self, digest: &CodeDigest) -> Option<&Code> {
        self.codes.get(self.code_at(digest)?)
    }

    /// Index of a license.
    pub(crate) fn license_by_id(&self, license: &LicenseId) -> Option<u32> {
        let code = self.code_at(&code_of(license))?;
        let at = match self.codes.get(code)?.status {
            CodeStatus::Used(at) | CodeStatus::Replaced(at) => at,
            CodeStatus::Unused | CodeStatus::Void | CodeStatus::ToppedUp(_) => return None,
        };
        // Only the code that created a license serves as its ID.
        self.licenses.get(at).filter(|license| license.code == code).map(|_| at)
    }

    /// The index of the code that currently activates a license.
    pub(crate) fn code_in_use(&self, at: u32) -> Option<u32> {
        let moves = self.index.moves_of.get(&self.id_of_license(at)?);
        let reissued = moves.into_iter().flatten().rev().filter_map(|&at| self.moves.get(at));
        let mut reissued = reissued.filter_map(|done| match done.what {
            LicenseMove::Reissued { code } => self.code_at(&code),
            _ => None,
        });
        reissued.next().or_else(|| self.licenses.get(at).map(|license| license.code))
    }

    /// Whether a license belongs to the device under another code, or belonged to it before a transfer.
    pub(crate) fn was_its_own(&self, handle: DeviceHandle, at: u32) -> bool {
        let record = self.record(handle);
        let before = |id| self.index.owned_before(&id, &record.factory.device);
        record.license == Some(at) || self.id_of_license(at).is_some_and(before)
    }

    pub(crate) fn open_flag(&self, class: impl Into<FlagClass>, subject: &FlagSubject) -> Option<&Flag> {
        self.flags.get(*self.index.open_flags.get(&(class.into(), subject.clone()))?)
    }

    pub(crate) fn flags_of(&self, subject: &FlagSubject) -> impl Iterator<Item = &Flag> + use<'_> {
        let at = self.index.flags_of.get(subject).map(Vec::as_slice).unwrap_or_default();
        at.iter().filter_map(|&at| self.flags.get(at))
    }

    /// Indices of the open flags about a subject.
    pub(crate) fn open_flags_of(&self, subject: &FlagSubject) -> Vec<u32> {
        let flags = self.index.flags_of.get(subject).into_iter().flatten().copied();
        flags.filter(|at| self.flags.get(*at).is_some_and(|flag| flag.cleared.is_none())).collect()
    }

    pub(crate) fn case_of_flag(&self, flag: u32) -> Option<NumberedCase<'_>> {
        let at = *self.index.reactions.cases.get(&flag)?;
        Some((at, self.cases.get(at)?))
    }

    /// The case that the device's screen shows: the last one in force.
    pub(crate) fn case_in_force(&self, subject: &FlagSubject) -> Option<(u32, &Case)> {
        let flags = self.index.flags_of.get(subject)?;
        let case = |flag: &u32| {
            let at = *self.index.reactions.cases.get(flag)?;
            self.cases.get(at).filter(|case| case.is_open() && case.step.is_some()).map(|case| (at, case))
        };
        flags.iter().rev().find_map(case)
    }

    /// What an operator decided in the case of this flag.
    pub(crate) fn decided(&self, flag: u32) -> Option<Decision> {
        let case = self.cases.get(*self.index.reactions.cases.get(&flag)?)?;
        case.decided.as_ref().map(|decided| decided.decision)
    }
}

/// A case and its index.
pub(crate) type NumberedCase<'a> = (u32, &'a Case);
