//! Compares a write with the events that wait for a second approver. A repetition adds nothing, and a correction must
//! not be mistaken for a repetition of the request that it corrects.

use crate::state::bulk_change::HOUR_MILLIS;
use events::ids::DeviceId;
use events::time::Timestamp;
use events::vocabulary::Event;
use events::vocabulary::billing::LedgerChange;
use events::vocabulary::description::Guarded;
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;

/// In ascending order of precedence.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Overlap {
    Adds,
    Repeats,
    /// The same action on the same subject, with different terms.
    Contradicts,
}

/// An event's parameters other than its subject.
#[derive(Clone, Copy, Default)]
struct Terms {
    /// The end time, and its distance from the time of the request. `None` if there is no end.
    end: Option<(Timestamp, u64)>,
    to: Option<DeviceId>,
    /// A digest of other parameters, such as a plan.
    digest: Option<[u8; 32]>,
}

/// Each list of events comes with the time at which it was requested.
pub(crate) fn overlap(held: (&[Event], Timestamp), write: (&[Event], Timestamp)) -> Overlap {
    let known: BTreeMap<_, _> = held.0.iter().map(|event| subject_and_terms(event, held.1)).collect();
    let mut found = Overlap::Repeats;
    for (subject, terms) in write.0.iter().map(|event| subject_and_terms(event, write.1)) {
        match known.get(&subject) {
            Some(known) if known.equal(terms) => {}
            Some(_) => return Overlap::Contradicts,
            None => found = Overlap::Adds,
        }
    }
    found
}

impl Terms {
    fn of(parameters: &impl serde::Serialize) -> Self {
        Terms {
            digest: postcard::to_vec(parameters).ok().map(|bytes| Sha256::digest(bytes).into()),
            ..Terms::default()
        }
    }

    /// A repeated command has either the same end time or the same duration.
    fn equal(self, other: Terms) -> bool {
        let is_same_end = match (self.end, other.end) {
            (Some(one), Some(other)) => one.0 == other.0 || one.1.abs_diff(other.1) < HOUR_MILLIS / 60,
            (one, other) => one.is_none() && other.is_none(),
        };
        is_same_end && self.to == other.to && self.digest == other.digest
    }
}

#[deny(clippy::wildcard_enum_match_arm, clippy::match_wildcard_for_single_variants)]
fn subject_and_terms(event: &Event, asked: Timestamp) -> ((u16, Vec<u8>), Terms) {
    let ending = |end: Timestamp| Terms { end: Some((end, end.millis_since(asked))), ..Terms::default() };
    let lasting = |end: Timestamp| if end == Timestamp::ZERO { Terms::default() } else { ending(end) };
    // An event without terms is its own subject.
    let whole = || ((event.kind(), event.encode().unwrap_or_default()), Terms::default());
    let Some(guarded) = event.description().guard.event() else { return whole() };
    let (subject, terms) = match guarded {
        Guarded::LicenseCancelled(event) => (event.license.to_string(), ending(event.ends)),
        Guarded::LicenseRenewed(event) => (event.license.to_string(), lasting(event.expires)),
        Guarded::LicensePaused(event) => (event.license.to_string(), ending(event.until)),
        Guarded::PlanChanged(event) => {
            let plan = Sha256::digest(format!("{:?}", (&event.name, &event.entitlements))).into();
            (event.license.to_string(), Terms { digest: Some(plan), ..lasting(event.starts) })
        }
        Guarded::LicenseTransferred(event) => {
            (event.license.to_string(), Terms { to: Some(event.to), ..Terms::default() })
        }
        Guarded::LicenseAssigned(event) => {
            (event.license.to_string(), Terms { to: event.device, ..Terms::default() })
        }
        Guarded::PlanDefined(event) => {
            (event.name.to_ascii_lowercase(), Terms::of(&(&event.entitlements, event.lease_seconds)))
        }
        Guarded::GracePeriodSet(event) => (event.name.to_ascii_lowercase(), Terms::of(&event.grace_seconds)),
        Guarded::PlanSelected(event) => (event.license.to_string(), Terms::of(&event.selection)),
        Guarded::LedgerChanged(event) => match &event.change {
            LedgerChange::Cancel { ends } => (event.license.to_string(), lasting(ends.unwrap_or_default())),
            LedgerChange::PlaceHold { name, reference, starts, until } => (
                format!("{} {} {}", event.license, name.as_str(), reference.as_deref().unwrap_or_default()),
                Terms::of(&(starts, until)),
            ),
            LedgerChange::PayPeriod { .. }
            | LedgerChange::AddCredit { .. }
            | LedgerChange::RedeemCode { .. }
            | LedgerChange::Refund { .. }
            | LedgerChange::LiftHold { .. }
            | LedgerChange::LiftOneHold { .. }
            | LedgerChange::RecordPeriod(_)
            | LedgerChange::CancelAtPeriodEnd
            | LedgerChange::WithdrawCancellation
            | LedgerChange::Undo { .. } => return whole(),
        },
        Guarded::SourceBanned(event) => (event.source.to_string(), lasting(event.until)),
        Guarded::OperationOrdered(event) => {
            (format!("{} {}", event.device, event.kind), lasting(event.expires))
        }
        Guarded::ChallengeOrdered(event) => {
            let factors: Vec<_> = event.factors.iter().map(|factor| factor.as_str()).collect();
            (format!("{} {}", event.device, factors.join(" ")), lasting(event.expires))
        }
        Guarded::StationRevoked(_)
        | Guarded::LicenseCreated(_)
        | Guarded::CodeVoided(_)
        | Guarded::CodeReplaced(_)
        | Guarded::SaleVoided(_)
        | Guarded::LicenseSuspended(_)
        | Guarded::LicenseResumed(_)
        | Guarded::LicenseConvertedToCode(_)
        | Guarded::LicenseChangeUndone(_)
        | Guarded::HardwareKeyBound(_)
        | Guarded::HardwareKeyReplaced(_)
        | Guarded::HardwareKeyUnbound(_)
        | Guarded::BindingChangeUndone(_)
        | Guarded::ScenariosAdopted(_)
        | Guarded::PoliciesAdopted(_)
        | Guarded::StepApproved(_)
        | Guarded::HeldStepAllowed(_)
        | Guarded::BreakerReset(_)
        | Guarded::DeviceMarkedStolen(_)
        | Guarded::DeviceRetired(_)
        | Guarded::UpdateCreated(_)
        | Guarded::UpdatePlanned(_)
        | Guarded::UpdatePushed(_) => return whole(),
    };
    ((event.kind(), subject.into_bytes()), terms)
}
