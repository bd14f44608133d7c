//! Bans of connection identities (NATS users).

use super::operation::Cause;
use crate::ids::SourceId;
use crate::time::Timestamp;
use rkyv::{Archive, Deserialize, Serialize};

/// A connection identity is rejected from now on, and its connections are closed. For a terminal behind the auth
/// callout, the identity is `<region>.gate.<device>`, and the ban applies in every region.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct SourceBanned {
    pub source: SourceId,
    /// When the ban ends; zero means never.
    pub until: Timestamp,
    pub cause: Cause,
}

/// A ban was lifted.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct SourceUnbanned {
    pub source: SourceId,
    pub by: String,
    pub reason: String,
}
