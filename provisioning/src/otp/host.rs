//! Abstracts the machine whose kernel exposes the fuses: the station itself, or a remote board (`board.rs`).

use super::OtpMemoryError;
use crate::files::{FileError, read_public, replace_secret};
use std::fmt::Debug;
use std::fs::{self, File, OpenOptions};
use std::io::{self, ErrorKind, Read, Seek, SeekFrom, Write};
use std::os::unix::fs::{FileExt, MetadataExt as _, PermissionsExt as _};
use std::path::Path;
use zeroize::Zeroizing;

/// Fuse words are of this size or a divisor of it, in bytes.
pub(super) const FUSE_WORD_BYTES: usize = 4;

/// The file operations that a station needs on a machine.
pub trait Host: Debug {
    /// The size of a file in bytes. If the kernel reports 0, this reads up to byte `end` to find out.
    fn size(&self, file: &Path, end: usize) -> io::Result<usize>;

    /// At most `most` bytes from `offset` on, which is at the start of a word.
    fn read(&self, file: &Path, offset: usize, most: usize) -> io::Result<Zeroizing<Vec<u8>>>;

    /// Writes a sysfs attribute in place. It cannot be created or renamed.
    fn set(&self, attribute: &Path, value: &[u8]) -> io::Result<()>;

    /// Sets or clears the owner's write permission on a file. Returns the previous setting.
    fn set_writable(&self, file: &Path, is_writable: bool) -> io::Result<bool>;

    /// Writes each word once, in order, with one call per word. Stops at the first failure.
    fn burn(&self, file: &Path, offset: usize, bytes: &[u8]) -> Result<(), OtpMemoryError>;

    /// The names in a directory.
    fn names(&self, folder: &Path) -> io::Result<Vec<String>>;

    /// Stores the encrypted record of the `seed` profile durably, in place of an older one.
    fn store_record(&self, file: &Path, record: &[u8]) -> Result<(), FileError>;

    fn stored_record(&self, file: &Path) -> Result<Zeroizing<Vec<u8>>, FileError>;
}

/// The machine that runs the station.
#[derive(Debug)]
pub struct ThisMachine;

impl Host for ThisMachine {
    fn size(&self, file: &Path, end: usize) -> io::Result<usize> {
        let size = match fs::metadata(file)?.len() {
            0 => io::copy(&mut File::open(file)?.take(end as u64), &mut io::sink())?,
            told => told,
        };
        Ok(usize::try_from(size).unwrap_or(usize::MAX))
    }

    fn read(&self, file: &Path, offset: usize, most: usize) -> io::Result<Zeroizing<Vec<u8>>> {
        let mut file = File::open(file)?;
        file.seek(SeekFrom::Start(offset as u64))?;
        let (mut bytes, mut filled) = (Zeroizing::new(vec![0; most]), 0);
        // Avoid `read_to_end`: it chooses its own read sizes, and some drivers read only whole words.
        while filled < most {
            match file.read(&mut bytes[filled..])? {
                0 => break,
                read => filled += read,
            }
        }
        bytes.truncate(filled);
        Ok(bytes)
    }

    fn set(&self, attribute: &Path, value: &[u8]) -> io::Result<()> {
        OpenOptions::new().write(true).open(attribute)?.write_all(value)
    }

    fn set_writable(&self, file: &Path, is_writable: bool) -> io::Result<bool> {
        let before = fs::metadata(file)?.mode();
        let mode = if is_writable { before | 0o200 } else { before & !0o200 };
        if mode != before {
            fs::set_permissions(file, fs::Permissions::from_mode(mode))?;
        }
        Ok(before & 0o200 != 0)
    }

    fn burn(&self, file: &Path, offset: usize, bytes: &[u8]) -> Result<(), OtpMemoryError> {
        let path = file.to_owned();
        let file = match OpenOptions::new().write(true).open(file) {
            Ok(file) => file,
            Err(source) => return Err(OtpMemoryError::Io { doing: "open for writing", path, source }),
        };
        write_words(bytes, |word, at| file.write_at(word, (offset + at) as u64))
            .map_err(|(burned, source)| OtpMemoryError::Word { path, at: offset + burned, burned, source })
    }

    fn names(&self, folder: &Path) -> io::Result<Vec<String>> {
        Ok(fs::read_dir(folder)?.flatten().map(|e| e.file_name().to_string_lossy().into_owned()).collect())
    }

    fn store_record(&self, file: &Path, record: &[u8]) -> Result<(), FileError> {
        replace_secret(file, record)
    }

    fn stored_record(&self, file: &Path) -> Result<Zeroizing<Vec<u8>>, FileError> {
        read_public(file).map(Zeroizing::new)
    }
}

/// The error includes the number of bytes that were burned before the failure.
fn write_words(
    bytes: &[u8],
    mut write: impl FnMut(&[u8], usize) -> io::Result<usize>,
) -> Result<(), (usize, io::Error)> {
    for (number, word) in bytes.chunks(FUSE_WORD_BYTES).enumerate() {
        let at = number * FUSE_WORD_BYTES;
        match write(word, at) {
            Ok(written) if written == word.len() => {}
            // An incomplete word is not written again, because a fuse word can be written only once.
            Ok(_) => return Err((at, ErrorKind::WriteZero.into())),
            Err(error) => return Err((at, error)),
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_driver_that_accepts_one_word_at_a_time_gets_each_word_once_and_in_order() {
        let bytes: Vec<u8> = (0..240).collect();
        let mut burned = Vec::new();
        let as_imx_ocotp = |word: &[u8], at: usize| {
            if word.len() != FUSE_WORD_BYTES || at != burned.len() {
                return Err(ErrorKind::InvalidInput.into());
            }
            burned.extend_from_slice(word);
            Ok(FUSE_WORD_BYTES)
        };
        write_words(&bytes, as_imx_ocotp).unwrap();
        assert_eq!(burned, bytes);
    }

    #[test]
    fn a_word_that_cannot_be_written_is_reported_and_later_words_are_untouched() {
        let mut calls = 0;
        let fails_at_third = |_: &[u8], at: usize| {
            calls += 1;
            if at == 8 { Err(io::Error::from_raw_os_error(22)) } else { Ok(FUSE_WORD_BYTES) }
        };
        let (burned, error) = write_words(&[9; 240], fails_at_third).unwrap_err();
        assert_eq!((burned, error.raw_os_error(), calls), (8, Some(22), 3));
        let short = write_words(&[9; 8], |_, _| Ok(2)).unwrap_err();
        assert_eq!((short.0, short.1.kind()), (0, ErrorKind::WriteZero));
        let said =
            OtpMemoryError::Word { path: "nvmem".into(), at: 520, burned: 8, source: error }.to_string();
        assert!(said.contains("byte 520") && said.contains("8 bytes"), "{said}");
    }
}
