//! Connects the API server to a node's core.

use super::core::Core;
use crate::api::ApiDeps;
use crate::bus::BusHealth;
use crate::config::NodeConfig;
use platform::entropy::OsEntropy;
use std::sync::Arc;
use tokio::sync::watch;

impl Core {
    /// The API's dependencies on a node that serves no terminals. A whole node adds those of its ingress and transports.
    #[must_use]
    pub fn api_deps(&self, config: Arc<NodeConfig>, bus: watch::Receiver<BusHealth>) -> ApiDeps {
        ApiDeps {
            config,
            bus,
            network_databases: Arc::default(),
            raft: self.raft().clone(),
            roster: self.roster().clone(),
            projector: self.projector().clone(),
            proposer: self.proposer().clone(),
            automation: self.automation().clone(),
            clock_guard: self.clock_guard().clone(),
            disk_guard: self.disk_guard().clone(),
            held: self.held().clone(),
            gaps: self.gaps().clone(),
            checkpoint_signer: self.checkpoint_signer().clone(),
            levels: self.levels().clone(),
            history: self.history().clone(),
            past_changes: self.past_changes().clone(),
            transport: self.transport(),
            reports: self.reports(),
            generations: self.generations(),
            serving: self.serving(),
            disk_space: self.disk_space(),
            keyring: self.checkpoint_signer().keyring.clone(),
            measures: self.projector().measures().clone(),
            webhooks: self.webhook_readings().clone(),
            joined: self.serving(),
            entropy: Arc::new(OsEntropy),
            bus_server: None,
            peer_counters: Arc::default(),
            more_counters: Arc::new(Default::default),
            ingress_levels: Arc::new(Default::default),
        }
    }
}
