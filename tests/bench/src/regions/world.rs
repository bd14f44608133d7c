//! A cluster of three regions, created with the commands of the guide: one node and one nats-server in each region,
//! and terminals in each.

use super::agents::{Agent, AgentPlan};
use super::layout::Layout;
use super::wan::Wan;
use anyhow::{Context as _, Result, ensure};
use nodes_api::{MemberView, MembershipStatus, Status};
use nodes_client::Api;
use nodes_client::context::Context;
use ops_demo::children::{Child, spawn};
use ops_demo::cluster::evidence::{self, Evidence};
use ops_demo::cluster::members;
use ops_demo::cluster::sales::{import, issue_codes};
use ops_demo::factory::{BurnedLot, burn_lot};
use ops_demo::programs::Programs;
use ops_demo::wait;
use provisioning::ceremony::load_cluster_public;
use std::collections::BTreeMap;
use std::future::Future;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;
use toml::Value;

/// The round trips between regions, in milliseconds.
pub const ROUND_TRIPS: [(&str, &str, u64); 3] = [("eu", "us", 30), ("eu", "ap", 80), ("us", "ap", 150)];
pub const REGIONS: [&str; 3] = ["eu", "us", "ap"];
/// A region that can join later.
pub const NEW_REGION: &str = "sa";
const NEW_ROUND_TRIPS: [(&str, &str, u64); 3] =
    [(NEW_REGION, "eu", 190), (NEW_REGION, "us", 120), (NEW_REGION, "ap", 300)];

const STOP_WITHIN: Duration = Duration::from_secs(30);
const PATIENCE: Duration = Duration::from_mins(1);
const LOOK_AGAIN_AFTER: Duration = Duration::from_millis(200);

pub struct World {
    pub wan: Wan,
    pub dir: PathBuf,
    pub burned: Arc<BurnedLot>,
    /// One for each terminal, in their order.
    pub codes: Vec<String>,
    /// At least one in each region.
    pub agents: Vec<Agent>,
    programs: Programs,
    /// The regions that have a node, in the order of the nodes' ids.
    regions: Vec<&'static str>,
    /// The program of each region's node.
    nodes_run: BTreeMap<&'static str, PathBuf>,
    /// By region: its node and its nats-server, unless it was killed.
    nodes: BTreeMap<&'static str, Child>,
    nats: BTreeMap<&'static str, Child>,
}

/// The plan of the cluster.
#[derive(Clone, Copy)]
pub struct Plan<'a> {
    pub programs: &'a Programs,
    /// The nodes and half of the agents begin with these programs of an older release.
    pub released: Option<&'a Programs>,
    /// An empty folder.
    pub dir: &'a Path,
    /// The terminals for fleets. Each region also has agents.
    pub terminals: u32,
    pub heartbeat_ms: u32,
}

