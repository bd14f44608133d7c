//! Generates a synthetic log for benchmarks, as a cluster would have written it, using the nodes' own log writer.
//!
//! ```text
//!   seed ─▶ factory.rs ── lots, stations, devices, codes ─┐
//!      └──▶ fleet.rs ──── beats, reboots, outages ────────┴─▶ writer.rs ─▶ nodes::storage ─▶ segments
//!                                                      pending_folder.rs: the folder appears only when it is complete
//! ```
//!
//! The seed determines everything that the projector reads, so the same plan always produces the same state digest.
//! Keys and salts are new each time. Nothing is signed or encrypted for devices: public keys and wrapped secrets are
//! random bytes, which the projector stores without reading. Only an [`ActiveFleet`] has session secrets that terminals
//! can use.

mod active_fleet;
pub mod cluster;
mod daily_work;
pub(crate) mod factory;
mod fleet;
mod pending_folder;
mod writer;

pub use active_fleet::ActiveFleet;

use anyhow::{Context as _, Result, ensure};
use events::ids::{ClusterId, Generation, LogIndex};
use events::keyring::Keyring;
use events::limits::BATCH_HEARTBEATS_MAX;
use events::time::Timestamp;
use fleet::Fleet;
use nodes_client::exit::{USAGE, coded};
use nodes_storage::bootstrap::BootstrapFile;
use nodes_storage::disk::OsDisk;
use ops_simulation::Chance;
use pending_folder::PendingFolder;
use platform::entropy::{EntropyRng, OsEntropy};
use serde::{Deserialize, Serialize};
use std::path::{Path, PathBuf};
use writer::{LogOwner, LogWriter};

/// 2026-01-01T00:00:00Z: the default beginning of a log.
pub const BEGIN: Timestamp = Timestamp::from_millis(1_767_225_600_000);

/// About 14 GB of log.
const DEVICES_MAX: u32 = 10_000_000;
/// About 2 TB of log.
const HEARTBEATS_MAX: u64 = 100_000_000_000;

/// The parameters of the log to generate.
#[derive(Clone, Copy, Debug)]
pub struct LogPlan {
    pub devices: u32,
    /// The number of routine heartbeats, not counting other events.
    pub heartbeats: u64,
    /// Routine heartbeats per entry.
    pub batch: u32,
    /// The interval at which each device sends a heartbeat.
    pub interval_seconds: u32,
    /// One heartbeat in this many is an incident: it is lost, late or repeated, or follows a reboot or an outage.
    pub incidents: u32,
    /// The number of devices that are cloned at the end of the log. Each raises a flag.
    pub copied: u32,
    /// Log time of its first entry.
    pub begin: Timestamp,
    pub seed: u64,
    /// The size at which a segment is sealed.
    pub segment_bytes: u64,
    /// Adds daily commands, payments and expiries.
    pub max_age_days: Option<u32>,
}

/// A summary of the generated log.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct GeneratedLog {
    /// The data folder, for `--data`.
    pub data: PathBuf,
    pub keyring: PathBuf,
    pub devices: u32,
    pub heartbeats: u64,
    /// The number of events, excluding heartbeats.
    pub events: u64,
    pub entries: u64,
    /// The entry with the first routine heartbeats.
    pub beats_from: LogIndex,
    pub last: LogIndex,
    /// The log time at the end.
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

impl LogPlan {
    /// Validates the plan.
    fn check(&self) -> Result<()> {
        let &LogPlan { devices, heartbeats, batch, incidents, interval_seconds: interval, .. } = self;
        ensure!(devices > 0, "a log needs at least one device; use --devices 1 or more");
        ensure!(
            devices <= DEVICES_MAX,
            "a log has at most {DEVICES_MAX} devices, not {devices}; reduce --devices"
        );
        ensure!(
            heartbeats <= HEARTBEATS_MAX,
            "a log has at most {HEARTBEATS_MAX} heartbeats, not {heartbeats}; reduce --heartbeats"
        );
        ensure!(
            (1..=BATCH_HEARTBEATS_MAX as u32).contains(&batch),
            "an entry contains 1 to {BATCH_HEARTBEATS_MAX} heartbeats, not {batch}; set --batch within that range"
        );
        ensure!(
            incidents >= 2,
            "at most 1 heartbeat in 2 can be an incident, not 1 in {incidents}; use --incidents 2 or more"
        );
        ensure!(
            (1..=86_400).contains(&interval),
            "the heartbeat interval is 1 to 86400 seconds, not {interval}; set --interval within that range"
        );
        Ok(())
    }
}

/// Writes the log to the new directory `data`, and its keyring to the new file `keyring`. `go_on` receives the
/// progress, and can abort by returning an error. After any error, neither path exists.
pub fn make(
    plan: &LogPlan,
    data: &Path,
    keyring_path: &Path,
    mut go_on: impl FnMut(LogProgress) -> Result<()>,
) -> Result<GeneratedLog> {
    plan.check().map_err(|why| coded(USAGE, why.to_string()))?;
    let started = std::time::Instant::now();
    let folder = PendingFolder::beside(data, keyring_path)?;
    let mut chance = Chance::new(plan.seed);

    let keyring = Keyring::generate(&mut EntropyRng(&OsEntropy), ClusterId::from_bytes(chance.bytes()));
    folder.write_keyring(&keyring)?;

    let owner = LogOwner::alone();
    BootstrapFile::fresh(keyring.cluster, owner.node, Generation(1), &OsEntropy)
        .write_to(&OsDisk, &folder.data())?;
    let mut writer = LogWriter::begin(&folder.data(), &keyring, plan, &owner)?;
    writer.commit_events([factory::cluster(plan).into()])?;
    factory::create_lots_and_codes(&mut writer, plan, &mut || {
        go_on(LogProgress { heartbeats: 0, devices: 0 })
    })?;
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

/// Writes the log of a [recording](ops_simulation::DrivenFleet::recording) fleet, as [`make`] does.
pub fn write_recording(fleet: &ops_simulation::DrivenFleet, data: &Path, keyring_path: &Path) -> Result<()> {
    let folder = PendingFolder::beside(data, keyring_path)?;
    let (keyring, owner) = (fleet.keyring().current(), LogOwner::alone());
    folder.write_keyring(&keyring)?;
    BootstrapFile::fresh(keyring.cluster, owner.node, Generation(1), &OsEntropy)
        .write_to(&OsDisk, &folder.data())?;
    LogWriter::write_all(&folder.data(), &keyring, &owner, fleet.entries())?;
    folder.appear()
}

fn bytes_of(data: &Path) -> std::io::Result<u64> {
    std::fs::read_dir(data.join(nodes_storage::LOG_FOLDER))?.map(|file| Ok(file?.metadata()?.len())).sum()
}
