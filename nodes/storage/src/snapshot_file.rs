//! Stores snapshots as files, atomically.
//!
//! A snapshot is written to a temporary file, synced and renamed, and then its directory is synced. A file with a
//! snapshot's name was therefore complete, and any damage occurred later. The last two snapshots are kept. A damaged
//! one is renamed so that it does not count as the newest, and is removed once there is a newer one.
//!
//! When the disk fills up, the log has priority: snapshots that would use its reserved space are refused.

use super::disk::{Disk, DiskFile};
use super::error::{Corruption, CorruptionKind, StorageError};
use super::files::{create_dir_durably, length_of, remove_if_there, rename_durably, sync_dir};
use super::segment_file::Owner;
use super::snapshot_on_disk::{DAMAGED, SnapshotOnDisk, set_aside};
use super::snapshot_spill;
use super::unreadable::read_whole;
use bytes::Bytes;
use events::ids::{ClusterId, LogIndex, NodeId};
use events::log::keys::{SALT_BYTES, SegmentKeys};
use events::log::segment::HeaderError;
use events::log::snapshot::{
    PART_BYTES, PART_OVERHEAD_BYTES, SNAPSHOT_HEADER_BYTES, SealedSnapshotHeader, SnapshotCipher,
    SnapshotHeader,
};
use parking_lot::Mutex;
use platform::entropy::{Entropy, OsEntropy};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// How many snapshots are kept: the newest, and one in case the newest is damaged.
const KEPT: usize = 2;
/// The file name suffix of a snapshot of a different feature level.
const OTHER_LEVEL: &str = "snap.other-level";

/// The owner, location and keys of the snapshots.
#[derive(Clone, Debug)]
pub struct SnapshotOptions {
    /// The snapshots' own directory; created if missing.
    pub dir: PathBuf,
    pub cluster: ClusterId,
    pub node: NodeId,
    pub keys: SegmentKeys,
    /// The bytes that must stay free on the disk for the log.
    pub reserve_bytes: u64,
}

/// The snapshots of one node.
pub struct SnapshotFiles {
    pub(crate) disk: Arc<dyn Disk>,
    entropy: Arc<dyn Entropy>,
    pub(crate) options: SnapshotOptions,
    saving: Mutex<()>,
}

/// A snapshot as it was saved.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredSnapshot {
    /// The last log index that the state contains.
    pub index: LogIndex,
    pub meta: Vec<u8>,
    pub state: Vec<u8>,
}

/// The newest intact snapshot, and the errors of any newer ones.
///
/// If it is not the newest snapshot, the caller must check that the log still contains the entries after it: Raft does
/// not replay entries at or below the purge floor.
#[derive(Debug, Default)]
pub struct SnapshotLoad {
    pub snapshot: Option<StoredSnapshot>,
    pub damaged: Vec<StorageError>,
}

impl SnapshotFiles {
    /// Opens the directory and removes incomplete files left by a crash. Like all functions here, it blocks on disk
    /// I/O.
    pub fn open(
        disk: Arc<dyn Disk>,
        entropy: Arc<dyn Entropy>,
        options: SnapshotOptions,
    ) -> Result<SnapshotFiles, StorageError> {
        let dir = &options.dir;
        create_dir_durably(&*disk, dir)?;
        let names = disk.list(dir).map_err(StorageError::io("listing", dir))?;
        for name in names.iter().filter(|name| name.ends_with(".tmp")) {
            let path = dir.join(name);
            disk.remove(&path).map_err(StorageError::io("removing", &path))?;
        }
        disk.sync_dir(dir).map_err(StorageError::io("syncing", dir))?;
        let files = SnapshotFiles::untouched(disk, entropy, options);
        if let Some(newest) = files.indices()?.last() {
            files.remove_outdated(*newest)?;
        }
        Ok(files)
    }

    /// Opens the directory without creating it or cleaning it up.
    pub(crate) fn untouched(
        disk: Arc<dyn Disk>,
        entropy: Arc<dyn Entropy>,
        options: SnapshotOptions,
    ) -> Self {
        SnapshotFiles { disk, entropy, options, saving: Mutex::new(()) }
    }

    /// Durably saves a snapshot of the state at `index`, and removes all older snapshots except the previous one.
    pub fn save(&self, index: LogIndex, meta: &[u8], state: &[u8]) -> Result<(), StorageError> {
        let piece = |offset: u64, length: usize| {
            let start = offset as usize;
            Ok(Bytes::copy_from_slice(&state[start..start + length]))
        };
        self.save_from(index, meta, state.len() as u64, &piece)
    }

