//! Measures one phase. Paying terminals play, reboot and activate in all of them.

use super::BotnetPlan;
use super::crowd::{Crowd, Group};
use super::network::Network;
use crate::processes::CpuMark;
use crate::report::{millis, percentile};
use anyhow::Result;
use serde::Serialize;
use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

const TICK: Duration = Duration::from_millis(100);
const TICKS_PER_CHURN: u32 = 5;
const TICKS_PER_CENSUS: u32 = 30;

/// The counts are about paying terminals, unless their name says otherwise.
#[derive(Default, Serialize)]
pub struct Phase {
    pub seconds: f64,
    pub requests: usize,
    /// Failed segment requests and session renewals, by cause.
    pub failures: BTreeMap<String, u64>,
    pub p50_ms: f64,
    pub p99_ms: f64,
    /// Logins from the terminals' own addresses, and how many of them succeeded at the first attempt.
    pub logins: u64,
    pub logins_at_first_attempt: u64,
    pub connections_lost: u64,
    pub carrier: Option<Reconnect>,
    pub connections: Connections,
    pub zombie_requests: u64,
    pub zombie_connections: u64,
    pub zombie_logins: u64,
    pub cpu_cores: BTreeMap<String, f64>,
}

/// The return of the carrier's terminals.
#[derive(Clone, Copy, Default, Serialize)]
pub struct Reconnect {
    pub connected: usize,
    pub half_seconds: Option<f64>,
    /// `None` if some were still not connected at the time limit.
    pub all_seconds: Option<f64>,
}

/// The nats-server's established connections, each figure at its peak.
#[derive(Default, Serialize)]
pub struct Connections {
    pub total: usize,
    pub of_zombies: usize,
    pub of_one_terminal: usize,
}

impl Connections {
    fn sample(&mut self, network: &Network, crowd: &Crowd<'_>) -> Result<()> {
        let counts = network.nats_connections()?;
        let of = |group| crowd.group(group).filter_map(|terminal| counts.get(&terminal.address).copied());
        self.total = self.total.max(counts.values().sum());
        self.of_zombies = self.of_zombies.max(of(Group::Zombie).sum());
        self.of_one_terminal =
            of(Group::Zombie).chain(of(Group::Home)).fold(self.of_one_terminal, usize::max);
        Ok(())
    }
}

/// The phase lasts for `at_least`. If the carrier drops its connections, after `carrier_drops`, the phase also lasts until
/// its terminals are back or their time is up.
pub async fn measure(
    plan: &BotnetPlan,
    network: &Network,
    crowd: &mut Crowd<'_>,
    at_least: Duration,
    carrier_drops: Option<Duration>,
) -> Result<Phase> {
    let began = Instant::now();
    let cpu = CpuMark::now();
    let mut connections = Connections::default();
    let mut carrier = carrier_drops.map(|_| Reconnect::default());
    let mut dropped_at = None;
    let mut awaits_carrier = carrier.is_some();
    for tick in 0_u32.. {
        crowd.still_running()?;
        if tick.is_multiple_of(TICKS_PER_CHURN) {
            crowd.churn()?;
        }
        if tick.is_multiple_of(TICKS_PER_CENSUS) {
            connections.sample(network, crowd)?;
        }
        if let Some(carrier) = &mut carrier
            && awaits_carrier
            && Some(began.elapsed()) >= carrier_drops
        {
            let elapsed = dropped_at.get_or_insert_with(|| drop_carrier(crowd)).elapsed();
            carrier.connected = crowd
                .group(Group::Carrier)
                .filter(|terminal| terminal.is_connected.load(Ordering::Relaxed))
                .count();
            if 2 * carrier.connected >= plan.carrier {
                carrier.half_seconds.get_or_insert(elapsed.as_secs_f64());
            }
            carrier.all_seconds = (carrier.connected == plan.carrier).then_some(elapsed.as_secs_f64());
            awaits_carrier = carrier.all_seconds.is_none() && elapsed < plan.reconnect_within;
        }
        if !awaits_carrier && began.elapsed() >= at_least {
            break;
        }
        tokio::time::sleep(TICK).await;
    }
    let mut tally = std::mem::take(&mut *crowd.shared.tally.lock());
    tally.latencies.sort_unstable();
    Ok(Phase {
        seconds: began.elapsed().as_secs_f64(),
        requests: tally.latencies.len(),
        failures: tally.failures,
        p50_ms: millis(percentile(&tally.latencies, 0.5)),
        p99_ms: millis(percentile(&tally.latencies, 0.99)),
        logins: tally.first_attempts,
        logins_at_first_attempt: tally.first_attempts_admitted,
        connections_lost: tally.connections_lost,
        carrier,
        connections,
        zombie_requests: tally.zombie_requests,
        zombie_connections: tally.zombie_connections,
        zombie_logins: tally.zombie_logins,
        cpu_cores: cpu.cores_since(),
    })
}

fn drop_carrier(crowd: &Crowd<'_>) -> Instant {
    for terminal in crowd.group(Group::Carrier) {
        terminal.is_connected.store(false, Ordering::Relaxed);
        terminal.reconnect.notify_one();
    }
    Instant::now()
}
