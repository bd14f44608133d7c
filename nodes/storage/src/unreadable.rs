//! Handles bytes that the device cannot read. Most disks lose single sectors or pages long before they fail.
//!
//! A read that fails is tried again in small pieces. Bytes that still fail count as damage, which peers can repair.
//! They never count as a torn tail, since they may have been written completely.

use super::disk::DiskFile;
use super::error::{CorruptionKind, StorageError};
use rustix::io::Errno;
use std::io;
use std::ops::Range;
use std::path::Path;

/// Disks fail in units of at least this size.
const SECTOR: usize = 512;
/// Pieces of this size are tried first, so that a large file with one bad place is read quickly.
const STRETCH: usize = 64 * SECTOR;

/// The error codes with which kernels and file systems report unreadable bytes.
const REFUSALS: [Errno; 4] = [Errno::IO, Errno::NODATA, Errno::BADMSG, Errno::UCLEAN];

/// Whether the device failed to read bytes, as opposed to a file that cannot be opened.
pub(crate) fn is_unreadable(error: &io::Error) -> bool {
    REFUSALS.iter().any(|refusal| error.raw_os_error() == Some(refusal.raw_os_error()))
}

/// The readable bytes of a file, with zeros for the rest.
pub(crate) struct PartialRead {
    pub(crate) bytes: Vec<u8>,
    /// Where the first byte lies that could not be read, in bytes from the start of the file.
    pub(crate) first_hole: Option<u64>,
}

/// Reads up to `length` bytes starting at `offset`, and fewer only at the end of the file. Unreadable bytes are
/// reported as damage to the file.
pub(crate) fn read_whole(
    file: &dyn DiskFile,
    path: &Path,
    offset: u64,
    length: usize,
) -> Result<Vec<u8>, StorageError> {
    let PartialRead { bytes, first_hole } =
        read_readable(file, offset, length).map_err(StorageError::io("reading", path))?;
    match first_hole {
        None => Ok(bytes),
        Some(hole) => Err(StorageError::corrupt(path, hole, CorruptionKind::Unreadable)),
    }
}

/// Like [`read_whole`], with zeros for unreadable bytes.
pub(crate) fn read_readable(file: &dyn DiskFile, offset: u64, length: usize) -> io::Result<PartialRead> {
    let mut bytes = vec![0; length];
    let (read, first_hole) = fill(file, offset, &mut bytes)?;
    bytes.truncate(read);
    Ok(PartialRead { bytes, first_hole })
}

/// Fills `buffer` from `offset` on. Returns the number of bytes, and the place of the first unreadable one.
pub(crate) fn fill(file: &dyn DiskFile, offset: u64, buffer: &mut [u8]) -> io::Result<(usize, Option<u64>)> {
    match file.read_at(offset, buffer) {
        Err(error) if is_unreadable(&error) => {}
        read => return read.map(|read| (read, None)),
    }
    let (left, mut first_hole) = (file.length()?.saturating_sub(offset), None);
    let length = buffer.len().min(usize::try_from(left).unwrap_or(usize::MAX));
    fill_in_pieces(file, offset, &mut buffer[..length], &mut first_hole)?;
    Ok((length, first_hole))
}

fn fill_in_pieces(
    file: &dyn DiskFile,
    offset: u64,
    buffer: &mut [u8],
    first_hole: &mut Option<u64>,
) -> io::Result<()> {
    let size = if buffer.len() > STRETCH { STRETCH } else { SECTOR };
    for range in pieces(offset, buffer.len(), size) {
        let (from, piece) = (offset + range.start as u64, &mut buffer[range]);
        match file.read_at(from, piece) {
            Err(error) if is_unreadable(&error) => {
                piece.fill(0);
                match size {
                    STRETCH => fill_in_pieces(file, from, piece, first_hole)?,
                    _ => *first_hole = first_hole.or(Some(from)),
                }
            }
            read => {
                read?;
            }
        }
    }
    Ok(())
}

/// Splits the `length` bytes at `offset` on sector boundaries. The returned ranges are relative to `offset`.
fn pieces(offset: u64, length: usize, size: usize) -> impl Iterator<Item = Range<usize>> {
    let before = (offset % size as u64) as usize;
    let cuts = (0..length + before).step_by(size);
    cuts.map(move |cut| cut.saturating_sub(before)..(cut + size - before).min(length))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pieces_end_at_sector_boundaries_and_cover_everything() {
        let of = |offset, length| pieces(offset, length, SECTOR).collect::<Vec<_>>();
        assert_eq!(of(0, 1100), [0..512, 512..1024, 1024..1100]);
        assert_eq!(of(500, 600), [0..12, 12..524, 524..600]);
        assert_eq!(of(512, 600), [0..512, 512..600]);
    }
}