    /// Like [`SnapshotFiles::save`], for a state that is not in memory. `piece` returns the state's bytes for a given
    /// offset and length, and is called for one part at a time.
    pub fn save_from(
        &self,
        index: LogIndex,
        meta: &[u8],
        state_length: u64,
        piece: &dyn Fn(u64, usize) -> io::Result<Bytes>,
    ) -> Result<(), StorageError> {
        let _saving = self.saving.lock();
        self.save_at(&self.path(index, "snap"), index, meta, state_length, piece)?;
        self.remove_old()?;
        self.remove_outdated(index)
    }

    /// Writes one file in the directory, durably.
    pub(crate) fn save_at(
        &self,
        path: &Path,
        index: LogIndex,
        meta: &[u8],
        state_length: u64,
        piece: &dyn Fn(u64, usize) -> io::Result<Bytes>,
    ) -> Result<(), StorageError> {
        let (content, temporary) = (Content { meta, state_length, piece }, path.with_extension("tmp"));
        if let Err(error) = self.write(temporary.clone(), index, &content) {
            // The incomplete file is removed at once, since the log needs the space. If that fails, the next open
            // removes it.
            let _ = self.disk.remove(&temporary);
            return Err(error);
        }
        rename_durably(&*self.disk, &temporary, path)
    }

    /// Loads the newest intact snapshot.
    pub fn load_newest(&self) -> Result<SnapshotLoad, StorageError> {
        let mut loaded = SnapshotLoad::default();
        for index in self.indices()?.into_iter().rev() {
            match self.load(index) {
                Ok(snapshot) => {
                    loaded.snapshot = Some(snapshot);
                    break;
                }
                Err(StorageError::Corrupt(damage)) => {
                    self.set_aside(index, &damage);
                    loaded.damaged.push(damage.into());
                }
                Err(error) => return Err(error),
            }
        }
        Ok(loaded)
    }

    /// Removes the snapshots from before this entry, except the newest one.
    pub fn remove_before(&self, index: LogIndex) -> Result<(), StorageError> {
        let _saving = self.saving.lock();
        let mut old = self.indices()?.into_iter().rev().skip(1).filter(|at| *at < index);
        old.try_for_each(|at| remove_if_there(&*self.disk, &self.path(at, "snap")))
    }

    /// Renames an intact snapshot of another level. It stays until there is one with the same or a higher index.
    pub fn set_aside_other_level(&self, index: LogIndex) -> Result<(), StorageError> {
        rename_durably(&*self.disk, &self.path(index, "snap"), &self.path(index, OTHER_LEVEL))
    }

    /// An error if there is no space for `bytes` more besides the reserve of the log.
    pub(crate) fn check_room(&self, bytes: u64) -> Result<(), StorageError> {
        let SnapshotOptions { dir, reserve_bytes, .. } = &self.options;
        let free = self.disk.free_bytes(dir).map_err(StorageError::io("checking the free space of", dir))?;
        let needed = bytes.saturating_add(*reserve_bytes);
        if free < needed { Err(StorageError::NoRoom { dir: dir.clone(), free, needed }) } else { Ok(()) }
    }

    /// An error if there is no space for a snapshot a quarter larger than the newest.
    pub fn check_room_for_another(&self) -> Result<(), StorageError> {
        let newest = match self.indices()?.last() {
            Some(index) => {
                let path = self.path(*index, "snap");
                let file = self.disk.open_read(&path).map_err(StorageError::io("opening", &path))?;
                length_of(&*file, &path)?
            }
            None => 0,
        };
        self.check_room(newest + newest / 4)
    }

    /// Removes a partly received snapshot if the disk is nearly full, since the log needs the space and the snapshot
    /// is sent again.
    pub fn make_room(disk: &dyn Disk, options: &SnapshotOptions) -> Result<(), StorageError> {
        let dir = &options.dir;
        let (Ok(names), Ok(free)) = (disk.list(dir), disk.free_bytes(dir)) else { return Ok(()) };
        if free >= options.reserve_bytes {
            return Ok(());
        }
        for name in
            names.iter().filter(|name| name.ends_with(".tmp") || snapshot_spill::index_of(name).is_some())
        {
            tracing::warn!(name, free, "the disk is full; removing a partially received snapshot");
            remove_if_there(disk, &dir.join(name))?;
        }
        Ok(())
    }

    /// Opens the newest snapshot with a valid header, length and metadata, to be read in pieces. The other parts are
    /// checked when they are read.
    pub fn open_newest(&self) -> Result<Option<(SnapshotOnDisk, Vec<u8>)>, StorageError> {
        for index in self.indices()?.into_iter().rev() {
            let opened = self.open_file(index).and_then(|snapshot| Ok((snapshot.meta()?, snapshot)));
            match opened {
                Ok((meta, snapshot)) => return Ok(Some((snapshot, meta))),
                Err(StorageError::Corrupt(damage)) => self.set_aside(index, &damage),
                Err(error) => return Err(error),
            }
        }
        Ok(None)
    }

