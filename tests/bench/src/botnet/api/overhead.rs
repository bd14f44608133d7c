//! What the relay and the limits cost while nobody attacks, and the memory that invented paths take.

use super::{ApiPlan, Launcher};
use crate::authorizer::credentials::{Player, requests};
use crate::authorizer::http::{Pace, send};
use crate::authorizer::resources::{cpu_seconds, megabytes};
use crate::authorizer::throughput::{CONNECTIONS, start_always_200};
use crate::authorizer::{HIGH_LIMIT, cores};
use crate::report::median;
use anyhow::{Context as _, Result};
use bytes::Bytes;
use ops_demo::service::AuthorizerProcess;
use serde::Serialize;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;

const ORIGIN_BODY: &str = r#"{"id":4711,"status":"booked"}"#;
const LIMITS: &str = r#"
[limits.paths]
"/api/search" = { per_minute = 30, burst = 10 }
"/api/reports" = { per_minute = 6, burst = 3 }
"/login" = { per_minute = 10, burst = 5 }
[limits.channels]
paths = ["/live/{channel}/", "/catchup/*/{channel}/"]
per_device = 4
"#;
const UNLIMITED_URI: &str = "/vod/films/4711/1080p/segment-00042.ts";
/// Invented paths are generated in this many batches, which bounds the load generator's memory.
const BATCHES: usize = 50;

/// One side of a comparison, with a value for each round.
#[derive(Serialize)]
pub struct Series {
    pub per_second: Vec<f64>,
    /// The CPU time of the measured processes for one request.
    pub cpu_micros: Vec<f64>,
}

/// The median of the ratios of each round, because other load in a round affects both sides.
pub fn ratio(values: &[f64], reference: &[f64]) -> f64 {
    median(values.iter().zip(reference).map(|(value, reference)| value / reference).collect())
}

#[derive(Serialize)]
pub struct Proxies {
    pub nginx: Series,
    pub relay: Series,
    /// The capacity equals the number of connections, so as many requests are in flight as through nginx.
    pub relay_with_capacity: Series,
    /// The capacity is a quarter of the connections, so requests wait.
    pub relay_with_queue: Series,
    pub nginx_and_relay: Series,
}

#[derive(Serialize)]
pub struct Checks {
    pub with_limits: Series,
    pub without_limits: Series,
    pub baseline: Option<Series>,
}

#[derive(Serialize)]
pub struct InventedPaths {
    /// The authorizer's resident memory before the first path, after half of them, and after the last.
    pub megabytes: [f64; 3],
    /// Responses by status.
    pub under_prefix: BTreeMap<u16, usize>,
    pub as_channels: BTreeMap<u16, usize>,
}

struct Side {
    address: SocketAddr,
    pids: Vec<u32>,
    requests: Arc<[Bytes]>,
}

/// Returns one series for each side.
async fn interleave(plan: &ApiPlan, sides: &[Side]) -> Result<Vec<Series>> {
    let mut series = Vec::new();
    for side in sides {
        // This opens the upstream connections, and an authorizer verifies the signature of each token once.
        send(side.address, CONNECTIONS, &side.requests, Pace::Once).await.all_ok("the warm-up")?;
        series.push(Series { per_second: Vec::new(), cpu_micros: Vec::new() });
    }
    for round in 0..plan.rounds {
        // Rotate the order, so that a drift in the machine's speed favors no side.
        for index in (round..round + sides.len()).map(|turn| turn % sides.len()) {
            let Side { address, pids, requests } = &sides[index];
            let before = cpu_seconds(pids)?;
            let run =
                send(*address, CONNECTIONS, requests, Pace::For(plan.round_for)).await.all_ok("a round")?;
            series[index].cpu_micros.push((cpu_seconds(pids)? - before) * 1e6 / run.responses.len() as f64);
            series[index].per_second.push(run.per_second());
        }
    }
    Ok(series)
}

