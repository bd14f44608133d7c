//! Texts that describe a step's effect on the customer, and how to lift it. The reasons are in `events::case_notice`,
//! because terminals show them too.

use crate::apply::changes::TerminalLocation;
use crate::vocabulary::subject::FlagSubject;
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

/// The effects of an approval for a cloned identity.
pub(crate) const STOPS_ALL: &str = "an approval stops all terminals, including the customer's";

pub(crate) fn stops_others(spared: Option<TerminalLocation>) -> String {
    let spared = spared.map_or("the first one".to_owned(), |TerminalLocation { epoch, at_home, .. }| {
        let location = match at_home {
            Some(true) => "which is at a home",
            Some(false) => "which is at no home",
            None => "whose location is unknown",
        };
        format!("that of epoch {epoch}, {location}")
    });
    format!(
        "an approval stops all terminals except {spared}. If the customer has another one, run `muster device confirm-owner` instead"
    )
}

/// How the owner of a cloned identity regains service while the copies stay restricted.
const BY_CODE: &str = "ask the customer to enter the activation code at the terminal. This restores service to that terminal, but not \
     to its copies. If the code is lost, check the proof of purchase and run `muster license reissue`";

/// How to lift a step early. `by_code` is true if the terminal prompts for the activation code.
pub(crate) fn way_back(kind: Option<FlagKind>, step: OperationKind, by_code: bool) -> String {
    match by_code {
        true => {
            format!("{BY_CODE}. `muster case decide --reverse` restores service to the copies too")
        }
        false => way_back_by_person(kind, step).to_owned(),
    }
}

const fn way_back_by_person(kind: Option<FlagKind>, step: OperationKind) -> &'static str {
    match (kind, step) {
        (_, OperationKind::BanSource) => "`muster case decide --reverse` lifts the ban",
        (_, OperationKind::SuspendLicense) => "`muster case decide --reverse` resumes the license",
        (Some(FlagKind::Clone), _) => {
            "ask for the proof of purchase, then `muster case decide --reverse`; move a copied license to a new \
             device with `muster license transfer`"
        }
        (Some(FlagKind::Tamper), _) => "have the device inspected, then `muster case decide --reverse`",
        (Some(FlagKind::Rollback | FlagKind::Downgrade), _) => {
            "update the software (a restricted terminal still accepts updates), then `muster case decide --reverse`"
        }
        _ => "review the evidence, then `muster case decide --reverse`",
    }
}

/// Like `way_back`, for a case that an operator has upheld. A case can be decided only once.
pub(crate) fn way_back_after_all(
    step: OperationKind,
    subject: &FlagSubject,
    license: Option<LicenseId>,
    by_code: bool,
) -> String {
    let name = subject.name();
    match (step, license) {
        (_, _) if by_code => {
            format!("{BY_CODE}. `muster device reinstate {name}` restores service to the copies too")
        }
        (OperationKind::BanSource, _) => format!("`muster source unban {name}` lifts the ban"),
        (OperationKind::SuspendLicense, Some(license)) => {
            format!("`muster license resume {license}` resumes the license")
        }
        (_, _) => format!("`muster device reinstate {name}` restores service"),
    }
}
