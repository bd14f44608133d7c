//! Reads the intact parts of a damaged segment: records, and holes between them.

use super::segment_file::SegmentFile;
use events::log::frame::{FRAME_OVERHEAD_BYTES, Frame, next_intact};
use events::log::record::Record;
use events::log::segment::{HEADER_BYTES, SegmentIdentity};

/// A piece of a damaged segment.
pub(crate) enum SalvagedPiece<T = Record> {
    Record(T),
    /// Nothing here is intact.
    Hole {
        /// An upper bound on the number of frames in the hole. It is exact if an intact frame follows.
        frames: u64,
    },
}

/// A cursor over the frames of one segment.
pub(crate) struct Salvage<'a> {
    pub(crate) identity: SegmentIdentity,
    /// The segment's complete contents.
    pub(crate) bytes: &'a [u8],
    pub(crate) offset: u32,
    pub(crate) counter: u32,
}

impl<'a> Salvage<'a> {
    pub(crate) fn new(identity: SegmentIdentity, bytes: &'a [u8]) -> Self {
        Salvage { identity, bytes, offset: HEADER_BYTES as u32, counter: 0 }
    }

    /// The next piece. A frame that `open` refuses is a hole.
    pub(crate) fn step<T>(&mut self, open: impl FnOnce(&Frame<'_>) -> Option<T>) -> Option<SalvagedPiece<T>> {
        let rest = self.bytes.get(self.offset as usize..).filter(|rest| !rest.is_empty())?;
        if let Ok(frame) = Frame::read(&self.identity, self.offset, rest)
            && frame.in_order(self.counter).is_ok()
            && let Some(record) = open(&frame)
        {
            (self.offset, self.counter) = (frame.end(), self.counter + 1);
            return Some(SalvagedPiece::Record(record));
        }
        Some(SalvagedPiece::Hole { frames: self.hole() })
    }

    /// Skips from the damaged frame at the current offset to the next intact frame. Returns the number of frames
    /// skipped.
    pub(crate) fn hole(&mut self) -> u64 {
        let (from, before) = (self.offset as usize, self.counter);
        match next_intact(&self.identity, self.bytes, self.offset) {
            Some(frame) if frame.place.counter >= before => {
                (self.offset, self.counter) = (frame.place.offset, frame.place.counter);
                u64::from(frame.place.counter - before)
            }
            Some(_) | None => {
                self.offset = self.bytes.len() as u32;
                frames_at_most(self.bytes.len().saturating_sub(from))
            }
        }
    }
}

impl SegmentFile {
    /// Returns the pieces of this segment, in order. `bytes` must be its complete contents.
    pub(crate) fn salvage<'a>(&'a self, bytes: &'a [u8]) -> impl Iterator<Item = SalvagedPiece> + 'a {
        let mut salvage = Salvage::new(*self.cipher.identity(), bytes);
        std::iter::from_fn(move || salvage.step(|frame| self.cipher.open(frame).ok()))
    }
}

/// The most frames that fit into this many bytes.
pub(crate) fn frames_at_most(bytes: usize) -> u64 {
    bytes.div_ceil(FRAME_OVERHEAD_BYTES) as u64
}
