//! Timers that run on log time. A timer only triggers a check of the state, so an outdated timer does nothing.

use super::sorted_set::SortedSet;
use events::ids::Slot;
use events::time::Timestamp;
use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum Timer {
    SuspicionEnds,
    DirectiveExpires,
    LicenseExpires,
    HandsOffEnds,
    MoveSettles,
    /// A pause ends, or a scheduled plan starts. Since feature level 12.
    SubscriptionChanges,
    /// A ledger's status changes. This timer has a license number instead of a slot. Since feature level 13.
    LedgerChanges,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Timers {
    /// The number is a slot, except for [`Timer::LedgerChanges`].
    due: SortedSet<(Timestamp, Timer, u32)>,
}

impl Timers {
    /// A `when` of zero means never, and sets no timer.
    pub(crate) fn set(&mut self, when: Timestamp, timer: Timer, slot: Slot) {
        self.insert(when, timer, slot.0);
    }

    /// Sets a [`Timer::LedgerChanges`] for the license with this index.
    pub(crate) fn set_for_ledger(&mut self, when: Timestamp, license: u32) {
        self.insert(when, Timer::LedgerChanges, license);
    }

    fn insert(&mut self, when: Timestamp, timer: Timer, number: u32) {
        if when > Timestamp::ZERO {
            self.due.insert((when, timer, number));
        }
    }

    /// When the earliest timer is due.
    pub(crate) fn earliest(&self) -> Option<Timestamp> {
        self.due.iter().next().map(|(when, _, _)| *when)
    }

    /// Takes the earliest timer that is due.
    pub(crate) fn next_due(&mut self, now: Timestamp) -> Option<(Timer, u32)> {
        let (_, timer, number) = self.due.pop_first_if(|(when, _, _)| *when <= now)?;
        Some((timer, number))
    }
}
