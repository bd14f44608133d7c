//! Reads text files that operators wrote, in any encoding that editors save.

use events::limits::FILE_BYTES_MAX;
use events::text::{TextError, decode, decode_guessing, pem, read_whole};
use std::io::{Error, ErrorKind};
use std::path::Path;
use zeroize::Zeroizing;

/// The bytes of a file, as [`read_whole`] gives them.
pub fn read_bytes(path: &Path, most: usize) -> std::io::Result<Zeroizing<Vec<u8>>> {
    let mut file = std::fs::File::open(path)?;
    let size = file.metadata()?.len();
    read_whole(&mut file, size, most)
}

/// The text of a file, as [`decode`] gives it.
pub fn read_text(path: &Path) -> std::io::Result<Zeroizing<String>> {
    decode(&read_bytes(path, FILE_BYTES_MAX)?).map_err(no_text)
}

/// The text of a PEM file, as [`pem`] gives it. Its comments may be in any encoding.
pub fn read_pem(path: &Path) -> std::io::Result<Zeroizing<String>> {
    let text = decode_guessing(&read_bytes(path, FILE_BYTES_MAX)?).map_err(no_text)?;
    Ok(pem(&text))
}

fn no_text(why: TextError) -> Error {
    Error::new(ErrorKind::InvalidData, why)
}
