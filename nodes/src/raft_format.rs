//! The serialized form of raft's messages and metadata, between peers and on disk.
//!
//! Released nodes serialize openraft's own types with postcard, and those types change between versions of openraft.
//! The types here fix the released bytes, so an upgrade of openraft only changes the conversions. Fields and variants
//! must keep their order.

use crate::raft_types::{
    Entry, EntryPayload, LogId, Membership, Payload, PeerNode, SnapshotMeta, StoredMembership, TypeConfig,
    Vote, log_id,
};
use bytes::Bytes;
use events::ids::NodeId;
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, SnapshotResponse, TransferLeaderError,
    TransferLeaderRequest, VoteRequest, VoteResponse,
};
use postcard::SerializerError;
use serde::de::{DeserializeOwned, Error as _};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;

/// A type of openraft that muster sends or stores.
pub trait RaftFormat: Sized {
    type Encoded: Serialize + DeserializeOwned;

    fn to_encoded(&self) -> Self::Encoded;

    fn from_encoded(encoded: Self::Encoded) -> Result<Self, String>;
}

/// For `#[serde(with = "raft_format")]`.
pub fn serialize<T: RaftFormat, S: Serializer>(value: &T, serializer: S) -> Result<S::Ok, S::Error> {
    value.to_encoded().serialize(serializer)
}

/// For `#[serde(with = "raft_format")]`.
pub fn deserialize<'de, T: RaftFormat, D: Deserializer<'de>>(deserializer: D) -> Result<T, D::Error> {
    T::from_encoded(T::Encoded::deserialize(deserializer)?).map_err(D::Error::custom)
}

pub fn to_bytes<T: RaftFormat>(value: &T) -> Result<Vec<u8>, SerializerError<Infallible, Infallible>> {
    postcard::to_vec(&value.to_encoded())
}

pub fn from_bytes<T: RaftFormat>(bytes: &[u8]) -> Result<T, String> {
    T::from_encoded(postcard::from_bytes(bytes).map_err(|error| format!("{error:?}"))?)
}

/// Term and index.
type EncodedLogId = (u64, u64);

fn encode_id(id: &LogId) -> EncodedLogId {
    (id.leader_id.term, id.index)
}

fn decode_id((term, index): EncodedLogId) -> LogId {
    log_id(term, index)
}

#[derive(Serialize, Deserialize)]
pub struct EncodedVote {
    term: u64,
    /// Always present.
    voted_for: Option<NodeId>,
    committed: bool,
}

impl RaftFormat for Vote {
    type Encoded = EncodedVote;

    fn to_encoded(&self) -> EncodedVote {
        let (term, voted_for) = (self.leader_id.term, Some(self.leader_id.voted_for));
        EncodedVote { term, voted_for, committed: self.committed }
    }

    fn from_encoded(EncodedVote { term, voted_for, committed }: EncodedVote) -> Result<Self, String> {
        let node = voted_for.ok_or("a vote names no node")?;
        Ok(if committed { Vote::new_committed(term, node) } else { Vote::new(term, node) })
    }
}

#[derive(Serialize, Deserialize)]
pub struct EncodedMembership {
    /// Two sets during a change, and none before the cluster is formed.
    voters: Vec<BTreeSet<NodeId>>,
    nodes: BTreeMap<NodeId, PeerNode>,
}

impl RaftFormat for Membership {
    type Encoded = EncodedMembership;

    fn to_encoded(&self) -> EncodedMembership {
        let nodes = self.nodes().map(|(id, node)| (*id, node.clone())).collect();
        EncodedMembership { voters: self.get_joint_config().clone(), nodes }
    }

    fn from_encoded(EncodedMembership { voters, nodes }: EncodedMembership) -> Result<Self, String> {
        Membership::new(voters, nodes).map_err(|error| error.to_string())
    }
}

#[derive(Serialize, Deserialize)]
pub struct EncodedSnapshotMeta {
    last: Option<EncodedLogId>,
    membership_at: Option<EncodedLogId>,
    membership: EncodedMembership,
    /// Written empty, and ignored.
    snapshot_id: String,
}

