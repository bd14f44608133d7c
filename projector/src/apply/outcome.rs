//! The outcome of each event of a batch. Every node computes the same outcomes. Nodes exchange them as postcard, and
//! the node that accepted a message seals its answer from the outcome alone.

use crate::state::bans::BANS_MAX;
use crate::state::billing::CATALOG_PLANS_MAX;
use crate::state::bulk_change::{HELD_EVENTS_MAX, WAITING_MAX, WAITING_OF_AUTHOR_MAX};
use crate::state::ledger::LEDGER_ENTRIES_MAX;
use crate::vocabulary::DirectiveView;
use events::ids::{DeviceId, Epoch, Generation, LicenseId, LogIndex, Slot};
use events::time::Timestamp;
use events::vocabulary::license::Plan;
use events::vocabulary::rejection::RejectionReason;
use events::vocabulary::shared::{Legitimacy, Suite, Wrapped};
use serde::{Deserialize, Serialize};

/// The outcomes of one Raft entry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Outcomes {
    pub index: LogIndex,
    /// The projector's time at this entry: the leader's timestamp, or the last one if that was later.
    pub stamp: Timestamp,
    /// The batch is a repetition. Nothing was applied, and the outcomes are derived from the kept state.
    pub duplicate: bool,
    /// One per event, in the batch's order.
    pub events: Vec<Outcome>,
    /// One per row, in the batch's order.
    pub heartbeats: HeartbeatOutcomes,
}

/// The outcome of one event.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outcome {
    /// Applied; there is nothing more to say.
    Accepted,
    /// `DeviceActivated`: the epoch that was granted, either now or when the same activation was first applied.
    Activated(Box<Grant>),
    /// `SessionResumed`: the epoch that was granted, either now or when the same resume was first applied.
    Resumed(Box<Grant>),
    /// `HeartbeatObserved`.
    Observed(HeartbeatOutcome),
    /// `DeviceProvisioned`: the device's permanent slot.
    Imported { slot: Slot },
    /// `OperationOrdered`: the directive for the device, if the operation has one.
    Ordered { directive: Option<DirectiveView> },
    /// The event was already applied; nothing was changed.
    Duplicate,
    /// The epoch proposed is not the next one any more: propose again with this one.
    Raced { expected: Epoch },
    /// A device's message is rejected. The receiving node counts it in its summary; the projector does not.
    Refused(RejectionReason),
    /// An event of the factory or of an operator is refused; nothing was changed.
    Declined(Decline),
    /// This entry already applied a request with this idempotency key; nothing was changed.
    Repeated { first: LogIndex },
}

