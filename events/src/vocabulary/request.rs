//! Events in front of a write: its idempotency key, so that it may be repeated through any node, and its condition.

use crate::ids::{LicenseId, LogIndex};
use rkyv::{Archive, Deserialize, Serialize};

/// The first event of a batch, whose other events are applied once per key. A repetition with the same content is
/// answered with the first one's log index; with other content it is refused.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct RequestKeyed {
    /// Digest of the caller's name and its key.
    pub key: [u8; 16],
    /// Digest of what the request asks for.
    pub content: [u8; 16],
}

/// As [`RequestKeyed`], but remembered for a day, and separately for each caller.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct WriteKeyed {
    /// Digest of the caller's name.
    pub caller: [u8; 8],
    /// Digest of the caller's name and its key.
    pub key: [u8; 16],
    /// Digest of what the request means, however it is spelled.
    pub content: [u8; 16],
    /// Digest of its bytes: what [`RequestKeyed::content`] was of the same request.
    pub bytes: [u8; 16],
}

/// The events after this one in its batch were computed from a state that somebody read. They are declined if their
/// subject was changed by a later entry. It follows the key, so that a repetition is not declined because of its own change.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct WriteConditioned {
    pub subject: WriteSubject,
    pub unchanged_since: LogIndex,
}

/// What people read, compute from, and write again.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Copy, Debug, PartialEq, Eq)]
#[serde(rename_all = "snake_case")]
pub enum WriteSubject {
    License(LicenseId),
    Policies,
    Scenarios,
}
