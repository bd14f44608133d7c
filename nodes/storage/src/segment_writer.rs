//! Writes the log: encrypts records into frames, and starts new segments.
//!
//! A new segment starts on open and on truncation (both start a new generation), when the current one is full,
//! when the segment key changes, at a `SegmentBoundary`, and after a jump to a purge floor past the last entry.
//! It starts only after the previous one is completely durable. It receives frames only after its own header and name are durable and
//! newest_segment.rs has recorded it.

use super::disk::Disk;
use super::error::StorageError;
use super::log::LogOptions;
use super::lost_writes::SyncMark;
use super::newest_segment::NewestSegment;
use super::segment_file::{FrameLocation, SegmentFile, segment_path};
use bytes::Bytes;
use events::log::frame::FramePosition;
use events::log::hard_state::HardState;
use events::log::keys::SALT_BYTES;
use events::log::record::{EntryBody, Record};
use events::log::segment::{HEADER_BYTES, SegmentHeader, SegmentIdentity};
use events::vocabulary::SegmentBoundary;
use platform::entropy::Entropy;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// What every segment of this log shares.
pub(crate) struct WriterOptions {
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) entropy: Arc<dyn Entropy>,
    pub(crate) log: LogOptions,
    pub(crate) birth: u64,
}

/// Which segment comes next.
#[derive(Clone, Copy, Debug)]
pub(crate) struct NextSegment {
    pub(crate) segment: u64,
    pub(crate) generation: u64,
    pub(crate) previous_length: u64,
}

pub(crate) struct SegmentWriter {
    options: WriterOptions,
    standing: HardState,
    current: Arc<SegmentFile>,
    /// The key of the current segment.
    key_id: u32,
    /// Sealed frames that are not written yet; they begin at offset `written`.
    buffer: Vec<u8>,
    written: u32,
    durable: u32,
    counter: u32,
    /// The last record was a jump to a purge floor past the last entry, so the next record starts a segment. This keeps
    /// indices within a segment consecutive, so that missing frames between two entries can be recognized as entries by
    /// their count.
    jumped: bool,
    /// Makes the next entry start a segment.
    pub(crate) is_roll_requested: Arc<AtomicBool>,
    pub(crate) sync_mark: Option<SyncMark>,
}

impl SegmentWriter {
    /// Begins the first segment of this open.
    pub(crate) fn begin(
        options: WriterOptions,
        standing: HardState,
        next: NextSegment,
    ) -> Result<Self, StorageError> {
        let (current, key_id) = create(&options, standing, next)?;
        Ok(SegmentWriter {
            options,
            standing,
            current,
            key_id,
            buffer: Vec::new(),
            written: HEADER_BYTES as u32,
            durable: HEADER_BYTES as u32,
            counter: 0,
            jumped: false,
            is_roll_requested: Arc::default(),
            sync_mark: None,
        })
    }

    /// Seals a record. [`Self::write`] passes it to the operating system, and [`Self::sync`] makes it durable.
    pub(crate) fn push(&mut self, record: &Record<Bytes>) -> Result<FrameLocation, StorageError> {
        let is_full = u64::from(self.end()) >= self.options.log.segment_bytes_target;
        let has_old_key = self.key_id != self.options.log.keys.newest().id();
        let is_boundary = match record {
            Record::Entry { body: EntryBody::Batch(payload), .. } => {
                self.is_roll_requested.swap(false, Ordering::Relaxed) || SegmentBoundary::is_in(payload)
            }
            _ => false,
        };
        if matches!(record, Record::Truncation { .. }) {
            self.begin_next(self.current.cipher.identity().generation + 1)?;
        } else if is_full || is_boundary || (self.jumped || has_old_key) && !matches!(record, Record::Closed)
        {
            self.begin_next(self.current.cipher.identity().generation)?;
        }
        let last = self.standing.last.map(|last| last.index);
        self.standing.follow(record)?;
        self.jumped = matches!(record, Record::PurgeFloor(purge) if last < Some(purge.floor.index));
        let place = FramePosition { offset: self.end(), counter: self.counter, durable: self.durable };
        let length = self.current.cipher.seal(place, record, &mut self.buffer)?;
        self.counter += 1;
        Ok(FrameLocation { segment: Arc::clone(&self.current), offset: place.offset, length })
    }

