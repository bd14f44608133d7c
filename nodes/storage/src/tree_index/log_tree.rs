//! The Merkle tree of a history, for proofs. Hashes come from the index where possible, and otherwise from the entries.
//!
//! Each subtree in a proof is the sibling of one that contains the entry. Outside the entry's chunk, such a subtree
//! reaches the edge of its own chunk, and so is among that chunk's stored hashes. Only the chunks of the entry and of
//! the checkpoint are read.

use super::chunk::{Chunk, leaf_of};
use super::folder::IndexFolder;
use super::{HistorySource, TreeIndex};
use crate::LOG_FOLDER;
use crate::gaps::BACKFILL_FOLDER;
use crate::log_reader::EntryLocation;
use crate::segment_file::{Owner, SegmentFile};
use crate::stream::SegmentStream;
use crate::view::LogEntry;
use events::ids::LogIndex;
use events::log::checkpoint::Checkpoint;
use events::log::compact_range::{CompactRange, root_from};
use events::log::horizon::Horizon;
use events::log::merkle::{Frontier, TreeHash};
use events::log::proof_file::ProofFile;
use events::log::prover::{ProofRequest, ProverError, prove};
use events::log::record::{EntryBody, Record};
use events::vocabulary::Event;
use std::collections::BTreeMap;
use std::ops::Range;
use std::path::Path;

/// The reason that a tree query failed.
#[derive(Debug, thiserror::Error)]
pub enum TreeError<E> {
    #[error(transparent)]
    Source(E),
    #[error(transparent)]
    Prover(#[from] ProverError),
}

/// The tree for one request. It writes nothing.
pub struct LogTree<'a, S> {
    index: &'a TreeIndex,
    source: S,
    folders: Vec<LoadedFolder<'a>>,
    /// Stored chunks that contain this entry or later ones belong to a different history.
    pub(super) valid_before: LogIndex,
    /// Stored chunks that begin at or before it cannot be read any more.
    horizon: Option<Horizon>,
    /// Chunks that no file has, by their first entry.
    computed: BTreeMap<LogIndex, Chunk>,
    subtrees: BTreeMap<(u64, u64), TreeHash>,
    /// The leaves of the last computed chunk and of the chunks that were read, keyed by each chunk's entry range.
    leaves: BTreeMap<(u64, u64), Vec<TreeHash>>,
}

struct LoadedFolder<'a> {
    folder: IndexFolder<'a>,
    starts: Vec<LogIndex>,
    files: BTreeMap<LogIndex, Vec<Chunk>>,
}

type Result<T, S> = std::result::Result<T, TreeError<<S as HistorySource>::Error>>;