impl RaftFormat for SnapshotMeta {
    type Encoded = EncodedSnapshotMeta;

    fn to_encoded(&self) -> EncodedSnapshotMeta {
        EncodedSnapshotMeta {
            last: self.last_log_id.as_ref().map(encode_id),
            membership_at: self.last_membership.log_id().as_ref().map(encode_id),
            membership: self.last_membership.membership().to_encoded(),
            snapshot_id: String::new(),
        }
    }

    fn from_encoded(meta: EncodedSnapshotMeta) -> Result<Self, String> {
        let membership = Membership::from_encoded(meta.membership)?;
        Ok(SnapshotMeta {
            last_log_id: meta.last.map(decode_id),
            last_membership: StoredMembership::new(meta.membership_at.map(decode_id), membership),
        })
    }
}

#[derive(Serialize, Deserialize)]
pub struct EncodedAppend {
    vote: EncodedVote,
    previous: Option<EncodedLogId>,
    entries: Vec<(EncodedLogId, EncodedPayload)>,
    committed: Option<EncodedLogId>,
}

#[derive(Serialize, Deserialize)]
enum EncodedPayload {
    Blank,
    Batch(Bytes),
    Membership(EncodedMembership),
}

impl RaftFormat for AppendEntriesRequest<TypeConfig> {
    type Encoded = EncodedAppend;

    fn to_encoded(&self) -> EncodedAppend {
        let entry = |entry: &Entry| {
            let payload = match &entry.payload {
                EntryPayload::Blank => EncodedPayload::Blank,
                EntryPayload::Normal(Payload(batch)) => EncodedPayload::Batch(batch.clone()),
                EntryPayload::Membership(membership) => EncodedPayload::Membership(membership.to_encoded()),
            };
            (encode_id(&entry.log_id), payload)
        };
        EncodedAppend {
            vote: self.vote.to_encoded(),
            previous: self.prev_log_id.as_ref().map(encode_id),
            entries: self.entries.iter().map(entry).collect(),
            committed: self.leader_commit.as_ref().map(encode_id),
        }
    }

    fn from_encoded(append: EncodedAppend) -> Result<Self, String> {
        let entry = |(id, payload)| {
            let payload = match payload {
                EncodedPayload::Blank => EntryPayload::Blank,
                EncodedPayload::Batch(batch) => EntryPayload::Normal(Payload(batch)),
                EncodedPayload::Membership(members) => {
                    EntryPayload::Membership(Membership::from_encoded(members)?)
                }
            };
            Ok(Entry { log_id: decode_id(id), payload })
        };
        Ok(AppendEntriesRequest {
            vote: Vote::from_encoded(append.vote)?,
            prev_log_id: append.previous.map(decode_id),
            entries: append.entries.into_iter().map(entry).collect::<Result<_, String>>()?,
            leader_commit: append.committed.map(decode_id),
        })
    }
}

/// A follower's reply to an append. It omits the log positions, which the leader knows from its request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AppendReply {
    Success,
    /// No release sends this.
    PartialSuccess(Option<EncodedLogId>),
    Conflict,
    HigherVote(#[serde(with = "self")] Vote),
}

impl From<AppendResult<TypeConfig>> for AppendReply {
    fn from(result: AppendResult<TypeConfig>) -> Self {
        match result {
            Ok(_) => AppendReply::Success,
            Err(AppendError::Conflict { log_id: _, hint: _ }) => AppendReply::Conflict,
            Err(AppendError::HigherVote(vote)) => AppendReply::HigherVote(vote),
        }
    }
}

impl AppendReply {
    /// The result of sending the entries after `previous`, up to `last`. Returns `None` for an impossible reply.
    #[must_use]
    pub fn into_result(
        self,
        previous: Option<LogId>,
        last: Option<LogId>,
    ) -> Option<AppendResult<TypeConfig>> {
        Some(match self {
            AppendReply::Success => Ok(last),
            AppendReply::PartialSuccess(_) => return None,
            AppendReply::Conflict => Err(AppendError::Conflict { log_id: previous?, hint: None }),
            AppendReply::HigherVote(vote) => Err(AppendError::HigherVote(vote)),
        })
    }
}

