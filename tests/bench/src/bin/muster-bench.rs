//! `ops/bench` runs this program. It compares muster with a NATS echo and JetStream, or the replay of history with a
//! JetStream consumer. See `tests_bench`.

use anyhow::{Context as _, Result, bail};
use clap::{Args, Parser, Subcommand};
use events::spread::LOGINS_PER_SECOND;
use ops_demo::programs::{Programs, find_nats_server};
use ops_present::output::line;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tests_bench::age::{self, AgePlan, ExpiryPlan};
use tests_bench::authorizer::{self, AuthorizerPlan};
use tests_bench::botnet::api::{self, ApiPlan};
use tests_bench::botnet::{self, BotnetPlan};
use tests_bench::frauds::{self, FraudPlan};
use tests_bench::logins::{self, LoginsPlan};
use tests_bench::replay::{ReplayPlan, fold};
use tests_bench::restart::{self, RestartPlan};
use tests_bench::{
    Part, Plan, alone, back_test, check_connections, cost, detection, judge, licenses, replay, respond, run,
};

/// Compare muster with a NATS echo and JetStream R3, on this machine, in one interleaved run.
///
/// Takes about half an hour and all cores; other load on the machine makes the results less exact. Exit code 0 means
/// that it ran, not that the goals were met; the report shows those.
#[derive(Parser)]
struct Arguments {
    #[command(flatten)]
    common: Common,
    #[command(subcommand)]
    command: Option<Command>,
    /// Interleaved rounds per window
    #[arg(long, value_name = "N")]
    rounds: Option<usize>,
    /// Number of times to kill the leader
    #[arg(long, value_name = "N")]
    kills: Option<usize>,
    /// Only these windows
    #[arg(long = "window", value_name = "N")]
    windows: Vec<usize>,
    /// Terminals to provision and activate
    #[arg(long, value_name = "N")]
    terminals: Option<u32>,
    /// NATS connections for the terminals, at most one per terminal; the same for every system [default: 2]
    #[arg(long, value_name = "N")]
    connections: Option<usize>,
    /// Number of terminals in the `connected` part, capped by the open file limit [default: 10000]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(2..))]
    connected: Option<u32>,
    /// Fleet sizes of the part `fleet`; a million needs 12 GB of memory and 8 GB of disk [default: 1000,10000,100000,1000000]
    #[arg(long, value_name = "N", value_delimiter = ',', value_parser = clap::value_parser!(u32).range(120..=10_000_000))]
    fleets: Vec<u32>,
    /// The nodes' `limits.sessions_kept` in the part `fleet`
    #[arg(long, value_name = "N")]
    sessions_kept: Option<u32>,
    /// Also measure the fleets, the failover, `restart`, `back-test`, the memory of `authorizer` and the checks of `botnet`
    /// with this `muster` program, such as that of the last release
    #[arg(long, value_name = "FILE")]
    baseline: Option<PathBuf>,
    /// Draw the rates of muster and its peers into this SVG file
    #[arg(long, value_name = "FILE")]
    chart: Option<PathBuf>,
    /// Only these parts
    #[arg(long, value_name = "PART", value_delimiter = ',')]
    only: Vec<Part>,
    /// Run as the echo's responder (this program starts it itself)
    #[arg(long, hide = true, value_name = "URL")]
    respond: Option<String>,
    /// Run as the consumer that verifies heartbeats (this program starts it itself)
    #[arg(long, hide = true, value_name = "URL")]
    judge: Option<String>,
    /// Replay one log and print the measurements (`replay` starts this itself)
    #[arg(long, hide = true, value_name = "JSON")]
    fold: Option<String>,
    /// Measure one number of connections and print the result (`cost` starts this itself)
    #[arg(long, hide = true, value_name = "JSON")]
    cost: Option<String>,
    /// Run as the auth endpoint that always answers 200 (`authorizer` starts this itself)
    #[arg(long, hide = true, value_name = "ADDRESS")]
    always_allow: Option<SocketAddr>,
    /// The body of that endpoint's responses
    #[arg(long, hide = true, value_name = "TEXT", default_value = "")]
    response_body: String,
}

#[derive(Args)]
struct Common {
    /// A very small run of a few seconds, which only tests the benchmark
    #[arg(long, global = true)]
    smoke: bool,
    /// Print one JSON document instead of tables
    #[arg(long, global = true)]
    json: bool,
    /// The `muster` program to measure [default: the one beside this program]
    #[arg(long, value_name = "FILE", global = true)]
    muster: Option<PathBuf>,
}

