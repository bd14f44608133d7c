//! The development cluster: all of muster on one machine, in separate processes, with a real nats-server.
//!
//! ```text
//!   stage.rs   starts a cluster, three agents and a fleet; ready.rs waits until all are legitimate
//!   history.rs  lets the log of a scripted run begin on the day before
//!   site.rs    an authorizer and the demo service
//!   live.rs    runs until Ctrl-C, and prints the commands of hints.rs
//!   sample_data.rs  labels, orders, plans, customers and a rollout for `--demo`
//!   story.rs   the script of `--demo`
//!   scene.rs   the scripted run (`--once`): runs attacks.rs with the terminals that roles.rs chose,
//!              kills the leader, and builds the report in report.rs
//!   protection/  the attacks on the demo service, for both scripts
//! ```

pub mod attacks;
mod hints;
mod history;
pub mod live;
pub mod protection;
pub mod ready;
pub mod report;
pub mod roles;
pub mod sample_data;
pub mod scene;
mod site;
pub mod stage;
mod story;

use crate::programs::{Programs, nats_server};
use anyhow::{Context as _, Result};
use std::path::PathBuf;
use std::time::Duration;

/// The author and reason of the changes that the scripts make.
const OPERATOR: &str = "muster dev";
const REASON: &str = "demo";

/// The options of `muster dev`.
pub struct DevPlan {
    pub devices: u32,
    pub nodes: u64,
    /// How long terminals send heartbeats in a scripted run.
    pub beat_for: Duration,
    pub seed: u64,
    /// The OTLP/gRPC endpoint for the nodes' traces. If it is set, agents write their traces to files.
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

    /// Creates a new directory for this run, accessible only to its owner.
    fn prepare_dir(&self) -> Result<PathBuf> {
        let dir = self.dir.clone().unwrap_or_else(|| {
            // Colons are impractical in paths, so the time has none.
            PathBuf::from(".dev")
                .join(ops_present::times::now().to_string().replace(':', "").replace('.', "-"))
        });
        if dir.exists() {
            anyhow::bail!(
                "{} already exists; each run needs a new directory: choose another --dir",
                dir.display()
            );
        }
        ops_present::dirs::create_dir(&dir)?;
        ops_present::dirs::close_dir(&dir)?;
        dir.canonicalize().with_context(|| format!("finding {}", dir.display()))
    }
}
