//! Accessors for the operators' API.

use super::Core;
use crate::clock_guard::ClockGuard;
use crate::history::PastChanges;
use crate::leader::automation::AutomationSwitch;
use crate::leader::checkpoint_signer::CheckpointSigner;
use crate::leader::home::LeadershipHold;
use crate::leader::levels::MemberLevels;
use crate::raft::older_disk::DiskGuard;
use crate::webhooks::WebhookReadings;
use nodes_storage::gaps::GapTracker;
use nodes_storage::node_history::NodeHistory;
use std::sync::Arc;

impl Core {
    /// The ranges of history missing from this node's log.
    #[must_use]
    pub fn gaps(&self) -> &Arc<GapTracker> {
        &self.gaps
    }

    /// Webhook delivery status.
    #[must_use]
    pub fn webhook_readings(&self) -> &WebhookReadings {
        &self.webhook_readings
    }

    #[must_use]
    pub fn automation(&self) -> &AutomationSwitch {
        &self.automation
    }

    /// The history on this node's disk.
    #[must_use]
    pub fn history(&self) -> &Arc<NodeHistory> {
        &self.history
    }

    /// Changes from before the start of the change feed.
    #[must_use]
    pub fn past_changes(&self) -> &PastChanges {
        &self.past_changes
    }

    #[must_use]
    pub fn levels(&self) -> &Arc<MemberLevels> {
        &self.levels
    }

    /// Signs checkpoints of the log.
    #[must_use]
    pub fn checkpoint_signer(&self) -> &Arc<CheckpointSigner> {
        &self.checkpoint_signer
    }

    #[must_use]
    pub fn clock_guard(&self) -> &Arc<ClockGuard> {
        &self.clock_guard
    }

    /// Detects whether this node restarted from an older copy of its disk.
    #[must_use]
    pub fn disk_guard(&self) -> &Arc<DiskGuard> {
        &self.disk_guard
    }

    /// Whether an operator has temporarily pinned leadership to this node.
    #[must_use]
    pub fn held(&self) -> &LeadershipHold {
        &self.held
    }
}
