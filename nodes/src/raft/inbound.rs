//! Receives snapshots one at a time, with a size limit, and buffers them on disk instead of in memory.
//!
//! Transfers are resumable: a sender that restarts one is told how much has already been received.

use super::machine::off_the_runtime;
use super::snapshot::{SNAPSHOT_BYTES_MAX, SnapshotStore};
use super::snapshot_bytes::SnapshotBytes;
use crate::peers::message::SnapshotChunk;
use crate::raft_types::Vote;
use events::ids::NodeId;
use nodes_storage::snapshot_on_disk::SnapshotOnDisk;
use nodes_storage::snapshot_spill::{Spill, TransferName};
use std::io;
use std::sync::Arc;
use tokio::sync::Mutex;

/// Stores the chunks of the snapshot being received.
pub struct Inbound {
    shelf: Arc<SnapshotStore>,
    /// Held while a chunk is written, to serialize writes.
    transfer: Mutex<Option<Transfer>>,
}

struct Transfer {
    from: NodeId,
    name: TransferName,
    vote: Vote,
    spill: Spill,
}

/// The result of receiving a chunk.
enum PieceOutcome {
    Part(Transfer),
    All(SnapshotOnDisk),
}

/// How much of a snapshot was received.
#[derive(Debug)]
pub enum Progress {
    /// The offset of the next chunk.
    Kept { offset: u64 },
    /// The complete snapshot, encrypted in its file.
    Whole(SnapshotBytes),
}

/// The reason that a chunk was not stored. The sender retries later.
#[derive(Debug, thiserror::Error)]
pub enum InboundError {
    #[error("a snapshot of {total} bytes exceeds the limit of {SNAPSHOT_BYTES_MAX}")]
    TooLarge { total: u64 },
    #[error("already receiving a snapshot from node {from}, the current known leader")]
    Busy { from: NodeId },
    #[error("the chunk at byte {offset} does not follow the stored chunks")]
    OutOfOrder { offset: u64 },
    #[error("cannot store it: {0}")]
    Disk(#[from] io::Error),
}

impl Inbound {
    #[must_use]
    pub fn new(shelf: Arc<SnapshotStore>) -> Self {
        Inbound { shelf, transfer: Mutex::default() }
    }

    /// Adds a chunk from a sender whose vote has been checked. Returns the whole snapshot after the last chunk.
    pub async fn add(&self, from: NodeId, chunk: SnapshotChunk) -> Result<Progress, InboundError> {
        let mut under_way = self.transfer.lock().await;
        self.refuse(under_way.as_ref(), from, &chunk)?;
        let mut transfer = match under_way.take() {
            Some(transfer) if transfer.name == name_of(&chunk) => transfer,
            before if chunk.offset == 0 => self.begin(before, from, &chunk).await?,
            before => {
                *under_way = before;
                return Err(InboundError::OutOfOrder { offset: chunk.offset });
            }
        };
        (transfer.from, transfer.vote) = (from, chunk.vote);
        let (kept, SnapshotChunk { offset, data, .. }) = (transfer.spill.kept(), chunk);
        let follows = transfer.spill.follows(offset, data.len());
        if !follows && offset >= kept {
            *under_way = Some(transfer);
            return Err(InboundError::OutOfOrder { offset });
        }
        let kept = off_the_runtime(move || {
            // Chunks that were already received are not written again.
            if follows && let Err(error) = transfer.spill.add(&data) {
                transfer.spill.discard();
                return Err(error.into());
            }
            match transfer.spill.is_whole() {
                true => Ok(PieceOutcome::All(transfer.spill.finish()?)),
                false => Ok(PieceOutcome::Part(transfer)),
            }
        });
        match kept.await? {
            PieceOutcome::All(file) => Ok(Progress::Whole(SnapshotBytes::OnDisk(Arc::new(file)))),
            PieceOutcome::Part(transfer) => {
                let offset = transfer.spill.kept();
                *under_way = Some(transfer);
                Ok(Progress::Kept { offset })
            }
        }
    }

    /// Refuses invalid transfers. Another sender may take over only if it leads in a later term.
    fn refuse(
        &self,
        under_way: Option<&Transfer>,
        from: NodeId,
        chunk: &SnapshotChunk,
    ) -> Result<(), InboundError> {
        if chunk.total > SNAPSHOT_BYTES_MAX {
            return Err(InboundError::TooLarge { total: chunk.total });
        }
        match under_way.filter(|other| other.from != from && chunk.vote <= other.vote) {
            Some(other) => Err(InboundError::Busy { from: other.from }),
            None => Ok(()),
        }
    }

    /// The former file is removed before a new one is created.
    async fn begin(
        &self,
        before: Option<Transfer>,
        from: NodeId,
        chunk: &SnapshotChunk,
    ) -> Result<Transfer, InboundError> {
        let (shelf, name) = (self.shelf.clone(), name_of(chunk));
        let spill = off_the_runtime(move || {
            if let Some(before) = before {
                before.spill.discard();
            }
            Ok(shelf.0.spill(name)?)
        })
        .await?;
        Ok(Transfer { from, name, vote: chunk.vote, spill })
    }
}

fn name_of(chunk: &SnapshotChunk) -> TransferName {
    let index = chunk.meta.last_log_id.map_or(0, |log_id| log_id.index);
    TransferName { id: chunk.transfer, index, total: chunk.total }
}