#[derive(Subcommand)]
enum Command {
    /// Measure replay: plain read, read + checksum + decrypt, and full replay, beside a JetStream consumer that applies the
    /// same heartbeats; at 10,000, 100,000 and 1,000,000 devices
    Replay(Replay),
    /// Measure how long a node with 1,000,000 devices and 100,000,000 heartbeats takes to restart, and to answer
    /// queries; takes a few minutes
    Restart(Restart),
    /// Measure the cost of detection: a cluster with the shipped rules and policies, and one without; takes three
    /// minutes
    Detection {
        /// Rounds; the median is reported
        #[arg(long, value_name = "N", default_value_t = 15)]
        rounds: usize,
    },
    /// Measure how long it takes to back-test the shipped rules on a week of 1,000,000 devices; needs 4 GB of disk
    BackTest {
        /// Number of devices in the fleet
        #[arg(long, value_name = "N", default_value_t = 1_000_000)]
        devices: u32,
        /// Length of the history; the goal is scaled to it
        #[arg(long, value_name = "N", default_value_t = 7, value_parser = clap::value_parser!(u64).range(1..))]
        days: u64,
    },
    /// Score the shipped rules on stories of frauds and of legitimate customers, among many other terminals
    Frauds(FraudPlan),
    /// Measure how long a region takes to reconnect: perfectly paced, with new agents, and with released ones; takes
    /// about six minutes
    Logins {
        /// Number of terminals; each needs a file descriptor in nats-server and one in this program
        #[arg(long, value_name = "N", default_value_t = 19_500, value_parser = clap::value_parser!(u32).range(1..))]
        terminals: u32,
        /// The server's login rate limit, in logins per second
        #[arg(long, value_name = "N", default_value_t = LOGINS_PER_SECOND, value_parser = clap::value_parser!(u32).range(1..=100_000))]
        logins_per_second: u32,
    },
    /// Measure restart, upgrade, proofs, replay, verification and backup on one fleet with 1, 10 and 100 times the history;
    /// needs 5 GB of disk
    Age(Age),
    /// Measure `muster authorizer`: requests through nginx beside an auth endpoint that always answers 200, sessions,
    /// revocation, a flood, memory and restart with 1,000,000 devices, the local proxy and the stream relay; takes about
    /// seven minutes
    Authorizer(Authorizer),
    /// Measure what paying terminals notice of zombies that flood the service, reconnect in a loop and leak connections,
    /// and of zombies that overload an API; needs root, nginx, nftables and iproute2, and takes ten minutes or more
    Botnet(Botnet),
    /// Measure the memory and CPU time of nats-server and the nodes with 3,000 and 18,000 connections; takes 15 minutes
    Cost,
    /// Measure `license import`, the memory of licenses with twelve payments each, and a restart after them
    Licenses {
        /// The sizes of the imports; memory is measured for the last one
        #[arg(long, value_name = "N", value_delimiter = ',', default_value = "100000,1000000", value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
        rows: Vec<u32>,
        /// Number of nodes
        #[arg(long, value_name = "N", default_value_t = 3, value_parser = clap::value_parser!(u64).range(1..=5))]
        nodes: u64,
    },
    /// Measure muster alone: rate, latency, and CPU time per heartbeat; for profiling
    Alone {
        /// With a connection and TLS for each terminal
        #[arg(long)]
        gate: bool,
    },
}

#[derive(Args)]
struct Authorizer {
    /// Interleaved rounds of requests, sessions and downloads; the medians count [default: 7]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u8).range(1..=50))]
    rounds: Option<u8>,
    /// Devices for the measurement of memory and restart [default: 1000000]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=4_000_000))]
    devices: Option<u32>,
    /// The nginx program; if it is not found, the goals that need it are reported as not measured
    #[arg(long, value_name = "PROGRAM", default_value = "nginx")]
    nginx: PathBuf,
    /// Measure only the local proxy and the stream relay
    #[arg(long, conflicts_with = "devices")]
    only_playback: bool,
    /// Open streams for the measurement of the relay's memory [default: 2000]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=2_000))]
    streams: Option<u16>,
    /// The muster-agent program; `./ops/bench` builds it as it ships [default: the one beside muster]
    #[arg(long, value_name = "PROGRAM", env = "MUSTER_BENCH_AGENT")]
    agent: Option<PathBuf>,
}

