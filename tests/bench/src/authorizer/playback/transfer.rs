//! Downloads of media segments through a proxy.

use super::site::{Proxy, ProxyKind, SEGMENT_BYTES, SEGMENT_PATH, Site};
use crate::authorizer::AuthorizerPlan;
use crate::authorizer::http::{Pace, send};
use crate::authorizer::resources::{cpu_seconds, megabytes};
use anyhow::Result;
use serde::Serialize;
use std::time::Duration;

const PLAYER_BITS_PER_SECOND: u32 = 40_000_000;

#[derive(Clone, Serialize)]
pub struct Transfer {
    pub megabytes_per_second: f64,
    /// Of the proxy alone, in user and kernel mode.
    pub cpu_seconds_per_gigabyte: f64,
}

/// Downloads at full speed in interleaved rounds. Returns the rounds of each kind.
pub async fn compare(
    plan: &AuthorizerPlan,
    site: &mut Site<'_>,
    kinds: &[ProxyKind],
    connections: usize,
) -> Result<Vec<Vec<Transfer>>> {
    let (mut proxies, mut rounds) = (Vec::new(), vec![Vec::new(); kinds.len()]);
    for kind in kinds {
        let proxy = site.proxy(*kind).await?;
        // The first request opens a session, or verifies the token's signature.
        download(&proxy, 1, Pace::Once).await?;
        proxies.push(proxy);
    }
    for round in 0..plan.rounds {
        // Rotate the order, so that a drift in the machine's speed favors no proxy.
        for at in (0..kinds.len()).map(|at| (at + round) % kinds.len()) {
            rounds[at].push(download(&proxies[at], connections, Pace::For(plan.round_for)).await?);
        }
    }
    Ok(rounds)
}

/// The proxy's peak resident memory while one player downloads 40 Mbit/s.
pub async fn megabytes_while_playing(proxy: &Proxy, duration: Duration) -> Result<f64> {
    download(proxy, 1, Pace::PerSecond(PLAYER_BITS_PER_SECOND / 8 / SEGMENT_BYTES, duration)).await?;
    megabytes(proxy.pid, "VmHWM")
}

async fn download(proxy: &Proxy, connections: usize, pace: Pace) -> Result<Transfer> {
    let (requests, before) = ([proxy.request(SEGMENT_PATH)].into(), cpu_seconds(&[proxy.pid])?);
    let run = send(proxy.address, connections, &requests, pace).await.all_ok("segment downloads")?;
    let bytes = run.responses.len() as f64 * f64::from(SEGMENT_BYTES);
    Ok(Transfer {
        megabytes_per_second: bytes / 1e6 / run.seconds,
        cpu_seconds_per_gigabyte: (cpu_seconds(&[proxy.pid])? - before) * 1e9 / bytes,
    })
}
