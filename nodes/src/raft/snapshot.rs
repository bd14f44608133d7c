//! Stored snapshots: where the machine keeps them, and how it reads them.

use super::snapshot_bytes::SnapshotBytes;
use crate::applied_tree::split_frontier;
use crate::raft_types::SnapshotMeta;
use crate::storage::snapshot_cores::on_all_cores;
use crate::storage::snapshot_file::SnapshotFiles;
use crate::storage::snapshot_spill::{Spill, TransferName};
use bytes::Bytes;
use events::ids::LogIndex;
use events::log::merkle::Frontier;
use projector::{Projector, SNAPSHOT_LEVEL_BYTES, SNAPSHOT_LEVELS, snapshot_level};
use std::io;
use std::sync::Arc;

/// A snapshot may not be larger than this, in bytes.
pub const SNAPSHOT_BYTES_MAX: u64 = 8 * 1024 * 1024 * 1024;

/// A state and its place in the log.
#[derive(Clone, Debug)]
pub struct Snapshot {
    pub meta: SnapshotMeta,
    pub data: SnapshotBytes,
}

/// Keeps the last snapshot. Blocking.
pub trait SnapshotStore: Send + Sync + 'static {
    /// Stores a snapshot durably in place of the former one, which remains if this fails.
    fn keep(&self, snapshot: &Snapshot) -> Result<(), io::Error>;
    /// The last stored snapshot that is intact, in memory.
    fn last(&self) -> Result<Option<Snapshot>, io::Error>;
    /// The last stored snapshot, to be read in pieces.
    fn newest(&self) -> Result<Option<Snapshot>, io::Error>;
    /// Hides this snapshot, since it is of another level.
    fn set_aside(&self, snapshot: &Snapshot) -> Result<(), io::Error>;
    /// Reads all stored snapshots and sets damaged ones aside; returns how many. `goes_on` is called after each piece
    /// and may block.
    fn check(&self, goes_on: &mut dyn FnMut() -> bool) -> Result<usize, io::Error>;
    /// An error if there is no disk space for one more.
    fn check_room(&self) -> Result<(), io::Error>;
    /// A place for a snapshot that is received in pieces, with the pieces that are here already. There is one at a
    /// time.
    fn spill(&self, name: TransferName) -> Result<Spill, io::Error>;
}

impl Snapshot {
    /// See [`other_level`].
    pub fn other_level(&self) -> Result<Option<u16>, io::Error> {
        Ok(other_level(&self.data.piece(0, SNAPSHOT_LEVEL_BYTES)?))
    }
}

/// The fold that a snapshot holds, and the frontier of its log if it has one. Its applied index must be that of the
/// metadata.
pub fn read(snapshot: &Snapshot) -> Result<(Projector, Option<Frontier>), io::Error> {
    let bytes = snapshot.data.whole()?;
    let (state, frontier) = split_frontier(&bytes);
    let fold = Projector::from_snapshot_with(state, &on_all_cores).map_err(io::Error::other)?;
    let named = snapshot.meta.last_log_id.map_or(0, |log_id| log_id.index);
    if fold.applied() != named {
        let why = format!("the snapshot holds the state at {}, but is named for {named}", fold.applied());
        return Err(io::Error::other(why));
    }
    if let Some(size) = frontier.as_ref().map(Frontier::size).filter(|size| *size != named + 1) {
        let why = format!("the snapshot at {named} holds the frontier of a tree of {size} entries");
        return Err(io::Error::other(why));
    }
    Ok((fold, frontier))
}

/// The level of a snapshot, from its first bytes, if this program does not read it. Such a state was folded by other
/// rules and must not be used, since this node's state would then differ from the others' for good.
#[must_use]
pub fn other_level(first_bytes: &[u8]) -> Option<u16> {
    snapshot_level(first_bytes).filter(|level| !SNAPSHOT_LEVELS.contains(level))
}

/// Snapshots as encrypted files.
pub struct FileSnapshotStore(pub SnapshotFiles);

impl SnapshotStore for FileSnapshotStore {
    fn keep(&self, snapshot: &Snapshot) -> Result<(), io::Error> {
        let index = snapshot.meta.last_log_id.map_or(0, |log_id| log_id.index);
        let meta = postcard::to_stdvec(&snapshot.meta).map_err(io::Error::other)?;
        // Copied in pieces, since a received snapshot is in a file and may be too large for memory.
        let piece = |offset, length| snapshot.data.piece(offset, length);
        Ok(self.0.save_from(index, &meta, snapshot.data.total(), &piece)?)
    }

    fn last(&self) -> Result<Option<Snapshot>, io::Error> {
        let Some(stored) = self.0.load_newest()?.snapshot else { return Ok(None) };
        let meta = read_meta(stored.index, &stored.meta)?;
        Ok(Some(Snapshot { meta, data: SnapshotBytes::Here(Bytes::from(stored.state)) }))
    }

    fn newest(&self) -> Result<Option<Snapshot>, io::Error> {
        let Some((file, meta)) = self.0.open_newest()? else { return Ok(None) };
        let meta = read_meta(file.index(), &meta)?;
        Ok(Some(Snapshot { meta, data: SnapshotBytes::OnDisk(Arc::new(file)) }))
    }

    fn set_aside(&self, snapshot: &Snapshot) -> Result<(), io::Error> {
        let index = snapshot.meta.last_log_id.map_or(0, |log_id| log_id.index);
        Ok(self.0.set_aside_other_level(index)?)
    }

    fn check(&self, goes_on: &mut dyn FnMut() -> bool) -> Result<usize, io::Error> {
        Ok(self.0.check_all(goes_on)?)
    }

    fn check_room(&self) -> Result<(), io::Error> {
        Ok(self.0.check_room_for_another()?)
    }

    fn spill(&self, name: TransferName) -> Result<Spill, io::Error> {
        Ok(self.0.spill(name)?)
    }
}

fn read_meta(index: LogIndex, bytes: &[u8]) -> Result<SnapshotMeta, io::Error> {
    postcard::from_bytes(bytes)
        .map_err(|e| io::Error::other(format!("snapshot at {index}: its meta is malformed: {e}")))
}
