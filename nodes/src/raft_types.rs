//! The types that openraft needs: payload, answers and members.
//!
//! Leader ids are of the standard kind (at most one leader per term), so a log id is (term, index).

use crate::config::{MemberConfig, NodeConfig};
use bytes::Bytes;
use events::ids::NodeId;
use openraft::impls::leader_id_std;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;

openraft::declare_raft_types!(
    /// The types of muster's raft.
    pub TypeConfig:
        D = Payload,
        R = EncodedOutcomes,
        NodeId = NodeId,
        Node = PeerNode,
        Term = u64,
        LeaderId = leader_id_std::LeaderId<u64, NodeId>,
);

/// The term alone: with one leader per term it names the leader of committed entries.
pub type CommittedLeaderId = openraft::type_config::alias::CommittedLeaderIdOf<TypeConfig>;
pub type LogId = openraft::type_config::alias::LogIdOf<TypeConfig>;
pub type Vote = openraft::type_config::alias::VoteOf<TypeConfig>;
pub type Entry = openraft::type_config::alias::EntryOf<TypeConfig>;
pub type EntryPayload = openraft::type_config::alias::EntryPayloadOf<TypeConfig>;
pub type StoredMembership = openraft::type_config::alias::StoredMembershipOf<TypeConfig>;
pub type SnapshotMeta = openraft::type_config::alias::SnapshotMetaOf<TypeConfig>;
pub type Membership = openraft::Membership<NodeId, PeerNode>;

/// The log id of (term, index).
#[must_use]
pub fn log_id(term: u64, index: u64) -> LogId {
    LogId::new(CommittedLeaderId::new(term), index)
}

/// The payload of a Raft entry: the leader's timestamp, followed by a batch's bytes ([`events::batch::stamped`]).
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Payload(pub Bytes);

/// The result of applying an entry: the projector's outcomes, encoded with postcard. Empty for an entry without a
/// batch.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct EncodedOutcomes(pub Bytes);

/// A member's address when the cluster was formed. Its present address is in each node's configuration.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PeerNode {
    /// The `host:port` of the peer transport.
    pub peers_address: String,
    /// The name that operators gave the node.
    pub name: String,
    pub region: String,
}

impl PeerNode {
    /// The members in a node's configuration.
    #[must_use]
    pub fn configured(config: &NodeConfig) -> BTreeMap<NodeId, PeerNode> {
        let node = |member: &MemberConfig| PeerNode {
            peers_address: member.address.clone(),
            name: member.name.clone(),
            region: member.region.to_string(),
        };
        config.members.iter().map(|member| (member.id, node(member))).collect()
    }
}

impl fmt::Debug for Payload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Payload({} bytes)", self.0.len())
    }
}

impl fmt::Display for Payload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self, f)
    }
}

impl fmt::Debug for EncodedOutcomes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "EncodedOutcomes({} bytes)", self.0.len())
    }
}

impl fmt::Display for PeerNode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({}) at {}", self.name, self.region, self.peers_address)
    }
}
