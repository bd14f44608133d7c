//! A chunk summarizes consecutive entries of one segment by the hashes needed to prove any entry outside it.

use super::TreeIndex;
use crate::log_reader::EntryLocation;
use crate::view::LogEntry;
use events::batch::{access, split_stamp};
use events::ids::{ClusterId, Generation, LogIndex};
use events::log::checkpoint::Checkpoint;
use events::log::compact_range::CompactRange;
use events::log::frame::FRAME_OVERHEAD_BYTES;
use events::log::leaf::entry_leaf_hash;
use events::log::merkle::TreeHash;
use events::log::prover::ProverError;
use events::log::record::EntryBody;
use events::vocabulary::{CheckpointSigned, ClusterCreated, Event};
use serde::{Deserialize, Serialize};
use std::ops::Range;

/// A chunk ends once its frames have this many bytes. It is stored in about 1 KiB.
const CHUNK_BYTES: usize = 2 * 1024 * 1024;

/// Kinds of [`ClusterCreated`] and [`CheckpointSigned`].
const HEAD_KINDS: [u16; 2] = [1, 3];

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Chunk {
    /// The tree of all earlier entries.
    pub before: CompactRange,
    pub own: CompactRange,
    /// The location of the chunk's first entry, or of an earlier entry.
    pub first: Option<EntryLocation>,
    /// The location of the chunk's last entry, or of an earlier entry.
    pub last: Option<EntryLocation>,
    bytes: usize,
    /// A batch includes its time and its node's boot number, so it is unique to one history. Other entries are not.
    pub has_batch: bool,
    /// The cluster's generation after these entries.
    pub generation: Option<Generation>,
    /// The largest checkpoint with a valid signature in these and earlier entries.
    signed: Option<SignedHead>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct SignedHead {
    generation: Generation,
    size: u64,
    root: TreeHash,
    signature: Vec<u8>,
}

impl Chunk {
    /// Creates an empty chunk that follows this tree.
    pub fn after(before: CompactRange, generation: Option<Generation>) -> Chunk {
        Chunk { own: CompactRange::empty_at(before.leaves().end), before, generation, ..Chunk::default() }
    }

    /// An empty chunk after this one.
    pub fn next(&self) -> Chunk {
        let (first, last, signed) = (self.last, self.last, self.signed.clone());
        Chunk { first, last, signed, ..Chunk::after(self.tree(), self.generation) }
    }

    pub fn entries(&self) -> Range<LogIndex> {
        self.own.leaves()
    }

    /// The tree of all entries up to the end of this chunk.
    pub fn tree(&self) -> CompactRange {
        let mut tree = self.before.clone();
        tree.append(&self.own, |_, _| {});
        tree
    }

    /// The subtrees that are known without reading entries.
    pub fn subtrees(&self) -> Vec<(Range<u64>, TreeHash)> {
        let mut known: Vec<_> = self.before.subtrees().collect();
        self.before.clone().append(&self.own, |leaves, hash| known.push((leaves, hash)));
        known
    }

    /// The largest signed checkpoint so far, and its signature.
    pub fn checkpoint(&self, cluster: ClusterId) -> Option<(Checkpoint, &[u8])> {
        self.signed.as_ref().map(|signed| (signed.checkpoint(cluster), &signed.signature[..]))
    }

    /// Whether the entry at `place` belongs to the next chunk.
    pub fn ends_before(&self, place: Option<EntryLocation>) -> bool {
        let is_elsewhere = self.last.zip(place).is_some_and(|(last, next)| last.segment != next.segment);
        !self.entries().is_empty() && (is_elsewhere || self.bytes >= CHUNK_BYTES)
    }

    /// Adds the next entry, and returns its leaf.
    pub fn push(
        &mut self,
        index: &TreeIndex,
        entry: &LogEntry,
        place: Option<EntryLocation>,
    ) -> Result<TreeHash, ProverError> {
        let leaf = leaf_of(entry, self.entries().end)?;
        if self.entries().is_empty() {
            self.first = place.or(self.first);
        }
        self.last = place.or(self.last);
        self.own.push(leaf);
        self.bytes += FRAME_OVERHEAD_BYTES + entry.body.bytes().len();
        if let EntryBody::Batch(payload) = &entry.body {
            self.has_batch = true;
            self.take_heads(index, payload);
        }
        Ok(leaf)
    }

    fn take_heads(&mut self, index: &TreeIndex, payload: &[u8]) {
        let Ok(batch) = split_stamp(payload).and_then(|(_, batch)| access(batch)) else { return };
        for event in batch.events.iter().filter(|event| HEAD_KINDS.contains(&event.kind.to_native())) {
            match Event::decode(event.kind.to_native(), &event.bytes) {
                Ok(Event::ClusterCreated(ClusterCreated { generation, .. })) => {
                    self.generation = Some(generation);
                }
                Ok(Event::CheckpointSigned(CheckpointSigned { generation, size, root, signature })) => {
                    let head = SignedHead { generation, size, root, signature };
                    if self.signed.as_ref().is_none_or(|known| known.size <= size)
                        && index
                            .checkpoint_keys()
                            .signer(&head.checkpoint(index.cluster), &head.signature)
                            .is_ok()
                    {
                        self.signed = Some(head);
                    }
                }
                Ok(_) | Err(_) => {}
            }
        }
    }
}

impl SignedHead {
    fn checkpoint(&self, cluster: ClusterId) -> Checkpoint {
        Checkpoint { cluster, generation: Some(self.generation), size: self.size, root: self.root }
    }
}

/// The leaf of an entry that must have the index `expected`.
pub(super) fn leaf_of(entry: &LogEntry, expected: LogIndex) -> Result<TreeHash, ProverError> {
    let index = entry.at.index;
    if index != expected {
        return Err(ProverError::OutOfOrder { expected, got: index });
    }
    entry_leaf_hash(entry.at.term, &entry.body).map_err(|source| ProverError::Entry { index, source })
}