    /// Reads every snapshot completely and renames damaged ones, while a new one can still be made. `goes_on` is
    /// called after each part and may block. Returns the first damage in each.
    pub fn check_all(&self, mut goes_on: impl FnMut() -> bool) -> Result<Vec<Corruption>, StorageError> {
        let mut damaged = Vec::new();
        for index in self.indices()? {
            match self.open_file(index).and_then(|snapshot| snapshot.check_while(&mut goes_on)) {
                Ok(true) => {}
                Ok(false) => return Ok(damaged),
                Err(StorageError::Corrupt(damage)) => {
                    self.set_aside(index, &damage);
                    damaged.push(damage);
                }
                Err(StorageError::Io { source, .. }) if source.kind() == ErrorKind::NotFound => {}
                Err(error) => return Err(error),
            }
        }
        Ok(damaged)
    }

    /// Renames it, unless the reader that found the damage did so already.
    fn set_aside(&self, index: LogIndex, damage: &Corruption) {
        let path = self.path(index, "snap");
        if self.disk.open_read(&path).is_ok() {
            set_aside(&*self.disk, &path, damage);
        }
    }

    fn write(&self, path: PathBuf, index: LogIndex, content: &Content<'_>) -> Result<(), StorageError> {
        let snapshot = self.create(path, index, content.meta.len() as u64, content.state_length)?;
        for number in 0..content.length().div_ceil(PART_BYTES as u64) {
            let part = content.part(number * PART_BYTES as u64);
            let part =
                part.map_err(StorageError::io("reading the state to be written to", &snapshot.path))?;
            snapshot.write_part(number, part)?;
        }
        snapshot.file.sync_data().map_err(StorageError::io("syncing", &snapshot.path))
    }

    /// Creates a file that contains only its header, replacing any existing file with that name.
    pub(crate) fn create(
        &self,
        path: PathBuf,
        index: LogIndex,
        meta_length: u64,
        state_length: u64,
    ) -> Result<SnapshotOnDisk, StorageError> {
        remove_if_there(&*self.disk, &path)?;
        let file = self.disk.create_new(&path).map_err(StorageError::io("creating", &path))?;
        let SnapshotOptions { cluster, node, ref keys, .. } = self.options;
        let mut salt = [0; SALT_BYTES];
        self.entropy.fill(&mut salt);
        let key = keys.newest();
        let header =
            SnapshotHeader { cluster, node, index, key_id: key.id(), salt, meta_length, state_length };
        let (bytes, cipher) = header.seal(key);
        file.write_at(0, &bytes).map_err(StorageError::write(&path, 0))?;
        Ok(SnapshotOnDisk { path, file, header, cipher, shelf: None })
    }

    fn open_file(&self, index: LogIndex) -> Result<SnapshotOnDisk, StorageError> {
        let shelf = Some(Arc::clone(&self.disk));
        Ok(SnapshotOnDisk { shelf, ..self.open_at(self.path(index, "snap"), index)? })
    }

    /// Opens a file of any name, which is not renamed if it is damaged.
    pub(crate) fn open_at(&self, path: PathBuf, index: LogIndex) -> Result<SnapshotOnDisk, StorageError> {
        let file = self.disk.open_read(&path).map_err(StorageError::io("opening", &path))?;
        let (header, cipher) = self.open_header(&*file, &path, index)?;
        let found = length_of(&*file, &path)?;
        if header.file_length() != Some(found) {
            return Err(StorageError::corrupt(&path, found, CorruptionKind::SnapshotPart));
        }
        Ok(SnapshotOnDisk { path, file, header, cipher, shelf: None })
    }

    pub(crate) fn load(&self, index: LogIndex) -> Result<StoredSnapshot, StorageError> {
        let snapshot = self.open_at(self.path(index, "snap"), index)?;
        Ok(StoredSnapshot { index, meta: snapshot.meta()?, state: snapshot.state()? })
    }