#[derive(Args)]
struct Botnet {
    /// Paying terminals with an address of their own [default: 1000; 400 in a debug build]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=3_000))]
    paying: Option<u16>,
    /// Paying terminals behind the carrier's address [default: 300]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=3_000))]
    carrier: Option<u16>,
    /// Number of zombies [default: 200; 30 in a debug build]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=1_000))]
    zombies: Option<u16>,
    /// Requests to the service, per second and zombie [default: 28]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=200))]
    request_rate: Option<u32>,
    /// Connections to nats-server without a login, per second and zombie [default: 3; 20 in a debug build]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=50))]
    connection_rate: Option<u32>,
    /// Measure only the overloaded API, the relay's throughput, and the cost of path and channel limits; needs nginx but
    /// not root, and takes about three minutes
    #[arg(long, conflicts_with_all = ["carrier", "request_rate", "connection_rate"])]
    only_api: bool,
    /// Interleaved rounds for the relay's throughput and the cost of limits; the medians count [default: 7]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u8).range(1..=50))]
    rounds: Option<u8>,
}

#[derive(Args)]
struct Age {
    /// Number of devices in the fleet
    #[arg(long, value_name = "N", default_value_t = 10_000, value_parser = clap::value_parser!(u32).range(1..))]
    devices: u32,
    /// Number of heartbeats in the shortest history
    #[arg(long, value_name = "N", default_value_t = 1_000_000)]
    heartbeats: u64,
    /// The length of each history, as a multiple of --heartbeats
    #[arg(long, value_name = "N", value_delimiter = ',', default_value = "1,10,100")]
    factors: Vec<u64>,
    /// The size of segments; the shortest history should fill whole segments. Nodes use 64
    #[arg(long, value_name = "MIB", default_value_t = 16, value_parser = clap::value_parser!(u64).range(1..=64))]
    segment_mib: u64,
    /// Directory with the `muster` binary of the last release; the upgrade starts from that release's snapshot
    #[arg(long, value_name = "DIR", env = "MUSTER_RELEASED")]
    released: Option<PathBuf>,
}

#[derive(Args)]
struct Restart {
    /// Number of devices in the fleet
    #[arg(long, value_name = "N", default_value_t = 1_000_000)]
    devices: u32,
    /// Heartbeats in the log
    #[arg(long, value_name = "N", default_value_t = 100_000_000)]
    heartbeats: u64,
    /// Entries after the last snapshot
    #[arg(long, value_name = "N", default_value_t = 5_000)]
    behind: u64,
}

#[derive(Args)]
struct Replay {
    /// Only logs with this number of devices
    #[arg(long, value_name = "N")]
    devices: Vec<u32>,
    /// Number of heartbeats in each log
    #[arg(long, value_name = "N")]
    heartbeats: Option<u64>,
    /// Number of heartbeats per log entry
    #[arg(long, value_name = "N")]
    batch: Option<u32>,
    /// Rounds over each log; the median counts
    #[arg(long, value_name = "N")]
    rounds: Option<usize>,
    /// Number of heartbeats in the JetStream stream
    #[arg(long, value_name = "N")]
    messages: Option<usize>,
}

