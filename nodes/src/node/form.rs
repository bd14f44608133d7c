//! Forms a new cluster: the member with the lowest id proposes the first membership, once every member reported an
//! empty log. If any member has a log, it waits for the leader instead.

use crate::config::NodeConfig;
use crate::peers::watch::PeerReports;
use crate::raft::MusterRaft;
use crate::raft_types::PeerNode;
use std::sync::Arc;
use tokio::sync::watch;

pub(super) async fn form_cluster(
    raft: MusterRaft,
    config: Arc<NodeConfig>,
    mut reports: watch::Receiver<Arc<PeerReports>>,
) {
    let lowest = config.members.first().is_some_and(|member| member.id == config.node);
    if !lowest {
        return;
    }
    loop {
        match raft.is_initialized().await {
            Ok(false) => {}
            Ok(true) | Err(_) => return,
        }
        if reports.changed().await.is_err() {
            return;
        }
        let round = reports.borrow_and_update().clone();
        if somebody_has_a_log(&round) {
            tracing::info!("another member already has a log; waiting for the leader");
            return;
        }
        if all_are_empty(&round, config.members.len()) {
            match raft.initialize(PeerNode::configured(&config)).await {
                Ok(()) => tracing::info!(members = config.members.len(), "formed the cluster"),
                Err(error) => tracing::warn!(%error, "cannot form the cluster"),
            }
        }
    }
}

fn somebody_has_a_log(reports: &PeerReports) -> bool {
    reports.values().filter_map(|report| report.status.as_ref()).any(|status| status.initialized)
}

fn all_are_empty(reports: &PeerReports, members: usize) -> bool {
    reports.len() + 1 == members && reports.values().all(|report| report.reachable)
}
