//! `muster node bootstrap`: installs a new node's bootstrap file on a volume that only a container can reach.
//!
//! The operator pipes the file directly into the volume, and it is stored nowhere else. The orchestrator therefore
//! cannot bootstrap a node a second time on an empty volume. `muster node --await-bootstrap` receives it over the API.

use crate::cli::shared::answer::fields;
use crate::cli::shared::options::Global;
use anyhow::{Context as _, Result};
use clap::Args;
use nodes::config::NodeConfig;
use nodes_client::exit::{REFUSED, coded, usage};
use nodes_client::stderr::say;
use nodes_storage::backup::RESTORING_FILE;
use nodes_storage::bootstrap::{BIRTH_FILE, BootstrapFile};
use nodes_storage::disk::{Disk as _, OsDisk};
use nodes_storage::{LOG_FOLDER, segment_number_of};
use ops_install::config::read_node_config;
use ops_present::dirs::create_dir;
use ops_present::interrupt::Interrupt;
use provisioning::files::lock_folder;
use std::fs::File;
use std::io::IsTerminal as _;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::signal::unix::{SignalKind, signal};

const LOOK_EVERY: Duration = Duration::from_millis(500);

/// Install a new node's bootstrap file from standard input, or wait until it is installed
///
/// Use this command when you cannot copy files into the data directory, for example on a Kubernetes volume.
/// Delete your own copy of the bootstrap file afterward. A node that has lost its data must never start again
/// with the same ID, because it could vote twice.
#[derive(Args)]
pub(crate) struct BootstrapArguments {
    /// Node configuration file (TOML)
    #[arg(long, value_name = "FILE", env = "MUSTER_NODE_CONFIG")]
    config: PathBuf,
    /// Write nothing, and exit when the data directory has a bootstrap file or a log. Intended for init
    /// containers
    #[arg(long)]
    wait: bool,
}

pub(crate) async fn run(global: &Global, arguments: &BootstrapArguments) -> Result<()> {
    let config = read_node_config(&arguments.config)?;
    match arguments.wait {
        true => {
            Interrupt::watch("nothing was written")?
                .or_result_of(wait(&config, "pass its bootstrap file to `muster node bootstrap`"))
                .await?
        }
        false => give(&config)?,
    }
    let (node, data) = (config.node, &config.data_directory);
    global.answer(fields! { node, data }, &format!("node {node} can start on {}", data.display()))
}

/// Serves the bootstrap API until the node can start. Returns false if the process was asked to stop.
pub(super) async fn wait_with_api(config: &NodeConfig) -> Result<bool> {
    let (mut terminate, interrupted) = (signal(SignalKind::terminate())?, ops_present::stop::asked()?);
    let own = config.clone();
    let store = move |file| install(&own, &file).map(drop).map_err(|error| format!("{error:#}"));
    let server = nodes::api::bootstrap::serve(config, store)
        .with_context(|| format!("listening on {}", config.api.listen))?;
    let ready = async {
        wait(config, "run `muster cluster bootstrap`").await?;
        server.stop().await;
        Ok(true)
    };
    tokio::select! {
        ready = ready => ready,
        _ = terminate.recv() => Ok(false),
        () = interrupted => Ok(false),
    }
}

async fn wait(config: &NodeConfig, if_new: &str) -> Result<()> {
    let data = &config.data_directory;
    if !can_start(data) {
        say(&format!(
            "{} has no log and no bootstrap file: waiting.\nIf node {} is new, {if_new}.\nIf it has run before, \
             its data is lost and it must not start again: \
             replace it with `muster cluster extend`.\nIf a majority of the nodes is lost, run \
             `muster backup restore` here (docs/operate/recovery.md).",
            data.display(),
            config.node
        ));
    }
    while !can_start(data) {
        tokio::time::sleep(LOOK_EVERY).await;
    }
    // When a container exits, its other processes are killed, so wait until the writing process has exited.
    lock_folder(data)?;
    Ok(())
}

fn give(config: &NodeConfig) -> Result<()> {
    let expected = format!("expected nodes/{}/data/{BIRTH_FILE} on standard input", config.node);
    if std::io::stdin().is_terminal() {
        return Err(usage(expected));
    }
    let text = fileio::text_file::read_from(std::io::stdin()).context("reading standard input")?;
    let birth: BootstrapFile =
        events::json::read(&text).map_err(|why| usage(format!("{expected}: {why}")))?;
    // Keep the lock until this process exits.
    install(config, &birth).map(std::mem::forget)
}

/// Returns the lock on the data directory.
fn install(config: &NodeConfig, birth: &BootstrapFile) -> Result<File> {
    let (node, data) = (config.node, &config.data_directory);
    if (birth.cluster, birth.node) != (config.cluster, node) {
        let (cluster, other) = (birth.cluster, birth.node);
        return Err(usage(format!(
            "expected nodes/{node}/data/{BIRTH_FILE} of cluster {}; got the file for node {other} of {cluster}",
            config.cluster
        )));
    }
    create_dir(data)?;
    let lock = lock_folder(data)?;
    if has_log(data) || data.join(RESTORING_FILE).exists() {
        let why = format!(
            "node {node} is already initialized; nothing was written. Delete your copy of its bootstrap file"
        );
        return Err(coded(REFUSED, why));
    }
    let there = std::fs::read_to_string(data.join(BIRTH_FILE)).unwrap_or_default();
    if !events::json::read::<BootstrapFile>(&there).is_ok_and(|there| there == *birth) {
        birth.write_to(&OsDisk, data)?;
    }
    Ok(lock)
}

/// A restore writes its marker before the first segment, so check the marker last.
pub(super) fn can_start(data: &Path) -> bool {
    (data.join(BIRTH_FILE).exists() || has_log(data)) && !data.join(RESTORING_FILE).exists()
}

fn has_log(data: &Path) -> bool {
    let names = OsDisk.list(&data.join(LOG_FOLDER)).unwrap_or_default();
    names.iter().any(|name| segment_number_of(Path::new(name)).is_some())
}
