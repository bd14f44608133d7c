//! Holds, and who may lift them.

use super::{Fact, Ledger};
use events::time::Timestamp;
use events::vocabulary::billing::{Actor, End, HoldAuthority, HoldName};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct HoldId {
    pub name: HoldName,
    /// Pauses and suspensions of API version 1 have no owner, so every caller may lift them.
    pub owner: Option<String>,
    pub reference: Option<String>,
}

/// A hold with its effective end, which is earlier than planned if it was lifted or replaced.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Hold {
    pub id: HoldId,
    pub starts: Timestamp,
    pub until: End,
    /// The position of its entry in the ledger.
    pub position: usize,
}

impl HoldId {
    pub(crate) const fn without_owner(name: HoldName) -> Self {
        HoldId { name, owner: None, reference: None }
    }

    pub(crate) fn may_be_lifted_by(&self, actor: &Actor) -> bool {
        self.owner.as_ref().is_none_or(|owner| *owner == actor.name)
            || match actor.authority {
                HoldAuthority::None => false,
                HoldAuthority::AllButFraud => self.name != HoldName::Fraud,
                HoldAuthority::All => true,
            }
    }

    /// Whether the operations of API version 1 place and lift this hold.
    pub(crate) fn is_v1(&self) -> bool {
        self.name == HoldName::Suspension || self.owner.is_none()
    }
}

impl Hold {
    /// Whether it is active or scheduled.
    pub(crate) fn is_open(&self, now: Timestamp) -> bool {
        End::At(now) < self.until
    }

    pub(crate) fn is_active(&self, now: Timestamp) -> bool {
        self.starts <= now && self.is_open(now)
    }
}

impl Ledger {
    /// All holds, including those that have ended.
    pub(crate) fn holds(&self) -> Vec<Hold> {
        let mut holds: Vec<Hold> = Vec::new();
        let mut latest: BTreeMap<&HoldId, usize> = BTreeMap::new();
        for (position, entry) in self.entries.iter().enumerate() {
            if let Fact::HoldShortened { id, until } = &entry.fact
                && let Some(hold) = latest.get(id).and_then(|at| holds.get_mut(*at))
            {
                hold.until = hold.until.min(End::At(*until));
            }
            let (Fact::Hold { id, .. } | Fact::Lift { id }) = &entry.fact else { continue };
            if let Some(earlier) = latest.remove(id).and_then(|at| holds.get_mut(at)) {
                earlier.until = earlier.until.min(End::At(entry.recorded));
            }
            if let Fact::Hold { starts, until, .. } = entry.fact {
                latest.insert(id, holds.len());
                holds.push(Hold { id: id.clone(), starts, until, position });
            }
        }
        holds
    }

    pub(crate) fn open_holds(&self, now: Timestamp) -> impl Iterator<Item = Hold> + use<> {
        self.holds().into_iter().filter(move |hold| hold.is_open(now))
    }

    pub(crate) fn was_lifted(&self, hold: &HoldId) -> bool {
        self.facts().any(|fact| matches!(fact, Fact::Lift { id } if id == hold))
    }
}
