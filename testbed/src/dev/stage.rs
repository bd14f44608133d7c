//! Starts what the scene and the live development cluster need: files, factory, NATS, nodes, terminals.
//!
//! ```text
//!   a cluster on this machine ─▶ burn the lot (offline) ─▶ import, codes ─▶ agents and fleet
//! ```

use super::DevPlan;
use super::ready::PATIENCE;
use super::roles::Roles;
use crate::agents::{AgentHome, AgentPlan, ReportedEvent, RunningAgent};
use crate::attacker;
use crate::cluster::members::DevCluster;
use crate::cluster::nats::{NatsServer, User};
use crate::cluster::sources;
use crate::cluster::tap::Tap;
use crate::cluster::{Hosts, LocalCluster, LocalPlan};
use crate::factory::{BurnedLot, BurnedTerminal, burn_lot};
use crate::fleet::task::{CrowdPlan, SimulatedFleet};
use crate::load;
use crate::programs::Programs;
use anyhow::{Context as _, Result, ensure};
use control::api::Api;
use control::api::uploads::{import_manifest, register_codes};
use control::context::Context;
use control::exit::{UNREACHABLE, code_of, coded, in_words};
use events::ids::{DeviceId, GATE, RegionName};
use events::keyring::ClusterPublic;
use events::vocabulary::license::Plan;
use nodes::api::shapes::Status;
use nodes::entropy::{EntropyRng, OsEntropy};
use nodes::gate::SpeaksFor;
use provisioning::codes::{IssuedCodes, SaleTerms};
use provisioning::lot::load_firmware;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

/// The interval of the terminals' heartbeats.
const HEARTBEAT_MILLIS: u32 = 1_000;
/// How often burning says how far it is.
const TELL_EVERY: Duration = Duration::from_secs(10);
/// The pause before a request is repeated.
const ASK_AGAIN: Duration = Duration::from_secs(1);
/// Terminals that run as real agents.
pub const AGENTS: usize = 3;

/// Everything that was started. Dropping it kills the processes.
pub struct Stage {
    pub dir: PathBuf,
    pub roles: Roles,
    pub region: RegionName,
    pub context_file: PathBuf,
    pub burned: BurnedLot,
    pub public: ClusterPublic,
    pub users: BTreeMap<String, User>,
    pub agents: Vec<(AgentHome, RunningAgent)>,
    pub agent_plan: AgentPlan,
    pub crowd: SimulatedFleet,
    pub tap: Tap,
    pub cluster: DevCluster,
    pub nats: NatsServer,
}

/// Creates everything in `dir` and starts it. `say` reports the progress.
pub async fn set_up(programs: &Programs, plan: &DevPlan, dir: &Path, say: &dyn Fn(&str)) -> Result<Stage> {
    let roles = Roles::draw(plan.seed, usize::try_from(plan.devices).context("too many terminals")?);
    let region: RegionName = "home".parse().context("a fixed name")?;
    say(&format!("starting a nats-server and {} nodes in {}", plan.nodes, dir.display()));
    let local = LocalCluster::start(LocalPlan {
        muster: &programs.muster,
        nats_server: &programs.nats_server,
        users: Vec::new(),
        dir,
        nodes: plan.nodes,
        region: &region,
        heartbeat_millis: HEARTBEAT_MILLIS,
        otlp: plan.otlp.as_deref(),
        hosts: Hosts::Processes,
    })
    .await?;

    say(&format!("burning {} terminals at an offline station", plan.devices));
    let burned = burn(dir, local.public.clone(), plan.devices, say).await?;
    let users = users(&local, &burned, &roles)?;
    let LocalCluster { nodes: cluster, nats, public, tap, .. } = local;
    let nats_url = nats.url();
    let tap = Tap::start(attack::connect(&nats_url, &tap).await?, region.as_str()).await?;

    say("importing the manifest and issuing activation codes");
    import(&cluster.api, &burned).await?;
    let codes = issue_codes(&cluster.api, dir, plan.devices).await?;

    say(&format!("starting {AGENTS} agents and a fleet of {}", burned.terminals.len() - AGENTS));
    let agent_plan = AgentPlan {
        binary: programs.agent.clone(),
        region: region.clone(),
        nats_url: nats_url.clone(),
        cluster_public: cluster.files.public.clone(),
        firmware: burned.firmware.clone(),
        traces: plan.otlp.is_some(),
    };
    let agents =
        start_agents(&agent_plan, &burned.terminals[..AGENTS], &users[GATE], &codes[..AGENTS]).await?;
    let crowd = SimulatedFleet::start(CrowdPlan {
        nats_url,
        user: &users[sources::FLEET],
        token: sources::FLEET_TOKEN,
        region: &region,
        cluster: &public,
        firmware: &load_firmware(&burned.firmware)?,
        terminals: &burned.terminals[AGENTS..],
        codes: &codes[AGENTS..],
    })?;
    let is_default = plan.dir.is_none() && !another_runs().await;
    let context_file = write_context(&cluster.context, &burned, dir, is_default)?;
    let dir = dir.to_owned();
    Ok(Stage {
        dir,
        roles,
        region,
        context_file,
        burned,
        public,
        users,
        agents,
        agent_plan,
        crowd,
        tap,
        cluster,
        nats,
    })
}

impl Stage {
    /// Every device of the lot, in the order of their burning; the first [`AGENTS`] are real agents.
    pub fn devices(&self) -> impl Iterator<Item = DeviceId> + '_ {
        self.burned.terminals.iter().map(|terminal| terminal.device)
    }
}

