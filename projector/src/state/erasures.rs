//! What was erased, and when. The log cannot change, so readers remove the text of earlier entries with this.

use events::ids::{CustomerDigest, DeviceId, LicenseId, LogIndex};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Erasures {
    /// The index of the last erasure of each.
    by_owner: BTreeMap<Owner, LogIndex>,
    /// The index of the last erasure, or zero.
    pub last: LogIndex,
    /// The last erasure whose customers are not in `by_owner`, or zero.
    pub last_of_unknown_customers: LogIndex,
}

/// What personal text belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum Owner {
    /// A license, or the code with the same ID.
    License(LicenseId),
    Device(DeviceId),
    /// A hash of the customer's digest, because the digest itself is erased.
    Customer([u8; 16]),
}

impl Owner {
    pub(crate) fn customer(digest: CustomerDigest) -> Self {
        let hash = Sha256::digest(digest.as_bytes());
        Owner::Customer(std::array::from_fn(|at| hash[at]))
    }
}

impl Erasures {
    pub(crate) fn add(&mut self, index: LogIndex, owners: impl IntoIterator<Item = Owner>) {
        self.last = self.last.max(index);
        for owner in owners {
            let last = self.by_owner.entry(owner).or_default();
            *last = index.max(*last);
        }
    }

    /// Whether an erasure covers what the entry at `index` says about `owner`.
    pub(crate) fn covers(&self, owner: Owner, index: LogIndex) -> bool {
        self.by_owner.get(&owner).is_some_and(|erased| index <= *erased)
    }

    /// Those that were erased after the entry at `index`.
    pub(crate) fn after(&self, index: LogIndex) -> impl Iterator<Item = Owner> {
        self.by_owner.iter().filter(move |(_, erased)| index < **erased).map(|(owner, _)| *owner)
    }
}
