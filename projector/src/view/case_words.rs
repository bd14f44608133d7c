//! A step's effect on the customer, and the advice on how to lift it. The reasons are in `events::case_notice`, because
//! terminals show them too.

use super::advice::Advice;
use crate::vocabulary::subject::FlagSubject;
use events::case_number::CaseNumber;
use events::ids::LicenseId;
use events::vocabulary::shared::{FlagKind, OperationKind};

/// The effect of a step on the customer.
pub(crate) const fn effect(step: OperationKind) -> &'static str {
    match step {
        OperationKind::Restrict => "the device can only install software updates",
        OperationKind::Revoke => "the device no longer gets service",
        OperationKind::SuspendLicense => "the license is suspended, so paid apps do not run",
        OperationKind::BanSource => "the cluster refuses the connection, so the device seems to be offline",
        OperationKind::Challenge
        | OperationKind::Throttle
        | OperationKind::Rekey
        | OperationKind::OfferUpdate
        | OperationKind::Notify
        | OperationKind::Reinstate => "",
    }
}

/// The effect of a restriction that spares the owner's terminal.
pub(crate) const OWNER_SPARED: &str = "the terminal that is taken to be the owner's keeps working, and only others with its identity are restricted";

/// How to lift a step early, by reversing its case.
pub(crate) const fn reversal(case: CaseNumber, kind: Option<FlagKind>, step: OperationKind) -> Advice {
    match (kind, step) {
        (_, OperationKind::BanSource) => Advice::ReverseBan { case },
        (_, OperationKind::SuspendLicense) => Advice::ReverseSuspension { case },
        (Some(FlagKind::Clone), _) => Advice::ReverseAfterProof { case },
        (Some(FlagKind::Tamper), _) => Advice::ReverseAfterInspection { case },
        (Some(FlagKind::Rollback | FlagKind::Downgrade), _) => Advice::ReverseAfterUpdate { case },
        _ => Advice::ReverseAfterReview { case },
    }
}

/// How to lift a step whose case an operator has upheld. A case can be decided only once. `by_code` is true if the
/// terminal prompts for the activation code.
pub(crate) fn after_decision(
    step: OperationKind,
    subject: &FlagSubject,
    license: Option<LicenseId>,
    by_code: bool,
) -> Option<Advice> {
    Some(match (step, subject, license) {
        _ if by_code => Advice::EnterCode { device: subject.device()?, license, needs_challenge: false },
        (OperationKind::BanSource, FlagSubject::Source(source), _) => {
            Advice::UnbanSource { source: source.clone() }
        }
        (OperationKind::SuspendLicense, _, Some(license)) => Advice::ResumeLicense { license },
        _ => Advice::Reinstate { device: subject.device()? },
    })
}
