//! Messages between members. Encoded with postcard; bounded by [`MESSAGE_BYTES_MAX`].

use super::ProposeError;
use crate::clock_guard::ClockVerdict;
use crate::fence::{Announcement, SelectionPiece};
use crate::raft_format::{self, AppendReply};
use crate::raft_types::{SnapshotMeta, TypeConfig, Vote};
use crate::shared_projector::LevelDigest;
use bytes::Bytes;
use events::ids::{LogIndex, NodeId};
use events::limits::{BATCH_BYTES_MAX, FRAME_BYTES_MAX};
use events::log::horizon::Horizon;
use events::log::record::{EntryBody, LogPosition};
use events::time::Timestamp;
use nodes_storage::view::LogEntry;
use openraft::raft::{
    AppendEntriesRequest, SnapshotResponse, TransferLeaderRequest, TransferLeaderResponse, VoteRequest,
    VoteResponse,
};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The size limit of one message, in bytes. A forwarded batch or one entry must fit.
pub const MESSAGE_BYTES_MAX: usize = FRAME_BYTES_MAX + 64 * 1024;
/// An append is split once its entries exceed this many bytes of payload.
pub const APPEND_BYTES_TARGET: usize = 4 * 1024 * 1024;
/// A range of committed entries ends once it exceeds this many bytes.
pub const RANGE_BYTES_TARGET: usize = 2 * 1024 * 1024;
/// A snapshot travels in pieces of this size.
pub const SNAPSHOT_CHUNK_BYTES: usize = nodes_storage::snapshot_spill::PIECE_BYTES;

const _: () = {
    assert!(APPEND_BYTES_TARGET + BATCH_BYTES_MAX + 64 * 1024 <= MESSAGE_BYTES_MAX);
    assert!(RANGE_BYTES_TARGET <= APPEND_BYTES_TARGET);
    assert!(SNAPSHOT_CHUNK_BYTES < MESSAGE_BYTES_MAX);
};

