//! Exchanges the webhook cursors between members.

use super::cursors::Cursors;
use crate::peers::{PeerReply, PeerRequest, PeerTransport, Roster};
use std::sync::Arc;
use std::time::Duration;

/// Cursors are sent at most this often, and peers must answer within this time.
const EVERY: Duration = Duration::from_secs(1);

#[derive(Clone)]
pub(super) struct CursorExchange {
    pub cursors: Arc<Cursors>,
    pub transport: Arc<dyn PeerTransport>,
    pub roster: Arc<Roster>,
}

impl CursorExchange {
    /// Sends the cursors after each change, while this node leads.
    pub(super) async fn run(self) {
        let mut moved = self.cursors.moved();
        while moved.changed().await.is_ok() {
            self.exchange().await;
            tokio::time::sleep(EVERY).await;
        }
    }

    /// Sends this node's cursors to the peers, and adopts theirs where they are higher.
    pub(super) async fn exchange(&self) {
        let told = self.cursors.all();
        let peers = self.roster.peers();
        let calls = peers
            .iter()
            .map(|peer| self.transport.call(peer, PeerRequest::WebhookCursors(told.clone()), EVERY));
        for reply in futures::future::join_all(calls).await {
            // A peer that does not answer gets them the next time.
            if let Ok(PeerReply::WebhookCursors(theirs)) = reply {
                self.cursors.learn(&theirs);
            }
        }
    }
}
