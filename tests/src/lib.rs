//! Shared fixtures for the system tests in `tests/`: the built programs, and a cluster of real processes.
//!
//! The tests do not build the programs. `./ops/test` does so before it runs them.

pub mod attacked;
pub mod team;
pub mod wait;

use ops_demo::dev::DevPlan;
use ops_demo::dev::stage::{Stage, set_up};
use ops_demo::programs::{Fetch, Programs, find_nats_server};
use std::path::{Path, PathBuf};
use std::time::Duration;
use tempfile::TempDir;
// Only the container suite needs it, but a dev-dependency cannot be optional.
#[cfg(feature = "containers")]
use testcontainers as _;

/// A test cluster with its directory. Dropping it kills the processes and deletes the directory.
pub struct TemporaryStage {
    pub stage: Stage,
    pub dir: TempDir,
}

/// The workspace.
#[must_use]
pub fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap_or(Path::new("")).to_owned()
}

/// The `muster` program that was built beside this test.
#[must_use]
pub fn muster() -> PathBuf {
    programs().muster
}

/// A nats-server that is new enough.
///
/// # Panics
/// If there is none. The message says how to get one.
#[must_use]
pub fn nats_server() -> PathBuf {
    find_nats_server(&root()).unwrap_or_else(|error| panic!("{error:#}"))
}

/// The built programs and a nats-server.
///
/// # Panics
/// If one of them is missing. The message says how to get it.
#[must_use]
pub fn programs() -> Programs {
    Programs::of(tests_lab::built("muster"), nats_server()).unwrap_or_else(|error| panic!("{error:#}"))
}

/// Starts three nodes, a nats-server, three agents and a fleet, and waits until all terminals are legitimate.
///
/// # Panics
/// If the stage is not ready within half a minute.
pub async fn staged(devices: u32) -> TemporaryStage {
    staged_with(&programs(), devices).await
}

/// As [`staged`], with these programs.
///
/// # Panics
/// As [`staged`].
pub async fn staged_with(programs: &Programs, devices: u32) -> TemporaryStage {
    staged_on(3, programs, devices).await
}

/// Like [`staged_with`], with this many nodes. A single node has no elections, even on a busy machine.
///
/// # Panics
/// As [`staged`].
pub async fn staged_on(nodes: u64, programs: &Programs, devices: u32) -> TemporaryStage {
    let dir = tempfile::tempdir().unwrap_or_else(|error| panic!("making a directory: {error}"));
    let plan = DevPlan {
        devices,
        nodes,
        beat_for: Duration::ZERO,
        seed: 1,
        otlp: None,
        dir: Some(dir.path().to_owned()),
        fetch: Fetch::Ask,
    };
    let silent = |_: &str| {};
    let stand = async {
        let mut stage = set_up(programs, &plan, dir.path(), &silent).await?;
        stage.wait_until_all_legitimate(Duration::from_mins(1)).await?;
        Ok::<_, anyhow::Error>(stage)
    };
    let stage = stand.await.unwrap_or_else(|error| panic!("the stage is not ready: {error:#}"));
    TemporaryStage { stage, dir }
}

/// The size of a drill: `full` in `./ops/test drills` and `./ops/test released`, and otherwise `quick`.
pub fn drill_size<T>(quick: T, full: T) -> T {
    if std::env::var_os("MUSTER_FULL_DRILLS").is_some() { full } else { quick }
}