#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum PeerRequest {
    Append(#[serde(with = "raft_format")] AppendEntriesRequest<TypeConfig>),
    Vote(#[serde(with = "raft_format")] VoteRequest<TypeConfig>),
    PreVote(#[serde(with = "raft_format")] VoteRequest<TypeConfig>),
    TransferLeader(#[serde(with = "raft_format")] TransferLeaderRequest<TypeConfig>),
    Snapshot(SnapshotChunk),
    /// A batch from a follower's ingress, for the leader to timestamp and propose.
    Forward(ForwardedBatch),
    /// An operator requests a leadership transfer, to the given member or to one that the leader chooses.
    HandOver {
        to: Option<NodeId>,
    },
    Status,
    /// Requests the term and the committed index of this member's log, for a member that is repairing its own log.
    LogStatus,
    /// Requests committed entries starting at this index, for a member that is repairing its log.
    LogRange {
        from: LogIndex,
    },
    /// The sender's webhook delivery cursors, by webhook name.
    WebhookCursors(BTreeMap<String, LogIndex>),
    /// An operator pins leadership to this member for this duration, overriding the preferred region.
    HoldLeadership {
        millis: u64,
    },
    /// Asks whether this member has enough disk space to be the leader.
    DiskSpace,
    /// The sender's disk position, and the position that it observed on this member's disk.
    Disks(DiskReport),
    /// The sender's table of authorizers.
    Authorizers(Bytes),
    /// The sender's history. The sender may belong to another cluster with the same ID.
    Announce(Announcement),
    /// Asks about the beginning of this member's history.
    History(HistoryRequest),
    /// Asks for the fingerprint of the last committed entries up to this index.
    Fingerprint {
        through: LogIndex,
    },
    /// Asks for the changes that this member's restore has selected, from this byte on. Older versions do not support this
    /// request.
    Selection {
        offset: u64,
    },
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum PeerReply {
    Append(AppendReply),
    Vote(#[serde(with = "raft_format")] VoteResponse<TypeConfig>),
    TransferLeader(#[serde(with = "raft_format")] TransferLeaderResponse<TypeConfig>),
    Snapshot(SnapshotReceipt),
    /// The outcomes in postcard, or why there are none.
    Forward(Result<Bytes, ProposeError>),
    /// The member that the leader asked to take over, or `None` if it could not ask any.
    HandOver {
        to: Option<NodeId>,
    },
    Status(PeerStatus),
    /// This member's Raft has stopped.
    Stopped(String),
    /// This member refuses the request.
    Refused(String),
    LogStatus(LogStatus),
    /// Contiguous entries in order, about [`RANGE_BYTES_TARGET`] in size. Empty if this member does not have the first
    /// one.
    LogRange(Vec<CommittedEntry>),
    /// The cursors that this member knows.
    WebhookCursors(BTreeMap<String, LogIndex>),
    Held,
    DiskSpace {
        is_enough: bool,
    },
    Disks(DiskReport),
    AuthorizersMerged,
    /// The receiver has stored the sender's statements.
    Announce(Announcement),
    /// Unsigned. `None` while the member is still computing it.
    PreparedHorizon(Option<Box<Horizon>>),
    HistoryStart(Option<HistoryStart>),
    StatePiece {
        total: u64,
        data: Bytes,
    },
    /// `None` if the member does not have these entries.
    Fingerprint(Option<Fingerprint>),
    Selection(SelectionPiece),
}

/// A hash of the committed entries that end at an index.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fingerprint {
    pub through: LogIndex,
    pub hash: [u8; 32],
}

/// Requests about the beginning of a member's history.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub enum HistoryRequest {
    /// Asks the member to compute this horizon from its own log, and to store its snapshot.
    PrepareHorizon {
        index: LogIndex,
        stamp: Timestamp,
    },
    /// Asks where the member's history continues, if this entry is in cold storage or was never available to it.
    Start {
        from: LogIndex,
    },
    StatePiece {
        of: PastState,
        offset: u64,
    },
}

#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub enum PastState {
    Horizon(LogIndex),
    ReplaySnapshot(LogIndex),
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct HistoryStart {
    /// The encoded Merkle frontier of all earlier entries.
    pub frontier: Vec<u8>,
    /// The file name and the encoded binding of the first replay snapshot after it.
    pub replay_snapshot: Option<(String, Vec<u8>)>,
}

/// The report that two members exchange to detect that one restarted from an older copy of its disk.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiskReport {
    /// The position that is permanently on the sender's disk, if known.
    pub own: Option<OnDisk>,
    /// What the sender saw on the receiver's disk.
    pub yours: Option<Sighting>,
    /// The voters as the sender knows them, with their addresses.
    pub voters: BTreeMap<NodeId, String>,
}

/// The term of the vote on a disk, and an entry of its log. Neither ever decreases.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct OnDisk {
    pub term: u64,
    pub index: LogIndex,
}

impl OnDisk {
    #[must_use]
    pub fn covers(self, earlier: OnDisk) -> bool {
        self.term >= earlier.term && self.index >= earlier.index
    }
}

/// What one member saw on the disk of another.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sighting {
    pub held: OnDisk,
    /// The observing member has not restarted since the observation.
    pub is_recent: bool,
}

/// The status of a member's log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogStatus {
    /// The term of the vote on its disk.
    pub term: u64,
    /// Whether it leads in that term.
    pub leads: bool,
    /// The term and index of the last entry that the member knows to be committed.
    pub committed: Option<(u64, LogIndex)>,
    /// The index of the last entry in its log, or a later index.
    pub last: Option<LogIndex>,
}

/// An entry that a majority agreed on.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CommittedEntry {
    pub term: u64,
    pub index: LogIndex,
    pub body: CommittedBody,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum CommittedBody {
    Blank,
    Batch(Bytes),
    Membership(Bytes),
}

impl From<LogEntry> for CommittedEntry {
    fn from(entry: LogEntry) -> Self {
        let body = match entry.body {
            EntryBody::Blank => CommittedBody::Blank,
            EntryBody::Batch(bytes) => CommittedBody::Batch(bytes),
            EntryBody::Membership(bytes) => CommittedBody::Membership(bytes),
        };
        CommittedEntry { term: entry.at.term, index: entry.at.index, body }
    }
}

