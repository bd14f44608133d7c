//! Stores and reads the state machine's snapshots.

use super::snapshot_bytes::SnapshotBytes;
use crate::applied_tree::{split_frontier, with_frontier};
use crate::raft_format;
use crate::raft_types::{SnapshotMeta, StoredMembership, log_id};
use bytes::Bytes;
use events::ids::LogIndex;
use events::log::merkle::Frontier;
use events::log::record::LogPosition;
use nodes_storage::snapshot_cores::on_all_cores;
use nodes_storage::snapshot_file::{SnapshotFiles, StoredSnapshot};
use projector::{
    DoAll, Projector, SNAPSHOT_LEVEL_BYTES, SNAPSHOT_LEVELS, SNAPSHOT_VERSION, SnapshotError, snapshot_level,
};
use std::io;
use std::sync::Arc;

/// A snapshot may not be larger than this, in bytes.
pub const SNAPSHOT_BYTES_MAX: u64 = 8 * 1024 * 1024 * 1024;

/// A state and its position in the log.
#[derive(Clone, Debug)]
pub struct Snapshot {
    pub meta: SnapshotMeta,
    pub data: SnapshotBytes,
}

impl Snapshot {
    pub fn of(stored: StoredSnapshot) -> Result<Self, io::Error> {
        let meta = read_meta(stored.index, &stored.meta)?;
        Ok(Snapshot { meta, data: SnapshotBytes::Here(Bytes::from(stored.state)) })
    }

    /// See [`other_level`].
    pub fn other_level(&self) -> Result<Option<u16>, io::Error> {
        Ok(other_level(&self.data.piece(0, SNAPSHOT_LEVEL_BYTES)?))
    }
}

/// A snapshot whose state is ready to apply entries.
pub struct DecodedSnapshot {
    pub meta: SnapshotMeta,
    /// The size of its encoding.
    pub bytes: u64,
    pub state: Projector,
    /// The frontier of the log's Merkle tree, if the snapshot has one.
    pub frontier: Option<Frontier>,
}

/// Decodes a snapshot. Its applied index must be that of the metadata.
pub fn read(snapshot: &Snapshot) -> Result<DecodedSnapshot, io::Error> {
    read_with(snapshot, Projector::from_snapshot_with)
}

fn read_with(
    snapshot: &Snapshot,
    decode: fn(&[u8], DoAll<'_>) -> Result<Projector, SnapshotError>,
) -> Result<DecodedSnapshot, io::Error> {
    let bytes = snapshot.data.whole()?;
    let (state, frontier) = split_frontier(&bytes);
    let fold = decode(state, &on_all_cores).map_err(io::Error::other)?;
    let named = snapshot.meta.last_log_id.map_or(0, |log_id| log_id.index);
    if fold.applied() != named {
        let why = format!("the snapshot contains the state at {}, but is named for {named}", fold.applied());
        return Err(io::Error::other(why));
    }
    if let Some(size) = frontier.as_ref().map(Frontier::size).filter(|size| *size != named + 1) {
        let why = format!("the snapshot at {named} contains the frontier of a tree of {size} entries");
        return Err(io::Error::other(why));
    }
    Ok(DecodedSnapshot { meta: snapshot.meta.clone(), bytes: snapshot.data.total(), state: fold, frontier })
}

/// A Raft snapshot of a past state. `membership` may be newer than the state, since the log's own entries supersede it.
pub fn of_state(
    membership: &[u8],
    (at, tree, state): (LogPosition, Frontier, Vec<u8>),
) -> io::Result<StoredSnapshot> {
    let last_log_id = Some(log_id(at.term, at.index));
    let last_membership =
        StoredMembership::new(last_log_id, super::log_store::decode_membership(membership)?);
    let meta =
        raft_format::to_bytes(&SnapshotMeta { last_log_id, last_membership }).map_err(io::Error::other)?;
    Ok(StoredSnapshot { index: at.index, meta, state: with_frontier(state, Some(&tree)) })
}

/// Returns a snapshot's feature level, read from its first bytes, if this program does not support it. Such a state was
/// built by different rules. Using it would make this node's state diverge permanently from the others'.
#[must_use]
pub fn other_level(first_bytes: &[u8]) -> Option<u16> {
    snapshot_level(first_bytes).filter(|level| !SNAPSHOT_LEVELS.contains(level))
}

/// Keeps the last snapshots as encrypted files. Blocks on disk I/O.
pub struct SnapshotStore(pub SnapshotFiles);

impl SnapshotStore {
    /// Stores a snapshot durably in place of the former one, which remains if this fails.
    pub fn keep(&self, snapshot: &Snapshot) -> Result<(), io::Error> {
        let index = snapshot.meta.last_log_id.map_or(0, |log_id| log_id.index);
        let meta = raft_format::to_bytes(&snapshot.meta).map_err(io::Error::other)?;
        // Copied in pieces, since a received snapshot is in a file and may be too large for memory.
        let piece = |offset, length| snapshot.data.piece(offset, length);
        Ok(self.0.save_from(index, &meta, snapshot.data.total(), &piece)?)
    }

    /// The last stored snapshot that is intact, in memory.
    pub fn last(&self) -> Result<Option<Snapshot>, io::Error> {
        self.0.load_newest()?.snapshot.map(Snapshot::of).transpose()
    }

    /// Decodes the last intact snapshot. One of a different feature level is set aside, since its state must be rebuilt
    /// by replay.
    pub fn decode_last(&self) -> Result<Option<DecodedSnapshot>, io::Error> {
        while let Some(kept) = self.last()? {
            let Some(level) = kept.other_level()? else {
                return read_with(&kept, Projector::from_authenticated_snapshot).map(Some);
            };
            let at = kept.meta.last_log_id.map_or(0, |log_id| log_id.index);
            tracing::warn!(
                at,
                level,
                own = SNAPSHOT_VERSION,
                "ignoring a snapshot of a different feature level"
            );
            self.0.set_aside_other_level(at)?;
        }
        Ok(None)
    }

    /// The last stored snapshot, to be read in pieces.
    pub fn newest(&self) -> Result<Option<Snapshot>, io::Error> {
        let Some((file, meta)) = self.0.open_newest()? else { return Ok(None) };
        let meta = read_meta(file.index(), &meta)?;
        Ok(Some(Snapshot { meta, data: SnapshotBytes::OnDisk(Arc::new(file)) }))
    }
}

fn read_meta(index: LogIndex, bytes: &[u8]) -> Result<SnapshotMeta, io::Error> {
    raft_format::from_bytes(bytes)
        .map_err(|e| io::Error::other(format!("snapshot at {index}: its metadata is malformed: {e}")))
}
