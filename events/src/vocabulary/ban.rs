//! Bans of sources.

use super::operation::Cause;
use crate::ids::SourceId;
use crate::time::Timestamp;
use rkyv::{Archive, Deserialize, Serialize};

/// A source is refused from now on, and its connections are closed. For a terminal behind the auth callout the source is
/// `<region>.gate.<device>`, and the ban applies in every region.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct SourceBanned {
    pub source: SourceId,
    /// The ban ends at this time; zero is without end.
    pub until: Timestamp,
    pub cause: Cause,
}

/// The ban of a source ended.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct SourceUnbanned {
    pub source: SourceId,
    pub by: String,
    pub reason: String,
}
