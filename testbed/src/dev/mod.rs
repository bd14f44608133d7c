//! The development cluster: all of muster on one machine, in separate processes, with a real nats-server.
//!
//! ```text
//!   stage.rs   starts a cluster, three agents and a fleet; ready.rs waits until all are legitimate
//!   site.rs    an authorizer and the demo service
//!   live.rs    runs until Ctrl-C, and prints the commands of hints.rs
//!   sample_data.rs  labels, orders and attacks for `--demo`
//!   scene.rs   runs attacks.rs with the terminals of roles.rs and kills the leader, then writes report.rs
//!   protection/  the part of the scene that attacks the demo service
//! ```

pub mod attacks;
mod hints;
pub mod live;
pub mod protection;
pub mod ready;
pub mod report;
pub mod roles;
mod sample_data;
pub mod scene;
mod site;
pub mod stage;

use crate::programs::{Programs, nats_server};
use anyhow::{Context as _, Result};
use std::path::PathBuf;
use std::time::Duration;

/// The plan of `muster dev`.
pub struct DevPlan {
    pub devices: u32,
    pub nodes: u64,
    /// How long terminals send heartbeats in a scene.
    pub beat_for: Duration,
    pub seed: u64,
    /// The endpoint for the nodes' traces by OTLP over gRPC. Agents then write theirs to files.
    pub otlp: Option<String>,
    /// None for a new directory below `.dev`.
    pub dir: Option<PathBuf>,
    /// Whether a missing nats-server may be downloaded.
    pub fetch: crate::programs::Fetch,
}

impl DevPlan {
    /// Finds the binaries and creates the directory of this run. Nothing is created if there is no nats-server.
    fn prepare(&self) -> Result<(Programs, PathBuf)> {
        let nats_server = nats_server(self.fetch)?;
        let dir = self.prepare_dir()?;
        Ok((Programs::for_run(nats_server, &dir)?, dir))
    }

    /// The directory of this run, new and closed to others.
    fn prepare_dir(&self) -> Result<PathBuf> {
        let dir = self.dir.clone().unwrap_or_else(|| {
            // Colons are impractical in paths, so the time has none.
            PathBuf::from(".dev").join(control::times::now().to_string().replace(':', "").replace('.', "-"))
        });
        if dir.exists() {
            anyhow::bail!(
                "{} already exists; each run needs a new directory: choose another --dir",
                dir.display()
            );
        }
        control::files::create_dir(&dir)?;
        control::files::close_dir(&dir)?;
        dir.canonicalize().with_context(|| format!("finding {}", dir.display()))
    }
}