#[tokio::main]
async fn main() -> Result<()> {
    let arguments = Arguments::parse();
    if let Some(url) = &arguments.respond {
        return respond(url).await;
    }
    if let Some(url) = &arguments.judge {
        return judge(url).await;
    }
    if let Some(address) = arguments.always_allow {
        return authorizer::always_allow(address, &arguments.response_body).await;
    }
    let (say, json) = (|text: &str| eprintln!("bench: {text}"), arguments.common.json);
    if let Some(task) = &arguments.fold {
        return line(&serde_json::to_string(&fold::fold(task)?).context("writing the figures")?);
    }
    if let Some(task) = &arguments.cost {
        return line(&serde_json::to_string(&cost::measure(task).await?).context("writing the figures")?);
    }
    let (smoke, (muster, nats_server)) = (arguments.common.smoke, programs(&arguments.common)?);
    match &arguments.command {
        None => {
            let report = run(&plan_of(&arguments)?, &say).await?;
            show(json, &report, |report| report.table())?;
            let draw = |file| std::fs::write(file, report.chart()).context("writing the chart");
            arguments.chart.as_ref().map_or(Ok(()), draw)
        }
        Some(Command::Replay(flags)) => {
            let report = replay::run(&replay_plan_of(&arguments.common, flags)?, &say).await?;
            show(json, &report, |report| report.table())?;
            if report.is_consistent() { Ok(()) } else { bail!("two folds of one log gave different states") }
        }
        Some(Command::Age(flags)) => {
            let report = age::run(&age_plan_of(muster, smoke, flags), &say).await?;
            show(json, &report, |report| report.table())?;
            if report.is_complete() { Ok(()) } else { bail!("some jobs failed") }
        }
        &Some(Command::Restart(Restart { devices, heartbeats, behind })) => {
            let (devices, heartbeats) = if smoke { (50, 20_000) } else { (devices, heartbeats) };
            let query_for = Duration::from_millis(if smoke { 50 } else { 5_000 });
            let plan = RestartPlan {
                muster,
                baseline: plan_of(&arguments)?.baseline,
                devices,
                heartbeats,
                behind,
                query_for,
            };
            show(json, &restart::run(&plan, &say).await?, |report| report.text())
        }
        Some(Command::Frauds(plan)) => show(json, &frauds::run(plan, smoke, &say)?, |report| report.text()),
        &Some(Command::BackTest { devices, days }) => {
            let programs = Vec::from_iter([&*muster].into_iter().chain(arguments.baseline.as_deref()));
            show(json, &back_test::run(&programs, if smoke { 500 } else { devices }, days, &say)?, |report| {
                report.text()
            })
        }
        &Some(Command::Detection { rounds }) => {
            let plan = Plan { rounds: if smoke { 1 } else { rounds.max(1) }, ..plan_of(&arguments)? };
            show(json, &detection::run(&plan, &say).await?, |report| report.text())
        }
        &Some(Command::Logins { terminals, logins_per_second }) => {
            let (logins, staying, calm, simulated) =
                if smoke { (200, 10, 2, 8_000) } else { (terminals as usize, 100, 6, 1_000_000) };
            let plan = LoginsPlan {
                muster,
                nats_server,
                nodes: 3,
                logins,
                logins_per_second,
                simulated,
                staying,
                calm: Duration::from_secs(calm),
            };
            show(json, &logins::run(&plan, &say).await?, |report| report.text())
        }
        Some(Command::Authorizer(flags)) => {
            let plan = authorizer_plan_of(plan_of(&arguments)?, flags);
            if flags.only_playback {
                return show(json, &authorizer::playback::run(&plan, &say).await?, |report| report.text());
            }
            show(json, &authorizer::run(&plan, &say).await?, |report| report.text())
        }
        Some(Command::Botnet(flags)) => {
            let plan = botnet_plan_of(Programs::of(muster, nats_server)?, smoke, flags);
            let mut api_plan = ApiPlan::new(&plan, plan_of(&arguments)?);
            api_plan.rounds = flags.rounds.map_or(api_plan.rounds, usize::from);
            if flags.only_api {
                let report = api::run(&api_plan, &say).await?;
                show(json, &report, |report| report.text())?;
                return if smoke { report.check_smoke() } else { Ok(()) };
            }
            let mut report = botnet::run(&plan, &say)?;
            // If the second part fails, the results of the first are still printed.
            let api_result = api::run(&api_plan, &say).await.map(|api| report.api = Some(api));
            show(json, &report, |report| report.text())?;
            api_result?;
            if smoke { report.check_smoke() } else { Ok(()) }
        }
        Some(Command::Licenses { rows, nodes }) => {
            let (rows, nodes) = if smoke { (&[50][..], 1) } else { (&rows[..], *nodes) };
            show(json, &licenses::run(&plan_of(&arguments)?, rows, nodes, &say).await?, |report| {
                report.text()
            })
        }
        Some(Command::Cost) => {
            show(json, &cost::run(&plan_of(&arguments)?, &say).await?, |report| report.text())
        }
        Some(Command::Alone { gate: false }) => alone::run(&plan_of(&arguments)?, &say).await,
        Some(Command::Alone { gate: true }) => {
            alone::run(&plan_of(&arguments)?.through_the_gate(), &say).await
        }
    }
}

fn show<T: serde::Serialize>(json: bool, report: &T, text: impl FnOnce(&T) -> String) -> Result<()> {
    line(&if json { serde_json::to_string_pretty(report)? } else { text(report) })
}

