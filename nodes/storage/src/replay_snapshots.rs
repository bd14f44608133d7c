//! Replay snapshots ("points" in this module): projector states at past entries, so that a history query need not
//! replay from the first entry.
//!
//! ```text
//!   starting-points/<index>-<log time>-<position>.point       thinned out with age (spacing.rs)
//!   starting-points/<index>-<log time>-<position>.pinned      requested by an operator, and never thinned out
//!
//!   file = a snapshot file of node 0;   meta = postcard(entry's leaf, frontier of the log's tree, entry's location)
//! ```
//!
//! - They are derived from the log, and may be deleted at any time.
//! - The file name is only a hint for selection. The authoritative values are authenticated, and are compared with the
//!   log before use.
//! - A replay snapshot is taken at a batch, and is used only if the log has the same batch at that index. A batch
//!   includes its node's random boot number and the leader's time, so a history that a restore replaced cannot contain
//!   it.

mod spacing;

pub use spacing::{Position, Spacing};

use super::disk::{Disk, DiskLock};
use super::error::StorageError;
use super::files::remove_if_there;
use super::horizon::HorizonStore;
use super::log_reader::EntryLocation;
use super::retention::MANIFEST_FILE;
use super::snapshot_cores::on_all_cores;
use super::snapshot_file::{SnapshotFiles, SnapshotOptions};
use super::snapshot_on_disk::SnapshotOnDisk;
use super::view::LogEntry;
use bytes::Bytes;
use events::ids::{ClusterId, LogIndex};
use events::log::keys::SegmentKeys;
use events::log::leaf::entry_leaf_hash;
use events::log::merkle::{Frontier, TreeHash};
use events::time::Timestamp;
use platform::entropy::Entropy;
use projector::{Projector, SNAPSHOT_LEVEL_BYTES, SNAPSHOT_LEVELS, SnapshotError, snapshot_level};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

/// The folder within a data directory or an archive.
pub const STARTING_POINTS_FOLDER: &str = "starting-points";

const THINNED: &str = "point";
const PINNED: &str = "pinned";
/// A point is written only if the disk has room for this many, so that Raft's next snapshot still fits.
const ROOM_FACTOR: u64 = 3;
/// The interval and the number of attempts with which a writer waits for another writer.
const LOCK_PAUSE: Duration = Duration::from_millis(100);
const LOCK_TRIES: u32 = 600;

/// The replay snapshots of one log. Everything here blocks on disk I/O.
#[derive(Clone)]
pub struct ReplaySnapshots {
    disk: Arc<dyn Disk>,
    entropy: Arc<dyn Entropy>,
    /// New points are written to `options.dir`.
    options: SnapshotOptions,
    /// More folders with points. Points that are no longer recent move to the first one.
    archives: Vec<PathBuf>,
}

/// The fields in a replay snapshot's file name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PointName {
    /// The last entry that its state contains.
    pub index: LogIndex,
    pub stamp: Timestamp,
    pub position: Position,
    pub is_pinned: bool,
}

/// A point's file, which was not opened yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PointFile {
    pub name: PointName,
    pub path: PathBuf,
    pub bytes: u64,
}

/// What binds a point to its log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Binding {
    /// The leaf of the point's entry.
    pub leaf: TreeHash,
    /// The tree of all entries up to it.
    pub tree: Frontier,
    /// The entry's location on disk, so that a reader need not read its segment from the beginning.
    pub place: Option<EntryLocation>,
}

/// An open replay snapshot with an authenticated header.
pub struct OpenPoint {
    pub file: SnapshotOnDisk,
    pub binding: Binding,
}

/// The starting state of a replay. The default is the state before the first entry.
#[derive(Default)]
pub struct ReplayStart {
    pub state: Projector,
    pub tree: Frontier,
}

