//! Sets up everything that both modes of `muster dev` need: files, factory, NATS, nodes and terminals.
//!
//! ```text
//!   a local cluster ─▶ provision the lot (offline) ─▶ import, codes ─▶ agents and fleet
//! ```

use super::roles::Roles;
use super::{DevPlan, history};
use crate::agents::{AgentHome, AgentPlan, ReportedEvent, RunningAgent};
use crate::cluster::members::{DevCluster, statuses};
use crate::cluster::nats::{NatsServer, User};
use crate::cluster::sales::{import, issue_codes};
use crate::cluster::tap::Tap;
use crate::cluster::{LocalCluster, LocalPlan, region, sources};
use crate::factory::{BurnedLot, BurnedTerminal, burn};
use crate::fleet::task::{FleetPlan, Login, SimulatedFleet};
use crate::programs::Programs;
use anyhow::{Context as _, Result, ensure};
use events::ids::{DeviceId, GATE};
use events::keyring::ClusterPublic;
use nodes::auth_callout::SpeaksFor;
use nodes_client::Api;
use nodes_client::context::Context;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// Terminals that run as real agents.
pub const AGENTS: usize = 3;
/// Relative to the terminal's directory, so that a copy of that directory has its own socket.
const LICENSE_SOCKET: &str = "license.sock";

/// Everything that was started. Dropping it kills the processes.
pub struct Stage {
    pub dir: PathBuf,
    pub roles: Roles,
    pub context_file: PathBuf,
    pub burned: BurnedLot,
    /// The activation codes, in the order of the terminals.
    pub codes: Vec<String>,
    pub public: ClusterPublic,
    pub users: BTreeMap<String, User>,
    pub agents: Vec<(AgentHome, RunningAgent)>,
    pub agent_plan: AgentPlan,
    pub crowd: SimulatedFleet,
    pub tap: Tap,
    pub cluster: DevCluster,
    pub nats: NatsServer,
}

/// What a stage is used for. Except in tests, players can ask the agents for their license tokens.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Purpose {
    Tests,
    Exploring,
    /// The terminal that gets cloned has a home.
    Attacks,
}

/// Creates everything in `dir` and starts it. `say` reports the progress.
pub async fn set_up(programs: &Programs, plan: &DevPlan, dir: &Path, say: &dyn Fn(&str)) -> Result<Stage> {
    set_up_for(Purpose::Tests, programs, plan, dir, say).await
}

