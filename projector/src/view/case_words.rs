//! What a customer notices of a step, and how it can be lifted. The reasons are in `events::case_notice`, since
//! terminals show them too.

use crate::vocabulary::subject::FlagSubject;
use events::ids::LicenseId;
use events::vocabulary::shared::{FlagKind, OperationKind};

/// What the customer notices.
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

/// The same of a restriction that spares the owner's terminal.
pub(crate) const OWNER_SPARED: &str =
    "the terminal that counts as the owner's works, and only the other one with its identity is restricted";

/// How the owner of an identity that several terminals use gets the rights back, and the others do not.
const BY_CODE: &str = "the customer types the activation code at the terminal: it works again at once, and its copies \
    do not. Whoever lost the code shows the proof of purchase and gets another one: `muster license reissue`";

/// How a step can be lifted before its end. `by_code` says that the terminal asks for the activation code.
pub(crate) fn way_back(kind: Option<FlagKind>, step: OperationKind, by_code: bool) -> String {
    match by_code {
        true => {
            format!("{BY_CODE}. `muster case decide --reverse` gives the rights back, also to the copies")
        }
        false => way_back_by_person(kind, step).to_owned(),
    }
}

const fn way_back_by_person(kind: Option<FlagKind>, step: OperationKind) -> &'static str {
    match (kind, step) {
        (_, OperationKind::BanSource) => "`muster case decide --reverse` lets the connection in again",
        (_, OperationKind::SuspendLicense) => "`muster case decide --reverse` gives the license back",
        (Some(FlagKind::Clone), _) => {
            "ask for the proof of purchase, then `muster case decide --reverse`; a license that was copied goes to a new \
             device with `muster license transfer`"
        }
        (Some(FlagKind::Tamper), _) => "have the device inspected, then `muster case decide --reverse`",
        (Some(FlagKind::Rollback | FlagKind::Downgrade), _) => {
            "update the software (a restricted terminal still takes updates), then `muster case decide --reverse`"
        }
        _ => "look at the evidence, then `muster case decide --reverse`",
    }
}

/// The same after somebody found the step right: a case is decided once.
pub(crate) fn way_back_after_all(
    step: OperationKind,
    subject: &FlagSubject,
    license: Option<LicenseId>,
    by_code: bool,
) -> String {
    let name = subject.name();
    match (step, license) {
        (_, _) if by_code => {
            format!("{BY_CODE}. `muster device reinstate {name}` gives the rights back, also to the copies")
        }
        (OperationKind::BanSource, _) => format!("`muster source unban {name}` lets the connection in again"),
        (OperationKind::SuspendLicense, Some(license)) => {
            format!("`muster license resume {license}` gives the license back")
        }
        (_, _) => format!("`muster device reinstate {name}` gives the rights back"),
    }
}
