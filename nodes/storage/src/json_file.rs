//! Small JSON files that are replaced atomically. The last line is an integrity check.
//!
//! ```text
//!   the contents, in JSON
//!   {"sealed":{"cluster":…,"node":…,"key":…,"tag":"…"}}   HMAC of the file name, cluster, node and contents
//!   {"sha256":"…"}                                        if no key is available: detects corruption, but not forgery
//! ```

use super::disk::Disk;
use super::error::{CorruptionKind, StorageError};
use super::files::{read_file, rename_durably, replace_file};
use super::segment_file::Owner;
use data_encoding::HEXLOWER;
use events::ids::{ClusterId, NodeId};
use events::log::keys::{KeyEncryptionKey, SegmentKeys};
use events::log::segment::HeaderKeyError;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use std::io::ErrorKind;
use std::path::Path;

/// The file size limit. Real files are far smaller, so a larger one was not written by muster.
pub(crate) const BYTES_MAX: u64 = 64 * 1024 * 1024;

/// The integrity check in the file's last line.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "snake_case")]
enum Proof {
    Sealed(KeyedProof),
    Sha256(String),
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct KeyedProof {
    cluster: ClusterId,
    node: NodeId,
    /// Id of the key-encryption key.
    key: u32,
    tag: String,
}

/// Atomically and durably replaces the file: writes a temporary file, syncs it, and renames it.
pub fn persist<T: Serialize>(disk: &dyn Disk, path: &Path, value: &T) -> Result<(), StorageError> {
    let text = encoded(path, value)?;
    let proof = Proof::Sha256(HEXLOWER.encode(&Sha256::digest(&text)));
    replace(disk, path, text, &proof)
}

/// Like [`persist`], with an HMAC for `owner`.
pub(crate) fn persist_sealed<T: Serialize>(
    disk: &dyn Disk,
    path: &Path,
    value: &T,
    owner: &Owner,
) -> Result<(), StorageError> {
    let text = encoded(path, value)?;
    let (Some(cluster), Some(node)) = (owner.cluster, owner.node) else {
        return Err(StorageError::io("sealing", path)(ErrorKind::InvalidInput.into()));
    };
    let key = owner.keys.newest();
    let tag = tag(key, path, (cluster, node), &text);
    replace(disk, path, text, &Proof::Sealed(KeyedProof { cluster, node, key: key.id(), tag }))
}

/// The contents of a file; `None` without a file.
pub fn read<T: DeserializeOwned>(disk: &dyn Disk, path: &Path) -> Result<Option<T>, StorageError> {
    let Some((text, proof)) = take_apart(disk, path)? else { return Ok(None) };
    match proof {
        Proof::Sha256(digest) if digest == HEXLOWER.encode(&Sha256::digest(&text)) => {
            decoded(path, &text).map(Some)
        }
        Proof::Sha256(_) | Proof::Sealed(_) => Err(changed(path)),
    }
}

/// The contents of a file with an HMAC of `owner`. Another node's file is refused with its name.
pub(crate) fn read_sealed<T: DeserializeOwned>(
    disk: &dyn Disk,
    path: &Path,
    owner: &Owner,
) -> Result<Option<T>, StorageError> {
    let Some((text, proof)) = take_apart(disk, path)? else { return Ok(None) };
    let Proof::Sealed(sealed) = proof else { return Err(changed(path)) };
    let Some(key) = owner.keys.find(sealed.key) else {
        let source = HeaderKeyError::UnknownKey { id: sealed.key };
        return Err(StorageError::Key { path: path.to_owned(), source });
    };
    if sealed.tag != tag(key, path, (sealed.cluster, sealed.node), &text) {
        return Err(changed(path));
    }
    owner.check(path, sealed.cluster, sealed.node)?;
    decoded(path, &text).map(Some)
}

/// Checks that a file was not changed, whoever wrote it.
pub fn examine(disk: &dyn Disk, path: &Path, keys: &SegmentKeys) -> Result<(), StorageError> {
    let Some((text, proof)) = take_apart(disk, path)? else { return Ok(()) };
    let holds = match proof {
        Proof::Sha256(digest) => digest == HEXLOWER.encode(&Sha256::digest(&text)),
        // The stored key number may be damaged too.
        Proof::Sealed(sealed) => keys
            .find(sealed.key)
            .is_some_and(|key| sealed.tag == tag(key, path, (sealed.cluster, sealed.node), &text)),
    };
    if holds { Ok(()) } else { Err(changed(path)) }
}

/// Whether a file is damaged, rather than unreadable.
pub fn is_malformed(error: &StorageError) -> bool {
    match error {
        StorageError::Corrupt(_) => true,
        StorageError::Io { source, .. } => source.kind() == ErrorKind::InvalidData,
        _ => false,
    }
}

fn encoded<T: Serialize>(path: &Path, value: &T) -> Result<Vec<u8>, StorageError> {
    serde_json::to_vec_pretty(value).map_err(|e| StorageError::io("encoding", path)(e.into()))
}

fn decoded<T: DeserializeOwned>(path: &Path, text: &[u8]) -> Result<T, StorageError> {
    serde_json::from_slice(text).map_err(|e| StorageError::io("reading", path)(e.into()))
}

fn replace(disk: &dyn Disk, path: &Path, mut text: Vec<u8>, proof: &Proof) -> Result<(), StorageError> {
    text.push(b'\n');
    text.extend(serde_json::to_vec(proof).map_err(|e| StorageError::io("encoding", path)(e.into()))?);
    text.push(b'\n');
    replace_file(disk, path, &path.with_extension("tmp"), &text)
}

/// The contents of a file, and its last line.
fn take_apart(disk: &dyn Disk, path: &Path) -> Result<Option<(Vec<u8>, Proof)>, StorageError> {
    let Some(bytes) = read_file(disk, path, BYTES_MAX)? else { return Ok(None) };
    let lines = bytes.strip_suffix(b"\n").ok_or_else(|| changed(path))?;
    let split = lines.iter().rposition(|byte| *byte == b'\n').ok_or_else(|| changed(path))?;
    let proof = serde_json::from_slice(&lines[split + 1..]).map_err(|_| changed(path))?;
    Ok(Some((lines[..split].to_vec(), proof)))
}

fn changed(path: &Path) -> StorageError {
    StorageError::corrupt(path, 0, CorruptionKind::Note)
}

/// The HMAC covers the file's name, so that files cannot be exchanged.
fn tag(key: &KeyEncryptionKey, path: &Path, whose: (ClusterId, NodeId), text: &[u8]) -> String {
    let name = path.file_name().unwrap_or_default().as_encoded_bytes();
    HEXLOWER.encode(&key.authenticate(&[name, whose.0.as_bytes(), &whose.1.to_le_bytes(), text]))
}

/// Renames a damaged file, so that it is kept and not used.
pub fn set_aside(disk: &dyn Disk, path: &Path) -> Result<(), StorageError> {
    rename_durably(disk, path, &path.with_extension("json.malformed"))
}
