//! Types for managed API tokens, which are stored in the log instead of the nodes' configuration.

use events::time::Timestamp;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Managed tokens start with this, so that secret scanners and lagging nodes recognize them.
pub const TOKEN_PREFIX: &str = "muster_";

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct CreateToken {
    /// The caller's name in the audit log. Several tokens can have the same name.
    pub name: String,
    /// A service role other than `console`. Set either this or `jobs`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub role: Option<String>,
    /// The user roles of a personal token.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub jobs: Vec<String>,
    /// Limits a `seller` or `shop` token to this reseller's codes, orders and licenses.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reseller: Option<String>,
    /// `sha256:` and the hexadecimal digest of the token. Generate the token as `muster_` and 32 or more random characters.
    pub sha256: String,
    pub expires: Timestamp,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(min_length = 1, max_length = 200)]
    pub by: Option<String>,
    #[schema(min_length = 1, max_length = 200)]
    pub reason: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct RevokeToken {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(min_length = 1, max_length = 200)]
    pub by: Option<String>,
    #[schema(min_length = 1, max_length = 200)]
    pub reason: String,
}

/// A managed API token, without its secret.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TokenView {
    pub id: String,
    pub name: String,
    /// The service role, or the user roles.
    pub role: String,
    pub is_person: bool,
    /// The reseller to which the token is limited.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reseller: Option<String>,
    /// The token counts as this caller, for approvals and bulk limits.
    pub creator: String,
    /// The login that sent the request: the creator, or one of its admin tokens.
    pub issued_by: String,
    pub created_at: Timestamp,
    pub expires: Timestamp,
    /// `active`, `expired` or `revoked`; or `suspended` if its name or its issuer was revoked.
    pub status: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct TokenList {
    /// Sorted by name, then oldest first.
    pub tokens: Vec<TokenView>,
}
