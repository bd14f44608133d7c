//! Starts the components of a node in order, and stops them in reverse order.
//!
//! ```text
//!   start   keyring ─▶ core (storage, projector, Raft) ─▶ peer server ─▶ run ─▶ bus, ingress ─▶ API
//!             └─ damaged log ─▶ peer server ─▶ repair from peers ─▶ core
//!   stop    drain ingress ─▶ transfer leadership ─▶ API ─▶ Raft ─▶ peer server ─▶ close storage
//! ```
//!
//! If storage, Raft or a supervised task fails, the node stops immediately and reports the cause. It neither replies nor retries.
//!
//! [`Node::start`], `Core::open` and `NatsBus::connect` return boxed futures. An `async fn` is compiled in each crate
//! that awaits it, at that crate's optimization level and with everything that it spawns: here, Raft and all network
//! code.

mod addresses;
mod api_deps;
mod archive_watch;
mod backfill;
mod backup_watch;
mod blocking;
mod certificate_watch;
mod check;
pub mod core;
mod disk_forecast;
mod error;
mod expiry;
mod fencing;
mod form;
mod history_start;
mod history_verifier;
mod keyring;
mod login_pressure;
mod nats_isolation;
mod nats_probe;
mod opening;
pub mod peer_handler;
mod peer_ranking;
mod ranges;
mod recent_changes;
pub mod rehearsal;
pub mod repair;
mod replay;
mod replay_snapshots;
mod restore_check;
mod restore_keys;
mod restore_outlook;
pub mod retention;
mod running;
mod scrubbing;
mod segment_repairer;
mod segment_watch;
mod service_switch;
mod snapshot_watch;
mod tree_indexer;

pub use certificate_watch::expiring_certificates;
pub use check::check;
pub use error::NodeError;
pub use keyring::{LoadedKeyring, check_successor, load_keys};
pub use restore_check::{
    RebuiltMembers, RunningLeader, check_before_restore, members_of, other_voters, recorded_members,
    roster_of, running_leader,
};
pub use restore_keys::{MissingKeys, missing_keys};
pub use restore_outlook::RestoreOutlook;
pub use running::{Node, NodeDeps};

use crate::config::NodeConfig;
use crate::telemetry::Telemetry;
use futures::future::BoxFuture;
use tokio::signal::unix::{Signal, SignalKind, signal};

/// Runs a node in the foreground, until SIGTERM, Ctrl-C, or a failure. SIGHUP reloads the keyring.
pub fn run(config: NodeConfig) -> BoxFuture<'static, Result<(), NodeError>> {
    Box::pin(run_until_stopped(config))
}

async fn run_until_stopped(config: NodeConfig) -> Result<(), NodeError> {
    let mut stop = StopSignal::listen()?;
    let mut hangup = signal(SignalKind::hangup()).map_err(NodeError::io)?;
    let _telemetry = Telemetry::start(&config.telemetry, "muster-node", &config.name)?;
    let start = async {
        let deps = NodeDeps::system(&config).await?;
        Node::start(config, deps).await
    };
    let node = tokio::select! {
        started = start => started?,
        () = stop.come() => {
            // Nothing was accepted yet, and opening a disk can be interrupted at any moment.
            tracing::info!("stopping before startup has finished");
            return Ok(());
        }
    };
    let failed = loop {
        tokio::select! {
            () = stop.come() => break None,
            failed = node.failed() => break Some(failed),
            Some(()) = hangup.recv() => node.reload_keyring(),
        }
    };
    match failed {
        None => {
            tracing::info!("stopping");
            node.stop().await
        }
        // Everything important is already on disk, so the process exits immediately.
        Some(failed) => Err(failed),
    }
}

/// SIGTERM and Ctrl-C. They are handled from the beginning, since the first process of a container ignores unhandled
/// signals, and a start may wait for peers.
struct StopSignal {
    terminate: Signal,
    interrupt: Signal,
}

impl StopSignal {
    fn listen() -> Result<Self, NodeError> {
        let heard = |kind| signal(kind).map_err(NodeError::io);
        Ok(StopSignal {
            terminate: heard(SignalKind::terminate())?,
            interrupt: heard(SignalKind::interrupt())?,
        })
    }

    async fn come(&mut self) {
        tokio::select! {
            _ = self.terminate.recv() => {}
            _ = self.interrupt.recv() => {}
        }
    }
}
