//! The bootstrap file (`birth.json`), which is required to start an empty log. It is written once per node id and
//! consumed by the first start.
//!
//! A node whose data directory was wiped could vote twice in one term, and its empty directory looks like that of a new
//! node. A new node's directory therefore contains a bootstrap file. The first segment permanently records the file's
//! digest, the *bootstrap mark*, in its header, and the file is removed once that is durable. An empty log without a
//! bootstrap file has been wiped, and is rejected.
//!
//! ```text
//!   bootstrap file ──▶ first segment durable, with the mark ──▶ file removed
//!                      after an earlier crash: start over       after an earlier crash: same mark, remove again
//! ```

use super::disk::Disk;
use super::error::StorageError;
use super::files::{open_if_there, replace_file, sync_dir};
use super::segment_file::read_range;
use events::ids::{ClusterId, Generation, NodeId};
use platform::entropy::Entropy;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha384};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

/// The bootstrap file's name within the data directory.
pub const BIRTH_FILE: &str = "birth.json";

const LABEL: &[u8] = b"muster node birth v1";

/// The contents of the bootstrap file, which identify one incarnation of a node id.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct BootstrapFile {
    pub cluster: ClusterId,
    pub node: NodeId,
    /// 32 random hexadecimal digits.
    pub birth: String,
    /// The cluster's generation. A restored cluster gives its nodes new bootstrap files.
    pub generation: Generation,
}

/// The condition under which an empty log may be started.
#[derive(Clone, Debug)]
pub enum EmptyLogPolicy {
    /// This bootstrap file must exist.
    BootstrapFile(PathBuf),
    /// No bootstrap file is required. For logs that no cluster depends on: a node started this way could be wiped and
    /// vote twice.
    DangerAlwaysBegin,
}

impl BootstrapFile {
    #[must_use]
    pub fn fresh(cluster: ClusterId, node: NodeId, generation: Generation, entropy: &dyn Entropy) -> Self {
        let mut bytes = [0; 16];
        entropy.fill(&mut bytes);
        let birth = data_encoding::HEXLOWER.encode(&bytes);
        BootstrapFile { cluster, node, birth, generation }
    }

    /// Puts the bootstrap file into a data directory, which is created if it is missing and must hold nothing else. When this
    /// returns it is durable.
    pub fn write_to(&self, disk: &dyn Disk, data: &Path) -> Result<(), StorageError> {
        disk.create_dir(data).map_err(StorageError::io("creating", data))?;
        let (path, temporary) = (data.join(BIRTH_FILE), data.join("birth.tmp"));
        let names = disk.list(data).map_err(StorageError::io("listing", data))?;
        if names.iter().any(|name| name == BIRTH_FILE) {
            return Err(StorageError::io("creating", &path)(ErrorKind::AlreadyExists.into()));
        }
        let malformed = |error: serde_json::Error| StorageError::io("encoding", &path)(error.into());
        let text = serde_json::to_vec_pretty(self).map_err(malformed)?;
        replace_file(disk, &path, &temporary, &text)
    }

    /// The mark in the log's segments: a digest of the bootstrap file, never 0.
    #[must_use]
    pub fn mark(&self) -> u64 {
        let mut all = Sha384::new();
        all.update(LABEL);
        all.update(self.cluster.as_bytes());
        all.update(self.node.to_le_bytes());
        all.update(self.generation.0.to_le_bytes());
        all.update(self.birth.as_bytes());
        let digest = all.finalize();
        digest.first_chunk().map_or(1, |first| u64::from_le_bytes(*first)).max(1)
    }

    fn read(disk: &dyn Disk, path: &Path) -> Result<Option<BootstrapFile>, StorageError> {
        let Some(file) = open_if_there(disk, path)? else { return Ok(None) };
        let bytes = read_range(&*file, 0, 4096).map_err(StorageError::io("reading", path))?;
        let malformed = |error: serde_json::Error| StorageError::BootstrapMalformed {
            path: path.to_owned(),
            why: error.to_string(),
        };
        serde_json::from_slice(&bytes).map(Some).map_err(malformed)
    }
}

/// The log's bootstrap mark. The bootstrap file is removed once the log contains the mark.
pub(crate) struct BootstrapMark {
    pub(crate) mark: u64,
    file: Option<PathBuf>,
}

impl EmptyLogPolicy {
    /// Determines the bootstrap mark of this node's log. `known` is the mark in the log, or `None` if the log is empty.
    pub(crate) fn decide(
        &self,
        disk: &dyn Disk,
        (cluster, node): (ClusterId, NodeId),
        known: Option<u64>,
    ) -> Result<BootstrapMark, StorageError> {
        let path = match self {
            EmptyLogPolicy::BootstrapFile(path) => path,
            EmptyLogPolicy::DangerAlwaysBegin => {
                return Ok(BootstrapMark { mark: known.unwrap_or(0), file: None });
            }
        };
        let Some(found) = BootstrapFile::read(disk, path)? else {
            let wiped = || StorageError::NoBootstrapFile { path: path.clone(), node };
            return Ok(BootstrapMark { mark: known.ok_or_else(wiped)?, file: None });
        };
        if found.cluster != cluster {
            let (path, found) = (path.clone(), found.cluster);
            return Err(StorageError::OtherCluster { path, found, expected: cluster });
        }
        if found.node != node {
            return Err(StorageError::OtherNode { path: path.clone(), found: found.node, expected: node });
        }
        let mark = found.mark();
        if known.is_some_and(|known| known != mark) {
            return Err(StorageError::OtherBootstrapFile { path: path.clone() });
        }
        Ok(BootstrapMark { mark, file: Some(path.clone()) })
    }
}

impl BootstrapMark {
    /// Removes the bootstrap file, after the log contains its mark durably.
    pub(crate) fn consume(self, disk: &dyn Disk) -> Result<(), StorageError> {
        let Some(path) = self.file else { return Ok(()) };
        disk.remove(&path).map_err(StorageError::io("removing", &path))?;
        path.parent().map_or(Ok(()), |dir| sync_dir(disk, dir))
    }
}
