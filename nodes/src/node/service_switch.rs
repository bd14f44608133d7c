//! Replaces the service that answers peers, while their connections stay open.

use crate::peers::{PeerReply, PeerRequest, PeerService};
use events::ids::NodeId;
use futures::future::BoxFuture;
use parking_lot::RwLock;
use std::sync::Arc;

/// Forwards calls to the current service.
pub(super) struct ServiceSwitch(RwLock<Arc<dyn PeerService>>);

impl ServiceSwitch {
    pub(super) fn new(first: Arc<dyn PeerService>) -> Self {
        ServiceSwitch(RwLock::new(first))
    }

    pub(super) fn hand_over(&self, next: Arc<dyn PeerService>) {
        *self.0.write() = next;
    }
}

impl PeerService for ServiceSwitch {
    fn answer(&self, from: NodeId, request: PeerRequest) -> BoxFuture<'_, PeerReply> {
        let service = self.0.read().clone();
        Box::pin(async move { service.answer(from, request).await })
    }
}
