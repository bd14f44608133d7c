//! Checks before a restore: the node's files, the members of the restored cluster, and that no cluster is running. A
//! node with older data must not join a running cluster, because it has forgotten its votes and acknowledgements.

use super::NodeError;
use super::fencing::greet;
use crate::config::NodeConfig;
use crate::fence::Announcement;
use crate::peers::roster::Member;
use crate::peers::tls::{PeerTls, check_member};
use crate::peers::{PeerReply, PeerRequest, PeerTransport as _, Roster, TonicTransport};
use crate::raft::log_store::{decode_membership, encode_membership};
use crate::raft::snapshot::Snapshot;
use crate::raft_types::{Membership, PeerNode};
use events::ids::NodeId;
use events::vocabulary::MemberPlace;
use nodes_storage::backup::{Backup, NewMembership};
use nodes_storage::disk::OsDisk;
use nodes_storage::history_record::RecordedMember;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

const ANSWER_WITHIN: Duration = Duration::from_secs(3);

/// A member that is currently the leader.
pub struct RunningLeader {
    pub node: NodeId,
    /// Its address, or that of a follower if it is not a listed member.
    pub address: String,
    /// Without a majority the cluster is unavailable. However, a leader running a released version remembers the length
    /// of this node's log, and would halt on seeing a shorter one.
    pub has_majority: bool,
}

/// Loads every file that the restored node will need besides its data.
pub fn check_before_restore(config: &NodeConfig) -> Result<(), NodeError> {
    super::check::load_files(config)?;
    if config.members.len() > 1 {
        check_member(&config.peers, config.cluster, config.node)?;
    }
    Ok(())
}

#[must_use]
pub fn recorded_members(roster: &Roster) -> Vec<RecordedMember> {
    let recorded = |Member { id, address, votes, .. }| RecordedMember { id, address, votes };
    roster.members().into_iter().map(recorded).collect()
}

/// The members at the time of the backup, at their addresses of that time.
#[must_use]
pub fn members_of(backup: &Backup) -> Vec<RecordedMember> {
    let history = backup.history();
    if !history.members.is_empty() {
        return history.members.clone();
    }
    let in_snapshot =
        || Some(Snapshot::of(backup.snapshot().ok()??).ok()?.meta.last_membership.membership().clone());
    let in_log = history.membership.as_ref().and_then(|bytes| decode_membership(bytes).ok());
    let membership = in_log.or_else(in_snapshot).unwrap_or_default();
    let recorded = |(&id, node): (&NodeId, &PeerNode)| RecordedMember {
        id,
        address: node.peers_address.clone(),
        votes: membership.voter_ids().any(|voter| voter == id),
    };
    membership.nodes().map(recorded).collect()
}

/// The roster with which a node starts if the backup's files are put back.
#[must_use]
pub fn roster_of(backup: &Backup, config: &NodeConfig) -> Roster {
    Roster::open(&NodeConfig { data_directory: backup.data_directory(), ..config.clone() }, Arc::new(OsDisk))
}

/// The members of a rebuilt cluster.
pub struct RebuiltMembers(Membership);

impl RebuiltMembers {
    /// `[[members]]` lacks later changes, so a member of the old cluster follows `logged`. New nodes follow their configuration.
    pub fn new(
        config: &NodeConfig,
        logged: &BTreeMap<NodeId, Option<MemberPlace>>,
    ) -> Result<Self, NodeError> {
        let mut nodes = PeerNode::configured(config);
        let mut learners = BTreeSet::new();
        for (&id, member) in logged {
            match member.clone() {
                Some(MemberPlace { name, region, address, votes }) => {
                    let peers_address =
                        nodes.remove(&id).map_or(address, |configured| configured.peers_address);
                    nodes.insert(id, PeerNode { peers_address, name, region: region.to_string() });
                    learners.extend((!votes).then_some(id));
                }
                None if id == config.node => {}
                None => drop(nodes.remove(&id)),
            }
        }
        let voters = nodes.keys().copied().filter(|id| !learners.contains(id)).collect();
        Membership::new(vec![voters], nodes)
            .map(RebuiltMembers)
            .map_err(|error| NodeError::Failed(error.to_string()))
    }

