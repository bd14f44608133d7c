//! The development cluster's nodes: separate `muster node` processes on loopback.

use super::LocalPlan;
use super::logins::{self, ProgramLogins};
use super::processes::NodeProcesses;
use crate::cluster::nats::User;
use crate::ports;
use crate::wait;
use anyhow::{Context as _, Result, bail};
use events::ids::NodeId;
use nodes_api::{Role, Status, endpoints};
use nodes_client::Api;
use nodes_client::context::Context;
use nodes_client::files::{read_text, write_secret};
use ops_install::cluster::regions::Regions;
use ops_install::cluster::{ClusterFiles, ClusterPlan, NatsAccess, NodePlan, init};
use platform::entropy::OsEntropy;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use zeroize::Zeroizing;

/// How long to wait while the nodes make no progress. On a busy machine, startup alone takes a minute.
const READY_WITHIN: Duration = Duration::from_mins(2);
const REPLAYED_WITHIN: Duration = Duration::from_mins(15);

/// The nodes of one cluster, killed when dropped.
pub struct DevCluster {
    pub files: ClusterFiles,
    pub context: Context,
    pub api: Api,
    authorizer: ProgramLogins,
    /// The nodes that are configured for a binary that lacks the role `authorizer`.
    without_authorizers: BTreeSet<NodeId>,
    pub nodes: NodeProcesses,
}

impl std::ops::Deref for DevCluster {
    type Target = NodeProcesses;

    fn deref(&self) -> &NodeProcesses {
        &self.nodes
    }
}

impl std::ops::DerefMut for DevCluster {
    fn deref_mut(&mut self) -> &mut NodeProcesses {
        &mut self.nodes
    }
}

impl DevCluster {
    /// Writes the cluster's files and starts nothing.
    pub fn lay_out(
        plan: &LocalPlan<'_>,
        nats_url: String,
        nats_user: &User,
        authority: Option<String>,
    ) -> Result<Self> {
        let dir = plan.dir.join("cluster");
        let count = usize::try_from(plan.nodes).context("too many nodes")?;
        let ports = ports::free(2 * count)?;
        let planned = (1..=plan.nodes).zip(ports.chunks(2)).map(|(id, ports)| NodePlan {
            id,
            region: super::region(),
            host: "127.0.0.1".to_owned(),
            peers_port: ports[0].port(),
            api_port: ports[1].port(),
        });
        let login = (nats_user.name.clone(), Zeroizing::new(nats_user.password.clone()));
        let cluster_plan = ClusterPlan {
            // Released binaries run these clusters too.
            second_person_for_plans: false,
            nodes: planned.collect(),
            nats: NatsAccess { urls: vec![nats_url.clone()], login: Some(login), authority, gate: plan.gate },
            terminal_nats: vec![nats_url],
            archive: None,
            heartbeat_millis: plan.heartbeat_millis,
            regions: Regions::default(),
        };
        let files = init(&dir, &cluster_plan, &OsEntropy, ops_present::times::this_year())?;
        let authorizer = ProgramLogins::create(&files.context)?;
        for config in &files.node_configs {
            let mut text = read_text(config)?
                .replace("adopt_shipped = true", &format!("adopt_shipped = {}", plan.rules));
            if let Some(sessions) = plan.sessions_kept {
                text = text.replace("[limits]\n", &format!("[limits]\nsessions_kept = {sessions}\n"));
            }
            if !plan.expect_backups {
                text = text.replace("[limits]\n", "[limits]\nexpect_backups = false\n");
            }
            if let Some(endpoint) = plan.otlp {
                text += &format!("\n[telemetry]\notlp_endpoint = {}\n", toml::Value::from(endpoint));
            }
            write_secret(config, text.as_bytes())?;
            authorizer.configure(config, true)?;
        }
        let context = Context::load(Some(&files.context))?;
        let api = Api::of(&context)?;
        let nodes = NodeProcesses::open(plan.muster, &dir);
        Ok(DevCluster { files, context, api, authorizer, without_authorizers: BTreeSet::new(), nodes })
    }

    /// The context file of a login with the role `authorizer`.
    #[must_use]
    pub fn authorizer_context(&self) -> PathBuf {
        self.authorizer.context.clone()
    }

    /// Starts every node that is not running, waits until all follow the same leader, and returns that leader.
    pub async fn launch(&mut self) -> Result<NodeId> {
        self.stopped().into_iter().try_for_each(|node| self.start(node))?;
        self.wait_until_ready().await
    }

    /// The status of every node that answers.
    pub async fn statuses(&self) -> Vec<Status> {
        statuses(&self.api).await
    }

    /// The leader that a majority follows.
    pub async fn leader(&self) -> Option<NodeId> {
        Some(leader(&self.statuses().await, self.count())?.node)
    }

