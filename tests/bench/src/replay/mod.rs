//! Measures log replay, and compares it with a JetStream consumer.
//!
//! ```text
//!   `muster-lab make-log` ─▶ files ─┬─▶ plain.rs      read only
//!                               ├─▶ reader.rs     read, checksum, decrypt, as `log verify` must
//!                               ├─▶ fold.rs       full replay in a separate process, on one core and on all
//!                               └─▶ consumer.rs   the same heartbeats in JetStream, applied by a consumer
//!   report.rs   JSON or table output, with the goals evaluated
//! ```
//!
//! Files are in the page cache before the measurement. Only heartbeats are counted: earlier entries (provisioning,
//! imports and activations) are applied before the measurement, and their time is reported separately.

mod consumer;
pub mod fold;
mod plain;
mod reader;
mod report;

pub use report::ReplayReport;

use anyhow::{Context as _, Result};
use ops_replay::read_keyring;
use report::SizeFigures;
use std::path::{Path, PathBuf};
use tests_lab::generated::cluster::make_log;

/// The size of the measurement.
#[derive(Clone, Debug)]
pub struct ReplayPlan {
    pub muster: PathBuf,
    pub nats_server: PathBuf,
    /// Numbers of devices, each with its own log.
    pub devices: Vec<u32>,
    pub heartbeats: u64,
    /// Heartbeats per log entry.
    pub batch: u32,
    pub rounds: usize,
    /// The number of heartbeats in the JetStream stream.
    pub messages: usize,
    pub smoke: bool,
}

impl ReplayPlan {
    #[must_use]
    pub fn full(muster: PathBuf, nats_server: PathBuf) -> Self {
        ReplayPlan {
            muster,
            nats_server,
            devices: vec![10_000, 100_000, 1_000_000],
            heartbeats: 20_000_000,
            batch: 256,
            rounds: 3,
            messages: 1_000_000,
            smoke: false,
        }
    }

    #[must_use]
    pub fn smoke(muster: PathBuf, nats_server: PathBuf) -> Self {
        ReplayPlan {
            devices: vec![50, 500],
            heartbeats: 20_000,
            rounds: 1,
            messages: 2_000,
            smoke: true,
            ..ReplayPlan::full(muster, nats_server)
        }
    }
}

/// Heartbeats that one core applies per second of CPU time, with 100,000 devices.
pub(super) fn fold_rate(plan: &super::Plan, dir: &Path) -> Result<f64> {
    let (devices, heartbeats) = if plan.smoke { (50, 2_000) } else { (100_000, 10_000_000) };
    let flags = format!("--devices {devices} --heartbeats {heartbeats} --batch 256");
    let log = make_log(&dir.join("data"), &flags)?;
    let rates = (0..plan.rounds).map(|_| Ok(fold::measure(&log, 1)?.heartbeats_per_cpu_second));
    Ok(super::report::median(rates.collect::<Result<_>>()?))
}

/// Measures everything. `say` reports the progress.
pub async fn run(plan: &ReplayPlan, say: &dyn Fn(&str)) -> Result<ReplayReport> {
    let dir = super::own_folder()?;
    let mut report = ReplayReport::begin(plan);
    for &devices in &plan.devices {
        say(&format!("making a log of {devices} devices and {} heartbeats", plan.heartbeats));
        let folder = dir.path().join(devices.to_string());
        std::fs::create_dir_all(&folder).context("a folder for the log")?;
        let flags = format!("--devices {devices} --heartbeats {} --batch {}", plan.heartbeats, plan.batch);
        let log = make_log(&folder.join("data"), &flags)?;
        let mut figures = SizeFigures::of(devices, log.seconds);
        for round in 1..=plan.rounds {
            say(&format!("{devices} devices, round {round} of {}", plan.rounds));
            figures.plain.push(plain::measure(&log)?);
            let keyring = read_keyring(&log.keyring)?;
            figures.reader.push(reader::measure(&log, &keyring)?);
            figures.one_core.push(fold::measure(&log, 1)?);
            figures.all_cores.push(fold::measure(&log, report.cores())?);
        }
        say(&format!("{devices} devices: {} heartbeats in a JetStream, and a consumer", plan.messages));
        figures.consumer = Some(consumer::measure(plan, &log, &folder.join("jetstream")).await?);
        std::fs::remove_dir_all(&folder).context("removing the log")?;
        report.sizes.push(figures);
    }
    report.conclude();
    Ok(report)
}