/// Short requests through each proxy to the same origin.
pub async fn proxies(plan: &ApiPlan, launcher: &Launcher<'_>, players: &[Player]) -> Result<Proxies> {
    let (origin, _origin_process) = start_always_200(launcher.dir, ORIGIN_BODY).await?;
    let site = |address| {
        Ok(format!(
            "upstream origin {{ server {origin}; keepalive {CONNECTIONS}; keepalive_requests 100000000; }}
server {{
listen {address} reuseport;
location / {{ proxy_pass http://origin; proxy_http_version 1.1; proxy_set_header Connection ''; }}
}}"
        ))
    };
    // The relay can use all cores too.
    let nginx = launcher.nginx.start_with(&launcher.dir.join("plain-nginx"), cores(), site).await?;
    let connections = CONNECTIONS as u32;
    let routes = [("/plain/", None), ("/capacity/", Some(connections)), ("/queue/", Some(connections / 4))];
    let settings = format!("{HIGH_LIMIT}\nlimits.streams.per_device = {CONNECTIONS}");
    let relay = launcher.relay("throughput", &settings, origin, &routes).await?;
    let relay_pid = vec![relay.authorizer.process()?.pid()];
    let side = |address, pids, path| Side { address, pids, requests: requests(players, path) };
    let sides = [
        side(nginx.address, nginx.pids(), "/plain/item"),
        side(relay.address, relay_pid.clone(), "/plain/item"),
        side(relay.address, relay_pid.clone(), "/capacity/item"),
        side(relay.address, relay_pid.clone(), "/queue/item"),
        side(relay.nginx.address, [relay.nginx.pids(), relay_pid].concat(), "/capacity/item"),
    ];
    let [nginx, relay, relay_with_capacity, relay_with_queue, nginx_and_relay] =
        interleave(plan, &sides).await?.try_into().ok().context("a series is missing")?;
    Ok(Proxies { nginx, relay, relay_with_capacity, relay_with_queue, nginx_and_relay })
}

/// Checks of a path that no limit matches, and then of invented paths that the limits match.
pub async fn limits(
    plan: &ApiPlan,
    launcher: &Launcher<'_>,
    players: &[Player],
) -> Result<(Checks, InventedPaths)> {
    let mut authorizers = vec![
        launcher.authorizer(launcher.muster, "limits", &format!("{HIGH_LIMIT}\n{LIMITS}")).await?,
        launcher.authorizer(launcher.muster, "no-limits", HIGH_LIMIT).await?,
    ];
    if let Some(baseline) = &plan.cluster.baseline {
        authorizers.push(launcher.authorizer(baseline, "baseline", HIGH_LIMIT).await?);
    }
    let requests: Arc<[Bytes]> = players.iter().map(|player| player.check(UNLIMITED_URI)).collect();
    let side = |authorizer: &AuthorizerProcess| {
        let pids = vec![authorizer.process()?.pid()];
        Ok(Side { address: authorizer.address(), pids, requests: requests.clone() })
    };
    let sides = authorizers.iter().map(side).collect::<Result<Vec<_>>>()?;
    let mut series = interleave(plan, &sides).await?.into_iter();
    let (with_limits, without_limits) = series.next().zip(series.next()).context("a series is missing")?;
    let checks = Checks { with_limits, without_limits, baseline: series.next() };
    Ok((checks, invent_paths(plan, &authorizers[0], players).await?))
}

async fn invent_paths(
    plan: &ApiPlan,
    authorizer: &AuthorizerProcess,
    players: &[Player],
) -> Result<InventedPaths> {
    let pid = authorizer.process()?.pid();
    let mut resident = vec![megabytes(pid, "VmRSS")?];
    let mut statuses = [BTreeMap::new(), BTreeMap::new()];
    let batch_size = plan.invented_paths / BATCHES;
    for batch in 0..BATCHES {
        let kind = batch % 2;
        let check = |number: usize| {
            let uri = match kind {
                0 => format!("/api/search/{number:032x}"),
                _ => format!("/live/{number:032x}/segment.ts"),
            };
            players[number % players.len()].check(&uri)
        };
        let checks = (batch * batch_size..(batch + 1) * batch_size).map(check).collect();
        for (status, count) in send(authorizer.address(), CONNECTIONS, &checks, Pace::Once).await.statuses() {
            *statuses[kind].entry(status).or_default() += count;
        }
        resident.push(megabytes(pid, "VmRSS")?);
    }
    let [under_prefix, as_channels] = statuses;
    let megabytes = [0, BATCHES / 2, BATCHES].map(|batches| resident[batches]);
    Ok(InventedPaths { megabytes, under_prefix, as_channels })
}
