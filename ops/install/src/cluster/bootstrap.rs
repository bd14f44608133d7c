//! `muster cluster bootstrap`: moves the bootstrap files from the cluster's directory to the nodes that wait for them.
//!
//! Each file is deleted once its node has it. An old copy of the directory still has the files, so the running nodes
//! are also asked whether a waiting node is really new.

use super::description::node_configs;
use super::init::DATA_FOLDER;
use anyhow::{Context as _, Result};
use events::ids::NodeId;
use fileio::atomic_file::sync_folder_of;
use nodes::api::bootstrap::PATH;
use nodes_api::{MembershipStatus, Status, endpoints};
use nodes_client::Api;
use nodes_client::context::Context;
use nodes_client::exit::{REFUSED, UNREACHABLE, coded, usage};
use nodes_client::files::read_text;
use nodes_client::stderr::say;
use nodes_storage::bootstrap::{BIRTH_FILE, BootstrapFile};
use ops_present::output::joined;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::time::{Instant, sleep};

const POLL_INTERVAL: Duration = Duration::from_millis(500);
const SILENT_FOR: Duration = Duration::from_secs(5);
/// Only `cluster init` creates this node. The nodes of `backup replace` must be restored instead.
const FIRST_NODE: NodeId = 1;

pub struct Bootstrapped {
    /// The nodes that got their file in this run.
    pub nodes: Vec<NodeId>,
    /// The running nodes that are not members yet.
    pub to_add: Vec<NodeId>,
}

/// The states of the nodes at the context's URLs.
#[derive(Default)]
struct Nodes {
    waiting: BTreeMap<NodeId, String>,
    running: BTreeMap<NodeId, (String, Status)>,
    failures: Vec<String>,
}

/// `timeout` applies to the nodes' first answer, and again to their becoming ready.
pub async fn bootstrap(dir: &Path, timeout: Duration) -> Result<Bootstrapped> {
    let context = Context::load(Some(&dir.join("context.json")))?;
    let (api, mut files) = (Api::of(&context)?, node_configs(dir));
    files.values_mut().for_each(|path| *path = path.with_file_name(DATA_FOLDER).join(BIRTH_FILE));
    files.retain(|_, file| file.exists());
    let found = retry(timeout, async || Nodes::find(&api).await.complete(files.keys())).await?;
    found.require_new(&files)?;
    let api_of = |url: &String| Api::of(&Context { apis: vec![url.clone()], ..context.clone() });
    for (node, file) in &files {
        if let Some(url) = found.waiting.get(node) {
            let contents: BootstrapFile = events::json::read(&read_text(file)?)
                .map_err(|why| usage(format!("{}: {why}", file.display())))?;
            let _: NodeId = api_of(url)?
                .post(PATH, &contents)
                .await
                .with_context(|| format!("bootstrapping node {node}"))?;
        }
        let removed = std::fs::remove_file(file).and_then(|()| sync_folder_of(file));
        removed.with_context(|| format!("deleting {}", file.display()))?;
    }
    let ready = async || {
        let now = Nodes::find(&api).await.complete(files.keys())?;
        let Some(cluster) = now.cluster().filter(|_| now.waiting.is_empty()) else {
            return Err(coded(
                UNREACHABLE,
                "the nodes have not formed a cluster; check that they reach each other's peer port",
            ));
        };
        let mut to_add = Vec::new();
        for (node, (url, status)) in &now.running {
            if cluster.members.iter().all(|member| member.id != *node) {
                to_add.extend(status.last_log.is_none().then_some(*node));
            } else if api_of(url)?.get(endpoints::HEALTH_READY).await.is_err()
                || found.cluster().is_none() && status.level_in_force != status.level
            {
                return Err(coded(
                    UNREACHABLE,
                    format!("node {node} is not ready; `muster status` shows why"),
                ));
            }
        }
        Ok(to_add)
    };
    let to_add =
        retry(timeout, ready).await.context("the nodes are bootstrapped, but the cluster is not ready")?;
    Ok(Bootstrapped { nodes: found.waiting.into_keys().collect(), to_add })
}

async fn retry<T>(timeout: Duration, attempt: impl AsyncFn() -> Result<T>) -> Result<T> {
    let (started, mut is_announced) = (Instant::now(), false);
    loop {
        match attempt().await {
            Err(error) if started.elapsed() < timeout => {
                if started.elapsed() > SILENT_FOR && !std::mem::replace(&mut is_announced, true) {
                    say(&format!("waiting: {}", error.to_string().lines().next().unwrap_or_default()));
                }
                sleep(POLL_INTERVAL).await;
            }
            result => return result,
        }
    }
}

impl Nodes {
    async fn find(api: &Api) -> Nodes {
        let (waiting, running) = tokio::join!(api.get_from_each(PATH), api.get_from_each(endpoints::STATUS));
        let mut nodes = Nodes::default();
        for ((url, waiting), (_, running)) in waiting.into_iter().zip(running) {
            match (waiting, running) {
                (_, Ok(status)) => drop(nodes.running.insert(status.node, (url, status))),
                (Ok(node), _) => drop(nodes.waiting.insert(node, url)),
                (Err(error), _) => nodes.failures.push(format!("{url}: {error:#}")),
            }
        }
        nodes
    }

    /// The most recent status of a node that has a log.
    fn cluster(&self) -> Option<&Status> {
        let statuses = self.running.values().map(|(_, status)| status);
        statuses.filter(|status| status.last_log.is_some()).max_by_key(|status| status.applied)
    }

    /// Requires an answer from `needed`. Unless a cluster was found, all nodes must answer, since a silent one may have a log.
    fn complete<'a>(self, needed: impl Iterator<Item = &'a NodeId>) -> Result<Self> {
        let mut absent =
            needed.filter(|node| !self.waiting.contains_key(node) && !self.running.contains_key(node));
        let who = match absent.next() {
            Some(node) => format!("node {node}"),
            None if self.cluster().is_some() || self.failures.is_empty() => return Ok(self),
            None => "a node".to_owned(),
        };
        let failures = joined(self.failures.iter().map(|failure| format!("\n  {failure}")), "");
        let advice =
            "Check that its bundle is installed and its API port is open, and run this command again";
        Err(coded(UNREACHABLE, format!("{who} does not answer{failures}\n{advice}")))
    }

    fn require_new(&self, files: &BTreeMap<NodeId, PathBuf>) -> Result<()> {
        let has_first = self.waiting.contains_key(&FIRST_NODE) || self.running.contains_key(&FIRST_NODE);
        let is_new = |node: &NodeId| match self.cluster() {
            Some(cluster) => (cluster.members.iter())
                .all(|member| member.id != *node || member.standing == Some(MembershipStatus::Joining)),
            None => has_first,
        };
        let Some(node) = self.waiting.keys().find(|node| !files.contains_key(node) || !is_new(node)) else {
            return Ok(());
        };
        Err(coded(
            REFUSED,
            format!(
                "node {node} has no data, but belongs to a cluster that has run before, so nothing was bootstrapped. \
                 Mount its disk, or replace it (docs/operate/nodes.md). If a majority is lost, restore a backup \
                 (docs/operate/recovery.md)"
            ),
        ))
    }
}
