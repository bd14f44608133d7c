//! Finds members whose NATS connections must be closed. A host that freezes or loses power leaves them open, and the
//! server sends it a share of all requests until its pings time out, which takes minutes.

use crate::peers::watch::PeerReports;
use events::ids::NodeId;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::Instant;

const LOST_AFTER: Duration = Duration::from_secs(10);

/// The start of the names of a node's NATS connections.
#[must_use]
pub fn connection_prefix(node: NodeId) -> String {
    format!("muster node {node} ")
}

pub struct LostNodes {
    reports: watch::Receiver<Arc<PeerReports>>,
    serving: watch::Receiver<bool>,
    /// Since when each member is unreachable; none once it has been returned.
    unreachable: BTreeMap<NodeId, Option<Instant>>,
}

impl LostNodes {
    pub fn new(reports: watch::Receiver<Arc<PeerReports>>, serving: watch::Receiver<bool>) -> Self {
        LostNodes { reports, serving, unreachable: BTreeMap::new() }
    }

    /// Returns a member once per absence, so one that is only cut off from this node reconnects once. A node that
    /// cannot commit returns none, because it may be the one that is cut off. Cancel safe.
    pub async fn next(&mut self) -> Option<NodeId> {
        loop {
            self.reports.changed().await.ok()?;
            let (reports, is_serving) = (self.reports.borrow().clone(), *self.serving.borrow());
            let is_away =
                |node: &NodeId| is_serving && reports.get(node).is_some_and(|report| !report.reachable);
            self.unreachable.retain(|node, _| is_away(node));
            for node in reports.keys().copied().filter(is_away) {
                let since = self.unreachable.entry(node).or_insert(Some(Instant::now()));
                if since.take_if(|since| since.elapsed() >= LOST_AFTER).is_some() {
                    return Some(node);
                }
            }
        }
    }
}
