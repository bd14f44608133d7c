//! Runs the nodes of a cluster directory as `muster node` processes, which are killed when dropped.

use super::members::statuses;
use crate::children::{Child, spawn};
use crate::wait;
use anyhow::{Context as _, Result, ensure};
use events::ids::NodeId;
use nodes_api::Status;
use nodes_client::Api;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

const TRUE_WITHIN: Duration = Duration::from_mins(2);
const STOP_WITHIN: Duration = Duration::from_secs(15);

pub struct NodeProcesses {
    /// The `muster` program and the environment of nodes that are started from now on.
    pub program: PathBuf,
    pub environment: Vec<(&'static str, String)>,
    dir: PathBuf,
    /// `None` while a node is not running.
    nodes: BTreeMap<NodeId, Option<Child>>,
}

impl NodeProcesses {
    /// `dir` is the directory of `muster cluster init`. Starts nothing.
    #[must_use]
    pub fn open(program: &Path, dir: &Path) -> Self {
        let nodes = ops_install::cluster::node_configs(dir).into_keys().map(|node| (node, None)).collect();
        NodeProcesses { program: program.to_owned(), environment: Vec::new(), dir: dir.to_owned(), nodes }
    }

    /// All nodes, running or not.
    pub fn ids(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.nodes.keys().copied()
    }

    #[must_use]
    pub fn count(&self) -> usize {
        self.nodes.len()
    }

    #[must_use]
    pub fn stopped(&self) -> Vec<NodeId> {
        self.ids().filter(|node| self.process(*node).is_err()).collect()
    }

    #[must_use]
    pub fn config(&self, node: NodeId) -> PathBuf {
        self.dir.join(format!("nodes/{node}/node.toml"))
    }

    /// The folder of a node's log.
    pub fn data_directory(&self, node: NodeId) -> Result<PathBuf> {
        ensure!(self.nodes.contains_key(&node), "there is no node {node}");
        Ok(self.config(node).with_file_name("data"))
    }

    /// Adds a node that `muster cluster extend` created later.
    pub fn add(&mut self, node: NodeId) {
        self.nodes.entry(node).or_default();
    }

    /// Kills a node if it runs, and removes it from the list.
    pub fn forget(&mut self, node: NodeId) {
        self.nodes.remove(&node);
    }

    pub fn spawn(&mut self, node: NodeId) -> Result<()> {
        let mut command = Command::new(&self.program);
        command.args(["node", "--config"]).arg(self.config(node)).envs(self.environment.clone());
        let process = spawn(&format!("node {node}"), command, &self.dir.join(format!("node-{node}.log")))?;
        self.nodes.insert(node, Some(process));
        Ok(())
    }

    pub fn spawn_stopped(&mut self) -> Result<()> {
        self.stopped().into_iter().try_for_each(|node| self.spawn(node))
    }

    pub fn process(&self, node: NodeId) -> Result<&Child> {
        self.nodes.get(&node).and_then(Option::as_ref).with_context(|| format!("node {node} is not running"))
    }

    pub fn take_process(&mut self, node: NodeId) -> Result<Child> {
        self.nodes
            .get_mut(&node)
            .and_then(Option::take)
            .with_context(|| format!("node {node} is not running"))
    }

    /// Sends SIGKILL to a node.
    pub fn kill(&mut self, node: NodeId) -> Result<()> {
        self.take_process(node)?.kill()
    }

    pub fn kill_all(&mut self) -> Result<()> {
        self.nodes.values_mut().filter_map(Option::take).try_for_each(|mut node| node.kill())
    }

    /// Sends SIGTERM to a node, and waits for it to exit.
    pub async fn stop(&mut self, node: NodeId) -> Result<()> {
        let status = self.take_process(node)?.stop(STOP_WITHIN).await?;
        ensure!(status.success(), "node {node} exited with {status} after SIGTERM");
        Ok(())
    }

    /// Returns an error with the tail of its log if a node has exited unexpectedly.
    pub fn still_running(&mut self) -> Result<()> {
        self.nodes.values_mut().flatten().try_for_each(Child::still_running)
    }

    /// Waits until the statuses of the responding nodes satisfy `fit`.
    pub async fn until(
        &mut self,
        api: &Api,
        what: &str,
        fit: impl Fn(&[Status]) -> bool,
    ) -> Result<Vec<Status>> {
        let mut last = Vec::new();
        let result = wait::answer(what, TRUE_WITHIN, async || {
            self.still_running()?;
            last = statuses(api).await;
            Ok(fit(&last).then_some(()))
        })
        .await;
        let seen = Vec::from_iter(last.iter().map(|it| (it.node, it.role, it.applied, &it.health_issues)));
        result.with_context(|| format!("{}: {seen:?}", self.dir.display()))?;
        Ok(last)
    }

    /// As [`NodeProcesses::until`], and all nodes must respond.
    pub async fn until_all(
        &mut self,
        api: &Api,
        what: &str,
        fit: impl Fn(&[Status]) -> bool,
    ) -> Result<Vec<Status>> {
        let count = self.count();
        self.until(api, what, |all| all.len() == count && fit(all)).await
    }
}