impl From<CommittedEntry> for LogEntry {
    fn from(CommittedEntry { term, index, body }: CommittedEntry) -> Self {
        let body = match body {
            CommittedBody::Blank => EntryBody::Blank,
            CommittedBody::Batch(bytes) => EntryBody::Batch(bytes),
            CommittedBody::Membership(bytes) => EntryBody::Membership(bytes),
        };
        LogEntry { at: LogPosition { term, index }, body }
    }
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct ForwardedBatch {
    pub batch: Bytes,
    /// W3C `traceparent` of the span that forwards.
    pub trace: Option<String>,
}

/// A piece of a snapshot. Pieces of one transfer come in order.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct SnapshotChunk {
    /// Identifies the bytes that are sent. The same snapshot of the same sender has the same number after an
    /// interruption.
    pub transfer: u64,
    #[serde(with = "raft_format")]
    pub vote: Vote,
    #[serde(with = "raft_format")]
    pub meta: SnapshotMeta,
    pub offset: u64,
    pub total: u64,
    pub data: Bytes,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum SnapshotReceipt {
    /// The chunk was stored, and the next one must start at this offset. The offset may lie beyond the acknowledged
    /// chunk, since chunks from before an interruption are kept.
    Kept {
        offset: u64,
    },
    Installed(#[serde(with = "raft_format")] SnapshotResponse<TypeConfig>),
}

/// A member's report about itself.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PeerStatus {
    pub node: NodeId,
    /// Its wall clock when it answered.
    pub clock: Timestamp,
    /// Whether its log contains anything, even if only a membership.
    pub initialized: bool,
    pub term: u64,
    pub leader: Option<NodeId>,
    pub applied: LogIndex,
    /// The `Projector::level` of its program, or 0 while it has no projector yet.
    pub level: u16,
    /// State digests at recent fixed indices, ascending.
    pub digests: Vec<LevelDigest>,
    /// How its clock compares with a majority's. A member whose clock is off must not be asked to lead.
    pub clock_verdict: ClockVerdict,
    /// Version of its program.
    pub version: String,
}

/// A message decoding error.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("malformed peer message: {0}")]
pub struct MessageError(String);

/// Encodes a request or a reply.
pub fn encode<T: Serialize>(message: &T) -> Result<Bytes, MessageError> {
    encode_after(Vec::new(), message).map(Bytes::from)
}

/// Encodes a request or a reply, appending it to `head`.
pub(super) fn encode_after<T: Serialize>(mut head: Vec<u8>, message: &T) -> Result<Vec<u8>, MessageError> {
    postcard::to_extend(message, &mut head).map_err(|e| MessageError(format!("{e:?}")))?;
    Ok(head)
}

/// Decodes a request or a reply; bytes that are left over are refused.
pub fn decode<'a, T: Deserialize<'a>>(bytes: &'a [u8]) -> Result<T, MessageError> {
    let (message, rest) = postcard::take_from_bytes(bytes).map_err(|e| MessageError(format!("{e:?}")))?;
    if rest.is_empty() { Ok(message) } else { Err(MessageError(format!("{} trailing bytes", rest.len()))) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raft_types::{Payload, log_id};
    use openraft::{Entry, EntryPayload};
    use proptest::prelude::*;

    #[test]
    fn an_append_round_trips_through_the_wire_format() {
        let entry = Entry {
            log_id: log_id(3, 7),
            payload: EntryPayload::Normal(Payload(Bytes::from_static(b"stamp and batch"))),
        };
        let request = AppendEntriesRequest::<TypeConfig> {
            vote: openraft::Vote::new_committed(3, 1),
            prev_log_id: Some(log_id(2, 6)),
            entries: vec![entry],
            leader_commit: None,
        };
        let bytes = encode(&PeerRequest::Append(request)).unwrap();
        let PeerRequest::Append(read) = decode(&bytes).unwrap() else { panic!("another kind came back") };
        assert_eq!(read.prev_log_id, Some(log_id(2, 6)));
        let EntryPayload::Normal(payload) = &read.entries[0].payload else { panic!("another payload") };
        assert_eq!(payload.0, "stamp and batch");
    }

    #[test]
    fn trailing_bytes_are_refused() {
        let mut bytes = encode(&PeerRequest::Status).unwrap().to_vec();
        bytes.push(0);
        assert!(decode::<PeerRequest>(&bytes).is_err());
    }

    proptest! {
        #[test]
        fn arbitrary_bytes_do_not_panic_the_reader(bytes: Vec<u8>) {
            let _ = decode::<PeerRequest>(&bytes);
            let _ = decode::<PeerReply>(&bytes);
        }
    }
}
