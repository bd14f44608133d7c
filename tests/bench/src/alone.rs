//! Benchmarks muster without the comparison systems, several times at each window size, for profiling and for
//! evaluating changes to the node. It reports CPU time per heartbeat, which is less sensitive to a busy machine than
//! throughput is.

use super::load::Pace;
use super::report::{Measurement, median};
use super::{Plan, activations, heartbeats, stage};
use anyhow::{Context as _, Result};
use std::collections::BTreeMap;
use std::fmt::Write as _;

/// Measures `plan.rounds` times at each window, then at half of the median rate at the window of the goals.
pub async fn run(plan: &Plan, say: &dyn Fn(&str)) -> Result<()> {
    let dir = super::own_folder()?;
    say(&format!("burning {} terminals and starting three nodes", plan.terminals));
    let mut stage = stage::Stage::set_up(plan, dir.path()).await?;
    say(&line("activations", &activations::activate(&mut stage).await?, applied(&stage).await?));
    let mut rates = Vec::new();
    for &window in &plan.windows {
        for _ in 0..plan.rounds {
            let (before, pace) = (applied(&stage).await?, Pace::Window(window, plan.measure_for));
            let measured = heartbeats::measure(&mut stage, plan, pace).await?;
            rates.extend((window == plan.goal_window()).then_some(measured.per_second));
            say(&line(&format!("window {window}"), &measured, applied(&stage).await? - before));
        }
    }
    let half = median(rates) / 2.0;
    let before = applied(&stage).await?;
    let measured = heartbeats::measure(&mut stage, plan, Pace::PerSecond(half, plan.measure_for)).await?;
    say(&line("half load", &measured, applied(&stage).await? - before));
    Ok(())
}

async fn applied(stage: &stage::Stage) -> Result<u64> {
    let statuses = stage.cluster.settle().await?;
    statuses.iter().map(|status| status.applied).max().context("a cluster without nodes")
}

fn line(what: &str, measured: &Measurement, entries: u64) -> String {
    let mut by_kind: BTreeMap<&str, f64> = BTreeMap::new();
    for (process, cores) in &measured.cpu_cores {
        let kind = process.trim_end_matches(|c: char| c.is_ascii_digit()).trim_end();
        *by_kind.entry(kind).or_default() += cores;
    }
    let Measurement { per_second, p50_ms, p99_ms, answered, failed, .. } = measured;
    let mut line = format!("{what}: {per_second:.0}/s, p50 {p50_ms:.1} ms, p99 {p99_ms:.1} ms");
    let _ = write!(line, ", {:.0} an entry", *answered as f64 / entries.max(1) as f64);
    line.extend(measured.log_bytes_each.map(|bytes| format!(", {bytes:.1} bytes each")));
    for (kind, cores) in by_kind {
        let _ = write!(line, ", {kind} {:.1} µs", cores * 1e6 / per_second);
    }
    if !failed.is_empty() {
        let _ = write!(line, ", failed: {failed:?}");
    }
    line
}
