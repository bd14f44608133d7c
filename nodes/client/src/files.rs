//! Writes small files atomically with the right permissions, and reads user-supplied files.

use crate::exit::usage;
use anyhow::{Context, Result};
use events::limits::{FILE_BYTES_MAX, LARGE_FILE_BYTES_MAX};
use events::text::{decode, decode_pem, trim};
use fileio::{atomic_file, text_file, toml_text};
use serde::de::DeserializeOwned;
use std::path::Path;
use zeroize::Zeroizing;

/// Atomically writes a world-readable file. Readers see either the old or the new contents, even after a power cut.
pub fn write_public(path: &Path, bytes: &[u8]) -> Result<()> {
    write(path, bytes, 0o644)
}

/// The same for a file that only its owner may read (mode 0600).
pub fn write_secret(path: &Path, bytes: &[u8]) -> Result<()> {
    write(path, bytes, 0o600)
}

fn write(path: &Path, bytes: &[u8], mode: u32) -> Result<()> {
    atomic_file::replace(path, bytes, mode).with_context(|| format!("writing {}", path.display()))
}

/// Reads a text file. An unreadable file is a usage error, whose message contains the path.
pub fn read_text(path: &Path) -> Result<String> {
    read(path, FILE_BYTES_MAX).map(|mut text| std::mem::take(&mut *text))
}

/// As [`read_text`], for a list, which may be larger.
pub fn read_list(path: &Path) -> Result<Zeroizing<String>> {
    read(path, LARGE_FILE_BYTES_MAX)
}

/// Like [`read_list`], for the export of another system.
pub fn read_export(path: &Path) -> Result<Zeroizing<String>> {
    let name = path.display();
    let bytes = read_up_to(path, LARGE_FILE_BYTES_MAX)?;
    if bytes.starts_with(b"PK\x03\x04") || bytes.starts_with(b"\xd0\xcf\x11\xe0") {
        return Err(usage(format!(
            "{name} is a spreadsheet (.xlsx, .xls, .ods) or a ZIP archive: open it, and save the table as CSV"
        )));
    }
    decode(&bytes).map_err(|why| usage(format!("{name}: {why}")))
}

pub fn read_pem(path: &Path) -> Result<Zeroizing<String>> {
    Ok(decode_pem(&read_bytes(path)?))
}

/// Reads a binary file, or one whose exact bytes matter.
pub fn read_bytes(path: &Path) -> Result<Zeroizing<Vec<u8>>> {
    read_up_to(path, FILE_BYTES_MAX)
}

fn read_up_to(path: &Path, most: usize) -> Result<Zeroizing<Vec<u8>>> {
    let bytes = std::fs::File::open(path).and_then(|mut file| text_file::read_up_to(&mut file, most));
    bytes.map_err(|error| usage(format!("reading {}: {error}", path.display())))
}

fn read(path: &Path, most: usize) -> Result<Zeroizing<String>> {
    decode(&read_up_to(path, most)?).map_err(|why| usage(format!("{}: {why}", path.display())))
}

/// Parses a TOML file. Invalid contents are a usage error.
pub fn load_toml<T: DeserializeOwned>(path: &Path) -> Result<T> {
    toml_text::parse(&read_text(path)?).map_err(|error| usage(format!("{}: {error}", path.display())))
}

/// Reads a file with one secret, such as a password or a token.
pub fn read_one_secret(path: &Path) -> Result<Zeroizing<String>> {
    let text = Zeroizing::new(read_text(path)?);
    match trim(&text) {
        "" => Err(usage(format!("{} is empty; expected a secret", path.display()))),
        secret => Ok(Zeroizing::new(secret.to_owned())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::exit::{USAGE, explicit_code};

    #[test]
    fn a_secret_saved_by_a_windows_editor_is_read_without_extra_bytes() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("password");
        write_secret(&path, "\u{feff}hunter two\r\n".as_bytes()).unwrap();
        assert_eq!(read_one_secret(&path).unwrap().as_str(), "hunter two");
        write_secret(&path, b"\n").unwrap();
        assert!(read_one_secret(&path).unwrap_err().to_string().contains("password is empty"));
        write_secret(&path, b"one\nM\xfcnchen").unwrap();
        let wrong = read_text(&path).unwrap_err();
        assert!(wrong.to_string().contains("password: line 2 is not UTF-8"), "{wrong}");
        assert_eq!(explicit_code(&wrong), Some(USAGE));
    }
}
