//! Measures one number of connections: long after the last login, and then while all of them reconnect.

use crate::load::{Pace, Worker, close};
use crate::processes::{CpuMark, resident_megabytes};
use crate::servers::{connect_terminal, plain_server, tls};
use crate::stage::Stage;
use crate::{Plan, activations, check_connections, heartbeats, own_folder};
use anyhow::{Result, ensure};
use async_nats::{Client, ConnectOptions};
use events::spread::LOGINS_PER_SECOND;
use futures::stream::{self, StreamExt as _, TryStreamExt as _};
use ops_demo::wait;
use ops_present::output::shell_word;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

const INTERVAL_SECONDS: u32 = 60;
/// Go collects garbage at least every two minutes, and only then shrinks the stacks that a login has grown.
const SETTLES_FOR: Duration = Duration::from_mins(6);
const MEASURED_FOR: Duration = Duration::from_mins(4);
const SMOKE_FOR: Duration = Duration::from_millis(300);
const SAMPLES: u32 = 24;
const OPENING: usize = 32;
const LAUNCHER: &str = include_str!("../../../../ops/deploy/run-nats-server");
const NATS: &str = "nats-server";
const NODES: &str = "node ";

#[derive(Serialize, Deserialize)]
pub(super) struct Task {
    pub muster: PathBuf,
    pub nats_server: PathBuf,
    pub connections: u32,
    /// The connections neither log in, subscribe nor send, and there are no nodes.
    pub is_floor: bool,
    pub smoke: bool,
}

/// Memory is the highest resident size.
#[derive(Clone, Copy, Default, Serialize, Deserialize)]
pub struct Cost {
    pub nats_megabytes: f64,
    /// While all connections are replaced at the default login rate: the memory, and the CPU time.
    pub nats_peak_megabytes: f64,
    pub nats_login_seconds: f64,
    pub nats_cores: f64,
    pub node_megabytes: f64,
    pub node_cores: f64,
}

/// Runs a [`Task`], which is given as JSON.
pub async fn measure(task: &str) -> Result<Cost> {
    let (task, dir): (Task, _) = (serde_json::from_str(task)?, own_folder()?);
    let launcher = launcher(&task.nats_server, dir.path())?;
    let sized = if task.smoke { Plan::smoke } else { Plan::full };
    let heartbeat_millis = INTERVAL_SECONDS * 1_000;
    let mut plan = Plan { connected: task.connections, heartbeat_millis, ..sized(task.muster, launcher) };
    check_connections(&mut plan)?;
    ensure!(plan.connected == task.connections, "the limit of open files (`ulimit -Hn`) is too low");
    let plan = &plan.through_the_gate();
    let times = if plan.smoke { [SMOKE_FOR; 2] } else { [SETTLES_FOR, MEASURED_FOR] };
    if task.is_floor { idle(plan, dir.path(), times).await } else { fleet(plan, dir.path(), times).await }
}

/// A program that starts nats-server as its systemd unit does.
fn launcher(nats_server: &Path, dir: &Path) -> Result<PathBuf> {
    let path = std::path::absolute(dir.join("launcher"))?;
    let server = shell_word(nats_server);
    std::fs::write(&path, format!("#!/bin/sh\nunset GOGC GOMEMLIMIT\nset -- {server} \"$@\"\n{LAUNCHER}\n"))?;
    std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o700))?;
    Ok(path)
}

async fn fleet(plan: &Plan, dir: &Path, times: [Duration; 2]) -> Result<Cost> {
    let mut stage = Stage::set_up(plan, dir).await?;
    activations::activate(&mut stage).await?;
    let rate = f64::from(plan.terminals) / f64::from(if plan.smoke { 1 } else { INTERVAL_SECONDS });
    let pace = Pace::PerSecond(rate, times.iter().sum());
    let (load, cost) = heartbeats::measure_beside(&mut stage, plan, pace, steady_state(times)).await?;
    ensure!(load.answered > 0 && load.failed.is_empty(), "heartbeats failed: {:?}", load.failed);
    let clients = Vec::from_iter(stage.workers.iter().flat_map(|Worker { clients, .. }| clients));
    let cost = reconnect(&clients, cost).await?;
    close(&mut stage.workers).await?;
    Ok(cost)
}

async fn idle(plan: &Plan, dir: &Path, times: [Duration; 2]) -> Result<Cost> {
    let (settings, authority) = tls(plan, dir)?;
    let (url, _server) = plain_server(&plan.nats_server, dir, &settings)?;
    let opening = stream::iter(0..plan.connections).map(async |_| {
        let client = connect_terminal(ConnectOptions::new(), &url, authority.as_deref()).await?;
        client.flush().await?;
        anyhow::Ok(client)
    });
    let clients: Vec<_> = opening.buffered(OPENING).try_collect().await?;
    reconnect(&Vec::from_iter(&clients), steady_state(times).await).await
}

async fn steady_state([settles, measured]: [Duration; 2]) -> Cost {
    tokio::time::sleep(settles).await;
    let (mut cost, cpu) = (Cost::default(), CpuMark::now());
    for _ in 0..SAMPLES {
        tokio::time::sleep(measured / SAMPLES).await;
        let memory = resident_megabytes();
        cost.nats_megabytes = cost.nats_megabytes.max(sum(&memory, NATS));
        cost.node_megabytes = cost.node_megabytes.max(sum(&memory, NODES));
    }
    let cores = cpu.cores_since();
    Cost { nats_cores: sum(&cores, NATS), node_cores: sum(&cores, NODES), ..cost }
}

async fn reconnect(clients: &[&Client], mut cost: Cost) -> Result<Cost> {
    let connects = |client: &Client| client.statistics().connects.load(Ordering::Relaxed);
    let (began, cpu) = (Instant::now(), CpuMark::now());
    let mut tick = tokio::time::interval(Duration::from_millis(100));
    let mut before = Vec::new();
    for group in clients.chunks(LOGINS_PER_SECOND as usize / 10) {
        for client in group {
            before.push(connects(client));
            client.force_reconnect().await?;
        }
        tick.tick().await;
        cost.nats_peak_megabytes = cost.nats_peak_megabytes.max(sum(&resident_megabytes(), NATS));
    }
    let are_back = || Ok(clients.iter().zip(&before).all(|(client, before)| connects(client) > *before));
    wait::until("all have reconnected", Duration::from_mins(2), are_back).await?;
    let nats_login_seconds = sum(&cpu.cores_since(), NATS) * began.elapsed().as_secs_f64();
    Ok(Cost { nats_login_seconds, ..cost })
}

fn sum(by_process: &BTreeMap<String, f64>, program: &str) -> f64 {
    by_process.iter().filter(|(name, _)| name.starts_with(program)).fold(0.0, |sum, (_, value)| sum + value)
}
