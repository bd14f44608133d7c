//! Reads a segment from beginning to end, one window at a time. Frames are decrypted in place, and records share the
//! window's memory, so nothing is copied.

use super::error::{CorruptionKind, StorageError};
use super::salvage::Salvage;
use super::segment_file::SegmentFile;
use bytes::{Bytes, BytesMut};
use events::log::frame::{FRAME_BODY_AT, FRAME_HEADER_BYTES, Frame, FrameDamage, is_torn_tail};
use events::log::record::Record;
use events::log::segment::HEADER_BYTES;
use std::path::Path;
use std::sync::Arc;

/// Bytes that are read at once; few enough to stay in the CPU's cache.
const WINDOW_BYTES: usize = 256 * 1024;

/// The segment that is being read.
pub(crate) struct SegmentStream {
    pub(crate) file: Arc<SegmentFile>,
    pub(crate) path: Arc<Path>,
    /// The file's length when it was last checked; a writer may have added more.
    length: u64,
    /// The file's bytes from `offset` on, as far as they were read.
    window: BytesMut,
    /// Where the next frame begins.
    pub(crate) offset: u32,
    /// How many frames were read.
    counter: u32,
    /// The highest offset that the frames read so far confirm as durable.
    pub(crate) durable: u32,
}

/// The result of a step.
pub(crate) enum StreamItem {
    /// A record, and the offset of its frame.
    Record(Record<Bytes>, u32),
    /// The segment ends here, at a frame's end.
    End,
    /// The data at the stream's offset is damaged, and no later frame shows that it was ever durable.
    TornTail(FrameDamage),
}

impl SegmentStream {
    pub(crate) fn open(file: SegmentFile) -> Result<Self, StorageError> {
        let (length, path) = (file.length()?, file.path.as_path().into());
        let (offset, counter) = (HEADER_BYTES as u32, 0);
        Ok(SegmentStream {
            file: Arc::new(file),
            path,
            length,
            window: BytesMut::new(),
            offset,
            counter,
            durable: 0,
        })
    }

    /// Reads from `bytes`, which must be the file's complete contents, instead of from the file.
    pub(crate) fn over(file: SegmentFile, bytes: &[u8]) -> Result<Self, StorageError> {
        let window = bytes.get(HEADER_BYTES..).unwrap_or_default().into();
        Ok(SegmentStream { window, length: bytes.len() as u64, ..SegmentStream::open(file)? })
    }

    /// Begins with the frame at `offset`.
    pub(crate) fn open_at(file: SegmentFile, offset: u32) -> Result<Self, StorageError> {
        let mut stream = SegmentStream { offset, ..SegmentStream::open(file)? };
        stream.fill(FRAME_HEADER_BYTES)?;
        stream.fill(Frame::claimed_length(&stream.window))?;
        let frame = Frame::read(stream.file.cipher.identity(), offset, &stream.window);
        stream.counter = frame.map_err(|damage| stream.file.corrupt(offset, damage))?.place.counter;
        Ok(stream)
    }

    /// Checks the file's length again, and reads an incomplete frame once more.
    pub(crate) fn refresh(&mut self) -> Result<(), StorageError> {
        self.length = self.file.length()?;
        self.window.clear();
        Ok(())
    }

    pub(crate) fn step(&mut self) -> Result<StreamItem, StorageError> {
        self.fill(FRAME_HEADER_BYTES)?;
        if self.window.is_empty() {
            return Ok(StreamItem::End);
        }
        self.fill(Frame::claimed_length(&self.window))?;
        let (frame, durable) = match Frame::read(self.file.cipher.identity(), self.offset, &self.window) {
            Ok(frame) => (frame.detach(), frame.place.durable),
            Err(damage) => return self.judge(damage),
        };
        let refused = |refusal| self.file.corrupt(self.offset, refusal);
        frame.in_order(self.counter).map_err(refused)?;
        let mut sealed = self.window.split_to(frame.length() as usize);
        let record = self.file.cipher.open_in_place(&frame, &mut sealed).map_err(refused)?;
        let record = record.map_body(<[u8]>::len);
        let opened = sealed.freeze();
        let record = record.map_body(|length| opened.slice(FRAME_BODY_AT..FRAME_BODY_AT + length));
        (self.counter, self.durable) = (self.counter + 1, self.durable.max(durable));
        Ok(StreamItem::Record(record, std::mem::replace(&mut self.offset, frame.end())))
    }

    /// The next record of a segment that must be whole, and the offset of its frame.
    pub(crate) fn next_record(&mut self) -> Result<Option<(Record<Bytes>, u32)>, StorageError> {
        match self.step()? {
            StreamItem::Record(record, offset) => Ok(Some((record, offset))),
            StreamItem::TornTail(damage) => Err(self.file.corrupt(self.offset, damage)),
            StreamItem::End => Ok(None),
        }
    }

    /// Steps to the next intact frame after damage; false if there is none.
    pub(crate) fn pass_hole(&mut self) -> Result<bool, StorageError> {
        let mut bytes = self.file.read_readable()?;
        bytes.truncate(self.length as usize);
        let mut salvage = Salvage {
            identity: *self.file.cipher.identity(),
            bytes: &bytes,
            offset: self.offset,
            counter: self.counter,
        };
        salvage.hole();
        (self.offset, self.counter) = (salvage.offset, salvage.counter);
        self.window.clear();
        Ok((self.offset as usize) < bytes.len())
    }

    /// Bytes that were not read as frames.
    pub(crate) fn bytes_left(&self) -> u64 {
        self.length.saturating_sub(u64::from(self.offset))
    }

    /// The data after the damage decides whether it is a torn tail, so all of it is read.
    fn judge(&self, damage: FrameDamage) -> Result<StreamItem, StorageError> {
        let mut bytes = self.file.read_all()?;
        bytes.truncate(self.length as usize);
        match is_torn_tail(self.file.cipher.identity(), &bytes, self.offset) {
            true => Ok(StreamItem::TornTail(damage)),
            false => Err(self.file.corrupt(self.offset, damage)),
        }
    }

    /// Reads until the window holds this many bytes, or the file ends. Bytes before unreadable ones are returned.
    fn fill(&mut self, wanted: usize) -> Result<(), StorageError> {
        let held = self.window.len();
        let begin = u64::from(self.offset) + held as u64;
        let left = self.length.saturating_sub(begin) as usize;
        if held >= wanted || left == 0 {
            return Ok(());
        }
        let more = (wanted - held).max(WINDOW_BYTES).min(left);
        self.window.resize(held + more, 0);
        let (read, hole) = self.file.read_at(begin, &mut self.window[held..])?;
        self.window.truncate(held + hole.map_or(read, |hole| (hole - begin) as usize));
        match hole.filter(|_| self.window.len() < wanted) {
            Some(hole) => Err(StorageError::corrupt(&self.file.path, hole, CorruptionKind::Unreadable)),
            None => Ok(()),
        }
    }
}
