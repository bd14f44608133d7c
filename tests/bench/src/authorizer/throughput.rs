//! Requests per second through nginx: with the authorizer, and with an auth endpoint that always answers 200.

use super::AuthorizerPlan;
use super::credentials::{Player, requests};
use super::http::{Pace, send};
use super::nginx::{Nginx, NginxProgram, SERVICE_PATH};
use super::resources::cpu_seconds;
use crate::report::percentile;
use anyhow::{Context as _, Result};
use bytes::Bytes;
use ops_demo::children::{Child, spawn};
use ops_demo::{ports, wait};
use serde::Serialize;
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

pub const CONNECTIONS: usize = 64;
const READY_WITHIN: Duration = Duration::from_mins(1);

#[derive(Serialize)]
pub struct ThroughputRound {
    pub authorizer: Throughput,
    pub always_200: Throughput,
}

#[derive(Serialize)]
pub struct Throughput {
    pub per_second: f64,
    pub p99_ms: f64,
    /// CPU time for one request.
    pub endpoint_micros: f64,
    pub nginx_micros: f64,
    pub generator_micros: f64,
}

/// An auth endpoint and the nginx that asks it.
pub type Site<'a> = (&'a Child, &'a Nginx);

/// Starts a process that answers every request with 200 and `body`.
pub async fn start_always_200(dir: &Path, body: &str) -> Result<(SocketAddr, Child)> {
    let address = *ports::free(1)?.first().context("no free port")?;
    let mut command = Command::new(std::env::current_exe().context("finding this program")?);
    command.args(["--always-allow", &address.to_string(), "--response-body", body]);
    let mut endpoint = spawn("the baseline endpoint", command, &dir.join("always-200.log"))?;
    let listens = || endpoint.still_running().map(|()| TcpStream::connect(address).is_ok());
    wait::until("the baseline endpoint listens", READY_WITHIN, listens).await?;
    Ok((address, endpoint))
}

pub async fn measure(
    plan: &AuthorizerPlan,
    program: &NginxProgram,
    dir: &Path,
    authorizer: Site<'_>,
    players: &[Player],
) -> Result<Vec<ThroughputRound>> {
    let (address, endpoint) = start_always_200(dir, "").await?;
    let always_200 = (&endpoint, &program.start(&dir.join("nginx-always-200"), address).await?);

    let (requests, mut rounds) = (requests(players, SERVICE_PATH), Vec::new());
    // This opens nginx's upstream connections, and the authorizer verifies the signature of each token once.
    for site in [authorizer, always_200] {
        one_run(site, &requests, Pace::Once).await?;
    }
    for number in 0..plan.rounds {
        let run = async |site| one_run(site, &requests, Pace::For(plan.round_for)).await;
        // Alternate which side goes first, so that a drift in the machine's speed favors neither.
        rounds.push(match number % 2 {
            0 => ThroughputRound { authorizer: run(authorizer).await?, always_200: run(always_200).await? },
            _ => ThroughputRound { always_200: run(always_200).await?, authorizer: run(authorizer).await? },
        });
    }
    Ok(rounds)
}

async fn one_run((endpoint, nginx): Site<'_>, requests: &Arc<[Bytes]>, pace: Pace) -> Result<Throughput> {
    let cpu = || {
        anyhow::Ok([
            cpu_seconds(&[endpoint.pid()])?,
            cpu_seconds(&nginx.pids())?,
            cpu_seconds(&[std::process::id()])?,
        ])
    };
    let before = cpu()?;
    let run = send(nginx.address, CONNECTIONS, requests, pace).await.all_ok("requests through nginx")?;
    let after = cpu()?;
    let [endpoint_micros, nginx_micros, generator_micros] =
        std::array::from_fn(|at| (after[at] - before[at]) * 1e6 / run.responses.len() as f64);
    let mut latencies: Vec<_> = run.responses.iter().map(|response| response.latency).collect();
    latencies.sort_unstable();
    let p99_ms = percentile(&latencies, 0.99).as_secs_f64() * 1e3;
    Ok(Throughput { per_second: run.per_second(), p99_ms, endpoint_micros, nginx_micros, generator_micros })
}
