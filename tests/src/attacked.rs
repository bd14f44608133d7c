//! A cluster that has been attacked.

use anyhow::Result;
use nodes_client::Api;
use ops_demo::children::Child;
use ops_demo::cluster::members::statuses;
use ops_demo::wait;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tests_lab::generated::cluster::GeneratedCluster;

/// A single-node cluster whose log contains cloned devices. Dropping it stops the node.
pub struct AttackedCluster {
    pub api: Api,
    pub context_file: PathBuf,
    _node: Child,
}

impl AttackedCluster {
    /// Generates the log in `dir`, starts the node, and waits until automation has restricted as many devices as it
    /// may.
    pub async fn start(dir: &Path, devices: u32, copied: u32) -> Result<Self> {
        let (muster, patience) = (crate::muster(), Duration::from_mins(2));
        // The log ends half an hour ago, because a single node would distrust a long gap.
        let begin = 30 + 2000 / devices;
        let flags = format!("--devices {devices} --heartbeats 2000 --copied {copied} --begin {begin}m");
        // The generated agents answer no challenges. Without policies, devices are restricted at once, with no
        // challenge.
        let without_rules = |text: String| text.replace("adopt_shipped = true", "adopt_shipped = false");
        let cluster = GeneratedCluster::lay_out(&muster, dir, &flags, without_rules)?;
        let node = cluster.start(&muster, patience).await?;
        let is_open =
            async || Ok(statuses(&cluster.api).await.into_iter().find(|status| status.breaker.open));
        wait::answer("automation restricts as many as it may", patience, is_open).await?;
        Ok(AttackedCluster { api: cluster.api, context_file: cluster.context_file, _node: node })
    }
}
