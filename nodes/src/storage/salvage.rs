//! Reads the intact parts of a damaged segment: records, and holes between them.

use super::segment_file::SegmentFile;
use events::log::frame::{FRAME_OVERHEAD_BYTES, Frame, next_intact};
use events::log::record::Record;
use events::log::segment::HEADER_BYTES;

/// A piece of a damaged segment.
pub(super) enum SalvagedPiece {
    Record(Record),
    /// Nothing here is intact.
    Hole {
        /// The most frames that were here; the exact number if an intact one follows.
        frames: u64,
    },
}

/// The pieces of one segment, in order.
pub(super) struct Salvage<'a> {
    segment: &'a SegmentFile,
    bytes: &'a [u8],
    pub(super) offset: u32,
    pub(super) counter: u32,
}

impl<'a> Salvage<'a> {
    /// `bytes` are all of the segment's.
    pub(super) fn new(segment: &'a SegmentFile, bytes: &'a [u8]) -> Self {
        Salvage { segment, bytes, offset: HEADER_BYTES as u32, counter: 0 }
    }

    /// Continues where another reader stopped.
    pub(super) fn resume(segment: &'a SegmentFile, bytes: &'a [u8], offset: u32, counter: u32) -> Self {
        Salvage { segment, bytes, offset, counter }
    }

    /// Steps to the next intact frame after the one at the offset, which is not; the number of frames passed over.
    pub(super) fn hole(&mut self) -> u64 {
        let (from, before) = (self.offset as usize, self.counter);
        match next_intact(self.segment.cipher.identity(), self.bytes, self.offset) {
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

/// The most frames that fit into this many bytes.
pub(super) fn frames_at_most(bytes: usize) -> u64 {
    bytes.div_ceil(FRAME_OVERHEAD_BYTES) as u64
}

impl Iterator for Salvage<'_> {
    type Item = SalvagedPiece;

    fn next(&mut self) -> Option<SalvagedPiece> {
        let rest = self.bytes.get(self.offset as usize..).filter(|rest| !rest.is_empty())?;
        let cipher = &self.segment.cipher;
        let record = Frame::read(cipher.identity(), self.offset, rest).ok().and_then(|frame| {
            frame.in_order(self.counter).ok()?;
            Some((cipher.open(&frame).ok()?, frame.end()))
        });
        match record {
            Some((record, end)) => {
                (self.offset, self.counter) = (end, self.counter + 1);
                Some(SalvagedPiece::Record(record))
            }
            None => Some(SalvagedPiece::Hole { frames: self.hole() }),
        }
    }
}
