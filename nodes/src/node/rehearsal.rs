//! Isolates a node that was restored with `--rehearsal` from production.

use crate::config::NodeConfig;
use nodes_storage::disk::OsDisk;
use nodes_storage::history_record::is_rehearsal;

/// The configuration without everything that production may share: webhook receivers, NATS logins and the archive.
#[must_use]
pub fn isolated(mut config: NodeConfig) -> NodeConfig {
    (config.webhooks, config.nats.gate, config.retention) = (Vec::new(), false, None);
    config
}

/// The configuration that applies to the node's data directory.
#[must_use]
pub fn effective_config(config: NodeConfig) -> NodeConfig {
    if is_rehearsal(&OsDisk, &config.data_directory) { isolated(config) } else { config }
}