/// Why an event of the factory or of an operator was not applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[serde(rename_all = "snake_case")]
pub enum Decline {
    #[error("the cluster has not been created yet: the log has no `ClusterCreated` event")]
    NoCluster,
    #[error("the event belongs to a different cluster or generation")]
    WrongCluster,
    #[error("the lot is unknown")]
    UnknownLot,
    #[error("the lot already exists with different properties")]
    LotConflict,
    #[error("the station is unknown")]
    UnknownStation,
    #[error("the station is certified for another lot or with another key")]
    StationConflict,
    #[error("the station was revoked")]
    StationRevoked,
    #[error("the station's quota is used up")]
    QuotaExhausted,
    #[error("the record was provisioned after the station's certificate expired")]
    CertificateEnded,
    #[error("the device id is not the digest of the public key")]
    DeviceIdMismatch,
    #[error("the device was already imported with different properties")]
    DeviceConflict,
    #[error("the OTP record belongs to another device")]
    RecordConflict,
    #[error("the station's unit number belongs to another device")]
    UnitConflict,
    #[error("the device is unknown")]
    UnknownDevice,
    #[error("the code is unknown")]
    UnknownCode,
    #[error("the code was already used")]
    CodeUsed,
    #[error("one of the codes was issued in another batch")]
    CodeConflict,
    #[error("the flag is unknown")]
    UnknownFlag,
    #[error("the command is unknown")]
    UnknownOrder,
    #[error("the device's state does not allow this operation")]
    NotApplicable,
    #[error("this version cannot carry out operations of this kind")]
    Unsupported,
    #[error("only an operator may issue this command")]
    PersonOnly,
    #[error("the flag that caused the command is not open, or belongs to another device")]
    CauseNotOpen,
    #[error("an operator recently made a decision about this device or source")]
    CoolingDown,
    #[error("automation stopped: too many devices were restricted")]
    BreakerOpen,
    #[error("a value is too long, or otherwise malformed")]
    Malformed,
    #[error("the license is unknown")]
    UnknownLicense,
    #[error("the license belongs to another device")]
    LicenseElsewhere,
    #[error("the license has ended, or has not started")]
    LicenseEnded,
    #[error("the license already ends later than the requested date")]
    EndsLater,
    #[error("the device has another license")]
    DeviceLicensed,
    #[error("the rollout is unknown")]
    UnknownUpdate,
    #[error("the rollout ended")]
    UpdateEnded,
    #[error("a rollout with this id already exists with a different offer")]
    UpdateConflict,
    #[error("a rollout of the same or a newer version is in progress for one of these lots; abort it first")]
    UpdateUnderWay,
    #[error("the idempotency key was used for another request")]
    KeyReused,
    #[error("a member with this id was removed, and ids are never reused: set up the node with a new id")]
    MemberGone,
    #[error("a member with this id already exists with a different name, region or address")]
    MemberConflict,
    #[error("the case is unknown")]
    UnknownCase,
    #[error("an operator has already decided this case differently")]
    CaseWasDecided,
    #[error("this case has no pending approval request")]
    NothingAsked,
    #[error("{} sources are banned, which is the limit; lift one of the bans first", BANS_MAX)]
    TooManyBans,
    #[error("the device has not reported support for challenges")]
    NoAnswer,
    #[error("no circuit breaker is holding such a step for this flag")]
    NothingHeld,
    #[error("it needs a second approver")]
    NeedsSecondPerson,
    #[error(
        "it needs a second approver, but cannot be queued: the limits are {} pending changes per author, {} in total, and {} items per change",
        WAITING_OF_AUTHOR_MAX,
        WAITING_MAX,
        HELD_EVENTS_MAX
    )]
    TooManyWaiting,
    #[error(
        "a different user must approve it: you cannot approve your own change, nor can an API client approve a user's"
    )]
    SamePerson,
    #[error("this change is not waiting for a second approver")]
    DoesNotWait,
    #[error("this change has nothing left that can be undone")]
    NothingToUndo,
    #[error("it was changed after it was read")]
    ChangedMeanwhile,
    #[error("the license already ends earlier than the requested date")]
    EndsEarlier,
    #[error("the code is void")]
    CodeVoid,
    #[error(
        "your earlier request for the same terminals is still waiting for a second approver, and has different terms"
    )]
    ContradictsWaiting,
    #[error("the device was reported stolen")]
    DeviceStolen,
    #[error("the license is suspended")]
    LicenseSuspended,
    #[error("the license is cancelled")]
    LicenseCancelled,
    #[error("the license has no end, so there is nothing to extend")]
    LicenseEndless,
    #[error("no paid time is left")]
    NoPaidTime,
    #[error("the license was changed again after that change")]
    ChangedSince,
    #[error("the device's latest session was not opened with a hardware key")]
    NoProvenKey,
    #[error("the device has another hardware key")]
    OtherHardwareKey,
    #[error("another terminal may be using this identity, so the key may belong to a copy")]
    MayBeCloned,
    #[error("a license or an unused code has a lease that is shorter than twice the new heartbeat interval")]
    LeaseTooShort,
    #[error("the catalog has no plan of this name")]
    UnknownPlan,
    #[error("the catalog has {} plans, which is the limit", CATALOG_PLANS_MAX)]
    TooManyPlans,
    #[error("the plan and the add-ons of a license do not fit into a license token")]
    TooManyEntitlements,
    #[error("the license has a payment with this reference, but with other dates or another amount")]
    PaymentConflict,
    #[error("a license with this reference belongs to another customer")]
    CustomerConflict,
    #[error("the hold belongs to another owner, and you are not permitted to lift it")]
    HoldNotOwned,
    #[error("the license was converted to a code")]
    LicenseConverted,
    #[error("the license has {} recent ledger entries, which is the limit", LEDGER_ENTRIES_MAX)]
    LedgerFull,
    #[error("several terminals use this identity, and the request does not name the epoch of one of them")]
    UnknownTerminal,
    #[error("the reseller's quota for this plan has too few days left")]
    QuotaExceeded,
    #[error("a quota cannot count this time")]
    OutsideQuota,
    #[error("the customer has paid for time on this license with another seller's card")]
    PaidElsewhere,
    #[error("the license has no payment with this reference")]
    UnknownPayment,
    #[error("the payment adds no time and no plan")]
    AddsNothing,
    #[error("a reseller can sell only the plans of the catalog, and only time that ends within 25 years")]
    OutsideCatalog,
}

/// A granted session, with everything that the answer needs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Grant {
    pub device: DeviceId,
    pub slot: Slot,
    pub epoch: Epoch,
    /// The epoch that was resumed; 0 for an activation.
    pub from_epoch: Epoch,
    /// The log index that granted it.
    pub granted: LogIndex,
    /// Set for a resume. An activation is identified by its transcript.
    pub client_nonce: Option<[u8; 16]>,
    pub server_nonce: [u8; 32],
    pub resumption: Wrapped,
    pub suite: Suite,
    pub generation: Generation,
    pub interval_millis: u32,
    pub legitimacy: Legitimacy,
    pub license: Option<LicenseGrant>,
}