/// Why a point cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum PointError {
    #[error(transparent)]
    Unreadable(#[from] StorageError),
    #[error(transparent)]
    State(#[from] SnapshotError),
    #[error("its contents do not match its log entry")]
    Malformed,
    #[error("the log has a different entry at that index, so it belongs to another history")]
    OtherHistory,
}

impl ReplaySnapshots {
    /// Creates a handle for the replay snapshots in a data directory and its archives. `reserve_bytes` must stay free
    /// on the disk.
    #[must_use]
    pub fn new(
        (disk, entropy): (Arc<dyn Disk>, Arc<dyn Entropy>),
        (data, archives): (&Path, &[PathBuf]),
        (cluster, keys): (ClusterId, SegmentKeys),
        reserve_bytes: u64,
    ) -> Self {
        let dir = data.join(STARTING_POINTS_FOLDER);
        let archives = archives.iter().map(|archive| archive.join(STARTING_POINTS_FOLDER)).collect();
        // No node has the id 0, so every node can read a replay snapshot, and none mistakes it for its own Raft
        // snapshot.
        let options = SnapshotOptions { dir, cluster, node: 0, keys, reserve_bytes };
        ReplaySnapshots { disk, entropy, options, archives }
    }

    /// The horizon in the same directories.
    #[must_use]
    pub fn horizons(&self) -> HorizonStore {
        let SnapshotOptions { dir, cluster, keys, reserve_bytes, .. } = self.options.clone();
        let dirs = [&dir]
            .into_iter()
            .chain(&self.archives)
            .filter_map(|dir| dir.parent())
            .map(Path::to_owned)
            .collect();
        HorizonStore { disk: self.disk.clone(), dirs, cluster, keys, reserve_bytes }
    }

    /// The points after the horizon and up to an entry, oldest first. A folder that cannot be listed has none.
    #[must_use]
    pub fn list(&self, through: LogIndex) -> Vec<PointFile> {
        let (mut points, horizon) = (self.list_all(through), self.horizons().current().map(|it| it.index));
        points.retain(|point| Some(point.name.index) > horizon);
        points
    }

    /// Removes the points up to the horizon, pinned ones too.
    pub fn expire(&self, horizon: LogIndex) -> Result<(), StorageError> {
        self.list_all(horizon).iter().try_for_each(|point| self.remove(point))
    }

    fn list_all(&self, through: LogIndex) -> Vec<PointFile> {
        let mut points = Vec::new();
        for dir in std::iter::once(&self.options.dir).chain(&self.archives) {
            points.extend(self.disk.list(dir).unwrap_or_default().iter().filter_map(|file| {
                let (name, path) = (PointName::parse(file)?, dir.join(file));
                let bytes = self.disk.open_read(&path).ok()?.length().ok()?;
                (name.index <= through).then_some(PointFile { name, path, bytes })
            }));
        }
        points.sort_by_key(|point| point.name.index);
        points
    }

    /// Returns the newest usable replay snapshot whose index and log time are early enough, as loaded by `read`.
    /// `entry_at` reads a log entry, if the log is long enough. `passed_over` is called for each unusable snapshot.
    pub fn newest<T, E>(
        &self,
        is_early: impl Fn(LogIndex, Timestamp) -> bool,
        mut entry_at: impl FnMut(LogIndex, Option<EntryLocation>) -> Result<Option<LogEntry>, E>,
        read: impl Fn(OpenPoint) -> Result<Option<T>, PointError>,
        mut passed_over: impl FnMut(&PointFile, PointError),
    ) -> Result<Option<T>, E> {
        let points = self.list(LogIndex::MAX);
        for point in points.iter().rev().filter(|point| is_early(point.name.index, point.name.stamp)) {
            let found = match self.open(point) {
                Ok(open) => match entry_at(point.name.index, open.binding.place)? {
                    Some(entry) => open.bound_to(&entry).and_then(&read),
                    None => Ok(None),
                },
                Err(error) => Err(error),
            };
            match found {
                Ok(Some(found)) => return Ok(Some(found)),
                Ok(None) => {}
                // The node removed it in the meantime.
                Err(PointError::Unreadable(StorageError::Io { source, .. }))
                    if source.kind() == ErrorKind::NotFound => {}
                Err(error) => passed_over(point, error),
            }
        }
        Ok(None)
    }

    /// Checks the seal of a point's header, and reads its binding.
    pub fn open(&self, point: &PointFile) -> Result<OpenPoint, PointError> {
        let file = self.files(&self.options.dir).open_at(point.path.clone(), point.name.index)?;
        let binding = Binding::decode(&file.meta()?).filter(|it| it.tree.size() - 1 == point.name.index);
        Ok(OpenPoint { binding: binding.ok_or(PointError::Malformed)?, file })
    }

    /// Writes a replay snapshot. `piece` returns the state's bytes for a given offset and length.
    pub fn save(
        &self,
        name: PointName,
        binding: &Binding,
        state_bytes: u64,
        piece: &dyn Fn(u64, usize) -> io::Result<Bytes>,
    ) -> Result<(), StorageError> {
        self.save_in(&self.options.dir, name, binding, state_bytes, piece)
    }

    pub fn remove(&self, point: &PointFile) -> Result<(), StorageError> {
        remove_if_there(&*self.disk, &point.path)
    }

    /// Removes replay snapshots that are too close together for their age, and moves those that are no longer recent to
    /// the archive. The log ends at `through`.
    pub fn thin(&self, through: LogIndex) -> Result<(), PointError> {
        let points = self.list(through);
        let Some(spacing) = Spacing::of(&points, through) else { return Ok(()) };
        let (kept, surplus) = spacing.thin(points);
        surplus.iter().try_for_each(|point| self.remove(point))?;
        // Without a manifest it is no archive yet, or is not mounted.
        let is_archive = |dir: &&PathBuf| self.disk.open_read(&dir.with_file_name(MANIFEST_FILE)).is_ok();
        let Some(archive) = self.archives.first().filter(is_archive) else { return Ok(()) };
        let is_here = |point: &&PointFile| point.path.parent() == Some(&self.options.dir);
        for point in kept.iter().filter(is_here).filter(|point| !spacing.is_recent(point)) {
            let OpenPoint { file, binding } = self.open(point)?;
            let piece = |offset, length| Ok(file.piece(offset, length)?.into());
            self.save_in(archive, point.name, &binding, file.total(), &piece)?;
            self.remove(point)?;
        }
        Ok(())
    }

    fn save_in(
        &self,
        dir: &Path,
        name: PointName,
        binding: &Binding,
        state_bytes: u64,
        piece: &dyn Fn(u64, usize) -> io::Result<Bytes>,
    ) -> Result<(), StorageError> {
        let _lock = self.lock(dir)?;
        // Files that are being written exist only under the lock, so these are left from a crash.
        let files = self.disk.list(dir).map_err(StorageError::io("listing", dir))?;
        for file in files.iter().filter(|file| file.ends_with(".tmp")) {
            remove_if_there(&*self.disk, &dir.join(file))?;
        }
        let files = self.files(dir);
        files.check_room(ROOM_FACTOR * state_bytes)?;
        files.save_at(&dir.join(name.file()), name.index, &binding.encode(), state_bytes, piece)
    }

    /// A node and `muster log index` may write at the same time.
    fn lock(&self, dir: &Path) -> Result<Box<dyn DiskLock>, StorageError> {
        self.disk.create_dir(dir).map_err(StorageError::io("creating", dir))?;
        let path = dir.join("lock");
        for _ in 0..LOCK_TRIES {
            match self.disk.lock(&path) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => std::thread::sleep(LOCK_PAUSE),
                locked => return locked.map_err(StorageError::io("locking", &path)),
            }
        }
        Err(StorageError::InUse { dir: dir.to_owned() })
    }

    fn files(&self, dir: &Path) -> SnapshotFiles {
        let options = SnapshotOptions { dir: dir.to_owned(), ..self.options.clone() };
        SnapshotFiles::untouched(self.disk.clone(), self.entropy.clone(), options)
    }
}

