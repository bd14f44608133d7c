//! Reads user-written text files.

use events::limits::FILE_BYTES_MAX;
use events::text::{TextError, decode, decode_pem, read_whole};
use std::fs::File;
use std::io::{Error, ErrorKind, Read};
use std::path::Path;
use zeroize::Zeroizing;

/// Reads a small file with [`read_whole`].
pub fn read_bytes(path: &Path) -> std::io::Result<Zeroizing<Vec<u8>>> {
    read_up_to(&mut File::open(path)?, FILE_BYTES_MAX)
}

/// Reads an open file, and fails if it has more than `most` bytes.
pub fn read_up_to(file: &mut File, most: usize) -> std::io::Result<Zeroizing<Vec<u8>>> {
    let size = file.metadata()?.len();
    read_whole(file, size, most)
}

/// Reads a file, and decodes it with [`decode`].
pub fn read_text(path: &Path) -> std::io::Result<Zeroizing<String>> {
    decode(&read_bytes(path)?).map_err(no_text)
}

/// Reads a PEM file. Its comments may be in any encoding.
pub fn read_pem(path: &Path) -> std::io::Result<Zeroizing<String>> {
    Ok(decode_pem(&read_bytes(path)?))
}

/// Reads text from a reader, such as standard input.
pub fn read_from(mut reader: impl Read) -> std::io::Result<Zeroizing<String>> {
    decode(&read_whole(&mut reader, 0, FILE_BYTES_MAX)?).map_err(no_text)
}

fn no_text(why: TextError) -> Error {
    Error::new(ErrorKind::InvalidData, why)
}
