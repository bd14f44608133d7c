//! Generates logs, and runs a single-node cluster on such a log.

use crate::generated::GeneratedLog;
use anyhow::{Context as _, Result, ensure};
use nodes_api::Status;
use nodes_client::Api;
use nodes_client::context::Context;
use ops_demo::children::Child;
use ops_demo::cluster::members::statuses;
use ops_demo::cluster::processes::NodeProcesses;
use ops_demo::{ports, wait};
use serde::de::DeserializeOwned;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

/// Runs a `muster` command with `--json`, and returns its answer.
pub fn answer<T: DeserializeOwned>(command: &mut Command) -> Result<T> {
    let output = command.arg("--json").output().context("starting muster")?;
    ensure!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
    serde_json::from_slice(&output.stdout).with_context(|| format!("the output of {command:?}"))
}

/// Runs `muster-lab make-log` with these flags, which are separated by blanks.
pub fn make_log(data: &Path, flags: &str) -> Result<GeneratedLog> {
    answer(
        Command::new(crate::built("muster-lab")).args(["make-log", "--out"]).arg(data).args(flags.split(' ')),
    )
}

/// The files of a cluster with one node and without NATS.
pub struct GeneratedCluster {
    pub log: GeneratedLog,
    pub api: Api,
    pub context_file: PathBuf,
    pub config: PathBuf,
}

impl GeneratedCluster {
    /// Creates it in `dir`, with the log that these flags make. `configure` may change the text of the node's
    /// configuration.
    pub fn lay_out(
        muster: &Path,
        dir: &Path,
        flags: &str,
        configure: impl Fn(String) -> String,
    ) -> Result<Self> {
        let (cluster, ports) = (dir.join("cluster"), ports::free(3)?);
        let own = format!(
            "--nats nats://{} --peers-port {} --api-port {}",
            ports[0],
            ports[1].port(),
            ports[2].port()
        );
        let mut init = Command::new(muster);
        answer::<serde_json::Value>(
            init.args(["cluster", "init", "--nodes", "1", "--dir"]).arg(&cluster).args(own.split(' ')),
        )?;
        let made = make_log(&dir.join("made"), flags)?;
        let [config, context_file, public, keyring, data] =
            ["nodes/1/node.toml", "context.json", "cluster.public.json", "keyring.json", "nodes/1/data"]
                .map(|name| cluster.join(name));
        let (new, old) = (cluster_in(&made.keyring)?, cluster_in(&config)?);
        for file in [&config, &context_file, &public] {
            fs::write(file, fs::read_to_string(file)?.replace(&old, &new))?;
        }
        fs::write(&config, configure(fs::read_to_string(&config)?))?;
        fs::rename(&made.keyring, &keyring)?;
        fs::remove_dir_all(&data)?;
        fs::rename(&made.data, &data)?;
        let api = Api::of(&Context::load(Some(&context_file))?)?;
        Ok(GeneratedCluster { log: GeneratedLog { data, keyring, ..made }, api, context_file, config })
    }

    /// Starts the node with this program, and waits until it leads and has applied the whole log.
    pub async fn start(&self, muster: &Path, patience: Duration) -> Result<Child> {
        let mut nodes = NodeProcesses::open(muster, &self.context_file.with_file_name(""));
        nodes.spawn(1)?;
        let mut node = nodes.take_process(1)?;
        let serves = |status: &Status| {
            status.leader.is_some()
                && status.applied > self.log.last
                && Some(status.applied) >= status.committed
        };
        wait::answer("the node is in service", patience, async || {
            node.still_running()?;
            Ok(statuses(&self.api).await.into_iter().find(serves))
        })
        .await?;
        Ok(node)
    }
}

/// The first cluster ID in a file.
fn cluster_in(file: &Path) -> Result<String> {
    let text = fs::read_to_string(file)?;
    let mut words = text.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
    words.find(|word| word.starts_with("clu_")).map(ToOwned::to_owned).context("no cluster")
}