impl RaftFormat for VoteRequest<TypeConfig> {
    /// The vote, the candidate's last entry, and whether the leader asked it to take over.
    type Encoded = (EncodedVote, Option<EncodedLogId>, bool);

    fn to_encoded(&self) -> Self::Encoded {
        (
            self.vote.to_encoded(),
            self.last_log_id.as_ref().map(encode_id),
            self.leadership_transfer_from.is_some(),
        )
    }

    fn from_encoded((vote, last, is_transfer): Self::Encoded) -> Result<Self, String> {
        let vote = Vote::from_encoded(vote)?;
        Ok(VoteRequest {
            vote,
            last_log_id: last.map(decode_id),
            // The message does not name the leader. `raft::leadership::request_vote` replaces this placeholder.
            leadership_transfer_from: is_transfer.then_some(vote),
        })
    }
}

impl RaftFormat for VoteResponse<TypeConfig> {
    /// The voter's vote, whether it is granted, and the voter's last entry.
    type Encoded = (EncodedVote, bool, Option<EncodedLogId>);

    fn to_encoded(&self) -> Self::Encoded {
        (self.vote.to_encoded(), self.vote_granted, self.last_log_id.as_ref().map(encode_id))
    }

    fn from_encoded((vote, vote_granted, last): Self::Encoded) -> Result<Self, String> {
        Ok(VoteResponse { vote: Vote::from_encoded(vote)?, vote_granted, last_log_id: last.map(decode_id) })
    }
}

impl RaftFormat for TransferLeaderRequest<TypeConfig> {
    /// The leader's vote, its successor, and the leader's last entry.
    type Encoded = (EncodedVote, NodeId, Option<EncodedLogId>);

    fn to_encoded(&self) -> Self::Encoded {
        (self.from_leader().to_encoded(), *self.to_node_id(), self.last_log_id().map(encode_id))
    }

    fn from_encoded((vote, to, last): Self::Encoded) -> Result<Self, String> {
        Ok(TransferLeaderRequest::new(Vote::from_encoded(vote)?, to, last.map(decode_id)))
    }
}

#[derive(Serialize, Deserialize)]
pub enum EncodedTransferError {
    VoteChanged { expected: EncodedVote, actual: EncodedVote },
    LogNotFlushed { expected: Option<EncodedLogId>, actual: Option<EncodedLogId> },
}

impl RaftFormat for Result<(), TransferLeaderError<TypeConfig>> {
    type Encoded = Result<(), EncodedTransferError>;

    fn to_encoded(&self) -> Self::Encoded {
        self.clone().map_err(|error| match error {
            TransferLeaderError::VoteChanged { expected, actual } => EncodedTransferError::VoteChanged {
                expected: expected.to_encoded(),
                actual: actual.to_encoded(),
            },
            TransferLeaderError::LogNotFlushed { expected, actual } => EncodedTransferError::LogNotFlushed {
                expected: expected.as_ref().map(encode_id),
                actual: actual.as_ref().map(encode_id),
            },
        })
    }

    fn from_encoded(reply: Self::Encoded) -> Result<Self, String> {
        Ok(match reply {
            Ok(()) => Ok(()),
            Err(EncodedTransferError::VoteChanged { expected, actual }) => {
                Err(TransferLeaderError::VoteChanged {
                    expected: Vote::from_encoded(expected)?,
                    actual: Vote::from_encoded(actual)?,
                })
            }
            Err(EncodedTransferError::LogNotFlushed { expected, actual }) => {
                Err(TransferLeaderError::LogNotFlushed {
                    expected: expected.map(decode_id),
                    actual: actual.map(decode_id),
                })
            }
        })
    }
}

impl RaftFormat for SnapshotResponse<TypeConfig> {
    type Encoded = EncodedVote;

    fn to_encoded(&self) -> EncodedVote {
        self.vote.to_encoded()
    }