fn age_plan_of(muster: PathBuf, smoke: bool, flags: &Age) -> AgePlan {
    let released = flags.released.as_ref().map(|folder| folder.join("muster"));
    let (devices, heartbeats, mut factors, segment_bytes) = match smoke {
        true => (200, 10_000, vec![1, 3], 128 << 10),
        false => (flags.devices, flags.heartbeats, flags.factors.clone(), flags.segment_mib << 20),
    };
    factors.sort_unstable();
    let expiry = match smoke {
        true => ExpiryPlan { devices: 100, max_age_days: 16, days: [30, 60], restarts: 1 },
        false => ExpiryPlan { devices: 1_000, max_age_days: 396, days: [730, 1_826], restarts: 7 },
    };
    AgePlan { muster, released, devices, heartbeats, factors, segment_bytes, expiry }
}

fn authorizer_plan_of(cluster: Plan, flags: &Authorizer) -> AuthorizerPlan {
    let mut plan = match cluster.smoke {
        true => AuthorizerPlan::smoke(cluster, flags.nginx.clone()),
        false => AuthorizerPlan::full(cluster, flags.nginx.clone()),
    };
    plan.rounds = flags.rounds.map_or(plan.rounds, usize::from);
    plan.large_fleet = flags.devices.unwrap_or(plan.large_fleet);
    plan.streams = flags.streams.map_or(plan.streams, usize::from);
    plan.agent = flags.agent.clone().unwrap_or(plan.agent);
    plan
}

fn botnet_plan_of(programs: Programs, smoke: bool, flags: &Botnet) -> BotnetPlan {
    let mut plan = if smoke {
        BotnetPlan::smoke(programs)
    } else if cfg!(debug_assertions) {
        BotnetPlan::reduced(programs)
    } else {
        BotnetPlan::full(programs)
    };
    plan.paying = flags.paying.map_or(plan.paying, usize::from);
    plan.carrier = flags.carrier.map_or(plan.carrier, usize::from);
    plan.zombies = flags.zombies.map_or(plan.zombies, usize::from);
    plan.rates.requests_per_second = flags.request_rate.unwrap_or(plan.rates.requests_per_second);
    plan.rates.connections_per_second = flags.connection_rate.unwrap_or(plan.rates.connections_per_second);
    plan
}

fn replay_plan_of(common: &Common, flags: &Replay) -> Result<ReplayPlan> {
    let (muster, nats_server) = programs(common)?;
    let mut plan = match common.smoke {
        true => ReplayPlan::smoke(muster, nats_server),
        false => ReplayPlan::full(muster, nats_server),
    };
    if !flags.devices.is_empty() {
        plan.devices.clone_from(&flags.devices);
    }
    plan.heartbeats = flags.heartbeats.unwrap_or(plan.heartbeats).max(1);
    plan.batch = flags.batch.unwrap_or(plan.batch);
    plan.rounds = flags.rounds.unwrap_or(plan.rounds).max(1);
    plan.messages = flags.messages.unwrap_or(plan.messages).max(1);
    Ok(plan)
}

fn programs(common: &Common) -> Result<(PathBuf, PathBuf)> {
    let beside = std::env::current_exe().context("finding this program")?.with_file_name("muster");
    let muster = std::path::absolute(common.muster.as_ref().unwrap_or(&beside))?;
    if !muster.is_file() {
        bail!("there is no {}; build it (`./ops/bench` does so) or name it with --muster", muster.display());
    }
    Ok((muster, find_nats_server(Path::new(""))?))
}

fn plan_of(arguments: &Arguments) -> Result<Plan> {
    let (muster, nats_server) = programs(&arguments.common)?;
    let mut plan = if arguments.common.smoke {
        Plan::smoke(muster, nats_server)
    } else {
        Plan::full(muster, nats_server)
    };
    plan.rounds = arguments.rounds.unwrap_or(plan.rounds).max(1);
    plan.kills = arguments.kills.unwrap_or(plan.kills);
    plan.terminals = arguments.terminals.unwrap_or(plan.terminals).max(2);
    plan.connections = arguments.connections.unwrap_or(plan.connections);
    plan.connected = arguments.connected.unwrap_or(plan.connected);
    plan.sessions_kept = arguments.sessions_kept;
    plan.baseline =
        arguments.baseline.as_ref().map(std::fs::canonicalize).transpose().context("--baseline")?;
    plan.only.clone_from(&arguments.only);
    check_connections(&mut plan)?;
    if !arguments.fleets.is_empty() {
        plan.fleets.clone_from(&arguments.fleets);
    }
    if !arguments.windows.is_empty() {
        plan.windows.clone_from(&arguments.windows);
    }
    Ok(plan)
}
