//! Asks the other members before a restore. A node with older data must not join a cluster that goes on: it has forgotten its
//! votes and what it acknowledged.

use super::NodeError;
use crate::config::NodeConfig;
use crate::peers::tls::PeerTls;
use crate::peers::{PeerAddress, PeerReply, PeerRequest, PeerTransport, Roster, TonicTransport};
use crate::storage::backup::Backup;
use crate::storage::disk::OsDisk;
use events::ids::NodeId;
use std::sync::Arc;
use std::time::Duration;

const ANSWER_WITHIN: Duration = Duration::from_secs(3);

/// A member that leads.
pub struct RunningLeader {
    pub node: NodeId,
    /// Without a majority the cluster does not work. But a leader of a released version remembers how long the log of this
    /// node was, and would halt at a shorter one.
    pub has_majority: bool,
}

/// Asks the members that the backup names.
pub async fn running_leader(
    config: &NodeConfig,
    backup: &Backup,
) -> Result<Option<RunningLeader>, NodeError> {
    let in_backup = NodeConfig { data_directory: backup.data_directory(), ..config.clone() };
    let roster = Roster::open(&in_backup, Arc::new(OsDisk));
    let tls = PeerTls::load(&config.peers)?;
    let transport = TonicTransport::new(config.cluster, config.node, tls.client, ANSWER_WITHIN);
    let ask = async |peer: PeerAddress| match transport.call(&peer, PeerRequest::Status, ANSWER_WITHIN).await
    {
        Ok(PeerReply::Status(status)) => Some((peer.node, status.leader?)),
        _ => None,
    };
    let answers = futures::future::join_all(roster.peers().into_iter().map(ask)).await;
    let (answers, voters) = (answers.iter().flatten(), roster.voters());
    let followers =
        |leader| answers.clone().filter(|(node, its)| voters.contains(node) && *its == leader).count();
    let leaders = answers.clone().filter(|(node, leader)| node == leader).map(|(node, _)| *node);
    let leaders =
        leaders.map(|node| RunningLeader { node, has_majority: 2 * followers(node) > voters.len() });
    Ok(leaders.max_by_key(|leader| leader.has_majority))
}
