//! Resolves the subjects of an event to devices and licenses. Use the state before the event: a refund, for example,
//! removes the link from a code to its license.

#![deny(clippy::wildcard_enum_match_arm, clippy::match_wildcard_for_single_variants)]

use crate::apply::working_state::WorkingState;
use crate::state::license::CodeStatus;
use crate::vocabulary::subject::FlagSubject;
use events::ids::DeviceId;
use events::vocabulary::description::Subject;

impl WorkingState {
    /// If an event names devices itself, as a transfer does, its other subjects add none.
    pub(crate) fn resolve_devices(&self, subjects: &[Subject<'_>]) -> Vec<DeviceId> {
        let is_device = |subject: &Subject<'_>| matches!(subject, Subject::Device(_));
        let names_devices = subjects.iter().any(is_device);
        let subjects = subjects.iter().filter(|subject| !names_devices || is_device(subject));
        subjects.filter_map(|subject| self.resolve_device(*subject)).collect()
    }

    /// The index of the subject's license.
    pub(crate) fn resolve_license(&self, subject: Subject<'_>) -> Option<u32> {
        match subject {
            Subject::License(license) => self.license_by_id(&license),
            Subject::Code(digest) => match self.code(digest)?.status {
                CodeStatus::Used(at) | CodeStatus::Replaced(at) | CodeStatus::ToppedUp(at) => Some(at),
                CodeStatus::Unused | CodeStatus::Void => None,
            },
            Subject::Device(_)
            | Subject::Recipient(_)
            | Subject::Flag(_)
            | Subject::Case(_)
            | Subject::Source(_)
            | Subject::OtpRecord(_) => None,
        }
    }

    fn resolve_device(&self, subject: Subject<'_>) -> Option<DeviceId> {
        let flagged = |flag: u32| {
            let FlagSubject::Device(device) = self.subject_of(flag)? else { return None };
            Some(device)
        };
        match subject {
            Subject::Device(device) | Subject::Recipient(device) => Some(device),
            Subject::License(_) | Subject::Code(_) => self.device_of_license(self.resolve_license(subject)?),
            Subject::Flag(flag) => flagged(*self.index.flags.get(&flag)?),
            Subject::Case(case) => flagged(self.cases.get(case)?.flag),
            Subject::Source(source) => FlagSubject::Source(source.clone()).device(),
            Subject::OtpRecord(record) => self.handle_of_record(record).map(|handle| self.device_at(handle)),
        }
    }
}
