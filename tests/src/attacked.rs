//! A cluster under attack: one node whose log is that of a made fleet with copied devices.

use anyhow::{Context as _, Result, bail};
use control::api::Api;
use control::context::Context;
use nodes::api::shapes::Status;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};
use testbed::children::{Child, spawn};
use testbed::ports;

const PATIENCE: Duration = Duration::from_secs(120);

/// The node ends when it is dropped.
pub struct AttackedCluster {
    pub api: Api,
    pub context_file: PathBuf,
    _node: Child,
}

impl AttackedCluster {
    /// Makes the log in `dir`, starts the node, and waits until automation restricted as many as it may.
    pub async fn start(dir: &Path, devices: u32, copied: u32) -> Result<Self> {
        lay_out(dir, devices, copied)?;
        let mut command = Command::new(crate::muster());
        command.arg("node").arg("--config").arg(dir.join("cluster/nodes/1/node.toml"));
        let node = spawn("the node", command, &dir.join("node.log"))?;
        let context_file = dir.join("cluster/context.json");
        let api = Api::of(&Context::load(Some(&context_file))?)?;
        let deadline = Instant::now() + PATIENCE;
        loop {
            let status = api.get::<Status>("/v1/status").await;
            if status.as_ref().is_ok_and(|status| status.breaker.open && status.leader.is_some()) {
                return Ok(AttackedCluster { api, context_file, _node: node });
            }
            if Instant::now() > deadline {
                bail!("automation restricts nobody: {status:?}; see {}", node.log());
            }
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
    }
}

fn muster(dir: &Path, arguments: &[&str]) -> Result<()> {
    let said = Command::new(crate::muster()).args(arguments).current_dir(dir).output()?;
    match said.status.success() {
        true => Ok(()),
        false => bail!("{arguments:?}: {}", String::from_utf8_lossy(&said.stderr)),
    }
}

fn lay_out(dir: &Path, devices: u32, copied: u32) -> Result<()> {
    let ports = ports::free(3)?;
    let [peers, api, nats] = &ports[..] else { bail!("three ports") };
    let (peers, api, nats) = (peers.port().to_string(), api.port().to_string(), format!("nats://{nats}"));
    let own = ["--nats", &nats, "--peers-port", &peers, "--api-port", &api];
    muster(dir, &[&["cluster", "init", "--dir", "cluster", "--nodes", "1"], &own[..]].concat())?;
    let (devices, copied) = (devices.to_string(), copied.to_string());
    let fleet = ["--devices", &devices, "--heartbeats", "2000", "--copied", &copied, "--begin", "2h"];
    muster(dir, &[&["log", "make", "--out", "made"], &fleet[..]].concat())?;
    let node = dir.join("cluster/nodes/1");
    let (new, old) = (cluster_in(&dir.join("made.keyring.json"))?, cluster_in(&node.join("node.toml"))?);
    for file in
        [node.join("node.toml"), dir.join("cluster/context.json"), dir.join("cluster/cluster.public.json")]
    {
        let text = fs::read_to_string(&file)?;
        // The made agents answer no challenges. Without policies they are restricted at once, and nobody is asked.
        fs::write(&file, text.replace(&old, &new).replace("adopt_shipped = true", "adopt_shipped = false"))?;
    }
    fs::copy(dir.join("made.keyring.json"), dir.join("cluster/keyring.json"))?;
    fs::remove_dir_all(node.join("data"))?;
    Ok(fs::rename(dir.join("made"), node.join("data"))?)
}

/// The first id of a cluster in a file.
fn cluster_in(file: &Path) -> Result<String> {
    let text = fs::read_to_string(file)?;
    let mut words = text.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
    words.find(|word| word.starts_with("clu_")).map(ToOwned::to_owned).context("no cluster")
}
