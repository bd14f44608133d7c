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

/// The leader, if a majority of the voters in the backup answers and follows one.
pub async fn working_leader(config: &NodeConfig, backup: &Backup) -> Result<Option<NodeId>, NodeError> {
    let in_backup = NodeConfig { data_directory: backup.data_directory(), ..config.clone() };
    let roster = Roster::open(&in_backup, Arc::new(OsDisk));
    let tls = PeerTls::load(&config.peers)?;
    let transport = TonicTransport::new(config.cluster, config.node, tls.client, ANSWER_WITHIN);
    let ask = async |PeerAddress { node, address }| {
        let configured = config.members.iter().find(|member| member.id == node);
        let peer = PeerAddress { node, address: configured.map_or(address, |member| member.address.clone()) };
        match transport.call(&peer, PeerRequest::Status, ANSWER_WITHIN).await {
            Ok(PeerReply::Status(status)) => Some((node, status.leader?)),
            _ => None,
        }
    };
    let answers = futures::future::join_all(roster.peers().into_iter().map(ask)).await;
    let (answers, voters) = (answers.iter().flatten(), roster.voters());
    let followers =
        |leader| answers.clone().filter(|(node, its)| voters.contains(node) && *its == leader).count();
    let leaders = answers.clone().filter(|(node, leader)| node == leader).map(|(node, _)| *node);
    Ok(leaders.into_iter().find(|leader| 2 * followers(*leader) > voters.len()))
}
