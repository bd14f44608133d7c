//! The log of one node.
//!
//! Each call is validated and visible in memory at once. The writer's thread makes the changes durable in the same
//! order and calls back. After a failed write every call fails (see [`Poison`]).

use super::disk::{Disk, DiskLock};
use super::error::{PoisonError, StorageError};
use super::files::create_dir_durably;
use super::gaps::Gap;
use super::lost_writes::{LossDetection, SyncMark};
use super::poison::Poison;
use super::recover::{RecoveredLog, recover};
use super::repair::refuse_if_needed;
use super::segment_file::Owner;
use super::segment_writer::{SegmentWriter, WriterOptions};
use super::view::{EntrySource, LogEntry, LogView, Ticket};
use super::writer::{Completion, Durability, Request, Writer};
use crate::bootstrap::EmptyLogPolicy;
use bytes::Bytes;
use events::ids::{ClusterId, NodeId};
use events::limits::SEGMENT_BYTES_TARGET;
use events::log::frame::frame_length;
use events::log::hard_state::HardState;
use events::log::keys::SegmentKeys;
use events::log::record::{LogPosition, Record, VoteRecord};
use parking_lot::{Mutex, RwLock};
use platform::entropy::Entropy;
use std::io::ErrorKind;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Sender, channel};
use std::thread::JoinHandle;

/// Which log to open, where, and how much of it to keep in memory.
#[derive(Clone, Debug)]
pub struct LogOptions {
    /// The log's own directory; created if missing.
    pub dir: PathBuf,
    pub cluster: ClusterId,
    pub node: NodeId,
    pub keys: SegmentKeys,
    /// How this log may begin if it is empty.
    pub beginning: EmptyLogPolicy,
    /// A segment is closed once it is this large.
    pub segment_bytes_target: u64,
    /// Bodies of recent entries kept in memory.
    pub cache_bytes_max: usize,
    /// Whether damage is an error even if Raft does not need the entries: for a log that holds only history.
    pub needs_history: bool,
    /// Set for the log on which a node's acknowledgments depend.
    pub loss_detection: Option<LossDetection>,
}

/// An open log. Dropping it closes it.
pub struct DurableLog {
    view: Arc<RwLock<LogView>>,
    poison: Poison,
    is_roll_requested: Arc<AtomicBool>,
    writer: Mutex<Option<WriterThread>>,
}

struct WriterThread {
    requests: Sender<Request>,
    thread: JoinHandle<()>,
    _lock: Box<dyn DiskLock>,
}

/// Entries of a range; [`Entries::read`] reads those that are only on disk.
pub struct Entries(Vec<EntrySource>);

const CACHE_BYTES_MAX: usize = 64 * 1024 * 1024;

impl LogOptions {
    #[must_use]
    pub fn new(
        dir: PathBuf,
        cluster: ClusterId,
        node: NodeId,
        keys: SegmentKeys,
        beginning: EmptyLogPolicy,
    ) -> Self {
        let (segment_bytes_target, cache_bytes_max) = (SEGMENT_BYTES_TARGET, CACHE_BYTES_MAX);
        LogOptions {
            dir,
            cluster,
            node,
            keys,
            beginning,
            segment_bytes_target,
            cache_bytes_max,
            needs_history: false,
            loss_detection: None,
        }
    }

    pub(crate) fn owner(&self) -> Owner {
        Owner { cluster: Some(self.cluster), node: Some(self.node), keys: self.keys.clone() }
    }
}

impl DurableLog {
    /// Opens the log of this node, or begins it if it may. Blocks on disk I/O.
    pub fn open(
        disk: Arc<dyn Disk>,
        entropy: Arc<dyn Entropy>,
        options: LogOptions,
    ) -> Result<DurableLog, StorageError> {
        let lock = prepare(&*disk, &options.dir)?;
        DurableLog::open_locked(disk, entropy, options, lock)
    }

