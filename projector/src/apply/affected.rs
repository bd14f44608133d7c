//! Finds the devices that an event affects, using the state before the event.

use super::working_state::WorkingState;
use crate::state::license::CodeStatus;
use crate::vocabulary::subject::FlagSubject;
use events::ids::{CodeDigest, DeviceId, FlagId, LicenseId, SourceId};
use events::vocabulary::Event;

impl WorkingState {
    pub(crate) fn devices_of_event(&self, event: &Event) -> Vec<DeviceId> {
        let holder = |license: u32| self.device_at(self.licenses.get(license)?.slot);
        let of_license = |id: &LicenseId| Vec::from_iter(self.license_by_id(id).and_then(holder));
        let of_code = |digest: &CodeDigest| match self.code(digest)?.status {
            CodeStatus::Used(license) | CodeStatus::Replaced(license) | CodeStatus::ToppedUp(license) => {
                holder(license)
            }
            CodeStatus::Unused | CodeStatus::Void => None,
        };
        let flagged = |flag: Option<u32>| match flag.and_then(|flag| self.subject_of(flag)) {
            Some(FlagSubject::Device(device)) => vec![device],
            Some(_) | None => Vec::new(),
        };
        let of_flag = |id: &FlagId| flagged(self.index.flags.get(id).copied());
        let of_case = |case: u32| flagged(self.cases.get(case).map(|case| case.flag));
        let of_source = |source: &SourceId| Vec::from_iter(FlagSubject::Source(source.clone()).device());
        match event {
            Event::DeviceProvisioned(event) => vec![event.device],
            Event::UnitsLabelled(event) => event.labels.iter().map(|unit| unit.device).collect(),
            Event::OperationOrdered(event) => vec![event.device],
            Event::ChallengeOrdered(event) => vec![event.device],
            Event::DeviceGroupChanged(event) => [&event.joined[..], &event.left].concat(),
            Event::LicenseTransferred(event) => vec![event.from, event.to],
            Event::LicenseTokenRecalled(event) => vec![event.device],
            Event::LicenseRenewed(event) => of_license(&event.license),
            Event::LicenseSuspended(event) => of_license(&event.license),
            Event::LicenseResumed(event) => of_license(&event.license),
            Event::LicenseReissued(event) => of_license(&event.license),
            Event::LicenseCancelled(event) => of_license(&event.license),
            Event::PlanChanged(event) => of_license(&event.license),
            Event::LicenseToppedUp(event) => of_license(&event.license),
            Event::LicensePaused(event) => of_license(&event.license),
            Event::LicenseConvertedToCode(event) => of_license(&event.license),
            Event::LicenseChangeUndone(event) => of_license(&event.license),
            Event::DeviceMarkedStolen(event) => vec![event.device],
            Event::HardwareKeyBound(event) => vec![event.device],
            Event::HardwareKeyUnbound(event) => vec![event.device],
            Event::BindingChangeUndone(event) => vec![event.device],
            Event::StolenMarkLifted(event) => vec![event.device],
            Event::SaleVoided(event) => event.codes.iter().filter_map(of_code).collect(),
            Event::ReferenceSet(event) => event.codes.iter().filter_map(of_code).collect(),
            Event::FlagCleared(event) => of_flag(&event.flag),
            Event::FlagConfirmed(event) => of_flag(&event.flag),
            Event::ConfirmationWithdrawn(event) => of_flag(&event.flag),
            Event::HeldStepAllowed(event) => of_flag(&event.flag),
            Event::HeldStepDropped(event) => of_flag(&event.flag),
            Event::CaseDecided(event) => of_case(event.case),
            Event::StepApproved(event) => of_case(event.case),
            Event::StepRejected(event) => of_case(event.case),
            Event::SourceBanned(event) => of_source(&event.source),
            Event::SourceUnbanned(event) => of_source(&event.source),
            _ => Vec::new(),
        }
    }
}