impl World {
    /// Creates and starts everything.
    pub fn create(plan: Plan<'_>) -> Result<World> {
        let Plan { programs, released, dir, .. } = plan;
        let names = [&REGIONS[..], &[NEW_REGION]].concat();
        let wan = Wan::lay(&names, &[ROUND_TRIPS, NEW_ROUND_TRIPS].concat())?;
        let cluster = dir.join("cluster");
        let layout = Layout {
            wan: &wan,
            muster: &programs.muster,
            released: released.map(|released| &*released.muster),
            cluster: &cluster,
            heartbeat_ms: plan.heartbeat_ms,
        };
        layout.write()?;
        for region in REGIONS {
            layout.add_source(region, "fleet", ["--token", "fleet"])?;
        }
        let public = load_cluster_public(&cluster.join("cluster.public.json"))?;
        let kinds: Vec<&Programs> = released.into_iter().chain([programs]).collect();
        let agents = REGIONS.into_iter().flat_map(|region| kinds.iter().map(move |kind| (region, *kind)));
        let agents: Vec<(&str, &Programs)> = agents.collect();
        let terminals = plan.terminals + u32::try_from(agents.len())?;
        let burned = Arc::new(burn_lot(dir, &public, terminals, |_| {})?);
        let mut logins = Vec::new();
        for ((region, _), terminal) in agents.iter().zip(burned.terminals.iter().rev()) {
            // A cluster of the older release has no NATS auth callout.
            let Some(_) = released else { break };
            let (name, device) = (format!("shop-{}", terminal.unit), terminal.device.to_string());
            let password = layout.add_source(region, &name, ["--device", &device])?;
            let password = Value::String(password.display().to_string());
            logins.push([("user".to_owned(), Value::String(name)), ("password_file".to_owned(), password)]);
        }

        let first = released.unwrap_or(programs);
        let mut world = World {
            wan,
            dir: dir.to_owned(),
            burned,
            codes: Vec::new(),
            agents: Vec::new(),
            programs: programs.clone(),
            regions: REGIONS.to_vec(),
            nodes_run: REGIONS.map(|region| (region, first.muster.clone())).into(),
            nodes: BTreeMap::new(),
            nats: BTreeMap::new(),
        };
        for region in REGIONS {
            world.start_nats(region)?;
            world.start_node(region)?;
        }
        world.wait_until_well()?;
        let (folder, burned) = (dir.to_owned(), world.burned.clone());
        world.codes = world.ask(move |api| async move {
            import(&api, &burned).await?;
            issue_codes(&api, &folder, terminals).await
        })?;
        for (number, (region, kind)) in agents.into_iter().enumerate() {
            let own = world.codes.len() - 1 - number;
            let agent = Agent::start(&AgentPlan {
                program: &kind.agent,
                version: released
                    .map(|released| if kind.agent == released.agent { "released" } else { "today's" }),
                region: world.wan.region(region),
                terminal: &world.burned.terminals[own],
                code: &world.codes[own],
                firmware: &world.burned.firmware,
                cluster: &world.cluster(),
                login: logins.get(number).map(|login| login.clone().into_iter().collect()),
            })?;
            world.agents.push(agent);
        }
        Ok(world)
    }

    #[must_use]
    pub fn cluster(&self) -> PathBuf {
        self.dir.join("cluster")
    }

    pub fn start_nats(&mut self, region: &'static str) -> Result<()> {
        let folder = self.cluster().join("nats").join(region);
        let mut command = self.wan.region(region).command(&self.programs.nats_server);
        command.args(["--config", "server.conf"]).current_dir(&folder);
        let server = spawn(&format!("nats-server of {region}"), command, &folder.join("server.log"))?;
        self.nats.insert(region, server);
        Ok(())
    }

    /// Switches this region's node to the current build.
    pub fn upgrade_node(&mut self, region: &'static str) {
        self.nodes_run.insert(region, self.programs.muster.clone());
    }

    pub fn start_node(&mut self, region: &'static str) -> Result<()> {
        let folder = self.folder(region);
        let mut command = self.wan.region(region).command(&self.nodes_run[region]);
        command.arg("node").arg("--config").arg(folder.join("node.toml"));
        let node = spawn(&format!("node of {region}"), command, &folder.join("node.log"))?;
        self.nodes.insert(region, node);
        Ok(())
    }

    /// Sends SIGKILL to a region's node.
    pub fn kill_node(&mut self, region: &str) -> Result<()> {
        taken(&mut self.nodes, region)?.kill()
    }

    /// Sends SIGTERM, and waits for its end.
    pub fn stop_node(&mut self, region: &str) -> Result<()> {
        let mut node = taken(&mut self.nodes, region)?;
        let status = runtime()?.block_on(node.stop(STOP_WITHIN))?;
        ensure!(status.success(), "the node of {region} ended with {status}");
        Ok(())
    }

    pub fn kill_nats(&mut self, region: &str) -> Result<()> {
        taken(&mut self.nats, region)?.kill()
    }

    /// The status of every node that the first region can reach.
    fn statuses(&self) -> Result<Vec<Status>> {
        self.ask(|api| async move { Ok(members::statuses(&api).await) })
    }