impl OpenPoint {
    /// Rejects the replay snapshot unless the log's entry at its index is the one from which it was created.
    pub fn bound_to(self, entry: &LogEntry) -> Result<Self, PointError> {
        match entry_leaf_hash(entry.at.term, &entry.body) == Ok(self.binding.leaf) {
            true => Ok(self),
            false => Err(PointError::OtherHistory),
        }
    }

    /// Loads the state. Returns `None` if the state is not early enough, regardless of its file name.
    pub fn load(
        self,
        is_early: impl Fn(LogIndex, Timestamp) -> bool,
    ) -> Result<Option<ReplayStart>, PointError> {
        let state = Projector::from_authenticated_snapshot(&self.file.state()?, &on_all_cores)?;
        if state.applied() != self.file.index() {
            return Err(PointError::Malformed);
        }
        Ok(is_early(state.applied(), state.stamp()).then_some(ReplayStart { state, tree: self.binding.tree }))
    }

    /// Checks the state's level and seals, without the memory that it takes to load it.
    pub fn check(&self) -> Result<(), PointError> {
        match snapshot_level(&self.file.piece(0, SNAPSHOT_LEVEL_BYTES)?) {
            Some(level) if SNAPSHOT_LEVELS.contains(&level) => Ok(self.file.check()?),
            Some(level) => Err(SnapshotError::OtherLevel(level).into()),
            None => Err(PointError::Malformed),
        }
    }
}

impl ReplayStart {
    /// The first entry that the state does not contain.
    #[must_use]
    pub fn next(&self) -> LogIndex {
        self.tree.size()
    }
}

impl Binding {
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        // Numbers and bytes always have an encoding.
        postcard::to_vec(&(self.leaf, self.tree.encode(), self.place)).unwrap_or_default()
    }

    #[must_use]
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let (leaf, tree, place): (_, Vec<u8>, _) = postcard::from_bytes(bytes).ok()?;
        Some(Binding { leaf, tree: Frontier::decode(&tree).ok().filter(|tree| tree.size() > 0)?, place })
    }
}

impl PointName {
    #[must_use]
    pub fn file(self) -> String {
        let extension = if self.is_pinned { PINNED } else { THINNED };
        format!("{:020}-{}-{}.{extension}", self.index, self.stamp.as_millis(), self.position.0)
    }

    #[must_use]
    pub fn parse(file: &str) -> Option<Self> {
        let (numbers, extension) = file.split_once('.').filter(|(_, end)| [PINNED, THINNED].contains(end))?;
        let numbers = numbers.split('-').map(str::parse).collect::<Result<Vec<u64>, _>>().ok()?;
        let [index, stamp, position] = numbers[..] else { return None };
        let (stamp, position) = (Timestamp::from_millis(stamp), Position(position));
        Some(PointName { index, stamp, position, is_pinned: extension == PINNED })
    }
}
