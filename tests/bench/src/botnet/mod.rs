//! Measures what paying terminals notice of a botnet. docs/internals/benchmarks.md describes the method.
//!
//! | Module | Purpose |
//! |---|---|
//! | `network` | The network namespace, its addresses and its nftables rules |
//! | `servers` | The nodes, nats-server, the authorizer and nginx |
//! | `crowd`, `terminal`, `traffic` | The simulated terminals, their players, and the zombies' load |
//! | `viewer` | ffmpeg on a real agent |
//! | `phase`, `detection` | The measurements |
//! | `report` | The targets and the output |
//! | `api` | A separate run: zombies that stay below the request limit, and overload an API |

pub mod api;
mod crowd;
mod detection;
mod network;
mod phase;
mod report;
mod servers;
mod terminal;
mod traffic;
mod viewer;

pub use report::BotnetReport;

use super::machine::Machine;
use anyhow::Result;
use crowd::{Crowd, Group, Tally, Threads};
use detection::Detection;
use network::Network;
use ops_demo::cluster::sales::{import, issue_codes};
use ops_demo::factory::burn;
use ops_demo::programs::Programs;
use ops_demo::wait;
use ops_install::nats::LOGIN_RULES_FILE;
use phase::measure;
use provisioning::ceremony::load_cluster_public;
use report::Phases;
use serde::Serialize;
use servers::Servers;
use std::path::Path;
use std::time::Duration;
use viewer::Viewer;

#[derive(Clone, Serialize)]
pub struct BotnetPlan {
    /// Paying terminals with an address of their own.
    pub paying: usize,
    /// Paying terminals behind one address.
    pub carrier: usize,
    pub zombies: usize,
    pub rates: ZombieRates,
    smoke: bool,
    nodes: usize,
    authorizer_settings: &'static str,
    /// The time between two requests of a player.
    segment: Duration,
    calm: Duration,
    attack: Duration,
    /// The time limit for the carrier's terminals.
    reconnect_within: Duration,
    #[serde(skip)]
    programs: Programs,
}

/// The load of one zombie.
#[derive(Clone, Copy, Serialize)]
pub struct ZombieRates {
    pub requests_per_second: u32,
    pub connections_per_second: u32,
    leaks_per_minute: u32,
    /// All zombies start within this time.
    ramp: Duration,
}

impl BotnetPlan {
    #[must_use]
    pub fn full(programs: Programs) -> Self {
        BotnetPlan {
            paying: 1_000,
            carrier: 300,
            zombies: 200,
            // `service-flood` needs more than 5 requests a second above the limit.
            rates: ZombieRates {
                requests_per_second: 28,
                connections_per_second: 3,
                leaks_per_minute: 15,
                ramp: Duration::from_secs(5),
            },
            smoke: false,
            nodes: 3,
            authorizer_settings: "limits.requests.per_second = 20",
            segment: Duration::from_secs(6),
            calm: Duration::from_secs(40),
            attack: Duration::from_mins(3),
            reconnect_within: Duration::from_secs(100),
            programs,
        }
    }

    /// A debug build cannot serve the full load on two cores. This plan has the same timers, and as many connections per second.
    #[must_use]
    pub fn reduced(programs: Programs) -> Self {
        let full = BotnetPlan::full(programs);
        BotnetPlan {
            paying: 400,
            zombies: 30,
            rates: ZombieRates { connections_per_second: 20, ..full.rates },
            ..full
        }
    }

    /// It has more zombies than a member of staff may change in one request.
    #[must_use]
    pub fn smoke(programs: Programs) -> Self {
        BotnetPlan {
            paying: 20,
            carrier: 5,
            zombies: 30,
            rates: ZombieRates {
                requests_per_second: 15,
                connections_per_second: 1,
                leaks_per_minute: 30,
                ramp: Duration::from_secs(1),
            },
            smoke: true,
            nodes: 1,
            authorizer_settings: "report_interval = \"2s\"\nlimits.requests = { per_second = 2, burst = 10 }",
            segment: Duration::from_secs(1),
            calm: Duration::from_secs(1),
            attack: Duration::from_secs(5),
            ..BotnetPlan::full(programs)
        }
    }

