//! Open-loop benchmark: each terminal sends one heartbeat per minute, even if replies are late. It measures the log
//! bytes and CPU time per heartbeat, and the resource use of an idle cluster.

use super::load::{Pace, Request, WORKERS, Worker, open, send};
use super::processes::{CpuMark, resident_bytes_of_nodes};
use super::report::Measurement;
use super::servers::connect_terminal;
use super::terminals::refusal;
use super::{Plan, log_bytes};
use crate::table::{Row, markdown};
use anyhow::{Context as _, Result, ensure};
use async_nats::ConnectOptions;
use events::ids::Sequence;
use events::vocabulary::heartbeat::HeartbeatBody;
use nodes_storage::LOG_FOLDER;
use ops_demo::cluster::{LocalCluster, LocalPlan, REGION, sources};
use ops_demo::wait;
use ops_present::output::thousands;
use protocol::envelope::heartbeat::HeartbeatHead;
use protocol::envelope::{HeartbeatStatus, RequestDigest};
use serde::Serialize;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tests_lab::generated::ActiveFleet;

const INTERVAL: Duration = Duration::from_mins(1);
/// Unmeasured heartbeats of each terminal. NATS picks one of three nodes for each, so after eight of them a node has
/// seen 96 % of the devices, and its caches are close to their steady state.
const WARM_UP_ROUNDS: usize = 8;
const WARM_UP_WINDOW: usize = 8192;
/// A minute after its start, a node replays the generated log once, to create the replay snapshots that it lacks.
const REPLAY_STARTS_AFTER: Duration = Duration::from_secs(62);
/// Nodes that use fewer cores than this have finished such background work.
const QUIET_CORES: f64 = 0.3;

#[derive(Clone, Debug, Serialize)]
pub struct FleetFigures {
    pub terminals: u32,
    pub heartbeats: Measurement,
    /// CPU time of the three nodes together for one heartbeat, idle work included.
    pub node_micros_each: f64,
    /// Cores that the three nodes use together while no terminal sends.
    pub idle_cores: f64,
    /// Resident memory of the largest node.
    pub node_memory_bytes: u64,
}

pub async fn measure(plan: &Plan, terminals: u32, dir: &Path, say: &dyn Fn(&str)) -> Result<FleetFigures> {
    let say = |step: &str| say(&format!("{} terminals: {step}", thousands(terminals)));
    say("generating their log and starting three nodes");
    let mut run = FleetRun::start(plan, terminals, dir).await?;
    let started = Instant::now();
    say("warming up");
    for _ in 0..if plan.smoke { 1 } else { WARM_UP_ROUNDS } {
        run.send_round(Pace::Window(WARM_UP_WINDOW, 10 * INTERVAL)).await?;
    }
    if !plan.smoke {
        tokio::time::sleep(REPLAY_STARTS_AFTER.saturating_sub(started.elapsed())).await;
        let is_quiet = async || Ok((node_cores(Duration::from_secs(3)).await < QUIET_CORES).then_some(()));
        wait::answer("the nodes finish their background work", 10 * INTERVAL, is_quiet).await?;
    }
    say("one heartbeat a minute");
    let lasts = if plan.smoke { Duration::from_secs(2) } else { INTERVAL / 2 };
    let rate = f64::from(terminals) / INTERVAL.as_secs_f64();
    let heartbeats = run.send_round(Pace::PerSecond(rate, lasts)).await?;
    ensure!(heartbeats.failed.is_empty(), "heartbeats failed: {:?}", heartbeats.failed);
    say("idle");
    Ok(FleetFigures {
        terminals,
        node_micros_each: heartbeats.micros_each(|process| process.starts_with("node ")),
        heartbeats,
        idle_cores: node_cores(if plan.smoke { lasts / 3 } else { lasts }).await,
        node_memory_bytes: resident_bytes_of_nodes(),
    })
}

/// The cores that all nodes use during the next `period`.
async fn node_cores(period: Duration) -> f64 {
    let mark = CpuMark::now();
    tokio::time::sleep(period).await;
    mark.cores_since().iter().filter(|(name, _)| name.starts_with("node ")).map(|(_, cores)| cores).sum()
}

/// A cluster with a generated fleet. Each worker is one NATS user, and sends for every [`WORKERS`]th terminal.
struct FleetRun {
    cluster: LocalCluster,
    fleet: ActiveFleet,
    terminals: usize,
    workers: Vec<Worker>,
    sequence: Sequence,
}

