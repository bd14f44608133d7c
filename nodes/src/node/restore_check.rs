//! Checks before a restore: the node's files, the members of the restored cluster, and that no cluster is running. A
//! node with older data must not join a running cluster, because it has forgotten its votes and acknowledgements.

use super::NodeError;
use crate::config::NodeConfig;
use crate::peers::tls::{PeerTls, check_member};
use crate::peers::{PeerAddress, PeerReply, PeerRequest, PeerTransport, Roster, TonicTransport};
use crate::raft::log_store::encode_membership;
use crate::raft_types::{Membership, PeerNode};
use crate::storage::backup::{Backup, NewMembership};
use crate::storage::disk::OsDisk;
use events::ids::NodeId;
use std::sync::Arc;
use std::time::Duration;

const ANSWER_WITHIN: Duration = Duration::from_secs(3);

/// A member that is currently the leader.
pub struct RunningLeader {
    pub node: NodeId,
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

/// The members at the time of the backup, at their configured addresses.
#[must_use]
pub fn members_of(backup: &Backup, config: &NodeConfig) -> Roster {
    Roster::open(&NodeConfig { data_directory: backup.data_directory(), ..config.clone() }, Arc::new(OsDisk))
}

/// The members of a rebuilt cluster: those of the configuration, all as voters.
pub fn configured_membership(config: &NodeConfig) -> Result<NewMembership, NodeError> {
    let nodes = PeerNode::configured(config);
    let membership = Membership::new(vec![nodes.keys().copied().collect()], nodes);
    let membership = membership.map_err(|error| NodeError::Failed(error.to_string()))?;
    encode_membership(&membership).map(NewMembership).map_err(NodeError::io)
}

/// Asks the members that the backup names, and those of the configuration.
pub async fn running_leader(
    config: &NodeConfig,
    roster: &Roster,
) -> Result<Option<RunningLeader>, NodeError> {
    let configured = config.members.iter().filter(|member| member.id != config.node);
    let mut peers = roster.peers();
    let is_new = |node: NodeId| roster.members().iter().all(|member| member.id != node);
    peers.extend(
        configured
            .filter(|it| is_new(it.id))
            .map(|it| PeerAddress { node: it.id, address: it.address.clone() }),
    );
    let tls = PeerTls::load(&config.peers)?;
    let transport = TonicTransport::new(config.cluster, config.node, tls.client, ANSWER_WITHIN);
    let ask = async |peer: PeerAddress| match transport.call(&peer, PeerRequest::Status, ANSWER_WITHIN).await
    {
        Ok(PeerReply::Status(status)) => Some((peer.node, status.leader?)),
        _ => None,
    };
    let answers = futures::future::join_all(peers.into_iter().map(ask)).await;
    let answers = answers.iter().flatten();
    let has_majority = |leader| {
        let voters =
            if is_new(leader) { config.members.iter().map(|it| it.id).collect() } else { roster.voters() };
        2 * answers.clone().filter(|(node, its)| voters.contains(node) && *its == leader).count()
            > voters.len()
    };
    let leaders = answers.clone().filter(|(node, leader)| node == leader).map(|(node, _)| *node);
    let leaders = leaders.map(|node| RunningLeader { node, has_majority: has_majority(node) });
    Ok(leaders.max_by_key(|leader| leader.has_majority))
}