    fn terminals(&self) -> usize {
        self.paying + self.carrier + self.zombies
    }
}

/// Blocks until the run is over.
pub fn run(plan: &BotnetPlan, say: &(dyn Fn(&str) + Sync)) -> Result<BotnetReport> {
    super::logins::allow_files((2 * plan.terminals() + traffic::LEAKED_MAX * plan.zombies) as u64)?;
    let dir = super::own_folder()?;
    network::isolated(|network| {
        let threads = Threads::start()?;
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        runtime.block_on(Box::pin(run_in(&std::path::absolute(dir.path())?, plan, network, &threads, say)))
    })
}

async fn run_in(
    dir: &Path,
    plan: &BotnetPlan,
    network: &Network,
    threads: &Threads,
    say: &dyn Fn(&str),
) -> Result<BotnetReport> {
    let machine = Machine::this();
    say("starting the servers and provisioning terminals");
    let mut servers = Servers::start(plan, network, dir).await?;
    let cluster = load_cluster_public(&servers.cluster_dir.join("cluster.public.json"))?;
    // The last terminal runs the real agent.
    let last = plan.terminals();
    let lot = burn(dir, &cluster, last as u32 + 1, say).await?;
    import(&servers.api, &lot).await?;
    let codes = issue_codes(&servers.api, dir, last as u32 + 1).await?;
    say("activating terminals");
    let viewer = Viewer::prepare(plan, &servers, &lot.terminals[last], &lot.firmware, &codes[last]).await?;
    let crowd = &mut Crowd::new(plan, threads, &servers, cluster, &lot, &codes)?;
    crowd.activate(say).await?;
    // Every player opens its session before the measurement starts.
    tokio::time::sleep(plan.segment).await;
    *crowd.shared.tally.lock() = Tally::default();

    say("the calm phase");
    let rules = servers.nats_dir.join(LOGIN_RULES_FILE);
    network.load_rules(&rules)?;
    let calm = measure(plan, network, crowd, plan.calm, None).await?;
    say("the carrier reconnects, with and without the rule set");
    let carrier = measure(plan, network, crowd, Duration::ZERO, Some(Duration::ZERO)).await?;
    network.remove_rules()?;
    let carrier_without_rules = measure(plan, network, crowd, Duration::ZERO, Some(Duration::ZERO)).await?;

    say("the attack");
    network.load_rules(&rules)?;
    let player = viewer.as_ref().map(Viewer::play).transpose()?;
    let attack_began = ops_present::times::now();
    crowd.start_attack();
    let attack = measure(plan, network, crowd, plan.attack, Some(plan.attack / 3)).await?;
    say("the attack continues without the rule set");
    network.remove_rules()?;
    let attack_without_rules = measure(plan, network, crowd, Duration::ZERO, Some(plan.segment / 3)).await?;

    let playback = match viewer.zip(player) {
        Some((viewer, player)) => Some(viewer.result(player).await?),
        None => None,
    };
    let zombies = crowd.group(Group::Zombie).map(|terminal| terminal.device).collect();
    let read_detection = async || Detection::read(&servers.api, &zombies, attack_began).await;
    if plan.smoke {
        let all_flagged =
            async || Ok((read_detection().await?.flagged_at_service() == plan.zombies).then_some(()));
        wait::poll(Duration::from_secs(90), plan.segment, all_flagged).await?;
    }
    let detection = read_detection().await?;
    servers.still_running()?;
    // Cargo names the directory of a program after its profile.
    let profile = plan.programs.muster.parent().and_then(Path::file_name).unwrap_or_default();
    let report = BotnetReport {
        machine,
        profile: profile.display().to_string(),
        plan: plan.clone(),
        targets: Vec::new(),
        phases: Phases { calm, carrier, carrier_without_rules, attack, attack_without_rules },
        detection,
        playback,
        api: None,
    };
    Ok(report.judged())
}
