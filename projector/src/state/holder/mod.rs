//! The state of several terminals that use one identity, each with its own legitimacy.
//!
//! The *primary* terminal is stored in the device's row and record, as for any device. The *secondary* ones (holders) are
//! stored here.
//!
//! Invariants: holders exist only while the device has an open `clone` flag, and no epoch is in two sessions.

mod evidence;
mod legacy;

pub(crate) use evidence::{Course, Evidence, Location, Sighting};

use super::State;
use super::device::{HeldLease, OpenDirective};
use super::incidents::EmptyValue;
use super::level::Since;
use super::numbers::Numbers;
use super::rare_list::RareList;
use super::row::Row;
use super::session::Session;
use crate::state::handle::DeviceHandle;
use events::ids::{BootId, Epoch, LogIndex};
use events::time::Timestamp;
use events::vocabulary::challenge::abilities::ANSWERS_CHALLENGES;
use events::vocabulary::shared::Factors;
use serde::{Deserialize, Serialize};

/// The other terminals with a device's identity, and their challenge.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct OwnershipDispute {
    /// The last challenge for this identity.
    challenge: Option<Challenge>,
    /// The proof of the terminal in the row.
    pub proof: Proof,
    /// The others, at most [`HOLDERS_KEPT`].
    pub holders: RareList<Holder>,
    /// The branch that the license's own code opened, once the code has decided ownership; otherwise zero. From then
    /// on, only this code opens another branch.
    coded: Epoch,
    #[serde(with = "Since::<14>")]
    pub confirmed: Option<ConfirmedOwner>,
    #[serde(with = "Since::<15>")]
    decided_by: Option<Basis>,
    /// When `coded` expires; zero if it does not.
    #[serde(with = "Since::<15>")]
    coded_until: Timestamp,
    /// About the primary terminal.
    #[serde(with = "Since::<15>")]
    pub evidence: Evidence,
    #[serde(with = "Since::<15>")]
    pub course: Course,
}

/// What has identified the owner.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Basis {
    Support,
    /// A new code, a code that was entered at a home, or any code of a device without a home.
    Code,
    Home,
    /// A code that others may know, on a terminal that is not known to be at a home.
    CodeElsewhere,
    /// Nobody has entered the code in two days, and the terminal may be at a home.
    Overdue,
    Challenge,
    /// Nothing has, so the terminal that is most likely the owner's keeps its service.
    Likely,
}

/// What the terminals of an identity must prove: the factors of a challenge, or the code after a decision without one.
#[derive(Clone, Copy)]
pub(crate) struct Demand {
    pub factors: Factors,
    /// Tickets from this index on are fresh.
    pub since: LogIndex,
    pub within_ms: u64,
}

impl OwnershipDispute {
    /// The last challenge for this identity.
    pub(crate) fn challenge(&self) -> Option<Challenge> {
        self.challenge.filter(|it| !legacy::is_placeholder(it))
    }

    pub(crate) fn set_challenge(&mut self, challenge: Challenge) {
        (self.challenge, self.decided_by) = (Some(challenge), None);
    }

    pub(crate) fn set_result(&mut self, judged: ChallengeResult) {
        self.challenge.iter_mut().for_each(|challenge| challenge.judged = judged);
        self.decided_by = None;
    }

    pub(crate) fn set_decision(&mut self, basis: Basis) {
        self.set_result(ChallengeResult::ForOne);
        self.decided_by = Some(basis);
    }

    pub(crate) fn demand(&self) -> Option<Demand> {
        self.challenge
            .map(|Challenge { factors, since, within_ms, .. }| Demand { factors, since, within_ms })
            .or(self.decided_by.map(|_| Demand { factors: Factors::CODE, since: 0, within_ms: 0 }))
    }

    /// Why the primary terminal is the owner's.
    pub(crate) fn decision(&self) -> Option<Basis> {
        self.decided_by.or_else(|| self.legacy_decision())
    }

    /// Forgets the challenge and the decision, and returns the secondary terminals.
    pub(crate) fn close(&mut self) -> RareList<Holder> {
        (self.challenge, self.proof) = (None, Proof::NONE);
        (self.decided_by, self.evidence, self.course) = (None, Evidence::NONE, Course::NONE);
        std::mem::take(&mut self.holders)
    }
}

/// Support's decision that the terminal in the row is the customer's.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ConfirmedOwner {
    /// Index of the license. The decision does not apply to the device's next license.
    pub license: u32,
    pub at: Timestamp,
    /// A copy may hold any epoch below this one.
    pub next_epoch: Epoch,
    /// Until this time, a terminal that was reset can take the place of a silent one; zero if it cannot.
    pub admits_until: Timestamp,
}

static NONE: OwnershipDispute = OwnershipDispute {
    challenge: None,
    proof: Proof::NONE,
    holders: RareList::EMPTY,
    coded: Epoch::NONE,
    confirmed: None,
    decided_by: None,
    coded_until: Timestamp::ZERO,
    evidence: Evidence::NONE,
    course: Course::NONE,
};

impl EmptyValue for OwnershipDispute {
    fn unset() -> &'static Self {
        &NONE
    }
}

/// The number of terminals that are tracked besides the one in the row. Further copies gain an attacker nothing.
pub(crate) const HOLDERS_KEPT: usize = 4;

/// The per-terminal data of another terminal with the device's identity.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Holder {
    pub row: Row,
    pub session: Session,
    pub numbers: Numbers,
    pub held: HeldLease,
    /// Empty, except while this one is in the device's row.
    pub directives: RareList<OpenDirective>,
    pub bound_by: Option<u32>,
    pub proof: Proof,
    #[serde(with = "Since::<15>")]
    pub evidence: Evidence,
}

