//! Transfers leadership while this node's disk is nearly full, since a full disk stops a node, and losing the leader
//! interrupts verdicts. If no other member has enough space, this node remains the leader.

use super::transfer;
use crate::peers::watch::{ASK_EVERY, PeerReports};
use crate::peers::{PeerAddress, PeerReply, PeerRequest, PeerTransport, Roster};
use crate::raft::MusterRaft;
use events::ids::NodeId;
use futures::future::join_all;
use nodes_storage::disk_space::DiskSpace;
use std::sync::Arc;
use tokio::sync::watch;

pub struct LeaderRoom {
    pub raft: MusterRaft,
    pub reports: watch::Receiver<Arc<PeerReports>>,
    pub disk_space: watch::Receiver<DiskSpace>,
    pub roster: Arc<Roster>,
    pub transport: Arc<dyn PeerTransport>,
}

impl LeaderRoom {
    /// Runs a check after each round of peer reports, until the reports end.
    pub async fn run(mut self) {
        while self.reports.changed().await.is_ok() {
            let reports = self.reports.borrow_and_update().clone();
            let is_enough = self.disk_space.borrow().is_enough();
            if !is_enough && self.raft.is_leader() {
                let with_room = self.with_room().await;
                transfer::hand_over_among(&self.raft, &reports, |node| with_room.contains(&node)).await;
            }
        }
    }

    /// The other members that say that their disks have room.
    async fn with_room(&self) -> Vec<NodeId> {
        let (peers, transport) = (self.roster.peers(), &*self.transport);
        let asked = peers.iter().map(|peer| async move { (peer.node, has_room(transport, peer).await) });
        let answers = join_all(asked).await;
        answers.into_iter().filter(|(_, room)| *room == Some(true)).map(|(node, _)| node).collect()
    }
}

/// Whether a member's disk has room; none if it does not answer, or its version does not say.
pub(super) async fn has_room(transport: &dyn PeerTransport, peer: &PeerAddress) -> Option<bool> {
    match transport.call(peer, PeerRequest::DiskSpace, ASK_EVERY).await {
        Ok(PeerReply::DiskSpace { is_enough }) => Some(is_enough),
        Ok(_) | Err(_) => None,
    }
}
