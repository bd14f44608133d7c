//! Reads text files that people wrote, in every usual encoding.

use events::limits::FILE_BYTES_MAX;
use events::text::{TextError, decode, decode_guessing, pem, read_whole};
use std::fs::File;
use std::io::{Error, ErrorKind, Read};
use std::path::Path;
use zeroize::Zeroizing;

/// The bytes of a small file, as [`read_whole`] gives them.
pub fn read_bytes(path: &Path) -> std::io::Result<Zeroizing<Vec<u8>>> {
    read_up_to(&mut File::open(path)?, FILE_BYTES_MAX)
}

/// The bytes of an open file, unless there are more than `most`.
pub fn read_up_to(file: &mut File, most: usize) -> std::io::Result<Zeroizing<Vec<u8>>> {
    let size = file.metadata()?.len();
    read_whole(file, size, most)
}

/// The text of a file, as [`decode`] gives it.
pub fn read_text(path: &Path) -> std::io::Result<Zeroizing<String>> {
    decode(&read_bytes(path)?).map_err(no_text)
}

/// The text of a PEM file, as [`pem`] gives it. Its comments may be in any encoding.
pub fn read_pem(path: &Path) -> std::io::Result<Zeroizing<String>> {
    let text = decode_guessing(&read_bytes(path)?).map_err(no_text)?;
    Ok(pem(&text))
}

/// The text that a reader gives, such as standard input.
pub fn read_from(mut reader: impl Read) -> std::io::Result<Zeroizing<String>> {
    decode(&read_whole(&mut reader, 0, FILE_BYTES_MAX)?).map_err(no_text)
}

fn no_text(why: TextError) -> Error {
    Error::new(ErrorKind::InvalidData, why)
}
