//! Reads a node's configuration for a command.

use anyhow::Result;
use nodes::config::NodeConfig;
use nodes_client::exit::usage;
use std::path::Path;

/// Reads a node's configuration, and checks it as the node does.
pub fn read_node_config(path: &Path) -> Result<NodeConfig> {
    NodeConfig::load(path).map_err(usage)
}