/// The contents of a license token.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LicenseGrant {
    pub license: LicenseId,
    pub plan: Plan,
    /// When the license ends; zero means no end time.
    pub expires: Timestamp,
    /// Counts up with each lease of this license (protocol.md rule 20).
    pub lease: u32,
    /// When this lease ends.
    pub lease_expires: Timestamp,
}

/// How the projector classified a heartbeat.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, strum::IntoStaticStr)]
#[strum(serialize_all = "snake_case", const_into_str)]
pub enum HeartbeatStatus {
    /// New, and now in the log.
    Committed,
    /// The same bytes were committed before, and the reply may have been lost: reply again.
    Retried,
    /// The same bytes were already committed and answered: a replay, which is attributed to the NATS user.
    Replayed,
    /// No longer routine: propose it again as a `HeartbeatObserved`.
    Again,
    /// Of a superseded or unknown epoch, or too old for the window: the device must resume.
    EpochStale,
    /// Proof that two terminals hold one secret.
    CloneEvidence,
}

/// The outcome of one heartbeat, with everything that the verdict needs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HeartbeatOutcome {
    pub status: HeartbeatStatus,
    pub legitimacy: Legitimacy,
    pub interval_millis: u32,
    /// The lowest directive that is not complete.
    pub directive: Option<DirectiveView>,
    /// Set if a new lease was due and has been granted.
    pub license: Option<Box<LicenseGrant>>,
}

impl HeartbeatOutcome {
    /// The outcome of nearly every heartbeat.
    #[must_use]
    pub fn usual(interval_millis: u32) -> Self {
        HeartbeatOutcome {
            status: HeartbeatStatus::Committed,
            legitimacy: Legitimacy::Legitimate,
            interval_millis,
            directive: None,
            license: None,
        }
    }
}

/// The outcomes of a batch's rows, stored as one common outcome plus the exceptions.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HeartbeatOutcomes {
    len: u32,
    usual: HeartbeatOutcome,
    /// Ascending by row.
    unusual: Vec<(u32, HeartbeatOutcome)>,
}

impl HeartbeatOutcomes {
    pub(crate) fn new(interval_millis: u32) -> Self {
        HeartbeatOutcomes { len: 0, usual: HeartbeatOutcome::usual(interval_millis), unusual: Vec::new() }
    }

    #[inline]
    pub(crate) fn push_usual(&mut self) {
        self.len += 1;
    }

    pub(crate) fn push(&mut self, outcome: HeartbeatOutcome) {
        if outcome != self.usual {
            self.unusual.push((self.len, outcome));
        }
        self.len += 1;
    }

    #[must_use]
    pub fn len(&self) -> usize {
        self.len as usize
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// The outcome of a row, counted from 0 in the batch's order.
    #[must_use]
    pub fn get(&self, row: usize) -> Option<&HeartbeatOutcome> {
        let row = u32::try_from(row).ok().filter(|&row| row < self.len)?;
        match self.unusual.binary_search_by_key(&row, |(at, _)| *at) {
            Ok(at) => Some(&self.unusual[at].1),
            Err(_) => Some(&self.usual),
        }
    }

    /// All outcomes in the batch's order.
    pub fn iter(&self) -> impl Iterator<Item = &HeartbeatOutcome> + '_ {
        let mut unusual = self.unusual.iter().peekable();
        (0..self.len).map(move |row| match unusual.next_if(|(at, _)| *at == row) {
            Some((_, outcome)) => outcome,
            None => &self.usual,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stale() -> HeartbeatOutcome {
        HeartbeatOutcome { status: HeartbeatStatus::EpochStale, ..HeartbeatOutcome::usual(60_000) }
    }

    #[test]
    fn every_row_gets_back_the_outcome_that_was_pushed_for_it() {
        let pushed: Vec<_> =
            (0..100).map(|n| if n % 7 == 3 { stale() } else { HeartbeatOutcome::usual(60_000) }).collect();
        let mut outcomes = HeartbeatOutcomes::new(60_000);
        pushed.iter().cloned().for_each(|outcome| outcomes.push(outcome));
        assert_eq!(outcomes.iter().cloned().collect::<Vec<_>>(), pushed);
        assert!((0..100).all(|row| outcomes.get(row) == Some(&pushed[row])));
        assert_eq!(outcomes.get(100), None);
    }

    #[test]
    fn a_thousand_usual_rows_are_encoded_in_a_few_bytes() {
        let mut outcomes = HeartbeatOutcomes::new(60_000);
        (0..1000).for_each(|_| outcomes.push(HeartbeatOutcome::usual(60_000)));
        assert!(postcard::to_vec(&outcomes).unwrap().len() < 24);
    }
}
