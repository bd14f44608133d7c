//! Accessors for the operators' API.

use super::Core;
use crate::clock_guard::ClockGuard;
use crate::history::PastChanges;
use crate::leader::automation::AutomationSwitch;
use crate::leader::checkpoint_signer::CheckpointSigner;
use crate::leader::home::LeadershipHold;
use crate::raft::older_disk::DiskGuard;
use crate::storage::gaps::GapTracker;
use crate::storage::node_history::NodeHistory;
use crate::webhooks::WebhookReadings;
use std::sync::Arc;

impl Core {
    /// What this node's log lacks of history.
    #[must_use]
    pub fn gaps(&self) -> &Arc<GapTracker> {
        &self.gaps
    }

    /// How deliveries to webhooks go.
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

    /// What changed before the feed begins.
    #[must_use]
    pub fn past_changes(&self) -> &PastChanges {
        &self.past_changes
    }

    /// Who signs the head of the log.
    #[must_use]
    pub fn checkpoint_signer(&self) -> &Arc<CheckpointSigner> {
        &self.checkpoint_signer
    }

    #[must_use]
    pub fn clock_guard(&self) -> &Arc<ClockGuard> {
        &self.clock_guard
    }

    /// Whether this node came back with an older disk.
    #[must_use]
    pub fn disk_guard(&self) -> &Arc<DiskGuard> {
        &self.disk_guard
    }

    /// Whether a person gave the leadership to this node for a time.
    #[must_use]
    pub fn held(&self) -> &LeadershipHold {
        &self.held
    }
}