    pub(crate) fn open_header(
        &self,
        file: &dyn DiskFile,
        path: &Path,
        index: LogIndex,
    ) -> Result<(SnapshotHeader, SnapshotCipher), StorageError> {
        let SnapshotOptions { cluster, node, keys, .. } = &self.options;
        let bytes = read_whole(file, path, 0, SNAPSHOT_HEADER_BYTES)?;
        let sealed =
            SealedSnapshotHeader::parse(&bytes).map_err(|error| StorageError::corrupt(path, 0, error))?;
        let claims = sealed.claims();
        Owner { cluster: Some(*cluster), node: Some(*node), keys: keys.clone() }.check(
            path,
            claims.cluster,
            claims.node,
        )?;
        if claims.index != index {
            return Err(StorageError::corrupt(path, 0, HeaderError::Malformed));
        }
        sealed.unlock(keys).map_err(|source| StorageError::Key { path: path.to_owned(), source })
    }

    /// Indices of the snapshots that are there, oldest first.
    fn indices(&self) -> Result<Vec<LogIndex>, StorageError> {
        let dir = &self.options.dir;
        let names = self.disk.list(dir).map_err(StorageError::io("listing", dir))?;
        let mut indices: Vec<LogIndex> = names.iter().filter_map(|name| index_of(name, "snap")).collect();
        indices.sort_unstable();
        Ok(indices)
    }

    fn remove_old(&self) -> Result<(), StorageError> {
        let indices = self.indices()?;
        let old = &indices[..indices.len().saturating_sub(KEPT)];
        for index in old {
            let path = self.path(*index, "snap");
            self.disk.remove(&path).map_err(StorageError::io("removing", &path))?;
        }
        if old.is_empty() { Ok(()) } else { sync_dir(&*self.disk, &self.options.dir) }
    }

    /// Removes partly received, damaged and other-level snapshots that are not newer than an intact one.
    fn remove_outdated(&self, index: LogIndex) -> Result<(), StorageError> {
        let dir = &self.options.dir;
        let names = self.disk.list(dir).map_err(StorageError::io("listing", dir))?;
        let set_aside = |name: &str| [DAMAGED, OTHER_LEVEL].iter().find_map(|end| index_of(name, end));
        let stands_at = |name: &str| snapshot_spill::index_of(name).or_else(|| set_aside(name));
        for name in names.iter().filter(|name| stands_at(name).is_some_and(|at| at <= index)) {
            remove_if_there(&*self.disk, &dir.join(name))?;
        }
        Ok(())
    }

    fn path(&self, index: LogIndex, extension: &str) -> PathBuf {
        self.options.dir.join(format!("snapshot-{index:020}.{extension}"))
    }
}

/// Checks every snapshot in `dir` without changing anything, also while the node runs.
pub fn examine(
    disk: Arc<dyn Disk>,
    dir: &Path,
    cluster: ClusterId,
    keys: SegmentKeys,
) -> Result<Vec<SnapshotCheck>, StorageError> {
    // The header names the node, since a file may have been copied here from another node.
    let of_node = |node| {
        let (dir, keys) = (dir.to_owned(), keys.clone());
        let options = SnapshotOptions { dir, cluster, node, keys, reserve_bytes: 0 };
        SnapshotFiles::untouched(disk.clone(), Arc::new(OsEntropy), options)
    };
    let files = of_node(0);
    let load = |index| match files.load(index) {
        Err(StorageError::OtherNode { found, .. }) => of_node(found).load(index),
        loaded => loaded,
    };
    Ok(files.indices()?.into_iter().map(|index| (files.path(index, "snap"), load(index))).collect())
}

/// A snapshot's file, and its contents or its damage.
pub type SnapshotCheck = (PathBuf, Result<StoredSnapshot, StorageError>);

fn index_of(name: &str, extension: &str) -> Option<LogIndex> {
    name.strip_prefix("snapshot-")?.strip_suffix(extension)?.strip_suffix('.')?.parse().ok()
}

/// The contents of a snapshot file: the metadata followed by the state.
struct Content<'a> {
    meta: &'a [u8],
    state_length: u64,
    piece: &'a dyn Fn(u64, usize) -> io::Result<Bytes>,
}

impl Content<'_> {
    fn length(&self) -> u64 {
        self.meta.len() as u64 + self.state_length
    }

    /// Up to one part, from `start` on.
    fn part(&self, start: u64) -> io::Result<Vec<u8>> {
        let (meta, end) = (self.meta.len() as u64, (start + PART_BYTES as u64).min(self.length()));
        let mut part = Vec::with_capacity((end - start) as usize + PART_OVERHEAD_BYTES);
        part.extend_from_slice(&self.meta[start.min(meta) as usize..end.min(meta) as usize]);
        let (from, to) = (start.saturating_sub(meta), end.saturating_sub(meta));
        if from < to {
            part.extend_from_slice(&(self.piece)(from, (to - from) as usize)?);
        }
        if part.len() as u64 == end - start { Ok(part) } else { Err(ErrorKind::UnexpectedEof.into()) }
    }
}
