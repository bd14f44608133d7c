//! The development cluster that runs until Ctrl-C, with a live view and commands to try.

use super::hints::{self, shown};
use super::ready::PATIENCE;
use super::site::ProtectedSite;
use super::stage::{Stage, set_up_with_sockets};
use super::{DevPlan, sample_data};
use anyhow::{Context as _, Result};
use control::top::InlineScreen;
use control::views::overview::OverviewReader;
use futures::future::OptionFuture;
use nodes_api::{Role, Status};
use std::io::IsTerminal as _;
use std::path::Path;
use std::time::{Duration, Instant};

/// The refresh interval. When output goes to a pipe, only every tenth reading is printed.
const REDRAW: Duration = Duration::from_secs(1);
const LINES_SKIPPED_IN_A_PIPE: u64 = 10;
/// Rate limits that a shell loop or load test will not reach, and a token lifetime long enough for exploring the demo.
const AUTHORIZER_SETTINGS: &str = "token_lifetime = \"1h\"
limits.requests = { per_second = 1_000_000, burst = 1_000_000 }
limits.sessions = { per_app = 64, idle_after = \"1s\" }
limits.failed_attempts = { per_minute = 1_000_000, burst = 1_000_000 }
limits.networks = { per_device = 32 }";

/// Starts everything and shows it until Ctrl-C. A `demo` also gets sample data and attacks.
pub async fn run(plan: &DevPlan, demo: bool, say: &dyn Fn(&str)) -> Result<()> {
    let (programs, dir) = plan.prepare()?;
    // One listener for the whole time, because an interrupt between two listeners would be lost.
    let interrupted = control::stop::asked().context("listening for Ctrl-C")?;
    tokio::pin!(interrupted);
    let mut stage = tokio::select! {
        stage = set_up_with_sockets(&programs, plan, &dir, true, say) => stage?,
        () = &mut interrupted => return Ok(()),
    };
    tokio::select! {
        legitimate = stage.wait_and_tell(PATIENCE, say) => legitimate?,
        () = &mut interrupted => return Ok(()),
    }
    let mut site = tokio::select! {
        site = ProtectedSite::start(&programs, &stage, AUTHORIZER_SETTINGS, say) => site?,
        () = &mut interrupted => return Ok(()),
    };
    let attacks = tokio::select! {
        attacks = OptionFuture::from(demo.then(|| sample_data::add(&stage, say))) => attacks.transpose()?,
        () = &mut interrupted => return Ok(()),
    };
    let cloned = attacks.as_ref().map(|attacks| attacks.copied);
    control::output::line(&hints::text(&programs, &stage, &site.demo.url(), cloned)?)?;
    tokio::select! {
        shown = show(&mut stage, &mut site) => shown?,
        () = &mut interrupted => {}
    }
    say("stopping");
    drop(attacks);
    site.authorizer.stop().await?;
    stop(stage, &dir, say).await
}

/// On a TTY, this runs until Ctrl-C, which then arrives as a key press instead of a signal. Without a TTY, or on one
/// that does not support drawing, it runs until a node or the authorizer exits.
async fn show(stage: &mut Stage, site: &mut ProtectedSite) -> Result<()> {
    if std::io::stdout().is_terminal() && std::io::stdin().is_terminal() {
        match InlineScreen::open() {
            Ok(below) => {
                let reader = OverviewReader::new(stage.cluster.api.clone());
                return below
                    .run(reader, || stage.cluster.still_running().and(site.authorizer.still_running()))
                    .await;
            }
            Err(error) => {
                control::output::line(&format!("{error:#}: printing the status as plain text instead"))?
            }
        }
    }
    let mut beats_before = None;
    for round in 0_u64.. {
        stage.cluster.still_running()?;
        site.authorizer.still_running()?;
        let statuses = stage.cluster.statuses().await;
        let beats = statuses.iter().map(|status| status.counts.heartbeats).max().unwrap_or(0);
        let rate = beats_before
            .map(|(before, at): (u64, Instant)| per_second(beats - before.min(beats), at.elapsed()));
        beats_before = Some((beats, Instant::now()));
        let text = view(&statuses, rate);
        if round % LINES_SKIPPED_IN_A_PIPE == 1 {
            control::output::line(&text.lines().collect::<Vec<_>>().join("; "))?;
        }
        tokio::time::sleep(REDRAW).await;
    }
    Ok(())
}

#[allow(clippy::cast_precision_loss, reason = "a rate for people")]
fn per_second(count: u64, time: Duration) -> f64 {
    count as f64 / time.as_secs_f64().max(0.001)
}

/// The state as text for a pipe.
fn view(statuses: &[Status], rate: Option<f64>) -> String {
    let nodes: Vec<_> = statuses
        .iter()
        .map(|status| {
            let role = if status.role == Role::Leader { "leader" } else { "follower" };
            format!("{} {role} at index {}", status.name, status.applied)
        })
        .collect();
    let Some(newest) = statuses.iter().max_by_key(|status| status.applied) else {
        return "nodes       no response\ndevices     ?\nheartbeats  ?\nflags       ?".to_owned();
    };
    let counts = &newest.counts;
    let devices: Vec<_> = counts.legitimacy.iter().map(|(state, count)| format!("{count} {state}")).collect();
    let flags: Vec<_> = counts.flags.iter().map(|(kind, count)| format!("{count} {kind}")).collect();
    format!(
        "nodes       {}\ndevices     {}\nheartbeats  {} committed, {:.0}/s\nflags       {}",
        nodes.join(", "),
        devices.join(", "),
        counts.heartbeats,
        rate.unwrap_or(0.0),
        if flags.is_empty() { "none".to_owned() } else { flags.join(", ") }
    )
}

/// Stops the terminals first, then the nodes. NATS stops when the stage is dropped.
async fn stop(mut stage: Stage, dir: &Path, say: &dyn Fn(&str)) -> Result<()> {
    for (_, agent) in &mut stage.agents {
        agent.stop().await?;
    }
    stage.crowd.stop().await?;
    let nodes: Vec<_> = stage.cluster.ids().collect();
    for node in nodes {
        stage.cluster.stop(node).await?;
    }
    say(&format!("stopped; logs and data are kept in {}", shown(dir)));
    Ok(())
}