    /// The region of the agreed leader.
    pub fn leader(&self) -> Result<Option<&'static str>> {
        let statuses = self.statuses()?;
        let leader = members::leader(&statuses, self.regions.len());
        Ok(leader.and_then(|leader| self.regions.iter().copied().find(|region| *region == leader.region)))
    }

    /// Waits until all nodes follow one leader.
    pub fn wait_until_well(&mut self) -> Result<()> {
        until("all nodes follow one leader", || {
            self.nodes.values_mut().chain(self.nats.values_mut()).try_for_each(Child::still_running)?;
            Ok(members::common_leader(&self.statuses()?, self.regions.len()).is_some())
        })
    }

    /// Waits until every node has applied everything committed by now, and reads states and logs.
    pub fn evidence(&self) -> Result<Evidence> {
        let nodes = self.regions.len();
        let statuses = self.ask(move |api| async move { members::settle(&api, nodes).await })?;
        let data = statuses.iter().map(|s| (s.node, self.cluster().join(format!("nodes/{}/data", s.node))));
        let data = data.collect();
        runtime()?.block_on(evidence::read(statuses, data, &self.cluster().join("keyring.json")))
    }

    /// Queries the operator API from the first region.
    fn ask<T, F>(&self, question: impl FnOnce(Api) -> F + Send + 'static) -> Result<T>
    where
        T: Send + 'static,
        F: Future<Output = Result<T>>,
    {
        let context = Context::load(Some(&self.cluster().join("context.json")))?;
        let asked = self.wan.region(REGIONS[0]).spawn(move || {
            let api = Api::of(&context)?;
            runtime()?.block_on(question(api))
        });
        asked.join().map_err(|_| anyhow::anyhow!("a thread that asked panicked"))??
    }

    /// Adds a region with the commands of the guide, and waits until its node votes.
    pub fn add_region(&mut self, region: &'static str) -> Result<()> {
        let host = format!("{}@{region}", self.wan.region(region).address);
        let mut extend = self.muster();
        extend
            .args(["cluster", "extend", "--host", &host, "--nats-host", &host, "--dir"])
            .arg(self.cluster());
        for (one, other, ms) in NEW_ROUND_TRIPS {
            extend.args(["--round-trip", &format!("{one}:{other}={ms}")]);
        }
        succeed(&mut extend)?;
        // The longest round trip is longer now, so every node needs its new configuration first.
        for other in self.regions.clone() {
            self.stop_node(other)?;
            self.start_node(other)?;
            self.wait_until_well()?;
        }
        self.regions.push(region);
        self.nodes_run.insert(region, self.programs.muster.clone());
        self.start_nats(region)?;
        self.start_node(region)?;
        let config = self.folder(region).join("node.toml");
        let mut add = self.muster();
        succeed(add.args(["member", "add"]).arg(config).args(["--reason", "a new region"]))?;
        let votes = |member: &&MemberView| member.standing == Some(MembershipStatus::Voter);
        let all_vote = |status: &Status| status.members.iter().filter(votes).count() == self.regions.len();
        until("the new node votes", || Ok(self.statuses()?.iter().any(all_vote)))?;
        self.wait_until_well()
    }

    /// A `muster` command that runs in the first region.
    fn muster(&self) -> Command {
        let mut command = self.wan.region(REGIONS[0]).command(&self.programs.muster);
        command.env("MUSTER_CONTEXT", self.cluster().join("context.json"));
        command
    }

    fn folder(&self, region: &str) -> PathBuf {
        let number = self.regions.iter().position(|known| *known == region).map_or(0, |place| place + 1);
        self.cluster().join("nodes").join(number.to_string())
    }
}

fn taken(running: &mut BTreeMap<&'static str, Child>, region: &str) -> Result<Child> {
    running.remove(region).with_context(|| format!("nothing runs in {region}"))
}

/// Blocks until a condition is true.
pub(super) fn until(what: &str, mut holds: impl FnMut() -> Result<bool>) -> Result<()> {
    let holds = wait::poll(PATIENCE, LOOK_AGAIN_AFTER, async || Ok(holds()?.then_some(())));
    runtime()?.block_on(holds)?.with_context(|| format!("after {PATIENCE:?} this is still not true: {what}"))
}

pub(super) fn runtime() -> Result<tokio::runtime::Runtime> {
    tokio::runtime::Builder::new_current_thread().enable_all().build().context("starting a runtime")
}

pub(crate) fn succeed(command: &mut Command) -> Result<()> {
    let said = command.output().with_context(|| format!("running {:?}", command.get_program()))?;
    ensure!(said.status.success(), "{command:?}: {}", String::from_utf8_lossy(&said.stderr));
    Ok(())
}