    /// Passes everything sealed to the operating system.
    pub(crate) fn write(&mut self) -> Result<(), StorageError> {
        if !self.buffer.is_empty() {
            let SegmentFile { path, file, .. } = &*self.current;
            let offset = u64::from(self.written);
            file.write_at(offset, &self.buffer).map_err(StorageError::write(path, offset))?;
            self.written = self.end();
            self.buffer.clear();
        }
        Ok(())
    }

    /// Makes everything durable.
    pub(crate) fn sync(&mut self) -> Result<(), StorageError> {
        self.write()?;
        if self.durable < self.written {
            let SegmentFile { path, file, .. } = &*self.current;
            file.sync_data().map_err(StorageError::io("syncing", path))?;
            // Writing and syncing succeed on a deleted file too.
            if !file.is_at(path).map_err(StorageError::io("checking", path))? {
                return Err(StorageError::Deleted { path: path.clone() });
            }
            self.durable = self.written;
            if let Some(mark) = &self.sync_mark {
                mark.set(self.standing.last)?;
            }
        }
        Ok(())
    }

    /// Makes everything durable and ends the segment with a last frame, so that later damage is never taken for a
    /// torn tail.
    pub(crate) fn close(&mut self) -> Result<(), StorageError> {
        self.sync()?;
        if self.counter > 0 {
            self.push(&Record::Closed)?;
            self.sync()?;
            self.note_length()?;
        }
        Ok(())
    }

    /// Records the length, so that a file that was reset to an earlier state is noticed.
    fn note_length(&self) -> Result<(), StorageError> {
        let WriterOptions { disk, log, birth, .. } = &self.options;
        let SegmentIdentity { segment, generation, .. } = *self.current.cipher.identity();
        let closed_at = Some(u64::from(self.durable));
        NewestSegment { segment, generation, birth: Some(*birth), closed_at }.persist(
            &**disk,
            &log.dir,
            &log.owner(),
        )
    }

    /// The number of the present segment.
    pub(crate) fn number(&self) -> u64 {
        self.current.cipher.identity().segment
    }

    fn end(&self) -> u32 {
        self.written + self.buffer.len() as u32
    }

    fn begin_next(&mut self, generation: u64) -> Result<(), StorageError> {
        self.sync()?;
        let segment = self.current.cipher.identity().segment + 1;
        let next = NextSegment { segment, generation, previous_length: u64::from(self.written) };
        (self.current, self.key_id) = create(&self.options, self.standing, next)?;
        self.written = HEADER_BYTES as u32;
        self.durable = HEADER_BYTES as u32;
        self.counter = 0;
        self.jumped = false;
        Ok(())
    }
}

/// Creates a segment that holds its header, durable in content and name. Also returns the number of its key.
fn create(
    options: &WriterOptions,
    standing: HardState,
    next: NextSegment,
) -> Result<(Arc<SegmentFile>, u32), StorageError> {
    let WriterOptions { disk, entropy, log, birth } = options;
    let LogOptions { dir, cluster, node, keys, .. } = log;
    let key = keys.newest();
    let mut salt = [0; SALT_BYTES];
    entropy.fill(&mut salt);
    let header = SegmentHeader {
        identity: SegmentIdentity {
            cluster: *cluster,
            node: *node,
            segment: next.segment,
            generation: next.generation,
        },
        key_id: key.id(),
        salt,
        previous_length: next.previous_length,
        standing,
        birth: *birth,
    };
    let (bytes, cipher) = header.seal(key);
    let path = segment_path(dir, next.segment);
    let file = disk.create_new(&path).map_err(StorageError::io("creating", &path))?;
    file.write_at(0, &bytes).map_err(StorageError::write(&path, 0))?;
    file.sync_data().map_err(StorageError::io("syncing", &path))?;
    disk.sync_dir(dir).map_err(StorageError::io("syncing", dir))?;
    NewestSegment::of(&header).persist(&**disk, &log.dir, &log.owner())?;
    Ok((Arc::new(SegmentFile { path, file, cipher }), key.id()))
}