impl FleetRun {
    async fn start(plan: &Plan, terminals: u32, dir: &Path) -> Result<Self> {
        let users: Vec<_> =
            (0..WORKERS).map(user_name).map(|name| sources::crowd_user(&name, &name)).collect();
        let ids = users.iter().map(|user| format!("{REGION}.{}", user.name).parse());
        let fleet =
            ActiveFleet::new(terminals, INTERVAL.as_secs().try_into()?, ids.collect::<Result<_, _>>()?);
        let cluster = LocalCluster::start(LocalPlan {
            users: &users,
            gate: false,
            rules: plan.rules,
            fleet: Some(&fleet),
            sessions_kept: plan.sessions_kept,
            ..LocalPlan::new(&plan.muster, &plan.nats_server, dir, 3)
        });
        let cluster = cluster.await?;
        let url = cluster.nats.url();
        let connect = |worker: usize, _| {
            let (name, password) = (users[worker].name.clone(), users[worker].password.clone());
            connect_terminal(ConnectOptions::with_user_and_password(name, password), &url, None)
        };
        let workers = open(WORKERS, connect, |worker, _| format!("*.{}.>", user_name(worker))).await?;
        cluster.nodes.settle().await?;
        let (terminals, sequence) = (terminals as usize, ActiveFleet::LAST_SEQUENCE);
        Ok(FleetRun { cluster, fleet, terminals, workers, sequence })
    }

    /// Sends one heartbeat for each terminal, or for as many as `pace` has time for.
    async fn send_round(&mut self, pace: Pace) -> Result<Measurement> {
        self.sequence += 1;
        let seal_all =
            |worker| (worker..self.terminals).step_by(WORKERS).map(|unit| self.seal(unit)).collect();
        let lists: Vec<Arc<Vec<Request>>> = (0..WORKERS).map(seal_all).map(Arc::new).collect();
        let nodes = &self.cluster.nodes;
        let log = nodes.data_directory(nodes.ids().next().context("no nodes")?)?.join(LOG_FOLDER);
        nodes.settle().await?;
        let before = log_bytes::of(&log)?;
        let run = send(&mut self.workers, &lists, pace).await?;
        nodes.settle().await?;
        let grown = log_bytes::of(&log)?.saturating_sub(before);

        let mut measured = Measurement::of(run, |worker, number, answer| {
            let request = RequestDigest::of(&lists[worker][number].payload);
            let verdict = self.fleet.session_keys(number * WORKERS + worker).open_verdict(&request, answer);
            match verdict.map_err(|_| refusal(answer))?.status {
                // After a leader change, a node proposes its batch again, and finds the heartbeats committed.
                HeartbeatStatus::Committed | HeartbeatStatus::Retried => Ok(()),
                stale @ HeartbeatStatus::EpochStale => Err(stale.to_string()),
            }
        });
        ensure!(measured.answered > 0, "no heartbeat was answered: {:?}", measured.failed);
        measured.log_bytes_each = Some(grown as f64 / measured.answered as f64);
        Ok(measured)
    }

    fn seal(&self, unit: usize) -> Request {
        let (device, sequence, user) = (self.fleet.device(unit), self.sequence, user_name(unit % WORKERS));
        let head =
            HeartbeatHead { device, epoch: ActiveFleet::EPOCH, sequence, acked: sequence - 1, seen: 0 };
        let body =
            HeartbeatBody { number: sequence.0, firmware: ActiveFleet::FIRMWARE, ..Default::default() };
        // Each round uses different request numbers, so that a late reply is not mistaken for a new one.
        let number = sequence.0 as usize * self.terminals + unit / WORKERS;
        Request {
            over: 0,
            subject: format!("muster.v1.{REGION}.up.{user}.{device}.heartbeat").into(),
            reply: format!("_INBOX_{device}.{user}.{number}").into(),
            payload: self.fleet.session_keys(unit).seal_heartbeat(&head, &body).into(),
        }
    }
}

fn user_name(worker: usize) -> String {
    format!("b{worker}")
}

pub fn table(fleets: &[FleetFigures]) -> String {
    markdown(fleets.iter().map(|fleet| {
        Row::new("terminals that send once a minute", thousands(fleet.terminals))
            .number("heartbeats/s", 0, fleet.heartbeats.per_second)
            .number("log bytes each", 1, fleet.heartbeats.log_bytes_each)
            .number("µs of CPU each, all nodes", 1, fleet.node_micros_each)
            .number("p50 ms", 0, fleet.heartbeats.p50_ms)
            .number("p99 ms", 0, fleet.heartbeats.p99_ms)
            .number("cores when idle, all nodes", 3, fleet.idle_cores)
            .text("MB of memory, one node", fleet.node_memory_bytes / 1_000_000)
    }))
}
