//! Measures heartbeat throughput and latency: three nodes commit and apply each heartbeat, and reply with an encrypted
//! verdict. Heartbeats are encrypted before the measurement, and verdicts are decrypted after it.

use super::load::{Pace, Request, send};
use super::report::Measurement;
use super::stage::Stage;
use super::terminals::Terminal;
use super::{Plan, log_bytes};
use anyhow::{Context as _, Result};
use std::sync::Arc;
use std::time::Duration;

/// The pause between measurements, so that every device may send a burst again.
const REST: Duration = Duration::from_secs(2);

pub async fn measure(stage: &mut Stage, plan: &Plan, pace: Pace) -> Result<Measurement> {
    Ok(measure_beside(stage, plan, pace, async {}).await?.0)
}

/// As [`measure`]; `beside` starts together with the first heartbeat.
pub async fn measure_beside<T>(
    stage: &mut Stage,
    plan: &Plan,
    pace: Pace,
    beside: impl Future<Output = T>,
) -> Result<(Measurement, T)> {
    let requests_max = pace.requests_max().unwrap_or(plan.requests_max / 2);
    let lists: Vec<_> = stage
        .terminals
        .iter()
        .map(|terminals| seal(terminals, requests_max.div_ceil(stage.terminals.len())))
        .collect();
    if !plan.smoke {
        tokio::time::sleep(REST).await;
    }
    let folder = stage.log_folder()?;
    stage.cluster.settle().await?;
    let before = log_bytes::of(&folder)?;

    let (run, other) = tokio::join!(send(&mut stage.workers, &lists, pace), beside);
    let run = run?;
    for (own, result) in stage.terminals.iter_mut().zip(&run.results) {
        count_sent(own, result.count);
    }

    stage.cluster.settle().await?;
    let grown = log_bytes::of(&folder)?.saturating_sub(before);

    let terminals = &stage.terminals;
    let mut measured = Measurement::of(run, |worker, number, answer| {
        let own = &terminals[worker];
        own[number % own.len()].check_verdict(&lists[worker][number].payload, answer)
    });
    measured.log_bytes_each = Some(grown as f64 / measured.answered.max(1) as f64);

    Ok((measured, other))
}

/// Encrypts heartbeats round-robin: one for each terminal, then the next for each.
pub fn seal(terminals: &[Terminal], count: usize) -> Arc<Vec<Request>> {
    let seal = |number: usize| {
        let at = number % terminals.len();
        let ahead = u32::try_from(number / terminals.len()).ok()? + 1;
        terminals[at].heartbeat(ahead, number)
    };
    Arc::new((0..count).filter_map(seal).collect())
}

/// Records that the first `count` heartbeats were sent.
pub fn count_sent(terminals: &mut [Terminal], count: usize) {
    let all = terminals.len();
    for (at, terminal) in terminals.iter_mut().enumerate() {
        let own = count / all + usize::from(at < count % all);
        terminal.scripted.count_sent(u32::try_from(own).unwrap_or(u32::MAX));
    }
}

/// Checks the verdict on request `number`, for callers that send by themselves.
pub fn check(terminals: &[Terminal], requests: &[Request], number: usize, answer: &[u8]) -> Result<bool> {
    let request = requests.get(number).context("an answer to a request that was never sent")?;
    Ok(terminals[number % terminals.len()].check_verdict(&request.payload, answer).is_ok())
}
