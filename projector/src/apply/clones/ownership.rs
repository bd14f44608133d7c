//! Who owns a device's identity. Every decision about clones reads it from [`Ownership`] and [`Reservation`].

use super::legacy;
use crate::apply::working_state::WorkingState;
use crate::state::handle::DeviceHandle;
use crate::state::holder::{Basis, ChallengeResult};
use crate::state::row::marks;
use crate::vocabulary::subject::FlagSubject;
use events::ids::Epoch;
use events::time::Timestamp;
use events::vocabulary::shared::FlagKind;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Ownership {
    Sole,
    /// The session has forked once, which a lost flash write explains too.
    Suspected,
    /// A clone flag is open, and the owner is not known.
    Disputed(Stage),
    /// A clone flag is open, and the primary terminal is the owner's.
    Decided(Basis),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stage {
    /// No challenge has a result yet.
    Open,
    /// Several terminals have passed the challenge, and all ask for the activation code.
    AwaitsCode { until: Timestamp },
    /// No terminal has passed, or several have.
    Inconclusive,
    /// Some terminals cannot answer challenges, so the code or operators decide.
    LeftToPeople { has_primary_passed: bool },
}

/// Who may start a session without a predecessor. A copy has every credential except the code and the owner's later
/// sessions. A reservation outlasts the dispute that caused it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Reservation {
    /// The branch that the license's code opened. Only that code opens another.
    pub by_code: Option<Epoch>,
    /// Support has confirmed the primary terminal, and a copy may hold any epoch below this one.
    pub by_support: Option<Epoch>,
}

impl Ownership {
    /// Whether several terminals are known to use the identity.
    pub(crate) fn is_disputed(self) -> bool {
        matches!(self, Ownership::Disputed(_) | Ownership::Decided(_))
    }

    pub(crate) fn is_decided(self) -> bool {
        matches!(self, Ownership::Decided(_))
    }

    /// Whether restrictions apply only to the secondary terminals.
    pub(crate) fn spares_primary(self) -> bool {
        self.is_decided() || self == Ownership::Disputed(Stage::LeftToPeople { has_primary_passed: true })
    }

    /// Whether another terminal may have proved as much as the primary one.
    pub(crate) fn is_in_doubt(self) -> bool {
        matches!(self, Ownership::Suspected | Ownership::Disputed(_))
    }

    pub(crate) fn is_left_to_people(self) -> bool {
        matches!(self, Ownership::Disputed(Stage::LeftToPeople { .. }))
    }
}

impl Reservation {
    pub(crate) fn is_open(self) -> bool {
        self == Reservation::default()
    }
}

impl WorkingState {
    pub(crate) fn ownership(&self, handle: DeviceHandle) -> Ownership {
        let row = self.row(handle);
        let record = self.record(handle);
        if !self.has_policies() || self.open_clone(handle).is_none() {
            return if row.has(marks::FORKED) { Ownership::Suspected } else { Ownership::Sole };
        }
        let dispute = &record.incidents.dispute;
        if let Some(basis) = dispute.decision() {
            return Ownership::Decided(basis);
        }
        Ownership::Disputed(match dispute.challenge().map(|asked| (asked.judged, asked.code_deadline)) {
            None | Some((ChallengeResult::NotYet, None)) => Stage::Open,
            Some((ChallengeResult::NotYet, Some(until))) => Stage::AwaitsCode { until },
            Some((ChallengeResult::Undecided | ChallengeResult::ForOne, _)) => Stage::Inconclusive,
            Some((ChallengeResult::ForPeople, _)) => {
                Stage::LeftToPeople { has_primary_passed: dispute.proof.is_complete() }
            }
        })
    }

    pub(crate) fn reservation(&self, handle: DeviceHandle) -> Reservation {
        Reservation {
            by_code: self.code_branch(handle),
            by_support: self.confirmed_owner(handle).map(|owner| owner.next_epoch),
        }
    }

    pub(crate) fn is_disputed(&self, handle: DeviceHandle) -> bool {
        self.ownership(handle).is_disputed()
    }

    /// Whether the code or support has identified the primary terminal as the owner's, before it got this epoch.
    pub(crate) fn is_owners_epoch(&self, handle: DeviceHandle, epoch: Epoch) -> bool {
        let Reservation { by_code, by_support } = self.reservation(handle);
        let has_won = !legacy::owners_do_not_last(self)
            && self.ownership(handle).is_decided()
            && !self.is_provisional(handle);
        by_code.filter(|_| has_won).into_iter().chain(by_support).any(|first| epoch >= first)
    }

    pub(crate) fn open_clone(&self, handle: DeviceHandle) -> Option<u32> {
        let subject = FlagSubject::Device(self.device_at(handle));
        self.index.open_flags.get(&(FlagKind::Clone.into(), subject)).copied()
    }
}