/// What a terminal must prove, and what it has proven since it was asked.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Proof {
    pub asked: Factors,
    pub proven: Factors,
    /// The number of heartbeats since it was challenged, up to [`HEARD_ENOUGH`].
    pub heard: u8,
    /// When the terminal was known to have received the challenge, or zero until then.
    pub told_at: Timestamp,
}

/// The number of heartbeats that shows that the terminal received the challenge: it sends the next heartbeat only after
/// it gets the verdict on the previous one.
pub(crate) const HEARD_ENOUGH: u8 = 2;

/// A challenge for all terminals with this identity.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Challenge {
    /// Index of the command.
    pub order: u32,
    pub factors: Factors,
    pub asked_at: Timestamp,
    /// Tickets from this index on are fresh.
    pub since: LogIndex,
    /// The time that a terminal has to answer after it receives the challenge, in milliseconds.
    pub within_ms: u64,
    pub judged: ChallengeResult,
    /// Set once several terminals have passed. Until this time, they all play and ask for the activation code.
    #[serde(with = "Since::<14>")]
    pub code_deadline: Option<Timestamp>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum ChallengeResult {
    NotYet,
    /// The terminal in the row owns the identity: it proved what no other did, or is the likely owner.
    ForOne,
    /// No terminal proved ownership, or several did.
    Undecided,
    /// Some terminals cannot answer challenges, so the code or operators decide.
    ForPeople,
}

impl Proof {
    pub(crate) const NONE: Proof =
        Proof { asked: Factors::NONE, proven: Factors::NONE, heard: 0, told_at: Timestamp::ZERO };

    pub(crate) fn asks(factors: Factors) -> Self {
        Proof { asked: factors, ..Proof::NONE }
    }

    pub(crate) fn missing(&self) -> Factors {
        self.asked.without(self.proven)
    }

    pub(crate) fn is_complete(&self) -> bool {
        !self.asked.is_empty() && self.missing().is_empty()
    }
}

impl Challenge {
    /// The time until which other terminals may still answer.
    pub(crate) fn until(&self) -> Timestamp {
        self.asked_at.plus_millis(self.within_ms)
    }
}

impl Session {
    /// Whether the agent of this session can answer challenges.
    pub(crate) fn answers_challenges(&self) -> bool {
        self.current.as_ref().is_some_and(|link| link.abilities & ANSWERS_CHALLENGES != 0)
    }

    /// Also true for a terminal whose first epoch is still pending, and that can answer once it uses that epoch.
    pub(crate) fn supports_challenges(&self) -> bool {
        self.all().next().is_some_and(|epoch| epoch.link().abilities & ANSWERS_CHALLENGES != 0)
    }

    pub(crate) fn has_branch(&self, branch: Option<Epoch>) -> bool {
        self.all().any(|epoch| Some(epoch.link().branch) == branch)
    }

    /// Whether this agent start was granted the session's current epoch or a pending one.
    pub(crate) fn is_of(&self, boot: &BootId) -> bool {
        self.current.iter().chain(self.pending.iter()).any(|link| link.boot == *boot)
    }
}

impl State {
    /// From `due` on, the next verdict of each of the device's terminals announces a new license token.
    pub(crate) fn renew_tokens_from(&mut self, handle: DeviceHandle, due: Timestamp) {
        let row = self.row_mut(handle);
        row.lease_due = row.lease_due.min(due);
        if legacy::renews_only_primary_token(self) {
            return;
        }
        // Writing to `incidents` allocates them.
        if !self.record(handle).incidents.dispute.holders.is_empty() {
            let record = self.record_mut(handle);
            for holder in record.incidents.dispute.holders.iter_mut() {
                holder.row.lease_due = holder.row.lease_due.min(due);
            }
        }
    }

    /// The branch that the license's code opened, while only that code may open another.
    pub(crate) fn code_branch(&self, handle: DeviceHandle) -> Option<Epoch> {
        let dispute = &self.record(handle).incidents.dispute;
        let has_expired = dispute.coded_until > Timestamp::ZERO && dispute.coded_until <= self.stamp;
        (dispute.coded != Epoch::NONE && !has_expired).then_some(dispute.coded)
    }

    pub(crate) fn reserve_code_branch_until(&mut self, handle: DeviceHandle, until: Timestamp) {
        if self.code_branch(handle).is_some() {
            self.record_mut(handle).incidents.dispute.coded_until = until;
        }
    }

    pub(crate) fn set_code_branch(&mut self, handle: DeviceHandle, branch: Option<Epoch>) {
        // Writing to `incidents` allocates them.
        let (branch, now) = (branch.unwrap_or(Epoch::NONE), self.stamp);
        if self.record(handle).incidents.dispute.coded != branch {
            let record = self.record_mut(handle);
            let has_expired = record.incidents.dispute.coded_until <= now;
            record.incidents.dispute.coded = branch;
            if branch == Epoch::NONE || has_expired {
                record.incidents.dispute.coded_until = Timestamp::ZERO;
            }
        }
    }

    /// The index in `holders` of the terminal that was granted this epoch, or `None` for the terminal in the row.
    pub(crate) fn holder_of(&self, handle: DeviceHandle, epoch: Epoch) -> Option<usize> {
        let holders = &self.record(handle).incidents.dispute.holders;
        holders.iter().position(|holder| holder.session.find(epoch).is_some())
    }

    /// Row and session of the terminal that this epoch was granted to; those of the device's row if there is none.
    pub(crate) fn speaker(&self, handle: DeviceHandle, epoch: Epoch) -> (&Row, &Session) {
        let record = self.record(handle);
        match self.holder_of(handle, epoch).and_then(|at| record.incidents.dispute.holders.get(at)) {
            Some(holder) => (&holder.row, &holder.session),
            None => (self.row(handle), &record.session),
        }
    }
}
