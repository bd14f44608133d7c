//! Events that precede a write: its idempotency key, which makes a retry through any node safe, and its precondition.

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
    /// A digest of the request's meaning, independent of its formatting.
    pub content: [u8; 16],
    /// A digest of the raw request, equal to [`RequestKeyed::content`] for the same request.
    pub bytes: [u8; 16],
}

/// An optimistic concurrency check. The following events in the batch were computed from an earlier read, and are
/// declined if their subject has changed since. It comes after the idempotency key, so that a retry does not conflict
/// with its own change.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct WriteConditioned {
    pub subject: WriteSubject,
    pub unchanged_since: LogIndex,
}

/// The subject of a read-modify-write operation.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Copy, Debug, PartialEq, Eq)]
#[serde(rename_all = "snake_case")]
pub enum WriteSubject {
    License(LicenseId),
    Policies,
    #[serde(rename = "scenarios")]
    Rules,
}
