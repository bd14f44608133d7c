//! The values of the `outcome` column of the events table.
//!
//! Programs filter on these values, and no other column identifies the outcome. They are part of the export format, so
//! they stay the same when an error message is reworded.

use projector::{Decline, Outcome};

pub(super) fn outcome_value(outcome: &Outcome, duplicate: bool) -> String {
    let value = match outcome {
        Outcome::Accepted => "accepted".to_owned(),
        Outcome::Activated(grant) => format!("activated: epoch {}", grant.epoch),
        Outcome::Resumed(grant) => format!("resumed: epoch {}", grant.epoch),
        Outcome::Observed(outcome) => outcome.status.into_str().to_owned(),
        Outcome::Imported { slot } => format!("imported: slot {slot}"),
        Outcome::Ordered { .. } => "ordered".to_owned(),
        Outcome::Duplicate => "duplicate".to_owned(),
        Outcome::Raced { expected } => format!("raced: epoch {expected} expected"),
        Outcome::Refused(reason) => format!("refused: {reason}"),
        Outcome::Declined(why) => format!("declined: {}", decline_value(*why)),
        Outcome::Repeated { first } => format!("repeated: done by entry {first}"),
    };
    if duplicate { format!("batch came before; {value}") } else { value }
}

const fn decline_value(decline: Decline) -> &'static str {
    match decline {
        Decline::NoCluster => "the log has no cluster yet: `ClusterCreated` comes first",
        Decline::WrongCluster => "another cluster, or a generation that is not newer",
        Decline::UnknownLot => "the lot is unknown",
        Decline::LotConflict => "the lot exists with other properties",
        Decline::UnknownStation => "the station is unknown",
        Decline::StationConflict => "the station is certified for another lot or with another key",
        Decline::StationRevoked => "the station was revoked",
        Decline::QuotaExhausted => "the station's quota is used up",
        Decline::CertificateEnded => "the record was burned after the station's certificate ended",
        Decline::DeviceIdMismatch => "the device id is not the digest of the public key",
        Decline::DeviceConflict => "the device was imported with other properties",
        Decline::RecordConflict => "the OTP record belongs to another device",
        Decline::UnitConflict => "the station's unit number belongs to another device",
        Decline::UnknownDevice => "the device is unknown",
        Decline::UnknownCode => "the code is unknown",
        Decline::CodeUsed => "the code was redeemed; suspend its license instead",
        Decline::CodeConflict => "one of the codes was issued in another batch",
        Decline::UnknownFlag => "the flag is unknown",
        Decline::UnknownOrder => "the order is unknown",
        Decline::NotApplicable => "the device's state does not allow this operation",
        Decline::Unsupported => "this version cannot carry out operations of this kind",
        Decline::PersonOnly => "only a person may order this",
        Decline::CauseNotOpen => "the flag that caused the order is not open, or not this device's",
        Decline::CoolingDown => "a person decided for this device or source a short while ago",
        Decline::BreakerOpen => "automation stopped: too many devices were restricted",
        Decline::Malformed => "longer than allowed, or otherwise not well formed",
        Decline::UnknownLicense => "the license is unknown",
        Decline::LicenseElsewhere => "the license belongs to another device",
        Decline::LicenseEnded => "the license ended",
        Decline::EndsLater => "the license ends later already",
        Decline::DeviceLicensed => "the device has another license",
        Decline::UnknownUpdate => "the rollout is unknown",
        Decline::UpdateEnded => "the rollout ended",
        Decline::UpdateConflict => "a rollout of this id has another offer",
        Decline::UpdateUnderWay => {
            "the same or a newer version is under way for one of these lots; abort it first"
        }
        Decline::KeyReused => "the idempotency key was used for another request",
        Decline::MemberGone => {
            "a member of this id was removed, and no other ever gets its id: lay the node out with a new one"
        }
        Decline::MemberConflict => "a member of this id is known with another name, region or address",
        Decline::QuotaExceeded => "the reseller's quota for this plan has too few days left",
        Decline::OutsideQuota => "a quota cannot count this time",
        Decline::PaidElsewhere => "the license has time from another seller's card",
        Decline::UnknownCase => "the case is unknown",
        Decline::CaseWasDecided => "a person decided the case otherwise before",
        Decline::NothingAsked => "nobody is asked to allow anything in this case, or no longer",
        Decline::TooManyBans => "16384 sources are banned, which is the most; lift one of the bans first",
        Decline::NoAnswer => "the device's software answers no challenges, as far as it said",
        Decline::NothingHeld => "no breaker holds such a step because of this finding, or no longer",
        Decline::NeedsSecondPerson => "a second person must confirm it",
        Decline::TooManyWaiting => {
            "it needs a second person, and cannot wait for one: at most 8 changes of one author wait, 32 in \
             all, each with 4000 items"
        }
        Decline::SamePerson => {
            "only another person can confirm it; a program's token cannot confirm for a person"
        }
        Decline::DoesNotWait => "this change does not wait for a second person, or no longer",
        Decline::NothingToUndo => "nothing of this change can be undone, or nothing is left of it",
        Decline::ChangedMeanwhile => "somebody changed it after it was read",
        Decline::EndsEarlier => "the license ends earlier already",
        Decline::CodeVoid => "the code is void",
        Decline::ContradictsWaiting => {
            "your earlier request for the same terminals is still waiting for a second approver, and has \
             different terms"
        }
        Decline::DeviceStolen => "the device was reported stolen",
        Decline::LicenseSuspended => "the license is suspended",
        Decline::LicenseCancelled => "the license is cancelled",
        Decline::UnknownPlan => "the plan is unknown",
        Decline::TooManyPlans => "the catalog is full",
        Decline::TooManyEntitlements => "the entitlements do not fit into a license token",
        Decline::PaymentConflict => "another payment has this reference",
        Decline::CustomerConflict => "the license belongs to another customer",
        Decline::HoldNotOwned => "the hold belongs to another owner",
        Decline::LicenseConverted => "the license was converted to a code",
        Decline::UnknownPayment => "the payment is unknown",
        Decline::AddsNothing => "the payment adds no time and no plan",
        Decline::OutsideCatalog => "a reseller can sell only the plans of the catalog, with an end",
        Decline::LedgerFull => "the ledger is full",
        Decline::UnknownTerminal => "the terminal is unknown",
        Decline::LicenseEndless => "the license has no end, so there is nothing to extend",
        Decline::NoPaidTime => "no paid time is left",
        Decline::ChangedSince => "the license was changed again after that change",
        Decline::NoProvenKey => "the device's latest session was not opened with a hardware key",
        Decline::OtherHardwareKey => "the device has another hardware key",
        Decline::MayBeCloned => "another terminal may use this identity, so the key may be that of a copy",
        Decline::LeaseTooShort => {
            "a license or an unused code has a lease that is shorter than two such intervals"
        }
    }
}
