//! Generates a log for measurements, as the nodes of a cluster would have written it, with the nodes' own writer.
//!
//! ```text
//!   seed ─▶ factory.rs ── lots, stations, devices, codes ─┐
//!      └──▶ fleet.rs ──── beats, reboots, outages ────────┴─▶ author.rs ─▶ nodes::storage ─▶ segments
//!                                                      unfinished.rs: the folder appears only when it is complete
//! ```
//!
//! The seed determines everything that the fold reads, so the same plan has the same state digest everywhere. Keys
//! and salts are new each time. Nothing is signed or sealed for devices: public keys and wrapped secrets are random
//! bytes, which the fold stores without reading them.

pub(crate) mod factory;
mod fleet;
mod pending_folder;
mod writer;

use crate::chance::Chance;
use anyhow::{Context as _, Result};
use events::ids::{ClusterId, LogIndex};
use events::keyring::Keyring;
use events::limits::BATCH_HEARTBEATS_MAX;
use events::time::Timestamp;
use fleet::Fleet;
use nodes::entropy::{EntropyRng, OsEntropy};
use pending_folder::PendingFolder;
use serde::Serialize;
use std::path::{Path, PathBuf};
use writer::LogWriter;

/// 2026-01-01T00:00:00Z: the default beginning of a log.
pub const BEGIN: Timestamp = Timestamp::from_millis(1_767_225_600_000);

/// About 14 GB of log.
const DEVICES_MAX: u32 = 10_000_000;
/// About 2 TB of log.
const HEARTBEATS_MAX: u64 = 100_000_000_000;

/// What to make.
#[derive(Clone, Copy, Debug)]
pub struct LogPlan {
    pub devices: u32,
    /// Routine heartbeats, without other events.
    pub heartbeats: u64,
    /// Routine heartbeats of one entry.
    pub batch: u32,
    /// The interval at which each device sends a heartbeat.
    pub interval_seconds: u32,
    /// One heartbeat in this many is an incident: lost, late, repeated, after a reboot or an outage.
    pub incidents: u32,
    /// Devices that a copy speaks for at the end, which raises a flag for each.
    pub copied: u32,
    /// Log time of its first entry.
    pub begin: Timestamp,
    pub seed: u64,
}

/// What was made.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct GeneratedLog {
    /// The data folder, for `--data`.
    pub data: PathBuf,
    pub keyring: PathBuf,
    pub devices: u32,
    pub heartbeats: u64,
    /// Heartbeats not included.
    pub events: u64,
    pub entries: u64,
    /// The entry with the first routine heartbeats.
    pub beats_from: LogIndex,
    pub last: LogIndex,
    /// Of log time.
    pub until: Timestamp,
    pub bytes: u64,
    pub seconds: f64,
}

/// How much of the plan is written.
#[derive(Clone, Copy, Debug)]
pub struct LogProgress {
    pub heartbeats: u64,
    pub devices: u32,
}

/// Why a plan is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PlanError {
    #[error("a log needs at least one device; give --devices 1 or more")]
    NoDevices,
    #[error("a log has at most {DEVICES_MAX} devices, not {0}; give fewer --devices")]
    Devices(u32),
    #[error("a log has at most {HEARTBEATS_MAX} heartbeats, not {0}; give fewer --heartbeats")]
    Heartbeats(u64),
    #[error("an entry holds 1 to {BATCH_HEARTBEATS_MAX} heartbeats, not {0}; give --batch within that")]
    Batch(u32),
    #[error("one heartbeat in 2 or more is an incident, not in {0}; give --incidents 2 or more")]
    Incidents(u32),
    #[error("the heartbeat interval is 1 to 86400 seconds, not {0}; give --interval within that")]
    Interval(u32),
}

impl LogPlan {
    pub fn check(&self) -> Result<(), PlanError> {
        match self {
            LogPlan { devices: 0, .. } => Err(PlanError::NoDevices),
            LogPlan { devices, .. } if *devices > DEVICES_MAX => Err(PlanError::Devices(*devices)),
            LogPlan { heartbeats, .. } if *heartbeats > HEARTBEATS_MAX => {
                Err(PlanError::Heartbeats(*heartbeats))
            }
            LogPlan { batch, .. } if !(1..=BATCH_HEARTBEATS_MAX as u32).contains(batch) => {
                Err(PlanError::Batch(*batch))
            }
            LogPlan { incidents: incidents @ (0 | 1), .. } => Err(PlanError::Incidents(*incidents)),
            LogPlan { interval_seconds, .. } if !(1..=86_400).contains(interval_seconds) => {
                Err(PlanError::Interval(*interval_seconds))
            }
            _ => Ok(()),
        }
    }
}

/// Writes the log into the new folder `data` and its keyring into the new file `keyring`. `go_on` gets the progress
/// and may stop it with an error. After any error neither of them exists.
pub fn make(
    plan: &LogPlan,
    data: &Path,
    keyring_path: &Path,
    mut go_on: impl FnMut(LogProgress) -> Result<()>,
) -> Result<GeneratedLog> {
    plan.check()?;
    let started = std::time::Instant::now();
    let folder = PendingFolder::beside(data, keyring_path)?;
    let mut chance = Chance::new(plan.seed);
    let mut cluster = [0; ClusterId::BYTES];
    chance.fill(&mut cluster);
    let keyring = Keyring::generate(&mut EntropyRng(&OsEntropy), ClusterId::from_bytes(cluster));
    folder.write_keyring(&keyring)?;

    let mut writer = LogWriter::begin(&folder.data(), &keyring, plan.begin.as_millis())?;
    factory::found(&mut writer, plan, &mut || go_on(LogProgress { heartbeats: 0, devices: 0 }))?;
    factory::import(&mut writer, plan, &mut |devices| go_on(LogProgress { heartbeats: 0, devices }))?;
    let mut fleet = Fleet::new(plan, chance);
    fleet.activate(&mut writer, &mut |devices| go_on(LogProgress { heartbeats: 0, devices }))?;
    let beats_from = writer.next_index();
    fleet.beat(&mut writer, &mut |heartbeats| go_on(LogProgress { heartbeats, devices: plan.devices }))?;
    fleet.copy(&mut writer, &mut || {
        go_on(LogProgress { heartbeats: plan.heartbeats, devices: plan.devices })
    })?;

    let written = writer.close()?;
    let bytes = bytes_of(&folder.data()).context("measuring the log")?;
    folder.appear()?;
    Ok(GeneratedLog {
        data: data.to_owned(),
        keyring: keyring_path.to_owned(),
        devices: plan.devices,
        heartbeats: plan.heartbeats,
        events: written.events,
        entries: written.last + 1,
        beats_from,
        last: written.last,
        until: written.until,
        bytes,
        seconds: started.elapsed().as_secs_f64(),
    })
}

fn bytes_of(data: &Path) -> std::io::Result<u64> {
    std::fs::read_dir(data.join(nodes::storage::LOG_FOLDER))?.map(|file| Ok(file?.metadata()?.len())).sum()
}