pub(super) async fn set_up_for(
    purpose: Purpose,
    programs: &Programs,
    plan: &DevPlan,
    dir: &Path,
    say: &dyn Fn(&str),
) -> Result<Stage> {
    let roles = Roles::draw(plan.seed, usize::try_from(plan.devices).context("too many terminals")?);

    say(&format!(
        "starting a nats-server and {} in {}",
        ops_present::output::counted(plan.nodes, "node"),
        dir.display()
    ));
    let usual = LocalPlan::new(&programs.muster, &programs.nats_server, dir, plan.nodes);
    let past_clock = (purpose == Purpose::Attacks).then(history::clock);
    let clock = past_clock.clone().map(|clock| clock as _);
    let expect_backups = purpose == Purpose::Tests;
    let mut local =
        LocalCluster::start(LocalPlan { otlp: plan.otlp.as_deref(), clock, expect_backups, ..usual }).await?;

    say(&format!("provisioning {} simulated terminals at an offline station", plan.devices));
    let burned = burn(dir, &local.public, plan.devices, say).await?;
    let users = users(&local, &burned, &roles)?;
    let tap = local.tap().await?;

    say("importing the manifest and issuing activation codes");
    import(&local.nodes.api, &burned).await?;
    let codes = issue_codes(&local.nodes.api, dir, plan.devices).await?;

    say(&format!("starting {AGENTS} agents and a fleet of {}", burned.terminals.len() - AGENTS));
    let agent_plan = AgentPlan {
        binary: programs.agent.clone(),
        nats_url: local.nats.url(),
        cluster_public: local.nodes.files.public.clone(),
        firmware: burned.firmware.clone(),
        traces: plan.otlp.is_some(),
    };
    let start = |number: usize| {
        start_agent(&agent_plan, &burned.terminals[number], &users[GATE], &codes[number], purpose)
    };
    let mut copied = start(roles.copied).await?;
    if let Some(clock) = past_clock {
        say(&format!("{} was activated {} hours ago; restarting the nodes", copied.0.device, history::HOURS));
        history::return_to_present(&mut local, &clock, &mut copied.1).await?;
    }
    let mut agents = Vec::new();
    for number in (0..AGENTS).filter(|number| *number != roles.copied) {
        agents.push(start(number).await?);
    }
    agents.insert(roles.copied, copied);
    let LocalCluster { nodes: cluster, nats, public, .. } = local;
    let crowd = SimulatedFleet::start_new(FleetPlan {
        nats_url: nats.url(),
        login: Login::Source(&users[sources::FLEET], sources::FLEET_TOKEN),
        cluster: &public,
        firmware: &burned.lot_firmware,
        terminals: &burned.terminals[AGENTS..],
        codes: &codes[AGENTS..],
        flash: None,
    })?;
    let is_default = plan.dir.is_none() && !another_runs().await;
    let context_file = write_context(&cluster.context, &burned, dir, is_default)?;
    let dir = dir.to_owned();
    Ok(Stage {
        dir,
        roles,
        context_file,
        burned,
        codes,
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
    /// Every device of the lot, in provisioning order. The first [`AGENTS`] are real agents.
    pub fn devices(&self) -> impl Iterator<Item = DeviceId> + '_ {
        self.burned.terminals.iter().map(|terminal| terminal.device)
    }
}

/// The license socket of a terminal that runs as a real agent.
pub(super) fn license_socket(terminal: &BurnedTerminal) -> PathBuf {
    terminal.dir.join(LICENSE_SOCKET)
}

/// All NATS users besides the nodes, by name.
fn users(local: &LocalCluster, burned: &BurnedLot, roles: &Roles) -> Result<BTreeMap<String, User>> {
    let token = |token: &str| SpeaksFor::Token(token.to_owned());
    let copied = burned.terminals.get(roles.copied).context("there is no agent for this role")?;
    let sources = [
        (sources::FLEET, token(sources::FLEET_TOKEN)),
        (sources::GUESSER, token(sources::GUESSER_TOKEN)),
        // The replay attacker's user receives no messages.
        (sources::REPLAYER, SpeaksFor::Lot(burned.lot)),
        (sources::COPIER, SpeaksFor::Device(copied.device)),
    ];
    let users = sources.iter().map(|(name, speaks_for)| local.source(&region(), name, speaks_for));
    let users = users.chain([Ok(sources::terminal_at_gate())]);
    users.map(|user| user.map(|user| (user.name.clone(), user))).collect()
}

async fn start_agent(
    plan: &AgentPlan,
    terminal: &BurnedTerminal,
    user: &User,
    code: &str,
    purpose: Purpose,
) -> Result<(AgentHome, RunningAgent)> {
    let home = AgentHome::set_up(plan, terminal, user)?;
    if purpose != Purpose::Tests {
        home.enable_license_socket(Path::new(LICENSE_SOCKET))?;
    }
    let (passed, said) = home.boot_check().await?;
    ensure!(passed, "a newly provisioned terminal failed its boot check: {said}");
    let mut running = home.run()?;
    running.wait_for_event("asks for a code", |said| *said == ReportedEvent::CodeNeeded).await?;
    home.activate(code).await?;
    Ok((home, running))
}

/// Whether the default context points to a running cluster. That cluster belongs to another `muster dev` in this
/// directory, whose commands must keep working.
async fn another_runs() -> bool {
    let Ok(api) = Context::load(None).and_then(|context| Api::of(&context)) else { return false };
    !statuses(&api).await.is_empty()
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
    let default = PathBuf::from(nodes_client::context::DEFAULT_PATH);
    context.save(&default)?;
    Ok(default)
}
