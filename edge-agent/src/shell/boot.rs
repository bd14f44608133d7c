//! Reads the hardware, checks it, and writes the result to the state directory.

use super::config::Config;
use super::hardware::{Hardware, HardwareError};
use super::lot_file;
use crate::machine::{BootCheck, boot_check};
use crate::update::UpdateIdentity;
use events::identity::lot::LotFirmware;
use events::json;
use events::keyring::ClusterPublic;
use fileio::atomic_file::replace_unsynced;
use fileio::text_file::read_text;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::time::{Instant, sleep};
use zeroize::Zeroizing;

/// The boot check result, for `status` and `doctor`: `state_dir/boot-check.json`. Other programs read `standing_file`.
const RESULT: &str = "boot-check.json";

/// How often the agent rereads the hardware while it waits at startup.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

#[derive(Debug, thiserror::Error)]
pub enum BootError {
    #[error("cannot read `{}`: {source}", file.display())]
    Read { file: PathBuf, source: io::Error },
    #[error("`{}`: {why}", file.display())]
    Parse { file: PathBuf, why: String },
    #[error(transparent)]
    Hardware(#[from] HardwareError),
}

/// Runs the boot check on the files that the config names.
///
/// # Errors
/// Only for files that the operator must correct. Missing or wrong hardware is a result, not an error.
pub fn check(config: &Config) -> Result<BootCheck, BootError> {
    let hardware = Hardware::read(config)?;
    for (source, why) in &hardware.unread {
        tracing::warn!(source = source.as_str(), why, "hardware cannot be read");
    }
    judge(hardware, config)
}

fn judge(hardware: Hardware, config: &Config) -> Result<BootCheck, BootError> {
    let Hardware { record, fuse_secret, components, unread } = hardware;
    let firmware = lot_file::find(config, record.as_deref())?;
    let check = boot_check(record.as_deref(), &firmware, fuse_secret.as_ref(), components);
    let unread = unread.into_iter().map(|(source, _)| source).collect();
    Ok(check.with_unread(unread, &firmware.policy))
}

/// As [`check`], without a warning for what cannot be read.
pub fn look(config: &Config) -> Result<BootCheck, BootError> {
    judge(Hardware::read(config)?, config)
}

/// Waits while only unreadable hardware would restrict the terminal, at most for the time in the config. It calls
/// `waiting` once if it has to wait. The check that follows reports what is still unreadable.
pub async fn await_hardware(config: &Config, waiting: impl FnOnce(Duration)) {
    let timeout = config.hardware_timeout();
    let (until, mut waiting) = (Instant::now() + timeout, Some(waiting));
    while look(config).is_ok_and(|check| check.awaits_hardware()) && Instant::now() < until {
        if let Some(waiting) = waiting.take() {
            tracing::warn!(?timeout, "hardware cannot be read yet; the boot check is waiting for it");
            waiting(timeout);
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Returns once the unreadable hardware in `check` becomes readable, and never if there was none. Cancel safe, but the
/// next call starts over.
pub async fn wait_for_hardware(config: &Config, check: BootCheck) {
    if !check.awaits_hardware() {
        return std::future::pending().await;
    }
    loop {
        sleep(config.hardware_timeout()).await;
        match look(config) {
            Ok(now) if now.awaits_hardware() && now.device() == check.device() => {}
            Ok(_) => return,
            Err(error) => tracing::warn!(%error, "the boot check cannot be repeated"),
        }
    }
}

/// The lot's data, from the image or from the terminal's own copy.
pub fn lot_firmware(config: &Config) -> Result<LotFirmware, BootError> {
    lot_file::find(config, lot_file::record(config).as_ref().map(|record| &record.as_bytes()[..]))
}

/// This terminal's identity for update offers.
pub fn update_identity(config: &Config, check: &BootCheck) -> Result<UpdateIdentity, BootError> {
    Ok(UpdateIdentity {
        device: check.device(),
        record: check.record,
        lot: check.lot,
        own_lot: lot_file::record(config).map_or(check.lot, |record| record.lot()),
        sku: lot_firmware(config)?.declaration.sku().to_owned(),
        firmware: config.firmware,
    })
}

/// The cluster's public keys that are pinned on this terminal.
pub fn cluster(config: &Config) -> Result<ClusterPublic, BootError> {
    cluster_file(&config.cluster_file)
}

/// The public keys in one file.
pub fn cluster_file(file: &Path) -> Result<ClusterPublic, BootError> {
    json::read(&read(file)?).map_err(|error| refused(file, &error))
}

pub(super) fn read(file: &Path) -> Result<Zeroizing<String>, BootError> {
    read_text(file).map_err(|source| BootError::Read { file: file.to_owned(), source })
}

pub(super) fn refused(file: &Path, error: &dyn std::fmt::Display) -> BootError {
    BootError::Parse { file: file.to_owned(), why: error.to_string() }
}

/// Writes the result to the state directory.
pub fn publish(check: &BootCheck, state_dir: &Path) -> io::Result<()> {
    let text = serde_json::to_vec_pretty(&check.report()).map_err(io::Error::other)?;
    replace_unsynced(&state_dir.join(RESULT), &text, 0o600)
}