    fn from_encoded(vote: EncodedVote) -> Result<Self, String> {
        Vote::from_encoded(vote).map(SnapshotResponse::new)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use data_encoding::HEXLOWER;

    /// `hex` is what a released node writes.
    #[track_caller]
    fn assert_format<T: RaftFormat + Serialize>(value: &T, hex: &str) {
        let released = HEXLOWER.decode(hex.replace(' ', "").as_bytes()).unwrap();
        assert_eq!(to_bytes(value).unwrap(), released);
        // Some of these types cannot be compared directly.
        let decoded = from_bytes::<T>(&released).unwrap();
        assert_eq!(postcard::to_vec(&decoded).unwrap(), postcard::to_vec(value).unwrap());
    }

    fn membership() -> Membership {
        let node = PeerNode { peers_address: "a".into(), name: "n".into(), region: "r".into() };
        let nodes = BTreeMap::from([(1, node.clone()), (2, node)]);
        Membership::new(vec![BTreeSet::from([1]), BTreeSet::from([1, 2])], nodes).unwrap()
    }

    const MEMBERSHIP: &str = "02 0101 020102 02 010161016e0172 020161016e0172";

    #[test]
    fn stored_metadata_matches_the_released_encoding() {
        assert_format(&membership(), MEMBERSHIP);
        assert_format(&SnapshotMeta::default(), "00 00 0000 00");
        let last_membership = StoredMembership::new(Some(log_id(2, 4)), membership());
        let meta = SnapshotMeta { last_log_id: Some(log_id(3, 300)), last_membership };
        assert_format(&meta, &format!("0103ac02 010204 {MEMBERSHIP} 00"));
    }

    #[test]
    fn appends_match_the_released_encoding() {
        let payloads = [
            EntryPayload::Blank,
            EntryPayload::Normal(Payload("xy".into())),
            EntryPayload::Membership(membership()),
        ];
        let append = AppendEntriesRequest::<TypeConfig> {
            vote: Vote::new_committed(3, 2),
            prev_log_id: Some(log_id(2, 6)),
            entries: (7..)
                .zip(payloads)
                .map(|(index, payload)| Entry { log_id: log_id(3, index), payload })
                .collect(),
            leader_commit: Some(log_id(1, 5)),
        };
        assert_format(&append, &format!("03010201 010206 03 030700 030801027879 030902{MEMBERSHIP} 010105"));
        for (reply, released) in [
            (AppendReply::Success, &[0][..]),
            (AppendReply::PartialSuccess(Some((3, 7))), &[1, 1, 3, 7]),
            (AppendReply::Conflict, &[2]),
            (AppendReply::HigherVote(Vote::new(4, 2)), &[3, 4, 1, 2, 0]),
        ] {
            assert_eq!(postcard::to_vec(&reply).unwrap(), released);
            assert_eq!(postcard::from_bytes(released), Ok(reply));
        }
        assert_format(&SnapshotResponse::<TypeConfig>::new(Vote::new(4, 2)), "04010200");
    }

    #[test]
    fn elections_and_transfers_match_the_released_encoding() {
        let (vote, last_log_id) = (Vote::new(4, 2), Some(log_id(3, 7)));
        assert_format(
            &VoteRequest::<TypeConfig> { vote, last_log_id, leadership_transfer_from: Some(vote) },
            "04010200 010307 01",
        );
        assert_format(
            &VoteResponse::<TypeConfig> { vote, vote_granted: true, last_log_id },
            "04010200 01 010307",
        );
        assert_format(&TransferLeaderRequest::<TypeConfig>::new(vote, 5, last_log_id), "04010200 05 010307");
        type Reply = Result<(), TransferLeaderError<TypeConfig>>;
        assert_format::<Reply>(&Ok(()), "00");
        let changed = TransferLeaderError::VoteChanged { expected: vote, actual: Vote::new(5, 3) };
        assert_format::<Reply>(&Err(changed), "0100 04010200 05010300");
        let behind = TransferLeaderError::LogNotFlushed { expected: last_log_id, actual: None };
        assert_format::<Reply>(&Err(behind), "0101 010307 00");
    }

    #[test]
    fn a_vote_without_a_node_is_refused() {
        assert_eq!(from_bytes::<Vote>(&[4, 0, 0]).unwrap_err(), "a vote names no node");
    }
}
