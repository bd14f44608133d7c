//! Reads nodes' logs directly from their files. It never writes to them, so the nodes may keep running.
//!
//! ```text
//!   directories ──▶ logs.rs ──▶ replay.rs ┬─▶ the state at a moment    ──▶ differences.rs, device_history.rs
//!   (read_ahead.rs) merges      replays   └─▶ export/: events and projections as tables
//!   start.rs: finds where to start reading for a time range
//!   erasures.rs: removes erased text from every entry and state that is shown
//!   audit.rs: compares the history with signed tree heads
//!   bytes_read.rs: tracks progress through the files
//!   errors.rs: describes file errors, and what can still be read
//! ```

mod affected;
pub mod audit;
pub mod back_test;
mod bytes_read;
pub mod device_history;
pub mod differences;
mod erasures;
mod errors;
pub mod export;
mod logs;
mod replay;

mod read_ahead;
mod rewrite;
mod signals;
mod start;
pub mod unshared;
pub mod what_if;

pub use affected::items_about;
pub use bytes_read::BytesRead;
pub use erasures::Erasures;
pub use errors::refusal;
pub use logs::Logs;
pub use ops_present::moment::{Moment, Span};
pub use replay::{Replay, ReplayedEntry};
pub use signals::SignalStore;
pub use start::{horizon_of, open_after_point, open_near, open_replay, starting_points};

use anyhow::{Context as _, Result};
use events::ids::LogIndex;
use events::keyring::Keyring;
use nodes_client::exit::{USAGE, coded};
use nodes_storage::disk::OsDisk;
use nodes_storage::gaps::BACKFILL_FOLDER;
use nodes_storage::horizon::HORIZON_FOLDER;
use nodes_storage::log_reader::{History, LogReader};
use nodes_storage::retention::{ARCHIVE_ID_FILE, MANIFEST_FILE};
use platform::keyring_store::{KeyringStore, ReadError};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Reads a cluster's keyring from a file, a pipe or a descriptor.
pub fn read_keyring(path: &Path) -> Result<Keyring> {
    open_keyring(path).map(|(_, keyring)| keyring)
}

/// Like [`read_keyring`], for a caller that writes the keyring back.
pub fn open_keyring(path: &Path) -> Result<(KeyringStore, Keyring)> {
    let refused = |error| match error {
        ReadError::Unreadable(why) => coded(USAGE, format!("reading the keyring {}: {why}", path.display())),
        ReadError::Invalid(why) => coded(USAGE, format!("{} is not a keyring: {why}", path.display())),
    };
    let store = KeyringStore::open(path).map_err(|error| refused(error.into()))?;
    store.read().map(|keyring| (store, keyring)).map_err(refused)
}

/// Opens the log in the data directory `data`. If the log belongs to another cluster, the error names that cluster.
pub fn open_log(data: &Path, keyring: &Keyring) -> Result<LogReader> {
    let log = log_folder(data)?;
    let keys = keyring.segment_keys().context("the segment keys in the keyring")?;
    let reader = LogReader::open(Arc::new(OsDisk), log, keys)
        .with_context(|| format!("opening the log in {}", data.display()))?;
    Ok(reader.of_cluster(keyring.cluster).checking_end())
}

/// Opens the logs of several nodes of one cluster as one history, including the entries that each node fetched to
/// fill its gaps. It begins after the horizon.
pub fn open_logs(data: &[PathBuf], keyring: &Keyring) -> Result<Logs> {
    Ok(start::after_horizon(open_segments(data, keyring)?, horizon_of(data).as_ref()))
}

fn open_segments(data: &[PathBuf], keyring: &Keyring) -> Result<Logs> {
    let mut readers = Vec::new();
    for data in without_empty_archives(data) {
        readers.extend(open_folders(&data, keyring)?);
    }
    Ok(Logs::new(readers))
}

/// Leaves out the archives that have never had a segment, unless there is nothing else.
#[must_use]
pub fn without_empty_archives(data: &[PathBuf]) -> Vec<PathBuf> {
    let is_empty = |dir: &PathBuf| {
        let is_archive = [ARCHIVE_ID_FILE, HORIZON_FOLDER].iter().any(|name| dir.join(name).exists());
        is_archive
            && !dir.join(nodes_storage::LOG_FOLDER).exists()
            && matches!(holds_segments(dir), Ok(false))
    };
    let others: Vec<_> = data.iter().filter(|dir| !is_empty(dir)).cloned().collect();
    if others.is_empty() { data.to_vec() } else { others }
}

/// The log of one node and, separately, the entries that it fetched to fill its gaps.
pub fn open_folders(data: &Path, keyring: &Keyring) -> Result<Vec<LogReader>> {
    let mut readers = vec![open_log(data, keyring)?];
    let backfill = data.join(BACKFILL_FOLDER);
    if holds_segments(&backfill).unwrap_or(false) {
        readers.push(open_log(&backfill, keyring)?);
    }
    Ok(readers)
}

/// The index of the last entry in this range of history.
pub fn entries_end(history: &History) -> LogIndex {
    match history {
        History::Entry(entry) => entry.entry.at.index,
        History::Gap { through, .. } => *through,
    }
}

/// The directory of segments: the `log` in `data`, or `data` itself.
fn log_folder(data: &Path) -> Result<PathBuf> {
    if !data.is_dir() {
        let what = format!("{} is not a directory; expected a node's data directory", data.display());
        return Err(coded(USAGE, what));
    }
    let within = data.join(nodes_storage::LOG_FOLDER);
    let folder = if within.is_dir() { within } else { data.to_owned() };
    if holds_segments(&folder)? {
        return Ok(folder);
    }
    Err(coded(
        USAGE,
        format!(
            "{} has no log: there is no segment-….log in it; expected a node's data directory",
            folder.display()
        ),
    ))
}

fn is_segment(name: &str) -> bool {
    name.starts_with("segment-") && name.ends_with(".log")
}

/// Also true for an archive whose segments are all in cold storage.
fn holds_segments(folder: &Path) -> Result<bool> {
    let listing = || format!("listing {}", folder.display());
    for entry in std::fs::read_dir(folder).with_context(listing)? {
        let name = entry.with_context(listing)?.file_name();
        if name == MANIFEST_FILE || name.to_str().is_some_and(is_segment) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// The allocator of `muster` and of the benchmarks, configured in `.cargo/config.toml`. It is defined here because
/// every allocation runs through the defining crate, and a release build does not optimize `ops`.
#[cfg(feature = "jemalloc")]
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;