    /// Like [`DurableLog::open`], with the lock that [`prepare`] returned for its directory.
    pub fn open_locked(
        disk: Arc<dyn Disk>,
        entropy: Arc<dyn Entropy>,
        options: LogOptions,
        lock: Box<dyn DiskLock>,
    ) -> Result<DurableLog, StorageError> {
        let (dir, owner) = (&options.dir, options.owner());
        refuse_if_needed(&*disk, dir, &owner)?;
        let RecoveredLog { view, next, birth, had_torn_tail } =
            recover(&*disk, dir, &owner, options.cache_bytes_max, options.needs_history)?;
        let decided = options.beginning.decide(&*disk, (options.cluster, options.node), birth)?;
        let open_mark =
            |detection| SyncMark::open(&*disk, dir, detection, view.standing().last, had_torn_tail);
        let sync_mark = options.loss_detection.clone().map(open_mark).transpose()?;
        let options = WriterOptions { disk: Arc::clone(&disk), entropy, log: options, birth: decided.mark };
        let mut segments = SegmentWriter::begin(options, *view.standing(), next)?;
        segments.sync_mark = sync_mark;
        decided.consume(&*disk)?;
        DurableLog::start(segments, view, lock)
    }

    fn start(
        segments: SegmentWriter,
        view: LogView,
        lock: Box<dyn DiskLock>,
    ) -> Result<DurableLog, StorageError> {
        let (view, poison) = (Arc::new(RwLock::new(view)), Poison::default());
        let is_roll_requested = segments.is_roll_requested.clone();
        let writer = Writer { segments, view: Arc::clone(&view), poison: poison.clone() };
        let (requests, queue) = channel();
        let thread = std::thread::Builder::new()
            .name("muster-log-writer".to_owned())
            .spawn(move || writer.run(&queue))
            .map_err(StorageError::io("starting the writer of", Path::new("")))?;
        let writer = Mutex::new(Some(WriterThread { requests, thread, _lock: lock }));
        Ok(DurableLog { view, poison, is_roll_requested, writer })
    }

    /// The state of the log, including changes that are not durable yet.
    #[must_use]
    pub fn standing(&self) -> HardState {
        *self.view.read().standing()
    }

    /// Makes the next entry start a segment, whose header records the current purge floor.
    pub fn roll(&self) {
        self.is_roll_requested.store(true, Ordering::Relaxed);
    }

    /// Signals a storage failure.
    #[must_use]
    pub fn poison(&self) -> &Poison {
        &self.poison
    }

    /// `done` is called once the vote is durable.
    pub fn save_vote(&self, vote: VoteRecord, done: Completion) -> Result<(), StorageError> {
        self.submit(Durability::Synced, done, |view| {
            view.save_vote(vote)?;
            Ok((vec![Record::Vote(vote)], 0))
        })
    }

    /// The entries can be read when this returns; `done` is called once they are durable.
    pub fn append(&self, entries: Vec<LogEntry>, done: Completion) -> Result<(), StorageError> {
        let records: Vec<_> =
            entries.iter().map(|entry| Record::Entry { at: entry.at, body: entry.body.clone() }).collect();
        records.iter().try_for_each(|record| frame_length(record).map(|_| ()))?;
        self.submit(Durability::Synced, done, |view| Ok((records, view.append(&entries)?)))
    }

    /// Removes every entry after `keep`; `done` is called once that is durable.
    pub fn truncate_after(&self, keep: Option<LogPosition>, done: Completion) -> Result<(), StorageError> {
        self.submit(Durability::Synced, done, |view| {
            let records = if view.truncate(keep)? { vec![Record::Truncation { keep }] } else { Vec::new() };
            Ok((records, 0))
        })
    }

    /// Hides every entry up to `floor`, which a snapshot holds; `done` is called once that is durable.
    pub fn purge(&self, floor: LogPosition, done: Completion) -> Result<(), StorageError> {
        self.submit(Durability::Synced, done, |view| {
            let records = view.purge(floor)?.map(Record::PurgeFloor).into_iter().collect();
            Ok((records, 0))
        })
    }

