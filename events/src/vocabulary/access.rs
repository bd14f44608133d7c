//! Events for the audit log and for granting and revoking API access.

use crate::time::Timestamp;
use rkyv::{Archive, Deserialize, Serialize};

/// The last event of a write through the API: the caller that the node authenticated.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct WriteAttributed {
    pub name: String,
    /// The role of a token or a certificate, or the roles of a user.
    pub role: String,
    pub is_person: bool,
}

/// Nodes refuse every caller of this name, and its sessions end.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct LoginRevoked {
    pub name: String,
    pub by: String,
    pub reason: String,
}

/// A name that was revoked may log in again. Its earlier sessions stay ended.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct LoginRestored {
    pub name: String,
    pub by: String,
    pub reason: String,
}

/// An account of the login provider has logged in under this name. The account keeps its first name, and later names
/// become aliases.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct AccountNamed {
    /// A digest of the issuer and the subject.
    pub account: String,
    pub name: String,
}

/// Nodes accept the bearer token with this digest until it expires. For a known token, this is a renewal.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct ApiTokenCreated {
    pub token_id: String,
    /// Omitted from exports, where it would let readers guess a weak token offline.
    #[serde(skip)]
    pub sha256: [u8; 32],
    pub name: String,
    /// One service role, or the roles of a user.
    pub roles: Vec<String>,
    pub is_person: bool,
    pub expires: Timestamp,
    /// The caller that the token counts as, for approvals and bulk limits.
    pub creator: String,
    pub creator_is_person: bool,
    /// The caller that sent the request. It differs from `creator` if that caller is itself such a token.
    pub issued_by: String,
    pub by: String,
    pub reason: String,
}

/// Nodes refuse this token for good.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct ApiTokenRevoked {
    pub token_id: String,
    /// Only for the audit log.
    pub name: String,
    pub by: String,
    pub reason: String,
}
