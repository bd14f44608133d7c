//! The development cluster that runs until Ctrl-C, with a live view and commands to try.

use super::hints::{self, shown};
use super::protection::{Protection, authorizer_settings, changed_settings};
use super::ready::PATIENCE;
use super::site::ProtectedSite;
use super::stage::{Purpose, Stage, set_up_for};
use super::{DevPlan, attacks, sample_data, story};
use crate::programs::Programs;
use crate::service::AuthorizerProcess;
use anyhow::{Context as _, Result};
use nodes_api::{Role, Status};
use ops_present::top::{self, Page, Story};
use ops_present::views::overview::OverviewReader;
use parking_lot::Mutex;
use std::io::IsTerminal as _;
use std::path::Path;
use std::time::{Duration, Instant};

/// The refresh interval. When output goes to a pipe, only every tenth reading is printed.
const REDRAW: Duration = Duration::from_secs(1);
const LINES_SKIPPED_IN_A_PIPE: u64 = 10;
/// Rate limits that a shell loop or load test will not reach, and a token lifetime long enough for exploring.
const AUTHORIZER_SETTINGS: &str = "token_lifetime = \"1h\"
limits.requests = { per_second = 1_000_000, burst = 1_000_000 }
limits.sessions = { per_app = 64, idle_after = \"1s\" }
limits.failed_attempts = { per_minute = 1_000_000, burst = 1_000_000 }
limits.networks = { per_device = 32 }";

/// Starts everything and shows it until Ctrl-C. A `demo` also gets sample data and attacks.
pub async fn run(plan: &DevPlan, demo: bool, say: &dyn Fn(&str)) -> Result<()> {
    let (programs, dir) = plan.prepare()?;
    // One listener for the whole time, because an interrupt between two listeners would be lost.
    let interrupted = ops_present::stop::asked().context("listening for Ctrl-C")?;
    tokio::pin!(interrupted);
    let purpose = if demo { Purpose::Attacks } else { Purpose::Exploring };
    let mut stage = tokio::select! {
        stage = set_up_for(purpose, &programs, plan, &dir, say) => stage?,
        () = &mut interrupted => return Ok(()),
    };
    tokio::select! {
        legitimate = stage.wait_and_tell(PATIENCE, say) => legitimate?,
        () = &mut interrupted => return Ok(()),
    }
    let settings = if demo { authorizer_settings() } else { AUTHORIZER_SETTINGS.to_owned() };
    let mut site = tokio::select! {
        site = ProtectedSite::start(&programs, &stage, &settings, say) => site?,
        () = &mut interrupted => return Ok(()),
    };
    hints::write_variables(&programs, &stage, &site.demo.url())?;
    let shown = async {
        if demo {
            return show_demo(&programs, &mut stage, &mut site, say).await;
        }
        sample_data::define_plans(&stage.cluster.api, &[sample_data::BASIC_PLAN]).await?;
        ops_present::output::line(&hints::text(&programs, &stage, &site.demo.url(), None)?)?;
        show(&mut stage, &mut site.authorizer, &[Page::Commands, Page::Overview]).await
    };
    tokio::select! {
        shown = shown => shown?,
        () = &mut interrupted => {}
    }
    say("stopping the cluster");
    site.authorizer.stop().await?;
    stop(stage, &dir, say).await
}

/// Plays the story, and keeps showing the cluster afterwards. A pipe gets the story as lines, without pauses.
async fn show_demo(
    programs: &Programs,
    stage: &mut Stage,
    site: &mut ProtectedSite,
    say: &dyn Fn(&str),
) -> Result<()> {
    say("adding labels, orders, plans, customers and a rollout");
    let devices = Vec::from_iter(stage.devices());
    sample_data::add(&stage.cluster.api, &devices, &stage.codes, stage.burned.lot).await?;
    let pause = if is_interactive() { story::PAUSE } else { Duration::ZERO };
    let protection = Protection::start(stage, &site.demo, pause).await?;
    let on_cluster = attacks::prepare(stage, story::ATTACK_TIME, &|_| {}).await?;
    changed_settings().iter().for_each(|line| say(line));
    let cloned = stage.devices().nth(stage.roles.copied);
    ops_present::output::line(&hints::text(programs, stage, &site.demo.url(), cloned)?)?;

    let started = Instant::now();
    let events = Mutex::new(Vec::new());
    let record = |text: &str| events.lock().push((started.elapsed(), text.to_owned()));
    let notes: Vec<_> = changed_settings().into_iter().chain([hints::console(programs, stage)]).collect();
    let page = || Story { groups: protection.groups(), events: events.lock().clone(), notes: notes.clone() };
    let pages = [Page::Story(&page), Page::Commands, Page::Overview];
    let told = async {
        let narrate: &dyn Fn(&str) = if is_interactive() { &record } else { say };
        let _attackers = story::tell(&protection, on_cluster, pause, narrate).await?;
        std::future::pending().await
    };
    tokio::select! {
        shown = show(stage, &mut site.authorizer, &pages) => shown,
        failed = told => failed,
    }
}

fn is_interactive() -> bool {
    let can_draw = std::env::var_os("TERM").is_none_or(|name| name != "dumb");
    can_draw && std::io::stdout().is_terminal() && std::io::stdin().is_terminal()
}

/// Runs until a node or the authorizer exits. On a TTY, it also ends at `q` or Ctrl-C, which then arrives as a key press
/// instead of a signal.
async fn show(stage: &mut Stage, authorizer: &mut AuthorizerProcess, pages: &[Page<'_>]) -> Result<()> {
    if is_interactive() {
        let reader = OverviewReader::new(stage.cluster.api.clone());
        return top::show(reader, pages, || stage.cluster.still_running().and(authorizer.still_running()))
            .await;
    }
    let mut beats_before = None;
    for round in 0_u64.. {
        stage.cluster.still_running()?;
        authorizer.still_running()?;
        let statuses = stage.cluster.statuses().await;
        let beats = statuses.iter().map(|status| status.counts.heartbeats).max().unwrap_or(0);
        let rate = beats_before
            .map(|(before, at): (u64, Instant)| per_second(beats - before.min(beats), at.elapsed()));
        beats_before = Some((beats, Instant::now()));
        let text = view(&statuses, rate);
        if round % LINES_SKIPPED_IN_A_PIPE == 1 {
            ops_present::output::line(&text.lines().collect::<Vec<_>>().join("; "))?;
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
    let flags: Vec<_> = counts.flags_by_rule.iter().map(|(rule, count)| format!("{count} {rule}")).collect();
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
