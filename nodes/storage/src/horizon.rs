//! Stores the horizon in a data directory and its archive. Unlike a replay snapshot, it cannot be rebuilt from the log.
//!
//! ```text
//!   horizon/horizon.json      the horizon that this directory has adopted; written only after its snapshot
//!   horizon/<index>.snap      a snapshot file of node 0, for that horizon or for a proposed one
//! ```

use crate::disk::Disk;
use crate::error::{CorruptionKind, StorageError};
use crate::files::{create_dir_durably, names_in, remove_if_there};
use crate::replay_snapshots::{PointError, ReplayStart};
use crate::retention::Manifest;
use crate::segment_file::segment_path;
use crate::snapshot_cores::on_all_cores;
use crate::snapshot_file::{SnapshotFiles, SnapshotOptions};
use crate::snapshot_on_disk::SnapshotOnDisk;
use crate::{LOG_FOLDER, json_file};
use bytes::Bytes;
use events::ids::{ClusterId, LogIndex};
use events::log::horizon::Horizon;
use events::log::keys::SegmentKeys;
use events::log::snapshot::PART_BYTES;
use platform::entropy::OsEntropy;
use projector::Projector;
use sha2::{Digest, Sha256};
use std::path::{Path, PathBuf};
use std::sync::Arc;

pub const HORIZON_FOLDER: &str = "horizon";
const RECORD_FILE: &str = "horizon.json";

/// The horizon that one data directory or archive has adopted.
pub fn read_record(disk: &dyn Disk, dir: &Path) -> Result<Option<Horizon>, StorageError> {
    json_file::read(disk, &dir.join(HORIZON_FOLDER).join(RECORD_FILE))
}

/// Where the combined history of these directories begins, or `None` if it begins with the first entry.
pub fn horizon_of(disk: &dyn Disk, dirs: &[PathBuf]) -> Option<Horizon> {
    let records: Vec<_> = dirs.iter().map(|dir| read_record(disk, dir).ok().flatten()).collect();
    let oldest = records.iter().flatten().min_by_key(|horizon| horizon.index)?;
    let has_first_entry = |dir: &Path| match Manifest::read(disk, dir) {
        Ok(Some(manifest)) => manifest.lines().iter().any(|line| line.first == Some(0)),
        _ => disk.open_read(&segment_path(&dir.join(LOG_FOLDER), 1)).is_ok(),
    };
    dirs.iter()
        .zip(&records)
        .all(|(dir, record)| record.is_some() || !has_first_entry(dir))
        .then(|| oldest.clone())
}

/// Everything here blocks on disk I/O.
#[derive(Clone)]
pub struct HorizonStore {
    pub disk: Arc<dyn Disk>,
    /// Data directories and archives.
    pub dirs: Vec<PathBuf>,
    pub cluster: ClusterId,
    pub keys: SegmentKeys,
    /// The bytes that must stay free for the log.
    pub reserve_bytes: u64,
}

impl HorizonStore {
    #[must_use]
    pub fn current(&self) -> Option<Horizon> {
        horizon_of(&*self.disk, &self.dirs)
    }

    /// Checks only the header and the length.
    pub fn open(&self, dir: &Path, index: LogIndex) -> Result<SnapshotOnDisk, StorageError> {
        let path = snapshot_path(dir, index);
        match self.files(dir).open_at(path.clone(), index) {
            Err(StorageError::Io { source, .. }) if source.kind() == std::io::ErrorKind::NotFound => {
                Err(StorageError::corrupt(&path, 0, CorruptionKind::Missing))
            }
            opened => opened,
        }
    }

    /// Reads one directory's copy, and compares it with the horizon's digest.
    pub fn verify(&self, dir: &Path, horizon: &Horizon) -> Result<(), StorageError> {
        let (file, mut digest) = (self.open(dir, horizon.index)?, Sha256::new());
        for offset in (0..file.total()).step_by(PART_BYTES) {
            digest.update(file.piece(offset, PART_BYTES)?);
        }
        require_digest(&file, &digest.finalize(), horizon)
    }

    /// The encoded state, from the first intact copy.
    pub fn read(&self, horizon: &Horizon) -> Result<Vec<u8>, StorageError> {
        let mut failure = None;
        for dir in &self.dirs {
            let read = self.open(dir, horizon.index).and_then(|file| {
                let state = file.state()?;
                require_digest(&file, &Sha256::digest(&state), horizon).map(|()| state)
            });
            match read {
                Ok(state) => return Ok(state),
                Err(error) => failure = failure.or(Some(error)),
            }
        }
        Err(failure
            .unwrap_or_else(|| StorageError::corrupt(Path::new(HORIZON_FOLDER), 0, CorruptionKind::Missing)))
    }

    pub fn load(&self, horizon: &Horizon) -> Result<ReplayStart, PointError> {
        let state = Projector::from_authenticated_snapshot(&self.read(horizon)?, &on_all_cores)?;
        Ok(ReplayStart { state, tree: horizon.tree() })
    }

    /// Writes a copy durably, and reads it back.
    pub fn save(&self, dir: &Path, horizon: &Horizon, state: &[u8]) -> Result<(), StorageError> {
        let (files, length) = (self.files(dir), state.len() as u64);
        create_dir_durably(&*self.disk, &files.options.dir)?;
        files.check_room(length)?;
        let piece = |offset: u64, length| Ok(Bytes::copy_from_slice(&state[offset as usize..][..length]));
        files.save_at(&snapshot_path(dir, horizon.index), horizon.index, &[], length, &piece)?;
        self.verify(dir, horizon)
    }

    /// Makes history begin after this horizon. Every directory must have a verified copy of its snapshot.
    pub fn adopt(&self, horizon: &Horizon) -> Result<(), StorageError> {
        let is_new = |dir: &&PathBuf| read_record(&*self.disk, dir).ok().flatten().as_ref() != Some(horizon);
        let mut dirs = self.dirs.iter().filter(is_new);
        dirs.try_for_each(|dir| {
            json_file::persist(&*self.disk, &dir.join(HORIZON_FOLDER).join(RECORD_FILE), horizon)
        })
    }

    /// Removes the snapshots, complete or not, whose index matches.
    pub fn remove(&self, matches: impl Fn(LogIndex) -> bool) -> Result<(), StorageError> {
        for folder in self.dirs.iter().map(|dir| dir.join(HORIZON_FOLDER)) {
            for name in names_in(&*self.disk, &folder)? {
                if name.split('.').next().and_then(|index| index.parse().ok()).is_some_and(&matches) {
                    remove_if_there(&*self.disk, &folder.join(name))?;
                }
            }
        }
        Ok(())
    }

    fn files(&self, dir: &Path) -> SnapshotFiles {
        let options = SnapshotOptions {
            dir: dir.join(HORIZON_FOLDER),
            cluster: self.cluster,
            node: 0,
            keys: self.keys.clone(),
            reserve_bytes: self.reserve_bytes,
        };
        SnapshotFiles::untouched(self.disk.clone(), Arc::new(OsEntropy), options)
    }
}

fn snapshot_path(dir: &Path, index: LogIndex) -> PathBuf {
    dir.join(HORIZON_FOLDER).join(format!("{index:020}.snap"))
}

fn require_digest(file: &SnapshotOnDisk, digest: &[u8], horizon: &Horizon) -> Result<(), StorageError> {
    match digest == horizon.digest {
        true => Ok(()),
        false => Err(StorageError::corrupt(&file.path, 0, CorruptionKind::SnapshotPart)),
    }
}
