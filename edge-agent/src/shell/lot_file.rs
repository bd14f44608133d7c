//! Finds the lot file that opens this terminal's record, and keeps copies of it outside the image.
//!
//! One image serves the terminals of many lots and stations, so it may lack the file that this one needs.

use super::boot::{BootError, read, refused};
use super::config::Config;
use events::identity::lot::LotFirmware;
use events::identity::otp::OtpRecord;
use fileio::atomic_file::replace;
use std::path::{Path, PathBuf};

const NAME: &str = "lot.firmware.json";

/// The first file that has the certificate of the record's station, or else the best one that can be read.
pub(super) fn find(config: &Config, record: Option<&[u8]>) -> Result<LotFirmware, BootError> {
    let record = record.and_then(|bytes| OtpRecord::parse(bytes).ok());
    let mut found =
        Vec::from_iter(of_image(config).into_iter().chain(copies(config)).map(|file| load(&file)));
    let fitness = |file: &Result<LotFirmware, BootError>| {
        let file = file.as_ref().ok()?;
        let is_of_lot = record.as_ref().is_some_and(|record| record.lot() == file.lot);
        Some((
            is_of_lot,
            is_of_lot && record.as_ref().is_some_and(|record| file.station(record.station()).is_some()),
        ))
    };
    let best = (0..found.len()).rev().max_by_key(|at| fitness(&found[*at]));
    found.swap_remove(best.unwrap_or_default())
}

/// Stores a file that has opened the record. Returns whether `identity_dir` has it.
pub(super) fn keep(config: &Config, firmware: &LotFirmware) -> bool {
    let text = firmware.to_json();
    for file in copies(config).filter(|file| !load(file).is_ok_and(|kept| kept.to_json() == text)) {
        // A read-only partition keeps the file that the factory has put there.
        if let Err(error) = replace(&file, text.as_bytes(), 0o600) {
            tracing::warn!(file = %file.display(), %error, "cannot store a copy of the lot file");
        }
    }
    is_kept(config)
}

/// Whether the file in `identity_dir` can open this terminal's record.
#[must_use]
pub fn is_kept(config: &Config) -> bool {
    let kept = config.identity_dir.as_ref().and_then(|folder| load(&folder.join(NAME)).ok());
    kept.zip(record(config)).is_some_and(|(file, record)| file.verify_record(&record).is_ok())
}

/// The record's header can be read without any key.
pub(super) fn record(config: &Config) -> Option<OtpRecord> {
    OtpRecord::parse(&super::hardware::Hardware::read(config).ok()?.record?).ok()
}

/// The file that `lot_firmware_file` names, or the JSON files in that directory.
#[must_use]
pub fn of_image(config: &Config) -> Vec<PathBuf> {
    let path = &config.lot_firmware_file;
    let entries = path.read_dir().into_iter().flatten().flatten().map(|entry| entry.path());
    let mut files = Vec::from_iter(entries.filter(|file| file.extension().is_some_and(|it| it == "json")));
    files.sort();
    if files.is_empty() && !path.as_os_str().is_empty() {
        files.push(path.clone());
    }
    files
}

pub fn copies(config: &Config) -> impl Iterator<Item = PathBuf> {
    config.identity_dir.iter().chain([&config.state_dir]).map(|folder| folder.join(NAME))
}

fn load(file: &Path) -> Result<LotFirmware, BootError> {
    LotFirmware::from_json(&read(file)?).map_err(|error| refused(file, &error))
}
