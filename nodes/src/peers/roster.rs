//! This node's view of the cluster's members.
//!
//! ```text
//!   configuration ──▶ roster ◀── Raft's membership, once the log contains one
//!                        │
//!                        └──▶ members.json: the last logged membership, for a start that needs peers before Raft runs
//! ```
//!
//! A node that was offline may not know the current members, and can learn them only from those members. The roster is
//! therefore not an allowlist: certificates prove that a node belongs to the cluster, and the log records which members
//! were removed.

use super::PeerAddress;
use super::identity::IdentityError;
use super::watch::PeerReports;
use crate::config::{MemberConfig, NodeConfig};
use crate::raft_types::Membership;
use events::ids::NodeId;
use nodes_storage::disk::Disk;
use nodes_storage::json_file;
use parking_lot::RwLock;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;

/// The file of the last known members, within the data directory.
pub const MEMBERS_FILE: &str = "members.json";

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    pub id: NodeId,
    pub name: String,
    pub region: String,
    /// `host:port` from the configuration, or else from the log.
    pub address: String,
    pub votes: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct KnownMembers {
    /// Ascending by id.
    members: Vec<Member>,
    /// Permanently removed members.
    gone: BTreeSet<NodeId>,
    /// A peer has said that this node was removed. Its own log may end before that.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    has_removal_notice: bool,
}

pub struct Roster {
    own: NodeId,
    /// The addresses of the configuration, which take precedence: a member may have moved.
    addresses: BTreeMap<NodeId, String>,
    known: RwLock<KnownMembers>,
    disk: Arc<dyn Disk>,
    file: PathBuf,
}

impl Roster {
    /// Opens the members that the log named last or, before that, those of the configuration.
    #[must_use]
    pub fn open(config: &NodeConfig, disk: Arc<dyn Disk>) -> Self {
        let file = config.data_directory.join(MEMBERS_FILE);
        let kept = json_file::read::<KnownMembers>(&*disk, &file).unwrap_or_else(|error| {
            tracing::warn!(%error, "using the configured members until the membership is read from the log");
            None
        });
        let configured = || config.members.iter().map(as_configured).collect();
        let known = kept.unwrap_or_else(|| KnownMembers { members: configured(), ..KnownMembers::default() });
        let addresses = config.members.iter().map(|member| (member.id, member.address.clone())).collect();
        Roster { own: config.node, addresses, known: RwLock::new(known), disk, file }
    }

    /// Follows Raft's membership, and the members that were removed for good. Does nothing before the cluster is
    /// formed.
    pub fn follow(&self, membership: &Membership, gone: BTreeSet<NodeId>) {
        let voters: BTreeSet<NodeId> = membership.voter_ids().collect();
        let members: Vec<Member> = membership
            .nodes()
            .map(|(id, node)| Member {
                id: *id,
                name: node.name.clone(),
                region: node.region.clone(),
                address: node.peers_address.clone(),
                votes: voters.contains(id),
            })
            .collect();
        self.update(|known| (known.members, known.gone) = (members, gone));
    }

    /// Remembers it if a peer gives this node's removal as the reason for a refusal. That notice is not signed, so it is
    /// forgotten once all peers accept this node again.
    pub(super) fn learn_from_reports(&self, round: &PeerReports) {
        let notice = IdentityError::Removed { node: self.own }.to_string();
        let is_refused = round.values().flat_map(|report| &report.why).any(|why| why.ends_with(&notice));
        let is_accepted = round.values().all(|report| report.reachable);
        self.update(|known| {
            known.has_removal_notice = is_refused || known.has_removal_notice && !is_accepted
        });
    }

    fn update(&self, change: impl FnOnce(&mut KnownMembers)) {
        let mut stored = self.known.upgradable_read();
        let mut known = stored.clone();
        change(&mut known);
        if known.members.is_empty() || *stored == known {
            return;
        }
        stored.with_upgraded(|stored| stored.clone_from(&known));
        if let Err(error) = json_file::persist(&*self.disk, &self.file, &known) {
            tracing::warn!(%error, "cannot store the membership; the next startup will begin with the configured members");
        }
    }

    #[must_use]
    pub fn members(&self) -> Vec<Member> {
        let mut members = self.known.read().members.clone();
        for member in &mut members {
            if let Some(address) = self.addresses.get(&member.id) {
                member.address.clone_from(address);
            }
        }
        members
    }

    /// All members but this one.
    #[must_use]
    pub fn peers(&self) -> Vec<PeerAddress> {
        let others = self.members().into_iter().filter(|member| member.id != self.own);
        others.map(|member| PeerAddress { node: member.id, address: member.address }).collect()
    }

    #[must_use]
    pub fn voters(&self) -> BTreeSet<NodeId> {
        self.known.read().members.iter().filter(|member| member.votes).map(|member| member.id).collect()
    }

    /// Whether the log says that `node` was removed.
    #[must_use]
    pub fn was_removed(&self, node: NodeId) -> bool {
        self.known.read().gone.contains(&node)
    }

    /// Whether the log or a peer says that this node was removed.
    #[must_use]
    pub fn is_removed(&self) -> bool {
        self.was_removed(self.own) || self.known.read().has_removal_notice
    }

    /// Whether a node may use the peer transport, which is true unless the log records its removal. A member whose
    /// removal was requested but is not complete may still use it, since a majority may depend on it until then.
    #[must_use]
    pub fn welcomes(&self, node: NodeId) -> bool {
        let known = self.known.read();
        !known.gone.contains(&node) || known.members.iter().any(|member| member.id == node)
    }
}

fn as_configured(member: &MemberConfig) -> Member {
    Member {
        id: member.id,
        name: member.name.clone(),
        region: member.region.to_string(),
        address: member.address.clone(),
        votes: true,
    }
}
