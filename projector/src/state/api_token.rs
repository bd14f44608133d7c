//! API tokens that were created through the API.

use super::level::Since;
use events::time::Timestamp;
use serde::{Deserialize, Serialize};

/// `ApiTokenCreated` describes the fields.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ManagedToken {
    pub sha256: [u8; 32],
    pub name: String,
    pub roles: Vec<String>,
    pub is_person: bool,
    pub creator: String,
    pub creator_is_person: bool,
    pub issued_by: String,
    pub created: Timestamp,
    /// When `expires` was last set, by creation or renewal.
    pub renewed: Timestamp,
    pub expires: Timestamp,
    pub revoked: Option<Timestamp>,
    #[serde(with = "Since::<15>")]
    pub reseller: Option<String>,
}

impl ManagedToken {
    #[must_use]
    pub fn is_active(&self, now: Timestamp) -> bool {
        self.revoked.is_none() && now < self.expires
    }
}
