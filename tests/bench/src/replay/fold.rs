//! Measures a full replay: read, checksum, decrypt and apply. It runs in a separate process, so that its memory use can
//! be measured.

use anyhow::{Context as _, Result, bail};
use ops_present::spent::{Spent, memory_bytes};
use ops_replay::{Moment, Replay, open_logs, read_keyring};
use serde::{Deserialize, Serialize};
use std::process::Command;
use tests_lab::generated::GeneratedLog;

/// The measurements of one replay.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct FoldFigures {
    pub heartbeats_per_second: f64,
    /// Heartbeats per second of CPU time, which other load on the machine does not affect.
    pub heartbeats_per_cpu_second: f64,
    /// Events before the first routine heartbeat: imports, activations and first messages.
    pub events_before: u64,
    /// The CPU time spent on those earlier events.
    pub seconds_before: f64,
    /// The growth of resident memory.
    pub memory_bytes_per_device: f64,
    pub hot_row_bytes: usize,
    pub digest: String,
}

pub(super) fn measure(log: &GeneratedLog, threads: usize) -> Result<FoldFigures> {
    let mut command = Command::new(std::env::current_exe().context("finding this program")?);
    command.arg("--fold").arg(serde_json::to_string(&(log, threads)).context("the replay task")?);
    let output = command.output().context("starting a fold")?;
    if !output.status.success() {
        bail!("the replay failed: {}", String::from_utf8_lossy(&output.stderr));
    }
    serde_json::from_slice(&output.stdout).context("parsing the replay's output")
}

/// The entry point of the projector's process. `task` is the argument that [`measure`] passes.
pub fn fold(task: &str) -> Result<FoldFigures> {
    let (GeneratedLog { data, keyring, beats_from, devices, .. }, threads): (GeneratedLog, usize) =
        serde_json::from_str(task).context("the replay task")?;
    let keyring = read_keyring(&keyring)?;
    let resident = resident()?;
    let mut logs = open_logs(&[data], &keyring)?;
    if threads > 1 {
        logs = logs.reading_ahead()?;
    }
    let mut fold = Replay::new(logs);
    let began = Spent::mark();
    fold.run_to(Moment::Index(beats_from - 1))?;
    let (events_before, seconds_before) = (fold.events(), began.since().cpu_seconds);
    let heartbeats_before = fold.state().counts().heartbeats;
    let began = Spent::mark();
    fold.run_to(Moment::END)?;
    let spent = began.since();
    let heartbeats = fold.state().counts().heartbeats - heartbeats_before;
    let memory = self::resident()?.saturating_sub(resident);
    Ok(FoldFigures {
        heartbeats_per_second: heartbeats as f64 / spent.seconds,
        heartbeats_per_cpu_second: heartbeats as f64 / spent.cpu_seconds,
        events_before,
        seconds_before,
        memory_bytes_per_device: memory as f64 / f64::from(devices),
        hot_row_bytes: projector::HOT_ROW_BYTES,
        digest: fold.projector().digest().to_string(),
    })
}

fn resident() -> Result<u64> {
    memory_bytes().context("the kernel does not report the memory of this process")
}