impl<'a, S: HistorySource> LogTree<'a, S> {
    /// Uses the index for the first `size_max` entries, as far as it matches this history.
    pub fn open(index: &'a TreeIndex, source: S, size_max: u64) -> Self {
        let loaded = |folder: IndexFolder<'a>| LoadedFolder {
            starts: folder.starts(),
            folder,
            files: BTreeMap::new(),
        };
        let mut tree = LogTree {
            index,
            source,
            folders: index.folders().map(loaded).collect(),
            valid_before: size_max,
            horizon: index.horizon(),
            computed: BTreeMap::new(),
            subtrees: BTreeMap::new(),
            leaves: BTreeMap::new(),
        };
        // The newest chunk may be in cold storage. Then the signed root must show whether the index is right.
        let _ = tree.leave_out_other_history();
        tree
    }

    /// A proof against `head`, with `note` as its checkpoint.
    pub fn prove(&mut self, request: ProofRequest, head: Checkpoint, note: &str) -> Result<ProofFile, S> {
        match self.prove_once(request, head, note) {
            Err(TreeError::Prover(ProverError::OtherRoot)) if self.newest_stored().is_some() => {
                tracing::warn!("the hashes in `tree/` do not match the signed root; reading the whole log");
                self.valid_before = 0;
                (self.computed, self.subtrees, self.leaves) = Default::default();
                self.prove_once(request, head, note)
            }
            result => result,
        }
    }

    /// Refuses a request for an item that has erased text. `erased_items` lists them for an index and its payload. The
    /// proof of a whole entry has only hashes.
    pub fn refuse_erased(
        &mut self,
        request: ProofRequest,
        erased_items: impl FnOnce(LogIndex, &[u8]) -> std::result::Result<BTreeMap<usize, Event>, S::Error>,
    ) -> Result<(), S> {
        let ProofRequest::Item(index, number) = request else { return Ok(()) };
        let EntryBody::Batch(payload) = self.entry(index)?.body else { return Ok(()) };
        match erased_items(index, &payload).map_err(TreeError::Source)?.contains_key(&(number as usize)) {
            true => Err(ProverError::Erased { index, number }.into()),
            false => Ok(()),
        }
    }

    /// The largest checkpoint in the history with a valid signature, and its note.
    pub fn newest_checkpoint(&mut self) -> Result<Option<(Checkpoint, String)>, S> {
        let (last, keys) = (self.chunk_near(LogIndex::MAX)?, self.index.checkpoint_keys());
        Ok(last.checkpoint(self.index.cluster).map(|(head, signature)| (head, keys.note(&head, signature))))
    }

    /// The head of the whole history, to be signed.
    pub fn head(&mut self) -> Result<Checkpoint, S> {
        // No signed root would show that the index is wrong.
        self.leave_out_other_history()?;
        let last = self.chunk_near(LogIndex::MAX)?;
        let tree = last.tree().frontier().unwrap_or_default();
        let (cluster, generation) = (self.index.cluster, last.generation);
        Ok(Checkpoint { cluster, generation, size: tree.size(), root: tree.root() })
    }

    /// The largest tree that the index has.
    pub fn stored_frontier(&mut self) -> Frontier {
        self.newest_stored().unwrap_or_else(|| self.beginning()).tree().frontier().unwrap_or_default()
    }

    /// The smallest tree in the index that has at least `size` entries.
    pub fn frontier_from(&mut self, size: u64) -> Option<Frontier> {
        let later_files =
            self.folders.iter().flat_map(|it| &it.starts).copied().filter(|start| *start > size).min();
        let chunks = [size].into_iter().chain(later_files).filter_map(|index| self.stored_near(index));
        chunks
            .flat_map(|chunk| [chunk.before.clone(), chunk.tree()])
            .find(|tree| tree.leaves().end >= size)?
            .frontier()
    }

    /// An empty chunk before the first kept entry.
    fn beginning(&self) -> Chunk {
        self.horizon
            .as_ref()
            .map(|it| Chunk::after(it.tree().into(), Some(it.generation)))
            .unwrap_or_default()
    }

    fn prove_once(&mut self, request: ProofRequest, head: Checkpoint, note: &str) -> Result<ProofFile, S> {
        request.subtrees(head.size)?;
        let (ProofRequest::Entry(first) | ProofRequest::Item(first, _) | ProofRequest::Growth(first)) =
            request;
        if let Some(horizon) = self.horizon.as_ref().filter(|horizon| first <= horizon.index) {
            return Err(ProverError::from(horizon.expired()).into());
        }
        let last = head.size.saturating_sub(1);
        let got = self.chunk_near(last)?.entries().end;
        if got < head.size {
            return Err(ProverError::TooShort { got, size: head.size }.into());
        }
        let entry = match request {
            ProofRequest::Entry(index) | ProofRequest::Item(index, _) => Some(self.entry(index)?),
            ProofRequest::Growth(old) => self.chunk_near(old.saturating_sub(1)).map(|_| None)?,
        };
        let entry = entry.as_ref().map(|entry| (entry.at.term, &entry.body));
        prove(request, head, note, entry, |leaves| root_from(leaves, |subtree| self.perfect_root(subtree)))
    }

    /// Compares stored chunks with the log, newest first, until one proves that both have the same history.
    fn leave_out_other_history(&mut self) -> Result<(), S> {
        let mut newest = self.newest_stored();
        while let Some(chunk) = newest {
            let Range { start, end } = chunk.entries();
            if !self.leaves.contains_key(&(start, end)) {
                // Read from the source, which prefers the log to its archive, since the two differ after a restore.
                let entries = self.read_from_source(&chunk)?;
                self.keep_leaves(&chunk, &entries);
            }
            match self.leaves.contains_key(&(start, end)) {
                true if chunk.has_batch => break,
                true => {}
                false => self.valid_before = start,
            }
            newest = start.checked_sub(1).and_then(|before| self.stored_near(before));
        }
        Ok(())
    }

    fn perfect_root(&mut self, Range { start, end }: Range<u64>) -> Result<TreeHash, S> {
        if let Some(hash) = self.subtrees.get(&(start, end)) {
            return Ok(*hash);
        }
        let chunk = self.chunk_near(end - 1)?;
        if let Some(hash) = self.subtrees.get(&(start, end)) {
            return Ok(*hash);
        }
        let Range { start: first, end: after } = chunk.entries();
        if !self.leaves.contains_key(&(first, after)) {
            self.read(&chunk)?;
        }
        let within = start.checked_sub(first).map(|from| from as usize..(end - first) as usize);
        let leaves = self.leaves.get(&(first, after)).zip(within).and_then(|(all, within)| all.get(within));
        Ok(leaves.ok_or(ProverError::OtherRoot)?.iter().copied().collect::<Frontier>().root())
    }

    fn entry(&mut self, index: LogIndex) -> Result<LogEntry, S> {
        let chunk = self.chunk_near(index)?;
        let entry = self.read(&chunk)?.into_iter().find(|entry| entry.at.index == index);
        Ok(entry.ok_or(ProverError::TooShort { got: chunk.entries().end, size: index + 1 })?)
    }

    /// The chunk with entry `index`, or the last one if history ends before it. Its subtrees are known from now on.
    fn chunk_near(&mut self, index: LogIndex) -> Result<Chunk, S> {
        let computed = self.computed.range(..=index).next_back().map(|(_, chunk)| chunk.clone());
        let nearest = computed.into_iter().chain(self.stored_near(index)).max_by_key(|it| it.entries().end);
        let mut chunk = nearest.unwrap_or_else(|| self.beginning());
        if chunk.entries().end <= index {
            chunk = self.compute(chunk.next(), index)?.unwrap_or(chunk);
        }
        self.subtrees.extend(chunk.subtrees().into_iter().map(|(it, hash)| ((it.start, it.end), hash)));
        Ok(chunk)
    }

    /// Computes chunks from `open` on, up to entry `through`. Returns the last one, if there was any entry.
    fn compute(&mut self, mut open: Chunk, through: LogIndex) -> Result<Option<Chunk>, S> {
        let (mut leaves, mut failed) = (Vec::new(), None);
        let read = self.source.read_span(open.entries().end..=through, open.last, &mut |entry, place| {
            if open.ends_before(place) {
                let next = open.next();
                self.computed.insert(open.entries().start, std::mem::replace(&mut open, next));
                leaves.clear();
            }
            failed = open.push(self.index, entry, place).map(|leaf| leaves.push(leaf)).err();
            failed.is_some() || entry.at.index >= through
        });
        read.map_err(TreeError::Source)?;
        failed.map_or(Ok(()), Err)?;
        let Range { start, end } = open.entries();
        if start == end {
            return Ok(None);
        }
        self.leaves.insert((start, end), leaves);
        self.computed.insert(start, open.clone());
        Ok(Some(open))
    }

    fn newest_stored(&mut self) -> Option<Chunk> {
        self.stored_near(self.valid_before.checked_sub(1)?)
    }

    /// The stored chunk with entry `index`, or else the last one before it. Earlier folders are preferred.
    fn stored_near(&mut self, index: LogIndex) -> Option<Chunk> {
        let (valid_before, mut nearest) = (self.valid_before, None::<Chunk>);
        let fits = |chunk: &&Chunk| chunk.entries().start <= index && chunk.entries().end <= valid_before;
        for LoadedFolder { folder, starts, files } in &mut self.folders {
            let earlier = &starts[..starts.partition_point(|start| *start <= index && *start < valid_before)];
            let found = earlier.iter().rev().find_map(|start| {
                let chunks = files.entry(*start).or_insert_with(|| folder.load(*start).unwrap_or_default());
                chunks.iter().rfind(fits).cloned()
            });
            nearest = found.into_iter().chain(nearest).max_by_key(|chunk| chunk.entries().end);
            if nearest.as_ref().is_some_and(|chunk| chunk.entries().contains(&index)) {
                break;
            }
        }
        nearest
            .filter(|chunk| self.horizon.as_ref().is_none_or(|horizon| chunk.entries().start > horizon.index))
    }

    /// Reads the entries of a chunk, and caches its leaves.
    fn read(&mut self, chunk: &Chunk) -> Result<Vec<LogEntry>, S> {
        // Straight from the segment, since the source lists folders and reads manifests, which grow with the log.
        let folders = |dir: &'a Path| [dir.join(LOG_FOLDER), dir.to_owned(), dir.join(BACKFILL_FOLDER)];
        for folder in self.index.dirs.iter().flat_map(|dir| folders(dir)) {
            if let Some(entries) = chunk.first.and_then(|first| self.read_at(&folder, first, chunk.entries()))
                && self.keep_leaves(chunk, &entries)
            {
                return Ok(entries);
            }
        }
        let entries = self.read_from_source(chunk)?;
        if self.keep_leaves(chunk, &entries) { Ok(entries) } else { Err(ProverError::OtherRoot.into()) }
    }

    fn read_at(&self, folder: &Path, first: EntryLocation, wanted: Range<LogIndex>) -> Option<Vec<LogEntry>> {
        let TreeIndex { disk, cluster, keys, .. } = self.index;
        let owner = Owner { cluster: Some(*cluster), node: None, keys: keys.clone() };

        let (file, _) = SegmentFile::open_in(&**disk, folder, first.segment, &owner).ok()?;
        let (mut stream, mut entries) = (SegmentStream::open_at(file, first.offset).ok()?, Vec::new());
        loop {
            let (Record::Entry { at, body }, _) = stream.next_record().ok()?? else { continue };
            if at.index >= wanted.start {
                entries.push(LogEntry { at, body });
            }
            if at.index + 1 >= wanted.end {
                return Some(entries);
            }
        }
    }

    fn read_from_source(&mut self, chunk: &Chunk) -> Result<Vec<LogEntry>, S> {
        let (Range { start, end }, mut entries) = (chunk.entries(), Vec::new());
        let read = self.source.read_span(start..=end.saturating_sub(1), chunk.first, &mut |entry, _| {
            entries.push(entry.clone());
            entry.at.index + 1 >= end
        });
        read.map(|()| entries).map_err(TreeError::Source)
    }

    /// Keeps the leaves of `entries`; false if they are not those of the chunk.
    fn keep_leaves(&mut self, chunk: &Chunk, entries: &[LogEntry]) -> bool {
        let Range { start, end } = chunk.entries();
        let leaves: Vec<_> = entries.iter().zip(start..).map_while(|(it, at)| leaf_of(it, at).ok()).collect();
        let mut own = CompactRange::empty_at(start);
        leaves.iter().for_each(|leaf| own.push(*leaf));
        let are_its_own = own == chunk.own;
        if are_its_own {
            self.leaves.insert((start, end), leaves);
        }
        are_its_own
    }
}
