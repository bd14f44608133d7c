//! The files of an index: `hashes-<first entry>.tree`, each with consecutive chunks.
//!
//! A file is sealed like a snapshot of node 0 with one part, under the newest segment key and a new salt each time it
//! is written. One that cannot be opened, for whatever reason, counts as missing.

use super::TreeIndex;
use super::chunk::Chunk;
use crate::error::StorageError;
use crate::files::{read_file, remove_if_there, replace_file};
use events::ids::LogIndex;
use events::log::keys::SALT_BYTES;
use events::log::snapshot::{SNAPSHOT_HEADER_BYTES, SealedSnapshotHeader, SnapshotHeader};
use platform::entropy::Entropy;
use std::path::PathBuf;

pub(super) const CHUNKS_PER_FILE: usize = 256;

/// The file size limit. Real files are far smaller, so a larger one was not written by muster.
const FILE_BYTES_MAX: u64 = 4 * 1024 * 1024;

/// The file contents begin with this marker. A new format uses a different marker, which causes the files to be
/// rebuilt.
const FORMAT: &[u8] = b"muster tree index v1";

pub(super) struct IndexFolder<'a> {
    pub index: &'a TreeIndex,
    pub dir: PathBuf,
}

impl IndexFolder<'_> {
    /// The first entry of each file, ascending.
    pub fn starts(&self) -> Vec<LogIndex> {
        let start = |name: &String| name.strip_prefix("hashes-")?.strip_suffix(".tree")?.parse().ok();
        self.index.disk.list(&self.dir).unwrap_or_default().iter().filter_map(start).collect()
    }

    /// The chunks of a file: at least one.
    pub fn load(&self, start: LogIndex) -> Option<Vec<Chunk>> {
        let mut bytes = read_file(&*self.index.disk, &self.path(start), FILE_BYTES_MAX).ok()??;
        let (header, cipher) = SealedSnapshotHeader::parse(&bytes).ok()?.unlock(&self.index.keys).ok()?;
        let mut content = bytes.split_off(SNAPSHOT_HEADER_BYTES);
        cipher.open_part(0, &mut content).ok()?;
        let chunks: Vec<Chunk> = postcard::from_bytes(content.strip_prefix(FORMAT)?).ok()?;
        (header.cluster == self.index.cluster && chunks.first()?.entries().start == start).then_some(chunks)
    }

    pub fn store(&self, chunks: &[Chunk], entropy: &dyn Entropy) -> Result<(), StorageError> {
        let Some(start) = chunks.first().map(|first| first.entries().start) else { return Ok(()) };
        let (TreeIndex { disk, cluster, keys, .. }, path) = (self.index, self.path(start));
        let unwritable = |error| StorageError::io("encoding", &path)(std::io::Error::other(error));
        let mut content = FORMAT.to_vec();
        postcard::to_extend(chunks, &mut content).map_err(unwritable)?;
        let mut salt = [0; SALT_BYTES];
        entropy.fill(&mut salt);
        let key = keys.newest();
        let header = SnapshotHeader {
            cluster: *cluster,
            node: 0,
            index: start,
            key_id: key.id(),
            salt,
            meta_length: 0,
            state_length: content.len() as u64,
        };
        let (header, cipher) = header.seal(key);
        cipher.seal_part(0, &mut content);
        disk.create_dir(&self.dir).map_err(StorageError::io("creating", &self.dir))?;
        replace_file(&**disk, &path, &self.dir.join("hashes.tmp"), &[&header[..], &content].concat())
    }

    pub fn remove(&self, start: LogIndex) -> Result<(), StorageError> {
        remove_if_there(&*self.index.disk, &self.path(start))
    }

    fn path(&self, start: LogIndex) -> PathBuf {
        self.dir.join(format!("hashes-{start:020}.tree"))
    }
}
