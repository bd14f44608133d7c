//! Events for the audit log and for revoking API access.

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
