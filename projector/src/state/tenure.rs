//! Licenses that a customer has had before another one, so that the customer can still be erased from them.

use events::ids::{CustomerDigest, LicenseId, LogIndex};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;

/// By [`tenure_id`].
pub(crate) type Tenures = BTreeMap<LicenseId, Tenure>;

/// The time in which a license belonged to a former customer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Tenure {
    pub license: u32,
    pub customer: CustomerDigest,
    /// The entry that took the license from the customer.
    pub ended: LogIndex,
    /// The license's order reference at that time.
    pub reference: ReferenceHash,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ReferenceHash([u8; 8]);

impl ReferenceHash {
    pub(crate) fn of(reference: &str) -> Self {
        let hash = Sha256::digest(reference);
        ReferenceHash(std::array::from_fn(|at| hash[at]))
    }
}

/// The name of a tenure in an erasure. A restore that repeats the handover at another index arrives at the same ID.
pub(crate) fn tenure_id(license: LicenseId, customer: CustomerDigest) -> LicenseId {
    let hash = Sha256::new_with_prefix(license.as_bytes()).chain_update(customer.as_bytes()).finalize();
    LicenseId::from_bytes(std::array::from_fn(|at| hash[at]))
}
