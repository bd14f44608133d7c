//! Builds and extends a tree index. The first directory is the primary. The others receive copies, which are used to
//! replace its damaged files.
//!
//! An index may have holes where a file was lost, or where entries were in cold storage at indexing time. A hole is
//! filled once its entries can be read. Proofs for later entries do not need it.

use super::chunk::Chunk;
use super::folder::CHUNKS_PER_FILE;
use super::{HistorySource, LogTree, TreeIndex};
use crate::error::StorageError;
use events::ids::{Generation, LogIndex};
use events::log::compact_range::CompactRange;
use events::log::merkle::Frontier;
use platform::entropy::Entropy;
use std::collections::BTreeSet;
use std::sync::Arc;

pub struct IndexWriter {
    index: TreeIndex,
    entropy: Arc<dyn Entropy>,
    /// The beginning of each hole, and the tree at its end. Lowest first.
    holes: Vec<(Edge, CompactRange)>,
    end: Edge,
    /// Two parts of the index that should be equal were found to differ.
    is_contradictory: bool,
    /// The files before this entry were removed.
    first_kept: LogIndex,
}

/// A position at which the index is being extended.
#[derive(Default)]
struct Edge {
    /// The chunks of the last file before this position.
    file: Vec<Chunk>,
    open: Chunk,
}

impl IndexWriter {
    /// Checks all files, and removes anything that does not belong to the first `size` entries of `source`. `goes_on`
    /// is called between files and may block. Returns `None` if it returned false.
    pub fn open(
        index: TreeIndex,
        entropy: Arc<dyn Entropy>,
        (source, size): (impl HistorySource, u64),
        goes_on: &mut dyn FnMut() -> bool,
    ) -> Result<Option<IndexWriter>, StorageError> {
        let valid_before = LogTree::open(&index, source, size).valid_before;
        let starts: BTreeSet<_> = index.folders().flat_map(|folder| folder.starts()).collect();
        let mut writer = IndexWriter::empty(index, entropy);
        for start in starts {
            writer.adopt(start, valid_before)?;
            if !goes_on() {
                return Ok(None);
            }
        }
        Ok(Some(writer))
    }

    /// A writer for folders without an index.
    #[must_use]
    pub fn empty(index: TreeIndex, entropy: Arc<dyn Entropy>) -> IndexWriter {
        IndexWriter {
            index,
            entropy,
            holes: Vec::new(),
            end: Edge::default(),
            is_contradictory: false,
            first_kept: 0,
        }
    }

    /// Adds the entries before `size`, as far as they can be read. `goes_on` is called between two chunks.
    pub fn extend(
        &mut self,
        source: &mut impl HistorySource,
        size: u64,
        goes_on: &mut dyn FnMut() -> bool,
    ) -> Result<(), StorageError> {
        self.expire()?;
        let mut end = std::mem::take(&mut self.end);
        let grown = self.grow(&mut end, source, size, goes_on);
        self.end = end;
        grown
    }

    /// Fills the holes whose entries can be read by now.
    pub fn fill_holes(
        &mut self,
        source: &mut impl HistorySource,
        goes_on: &mut dyn FnMut() -> bool,
    ) -> Result<(), StorageError> {
        for (mut edge, after) in std::mem::take(&mut self.holes) {
            self.grow(&mut edge, source, after.leaves().end, goes_on)?;
            if edge.size() < after.leaves().end {
                self.holes.push((edge, after));
                continue;
            }
            self.is_contradictory |= edge.open.tree() != after;
            self.close(&mut edge)?;
            self.store(&edge.file)?;
        }
        Ok(())
    }

    /// Compares the index with the tree of the entries that the node has applied. If missing entries prevent the index
    /// from reaching that tree, it continues from the tree and leaves a hole.
    pub fn follow(&mut self, applied: Frontier, generation: Generation) {
        let applied = CompactRange::from(applied);
        if self.end.size() >= applied.leaves().end {
            self.is_contradictory |=
                self.end.size() == applied.leaves().end && self.end.open.tree() != applied;
            return;
        }
        let next = Edge { file: Vec::new(), open: Chunk::after(applied.clone(), Some(generation)) };
        let stuck = std::mem::replace(&mut self.end, next);
        match self.holes.last_mut() {
            Some((_, after)) if after.leaves().end == stuck.size() => *after = applied,
            _ => self.holes.push((stuck, applied)),
        }
    }

    /// Lets the index continue from this tree, if it lacks the entries just before it.
    pub fn resume_at(&mut self, tree: Frontier, generation: Generation) {
        let size = tree.size();
        if self.end.size() < size {
            self.follow(tree, generation);
        } else if let Some(at) =
            self.holes.iter().position(|(edge, after)| edge.size() < size && size < after.leaves().end)
        {
            let after = std::mem::replace(&mut self.holes[at].1, tree.clone().into());
            let edge = Edge { file: Vec::new(), open: Chunk::after(tree.into(), Some(generation)) };
            self.holes.insert(at + 1, (edge, after));
        }
    }

