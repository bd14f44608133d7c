//! Rewrites the damaged segment and all after it from committed entries of peers.

use super::plan::RepairPlan;
use super::retired_floor::retired_floor;
use super::{REBUILD_FOLDER, install};
use crate::disk::{Disk, DiskLock};
use crate::error::StorageError;
use crate::files::{create_dir_durably, remove_if_there};
use crate::log::{LogOptions, prepare};
use crate::recover::recover_before;
use crate::salvage::SalvagedPiece;
use crate::segment_file::{SegmentFile, last_segment};
use crate::segment_writer::{NextSegment, SegmentWriter, WriterOptions};
use crate::view::LogEntry;
use events::ids::LogIndex;
use events::log::hard_state::HardState;
use events::log::record::{EntryBody, LogPosition, PurgeFloor, Record, VoteRecord};
use platform::entropy::Entropy;
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Segments that are being rebuilt. Dropping it leaves the log as it was: it still needs repair.
pub struct Rebuild {
    disk: Arc<dyn Disk>,
    options: LogOptions,
    need: RepairPlan,
    segments: SegmentWriter,
    last: Option<LogPosition>,
    /// Digests of the intact entries in the damaged segments, to compare peers' entries with.
    intact: BTreeMap<LogPosition, [u8; 32]>,
    _lock: Box<dyn DiskLock>,
}

impl Rebuild {
    /// Begins after the last entry that is known committed before the damaged segment. `vote` is the node's vote from
    /// now on.
    pub fn begin(
        disk: Arc<dyn Disk>,
        entropy: Arc<dyn Entropy>,
        options: LogOptions,
        need: RepairPlan,
        vote: Option<VoteRecord>,
    ) -> Result<Rebuild, StorageError> {
        Rebuild::begin_after(disk, entropy, options, need, vote, |standing| standing.committed)
    }

    /// Like [`Rebuild::begin`], for a log that holds only committed entries: begins after the last entry before the
    /// damaged segment.
    pub(crate) fn begin_of_committed(
        disk: Arc<dyn Disk>,
        entropy: Arc<dyn Entropy>,
        options: LogOptions,
        need: RepairPlan,
    ) -> Result<Rebuild, StorageError> {
        let mut rebuild = Rebuild::begin_after(disk, entropy, options, need, None, |standing| standing.last)?;
        // Marks as committed any entries that no record has marked yet.
        rebuild.take(Vec::new())?;
        Ok(rebuild)
    }

    fn begin_after(
        disk: Arc<dyn Disk>,
        entropy: Arc<dyn Entropy>,
        options: LogOptions,
        need: RepairPlan,
        vote: Option<VoteRecord>,
        committed: impl FnOnce(&HardState) -> Option<LogPosition>,
    ) -> Result<Rebuild, StorageError> {
        let lock = prepare(&*disk, &options.dir)?;
        let owner = options.owner();
        let before = recover_before(&*disk, &options.dir, &owner, need.from_segment)?;
        let rebuild_dir = options.dir.join(REBUILD_FOLDER);
        create_dir_durably(&*disk, &rebuild_dir)?;
        for name in disk.list(&rebuild_dir).map_err(StorageError::io("listing", &rebuild_dir))? {
            remove_if_there(&*disk, &rebuild_dir.join(name))?;
        }
        let log = LogOptions { dir: rebuild_dir, ..options.clone() };
        let writer_options = WriterOptions { disk: Arc::clone(&disk), entropy, log, birth: need.birth };
        let next = NextSegment {
            segment: need.from_segment,
            generation: need.generation,
            previous_length: before.previous_length,
        };
        let standing = before.standing;
        let mut segments = SegmentWriter::begin(writer_options, standing, next)?;
        if let Some(vote) = vote.filter(|vote| standing.vote != Some(*vote)) {
            segments.push(&Record::Vote(vote))?;
        }
        // Later entries here were not known to be committed, so the peers' entries replace them.
        let last = committed(&standing).max(standing.floor);
        if standing.last > last {
            segments.push(&Record::Truncation { keep: last })?;
        }
        let retired = retired_floor(&*disk, &options.dir, &owner, need.from_segment)?.min(last);
        if let Some(floor) = retired.filter(|retired| standing.floor < Some(*retired)) {
            let history_through = Some(floor.index);
            segments.push(&Record::PurgeFloor(PurgeFloor { floor, history_through }))?;
        }
        let intact = intact(&*disk, &options, need.from_segment)?;
        Ok(Rebuild { disk, options, need, segments, last, intact, _lock: lock })
    }

    /// The index of the entry that comes next.
    #[must_use]
    pub fn next_index(&self) -> LogIndex {
        self.last.map_or(0, |last| last.index + 1)
    }

    /// Adds committed entries of a peer, beginning with the next missing one: all of them, or none. Each must follow
    /// the one before, and equal the intact entry at the same place, if there is one.
    pub fn take(&mut self, entries: Vec<LogEntry>) -> Result<(), StorageError> {
        let mut last = self.last;
        for LogEntry { at, body } in &entries {
            let refused = |why| Err(StorageError::PeersEntry { index: at.index, why });
            let next = last.map_or(0, |last| last.index + 1);
            if at.index != next || last.is_some_and(|last| last.term > at.term) {
                return refused("it does not follow the entry before it");
            }
            if self.intact.get(at).is_some_and(|held| *held != fingerprint(body)) {
                return refused("this node has a different, intact entry at that index");
            }
            last = Some(*at);
        }
        for LogEntry { at, body } in entries {
            self.segments.push(&Record::Entry { at, body })?;
            self.last = Some(at);
        }
        if let Some(last) = self.last {
            self.segments.push(&Record::Committed(last))?;
        }
        self.segments.write()
    }

    /// Whether the log contains every entry that this node may have acknowledged.
    #[must_use]
    pub fn reaches(&self) -> bool {
        self.last.map(|last| last.index) >= self.need.acknowledged
    }

    /// Makes the new segments durable, installs them, and clears the repair plan.
    pub fn finish(mut self) -> Result<(), StorageError> {
        if !self.reaches() {
            let index = self.next_index();
            return Err(StorageError::PeersEntry {
                index,
                why: "it is missing, and this node may have acknowledged it",
            });
        }
        self.segments.close()?;
        self.need.rebuilt_through = Some(self.segments.number());
        self.need.persist(&*self.disk, &self.options.dir, &self.options.owner())?;
        match install::install(&*self.disk, &self.options, self.need)? {
            None => Ok(()),
            Some(need) => Err(need.refusal(&self.options.dir)),
        }
    }
}

/// A digest of an entry's body.
fn fingerprint(body: &EntryBody<impl AsRef<[u8]>>) -> [u8; 32] {
    Sha256::new().chain_update([body.form()]).chain_update(body.bytes()).finalize().into()
}

/// The intact entries of the segments from `from` on.
fn intact(
    disk: &dyn Disk,
    options: &LogOptions,
    from: u64,
) -> Result<BTreeMap<LogPosition, [u8; 32]>, StorageError> {
    let (owner, mut held) = (options.owner(), BTreeMap::new());
    for segment in from..=last_segment(disk, &options.dir)? {
        let Ok((opened, _)) = SegmentFile::open_in(disk, &options.dir, segment, &owner) else { continue };
        let bytes = opened.read_readable()?;
        for piece in opened.salvage(&bytes) {
            if let SalvagedPiece::Record(Record::Entry { at, body }) = piece {
                held.insert(at, fingerprint(&body));
            }
        }
    }
    Ok(held)
}
