//! API tokens that were created through the API.

use super::audit::key_of;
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
    /// The name whose revocation suspended the token. Only a renewal clears it.
    #[serde(with = "Since::<16>")]
    pub suspended_with: Option<String>,
}

impl ManagedToken {
    #[must_use]
    pub fn is_active(&self, now: Timestamp) -> bool {
        self.revoked.is_none() && self.suspended_with.is_none() && now < self.expires
    }

    /// Whether it has the service role or user role `admin` or `operator`.
    #[must_use]
    pub fn is_privileged(&self) -> bool {
        self.is_admin() || self.roles.iter().any(|role| role == "operator")
    }

    /// The names of its creator and of the login that sent the request, in lower case.
    #[must_use]
    pub fn issuers(&self) -> [String; 2] {
        [key_of(&self.creator), key_of(&self.issued_by)]
    }

    pub(crate) fn is_admin(&self) -> bool {
        self.roles.iter().any(|role| role == "admin")
    }
}