    /// Waits until a node responds. It replays its log first, which takes minutes with a million devices and no snapshot.
    pub(super) async fn wait_for_replay(&mut self) -> Result<()> {
        let deadline = Instant::now() + REPLAYED_WITHIN;
        while self.statuses().await.is_empty() {
            self.still_running()?;
            if Instant::now() > deadline {
                bail!("no node has replayed its log within {REPLAYED_WITHIN:?}{}", wait::load_note());
            }
            tokio::time::sleep(wait::POLL).await;
        }
        Ok(())
    }

    /// Waits until every node responds, follows the same leader, and has applied the cluster's initial entries.
    pub async fn wait_until_ready(&mut self) -> Result<NodeId> {
        let (mut furthest, mut deadline) = ((0, 0), Instant::now() + READY_WITHIN);
        loop {
            self.still_running()?;
            let statuses = self.statuses().await;
            let reached = (statuses.len(), statuses.iter().map(|status| status.applied).sum::<u64>());
            if reached > furthest {
                (furthest, deadline) = (reached, Instant::now() + READY_WITHIN);
            }
            if let Some(leader) = common_leader(&statuses, self.count()) {
                return Ok(leader);
            }
            if Instant::now() > deadline {
                let seen: Vec<_> = statuses
                    .iter()
                    .map(|s| format!("{} {:?} leader {:?}", s.name, s.role, s.leader))
                    .collect();
                bail!(
                    "the nodes have not agreed on a leader, and made no progress for {READY_WITHIN:?}; {}{}",
                    if seen.is_empty() { "no node responds".to_owned() } else { seen.join("; ") },
                    wait::load_note()
                );
            }
            tokio::time::sleep(wait::POLL).await;
        }
    }

    /// Starts or restarts a node with its existing configuration and data.
    pub fn start(&mut self, node: NodeId) -> Result<()> {
        let accepts_authorizers = logins::is_supported_by(&self.program);
        let has_changed = if accepts_authorizers {
            self.without_authorizers.remove(&node)
        } else {
            self.without_authorizers.insert(node)
        };
        if has_changed {
            self.authorizer.configure(&self.config(node), accepts_authorizers)?;
        }
        self.spawn(node)
    }

    /// Nodes that are started from now on run this `muster` program.
    pub fn use_program(&mut self, muster: &Path) {
        muster.clone_into(&mut self.program);
    }

    /// Adds a node that `muster cluster extend` created later.
    pub fn adopt(&mut self, node: NodeId) -> Result<()> {
        self.add(node);
        self.context = Context::load(Some(&self.files.context))?;
        self.api = Api::of(&self.context)?;
        Ok(())
    }

    /// See [`settle`].
    pub async fn settle(&self) -> Result<Vec<Status>> {
        settle(&self.api, self.count()).await
    }
}

/// The status of every node that answers.
pub async fn statuses(api: &Api) -> Vec<Status> {
    let answers = api.get_from_each(endpoints::STATUS).await;
    answers.into_iter().filter_map(|(_, answer)| answer.ok()).collect()
}

/// The leader that a majority of `nodes` follows.
#[must_use]
pub fn leader(statuses: &[Status], nodes: usize) -> Option<&Status> {
    let leader = statuses.iter().find(|status| status.role == Role::Leader)?;
    let followers = statuses.iter().filter(|status| status.leader == Some(leader.node)).count();
    (2 * followers > nodes).then_some(leader)
}

/// The leader, if all `nodes` follow it and have applied the cluster's initial entries.
#[must_use]
pub fn common_leader(statuses: &[Status], nodes: usize) -> Option<NodeId> {
    let leader = statuses.first()?.leader;
    let founded = |status: &Status| status.leader == leader && status.stamp.as_millis() > 0;
    leader.filter(|_| statuses.len() == nodes && statuses.iter().all(founded))
}

/// Waits until all `nodes` have applied everything that any of them has committed by now. Returns their statuses.
pub async fn settle(api: &Api, nodes: usize) -> Result<Vec<Status>> {
    let target = statuses(api).await.iter().filter_map(|status| status.committed).max().unwrap_or(0);
    let (deadline, applied) = (Instant::now() + READY_WITHIN, |status: &Status| status.applied >= target);
    loop {
        let statuses = statuses(api).await;
        if statuses.len() == nodes && statuses.iter().all(applied) {
            return Ok(statuses);
        }
        if Instant::now() > deadline {
            let at: Vec<_> = statuses.iter().map(|s| format!("{} at {}", s.name, s.applied)).collect();
            bail!(
                "not all nodes have applied index {target} after {READY_WITHIN:?}: {}{}",
                at.join(", "),
                wait::load_note()
            );
        }
        tokio::time::sleep(wait::POLL).await;
    }
}
