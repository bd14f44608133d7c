//! Measures the local proxy and the stream relay beside nginx as a reverse proxy, in front of the same origin.
//!
//! ```text
//!   site.rs       a node, an agent, the origin, and the proxies
//!   transfer.rs   throughput, CPU per byte, and memory at a player's bit rate
//!   streams.rs    memory with many open streams
//! ```

mod report;
mod site;
mod streams;
mod transfer;

pub use report::PlaybackReport;
pub(super) use report::{PlaybackFigures, goals};

use super::AuthorizerPlan;
use super::nginx::NginxProgram;
use crate::machine::Machine;
use anyhow::{Context as _, Result};
use report::{LocalProxyFigures, RelayFigures};
use site::{ProxyKind, Site};
use std::path::Path;
use streams::Clients;

const RELAY_CONNECTIONS: usize = 16;

/// Measures only this part.
pub async fn run(plan: &AuthorizerPlan, say: &dyn Fn(&str)) -> Result<PlaybackReport> {
    let program =
        NginxProgram::find(&plan.nginx).context("nginx was not found; install it, or pass --nginx")?;
    let (machine, folder) = (Machine::this(), crate::own_folder()?);
    let playback = measure(plan, &program, folder.path(), say).await?;
    Ok(PlaybackReport { machine, nginx: program.version, goals: goals(Some(&playback)), playback })
}

/// Each memory measurement uses a new process, so that it does not include the peak of an earlier one.
pub(super) async fn measure(
    plan: &AuthorizerPlan,
    program: &NginxProgram,
    dir: &Path,
    say: &dyn Fn(&str),
) -> Result<PlaybackFigures> {
    say("starting a node, an agent and an origin");
    let mut site = Site::start(plan, program, dir).await?;
    let (mut local_proxy, mut relay) = (Vec::new(), Vec::new());

    say("the local proxy");
    let kinds = [ProxyKind::LocalProxy, ProxyKind::Nginx, ProxyKind::NginxLargeBuffer];
    for (proxy, rounds) in kinds.into_iter().zip(transfer::compare(plan, &mut site, &kinds, 1).await?) {
        let megabytes = transfer::megabytes_while_playing(&site.proxy(proxy).await?, plan.play_for).await?;
        local_proxy.push(LocalProxyFigures { proxy, rounds, megabytes });
    }

    say("the stream relay");
    let kinds = [ProxyKind::Relay, ProxyKind::Nginx, ProxyKind::NginxLargeBuffer];
    let rounds = transfer::compare(plan, &mut site, &kinds, RELAY_CONNECTIONS).await?;
    for (proxy, rounds) in kinds.into_iter().zip(rounds) {
        let reading_megabytes = streams::megabytes(plan, &site.proxy(proxy).await?, Clients::Reading).await?;
        let stalled_megabytes = streams::megabytes(plan, &site.proxy(proxy).await?, Clients::Stalled).await?;
        relay.push(RelayFigures { proxy, rounds, reading_megabytes, stalled_megabytes });
    }
    Ok(PlaybackFigures { agent: plan.agent.clone(), streams: plan.streams, local_proxy, relay })
}
