//! Several terminals with one identity, each with a legitimacy of its own.
//!
//! One of them is in the device's row and record, as for every device; the others are kept here. The sender of a
//! message is exchanged with the first while its message is judged (`apply::holder`), so that all other code
//! handles one terminal only.
//!
//! Invariants: there are others only while a `clone` finding is open on the device; no epoch is in two sessions.

use super::State;
use super::device::{HeldLease, OpenDirective};
use super::incidents::EmptyValue;
use super::numbers::Numbers;
use super::rare_list::RareList;
use super::row::Row;
use super::session::Session;
use events::ids::{BootId, Epoch, LogIndex, Slot};
use events::time::Timestamp;
use events::vocabulary::challenge::abilities::ANSWERS_CHALLENGES;
use events::vocabulary::shared::Factors;
use serde::{Deserialize, Serialize};

/// The other terminals with a device's identity, and their challenge.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Contest {
    /// The last challenge for this identity.
    pub challenge: Option<Challenge>,
    /// The proof of the terminal in the row.
    pub proof: Proof,
    /// The others, at most [`HOLDERS_KEPT`].
    pub holders: RareList<Holder>,
    /// The branch that the license's own code opened, once that decided the owner. From then on only this code opens
    /// another branch. Zero if it did not.
    pub coded: Epoch,
}

static NONE: Contest = Contest { challenge: None, proof: Proof::NONE, holders: RareList::EMPTY, coded: 0 };

impl EmptyValue for Contest {
    fn unset() -> &'static Self {
        &NONE
    }
}

/// Terminals that are kept besides the one in the row. Further copies bring an attacker nothing.
pub(crate) const HOLDERS_KEPT: usize = 4;

/// Another terminal with the identity: the data that is its own and not the device's.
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
}

/// What a terminal must prove, and what it has proven since it was asked.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Proof {
    pub asked: Factors,
    pub proven: Factors,
    /// Its heartbeats since then, up to [`HEARD_ENOUGH`].
    pub heard: u8,
    /// When it surely knew of it; zero before.
    pub told_at: Timestamp,
}

/// With this heartbeat, the verdict on the previous one surely reached the terminal, which sends the next one only
/// then.
pub(crate) const HEARD_ENOUGH: u8 = 2;

/// A challenge for all terminals with this identity.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Challenge {
    /// Index of the order.
    pub order: u32,
    pub factors: Factors,
    pub asked_at: Timestamp,
    /// Tickets from this index on are fresh.
    pub since: LogIndex,
    /// The time that a terminal has from when it knew of it, in milliseconds.
    pub within_ms: u64,
    pub judged: ChallengeResult,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum ChallengeResult {
    NotYet,
    /// The terminal in the row owns the identity: it proved what no other did, or is the likely owner.
    ForOne,
    /// None proved it, or several did.
    Undecided,
    /// Some terminals cannot answer challenges, so the code or people decide.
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

    /// Whether it has an epoch of this branch. No branch has the number 0.
    pub(crate) fn has_branch(&self, branch: Epoch) -> bool {
        branch != 0 && self.all().any(|standing| standing.link().branch == branch)
    }

    /// Whether this start of an agent was granted the session's epoch, or one that may follow.
    pub(crate) fn is_of(&self, boot: &BootId) -> bool {
        self.current.iter().chain(self.pending.iter()).any(|link| link.boot == *boot)
    }
}

impl State {
    /// The place among the others of the terminal that this epoch was granted to; none for the one in the row.
    pub(crate) fn holder_of(&self, slot: Slot, epoch: Epoch) -> Option<usize> {
        let holders = &self.records.get(slot)?.incidents.contest.holders;
        holders.iter().position(|holder| holder.session.find(epoch).is_some())
    }

    /// Row and session of the terminal that this epoch was granted to; those of the device's row if there is none.
    pub(crate) fn speaker(&self, slot: Slot, epoch: Epoch) -> Option<(&Row, &Session)> {
        let (row, record) = (self.rows.get(slot)?, self.records.get(slot)?);
        match self.holder_of(slot, epoch).and_then(|at| record.incidents.contest.holders.get(at)) {
            Some(holder) => Some((&holder.row, &holder.session)),
            None => Some((row, &record.session)),
        }
    }
}