    /// Drops the holes and the files that cover only expired entries.
    fn expire(&mut self) -> Result<(), StorageError> {
        let Some(horizon) = self.index.horizon() else { return Ok(()) };
        let first_kept = horizon.index + 1;
        self.resume_at(horizon.tree(), horizon.generation);
        self.holes.retain(|(_, after)| after.leaves().end > first_kept);
        if std::mem::replace(&mut self.first_kept, first_kept) == first_kept {
            return Ok(());
        }
        for (number, folder) in self.index.folders().enumerate() {
            for pair in folder.starts().windows(2).take_while(|pair| pair[1] <= first_kept) {
                of_folder(number, folder.remove(pair[0]))?;
            }
        }
        Ok(())
    }

    /// The first and the last entry of the lowest hole.
    #[must_use]
    pub fn first_hole(&self) -> Option<(LogIndex, LogIndex)> {
        self.holes.first().map(|(edge, after)| (edge.size(), after.leaves().end - 1))
    }

    #[must_use]
    pub fn is_contradictory(&self) -> bool {
        self.is_contradictory
    }

    /// Removes all files.
    pub fn clear(&mut self) -> Result<(), StorageError> {
        for folder in self.index.folders() {
            folder.starts().into_iter().try_for_each(|start| folder.remove(start))?;
        }
        (self.holes, self.end, self.is_contradictory) = Default::default();
        Ok(())
    }

    /// Takes the next file from the first directory that has a valid copy, and updates the other directories to match.
    fn adopt(&mut self, start: LogIndex, valid_before: LogIndex) -> Result<(), StorageError> {
        let found: Vec<_> = self.index.folders().map(|folder| folder.load(start)).collect();
        let (size, tree) = (self.end.size(), self.end.open.tree());
        let follows =
            |chunks: &&Vec<Chunk>| start > size || chunks.first().is_some_and(|it| it.before == tree);
        let mut file = found.iter().flatten().find(follows).cloned().unwrap_or_default();
        file.retain(|chunk| chunk.entries().end <= valid_before);
        for (number, (folder, found)) in self.index.folders().zip(found).enumerate() {
            let made_equal = match file.is_empty() {
                // Keep the file: it may become readable later, and its entries may be in cold storage.
                true if found.is_none() && start < valid_before => Ok(()),
                true => folder.remove(start),
                false if found.as_ref() == Some(&file) => Ok(()),
                false => folder.store(&file, &*self.entropy),
            };
            of_folder(number, made_equal)?;
        }
        let Some((first, last)) = file.first().zip(file.last()) else { return Ok(()) };
        let (after, open) = (first.before.clone(), last.next());
        let before = std::mem::replace(&mut self.end, Edge { file, open });
        if start > size {
            self.holes.push((before, after));
        }
        Ok(())
    }

    fn grow(
        &self,
        edge: &mut Edge,
        source: &mut impl HistorySource,
        size: u64,
        goes_on: &mut dyn FnMut() -> bool,
    ) -> Result<(), StorageError> {
        if edge.size() >= size {
            return Ok(());
        }
        let (stored_before, mut stored) = (edge.open.entries().start, Ok(()));
        // Unreadable entries are treated as missing here. Scrubbing and proofs report the cause.
        let _ = source.read_span(edge.size()..=size - 1, edge.open.last, &mut |entry, place| {
            // The first chunk ends early, so that the entries after a hole can be proven at once.
            if edge.open.ends_before(place) || edge.file.is_empty() && edge.open.has_batch {
                stored = self.close(edge);
                if stored.is_err() || !goes_on() {
                    return true;
                }
            }
            edge.open.push(&self.index, entry, place).is_err() || edge.size() >= size
        });
        stored?;
        if edge.open.entries().start > stored_before { self.store(&edge.file) } else { Ok(()) }
    }

    /// Ends the open chunk. A full file is stored before the next one begins.
    fn close(&self, edge: &mut Edge) -> Result<(), StorageError> {
        if edge.open.entries().is_empty() {
            return Ok(());
        }
        if edge.file.len() >= CHUNKS_PER_FILE {
            self.store(&edge.file)?;
            edge.file.clear();
        }
        let next = edge.open.next();
        edge.file.push(std::mem::replace(&mut edge.open, next));
        Ok(())
    }

    fn store(&self, file: &[Chunk]) -> Result<(), StorageError> {
        let mut folders = self.index.folders().enumerate();
        folders.try_for_each(|(number, folder)| of_folder(number, folder.store(file, &*self.entropy)))
    }
}

impl Edge {
    /// The number of entries before this position.
    fn size(&self) -> u64 {
        self.open.entries().end
    }
}

/// Ignores errors outside the first directory. Retention reports an unwritable archive, and the next check makes the
/// copies.
fn of_folder(number: usize, result: Result<(), StorageError>) -> Result<(), StorageError> {
    match result {
        Err(error) if number > 0 => {
            tracing::debug!(%error, "cannot copy the Merkle tree hashes to the archive");
            Ok(())
        }
        result => result,
    }
}