/// Burning waits for the disk most of the time, so it has its own thread.
async fn burn(dir: &Path, public: ClusterPublic, count: u32, say: &dyn Fn(&str)) -> Result<BurnedLot> {
    let (dir, burned) = (dir.to_owned(), Arc::new(AtomicU32::new(0)));
    let counter = burned.clone();
    let note = move |number| counter.store(number, Ordering::Relaxed);
    let mut burning = tokio::task::spawn_blocking(move || burn_lot(&dir, &public, count, note));
    loop {
        match tokio::time::timeout(TELL_EVERY, &mut burning).await {
            Ok(done) => return done.context("burning")?,
            Err(_elapsed) => {
                say(&format!("{} of {count} terminals are burned", burned.load(Ordering::Relaxed)))
            }
        }
    }
}

/// All NATS users besides the nodes, by name.
fn users(local: &LocalCluster, burned: &BurnedLot, roles: &Roles) -> Result<BTreeMap<String, User>> {
    let token = |token: &str| SpeaksFor::Token(token.to_owned());
    let copied = burned.terminals.get(roles.copied).context("there is no agent for this role")?;
    let sources = [
        (sources::FLEET, token(sources::FLEET_TOKEN)),
        (sources::GUESSER, token(sources::GUESSER_TOKEN)),
        // It receives no messages.
        (sources::REPLAYER, SpeaksFor::Lot(burned.lot)),
        (sources::COPIER, SpeaksFor::Device(copied.device)),
    ];
    let users = sources.iter().map(|(name, speaks_for)| local.source(name, speaks_for));
    let users = users.chain([Ok(sources::terminal_at_gate())]);
    users.map(|user| user.map(|user| (user.name.clone(), user))).collect()
}

/// Asks again while no node can decide, as during an election. What was committed is not done twice.
async fn until_decided<T, F: Future<Output = Result<T>>>(ask: impl Fn() -> F) -> Result<T> {
    let deadline = Instant::now() + PATIENCE;
    loop {
        match ask().await {
            Err(error) if code_of(&error) != UNREACHABLE => return Err(error),
            Err(error) if Instant::now() > deadline => {
                return Err(coded(UNREACHABLE, in_words(&error) + &load::note()));
            }
            Err(_) => tokio::time::sleep(ASK_AGAIN).await,
            Ok(answer) => return Ok(answer),
        }
    }
}

/// Imports the station's manifest. It returns an error if a unit is refused.
pub async fn import(api: &Api, burned: &BurnedLot) -> Result<()> {
    let mut imported = 0;
    for exported in &burned.manifests {
        let report = until_decided(|| import_manifest(api, exported, &burned.factory_key)).await?;
        ensure!(report.refused.is_empty(), "units were refused at import: {:?}", report.refused);
        imported += report.imported + report.duplicate;
    }
    ensure!(imported as usize == burned.terminals.len(), "{imported} of {} imported", burned.terminals.len());
    Ok(())
}

/// Issues `count` codes of one batch, stores them in `dir/codes.csv`, and returns them.
pub async fn issue_codes(api: &Api, dir: &Path, count: u32) -> Result<Vec<String>> {
    sell_codes(api, dir, count, "corner-shop").await
}

/// As [`issue_codes`], through this reseller.
pub async fn sell_codes(api: &Api, dir: &Path, count: u32, reseller: &str) -> Result<Vec<String>> {
    let count = usize::try_from(count).context("too many codes")?;
    let plan = Plan {
        name: "basic".to_owned(),
        entitlements: vec!["tv".to_owned()],
        term_seconds: 365 * 86_400,
        lease_seconds: 72 * 3_600,
    };
    let sold = SaleTerms { plan, reseller: reseller.to_owned() };
    let codes = IssuedCodes::issue(sold, count, &mut EntropyRng(&OsEntropy))?;
    codes.write_csv(&dir.join("codes.csv"))?;
    until_decided(|| register_codes(api, &codes, None)).await?;
    Ok(codes.codes.iter().map(ToString::to_string).collect())
}

async fn start_agents(
    plan: &AgentPlan,
    terminals: &[BurnedTerminal],
    user: &User,
    codes: &[String],
) -> Result<Vec<(AgentHome, RunningAgent)>> {
    let mut agents = Vec::new();
    for (terminal, code) in terminals.iter().zip(codes) {
        let home = AgentHome::set_up(plan, terminal, user)?;
        let (passed, said) = home.boot_check().await?;
        ensure!(passed, "a terminal fresh from the factory fails its boot check: {said}");
        let mut running = home.run()?;
        running.wait_for_event("ask for a code", |said| *said == ReportedEvent::CodeNeeded).await?;
        home.activate(code).await?;
        agents.push((home, running));
    }
    Ok(agents)
}

/// Whether the default context names a cluster that answers: that of another `muster dev` in this folder, whose
/// commands must go on to work.
async fn another_runs() -> bool {
    let Ok(api) = Context::load(None).and_then(|context| Api::of(&context)) else { return false };
    api.get_from_each::<Status>("/v1/status").await.iter().any(|(_, answer)| answer.is_ok())
}

/// Writes the context for operators' commands, and also the default one if this run is in the default folder.
fn write_context(context: &Context, burned: &BurnedLot, dir: &Path, is_default: bool) -> Result<PathBuf> {
    let absolute = |path: &Path| std::path::absolute(path).context("finding the working directory");
    let context = Context {
        ca: absolute(&context.ca)?,
        token: context.token.as_deref().map(absolute).transpose()?,
        public: absolute(&context.public)?,
        keyring: context.keyring.as_deref().map(absolute).transpose()?,
        factory: Some(absolute(&burned.factory_dir)?),
        ..context.clone()
    };
    let own = dir.join("context.json");
    context.save(&own)?;
    if !is_default {
        return Ok(own);
    }
    let default = PathBuf::from(control::context::DEFAULT_PATH);
    context.save(&default)?;
    Ok(default)
}