    #[must_use]
    pub fn voters(&self) -> BTreeSet<NodeId> {
        self.0.voter_ids().collect()
    }

    pub fn encode(&self) -> Result<NewMembership, NodeError> {
        encode_membership(&self.0)
            .map(|body| NewMembership { body, snapshot_of: crate::raft::snapshot::of_state })
            .map_err(NodeError::io)
    }

    /// Lets the node know its peers before it has read its log.
    pub fn store(&self, config: &NodeConfig) {
        Roster::open(config, Arc::new(OsDisk)).follow(&self.0, BTreeSet::new());
    }
}

/// The number of other voters that accept this node's certificate and follow a leader, and the size of a majority.
pub async fn other_voters(config: &NodeConfig) -> Result<(usize, usize), NodeError> {
    let tls = PeerTls::load(&config.peers)?;
    let transport = TonicTransport::new(config.cluster, config.node, tls.client, ANSWER_WITHIN);
    let roster = Roster::open(config, Arc::new(OsDisk));
    let voters = roster.voters();
    let peers = roster.peers();
    let asks = peers
        .iter()
        .filter(|peer| voters.contains(&peer.node))
        .map(|peer| transport.call(peer, PeerRequest::Status, ANSWER_WITHIN));
    let replies = futures::future::join_all(asks).await;
    let following = replies
        .iter()
        .filter(|reply| matches!(reply, Ok(PeerReply::Status(status)) if status.leader.is_some()));
    Ok((following.count(), voters.len() / 2 + 1))
}

/// Asks the members of one cluster. A fenced leader does not count, unless the restored node would join it.
pub async fn running_leader(
    config: &NodeConfig,
    members: &[RecordedMember],
) -> Result<Option<RunningLeader>, NodeError> {
    let tls = PeerTls::load(&config.peers)?;
    let transport = &TonicTransport::new(config.cluster, config.node, tls.client, ANSWER_WITHIN);
    let asks = members.iter().map(|member| async move {
        let (status, theirs) = greet(transport, member, Announcement::default()).await?;
        let is_configured = config.members.iter().any(|it| it.address == member.address);
        (is_configured || !theirs.is_some_and(|it| it.is_fenced)).then_some((member, status.leader?))
    });
    let answers: Vec<_> = futures::future::join_all(asks).await.into_iter().flatten().collect();
    Ok(leader_among(members, &answers))
}

/// `answers` has the leader that each responding member follows.
fn leader_among(members: &[RecordedMember], answers: &[(&RecordedMember, NodeId)]) -> Option<RunningLeader> {
    let voters = members.iter().filter(|member| member.votes).count();
    let leaders = answers.iter().filter_map(|(member, leader)| {
        let followers = answers.iter().filter(|(member, its)| member.votes && its == leader).count();
        let has_majority = 2 * followers > voters;
        // A leader that joined after the backup cannot be asked.
        let is_unlisted = members.iter().all(|it| it.id != *leader);
        (member.id == *leader || is_unlisted && has_majority).then(|| RunningLeader {
            node: *leader,
            address: member.address.clone(),
            has_majority,
        })
    });
    leaders.max_by_key(|leader| leader.has_majority)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn followers_reveal_a_leader_that_the_backup_does_not_know() {
        let members = [1, 2, 3].map(|id| RecordedMember { id, address: format!("n{id}:7400"), votes: true });
        let found = |leader| {
            leader_among(&members, &[(&members[0], leader), (&members[1], leader)]).map(|it| it.node)
        };
        assert_eq!([1, 3, 4].map(found), [Some(1), None, Some(4)]);
    }
}