    /// Whether Raft may still read entries of `segment`.
    #[must_use]
    pub fn reads(&self, segment: u64) -> bool {
        self.view.read().reads(segment)
    }

    /// Makes all further calls fail, because the data on disk differs from what was written.
    pub fn condemn(&self, why: &str) {
        self.poison.condemn(why);
    }

    /// Makes every call fail from now on, since the disk failed elsewhere.
    pub fn fail(&self, why: &str) {
        self.poison.set(why);
    }

    /// The gap that history would have after a purge through `floor`.
    #[must_use]
    pub fn gap_below(&self, floor: LogPosition) -> Option<Gap> {
        self.view.read().gap_below(floor)
    }

    /// Records the committed index. It becomes durable with the next sync.
    pub fn save_committed(&self, position: LogPosition) -> Result<(), StorageError> {
        self.submit(Durability::Written, Box::new(|_| ()), |view| {
            let records = if view.commit(position)? { vec![Record::Committed(position)] } else { Vec::new() };
            Ok((records, 0))
        })
    }

    /// The entries in `range` above the purge floor, in order, until they exceed `bytes_max`; at least one if any.
    pub fn entries(&self, range: Range<u64>, bytes_max: usize) -> Result<Entries, StorageError> {
        self.poison.check()?;
        Ok(Entries(self.view.read().find(range, bytes_max)))
    }

    /// Makes everything durable and ends the writer. Blocks. Every later call fails; a second close does nothing.
    pub fn close(&self) -> Result<(), StorageError> {
        let Some(WriterThread { requests, thread, _lock }) = self.writer.lock().take() else { return Ok(()) };
        drop(requests);
        if thread.join().is_err() {
            tracing::error!("the log writer panicked");
        }
        self.poison.check()?;
        Ok(())
    }

    /// Applies a change to the view and queues its records, both under one lock: the order on disk is that in memory.
    fn submit(
        &self,
        durability: Durability,
        done: Completion,
        change: impl FnOnce(&mut LogView) -> Result<(Vec<Record<Bytes>>, Ticket), StorageError>,
    ) -> Result<(), StorageError> {
        let writer = self.writer.lock();
        let running = writer.as_ref().ok_or(StorageError::Closed)?;
        self.poison.check()?;
        let (records, ticket) = change(&mut self.view.write())?;
        let request = Request { records, ticket, durability, done };
        running.requests.send(request).map_err(|_| self.gone().into())
    }

    /// The error for a writer that exited on its own, which means that it failed.
    fn gone(&self) -> PoisonError {
        self.poison.check().err().unwrap_or_else(|| self.poison.set("the log writer has stopped"))
    }
}

impl Drop for DurableLog {
    fn drop(&mut self) {
        if let Err(error) = self.close() {
            tracing::error!(%error, "closing the log");
        }
    }
}

impl Entries {
    /// Whether nothing has to be read from disk.
    #[must_use]
    pub fn are_cached(&self) -> bool {
        self.0.iter().all(|found| matches!(found, EntrySource::Cached(_)))
    }

    /// The entries themselves. Blocks on disk I/O unless [`Entries::are_cached`].
    pub fn read(self) -> Result<Vec<LogEntry>, StorageError> {
        let read = |found| match found {
            EntrySource::Cached(entry) => Ok(entry),
            EntrySource::OnDisk(at, place) => place.read(at),
        };
        self.0.into_iter().map(read).collect()
    }
}

/// Creates the directory durably, and locks it for this process.
pub fn prepare(disk: &dyn Disk, dir: &Path) -> Result<Box<dyn DiskLock>, StorageError> {
    create_dir_durably(disk, dir)?;
    disk.lock(&dir.join("lock")).map_err(|source| match source.kind() {
        ErrorKind::WouldBlock => StorageError::InUse { dir: dir.to_owned() },
        _ => StorageError::io("locking", dir)(source),
    })
}
