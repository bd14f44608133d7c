//! The text format of proofs, for auditors who trust only the checkpoint key.
//!
//! An inclusion proof of an entry is a C2SP tlog-proof; its `extra` is the entry's leaf ([`super::leaf`]). It may be
//! preceded by a proof of one item of that entry's batch, which contains only hashes of the other items. A consistency
//! proof (`log-growth`) has a similar form.
//!
//! ```text
//! muster/log-item@v1                     c2sp.org/tlog-proof@v1              muster/log-growth@v1
//! item <number> <the item, base64>       extra <the leaf, base64>            since <size of the older checkpoint>
//! <hashes, base64, one a line>           index <index>                       <hashes, base64, one a line>
//!                                        <hashes, base64, one a line>
//! <proof of the entry>                                                       <the newer checkpoint>
//!                                        <checkpoint>
//! ```

use super::checkpoint::{Checkpoint, CheckpointError};
use super::leaf::{BatchLeaf, Item, ItemError};
use super::merkle::{TreeHash, leaf_hash};
use super::proof::{consistency_ranges, inclusion_ranges, is_consistent, root_by_inclusion};
use crate::identity::key::PublicKey;
use crate::ids::LogIndex;
use data_encoding::BASE64;
use std::ops::Range;

const ENTRY: &str = "c2sp.org/tlog-proof@v1";
const ITEM: &str = "muster/log-item@v1";
const GROWTH: &str = "muster/log-growth@v1";

/// A parsed proof, not verified yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ProofFile {
    Entry(EntryProof),
    Item { number: u32, item: Vec<u8>, path: Vec<TreeHash>, entry: EntryProof },
    Growth { since: u64, path: Vec<TreeHash>, note: String },
}

/// Proves that a leaf is at an index.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EntryProof {
    pub leaf: Vec<u8>,
    pub index: LogIndex,
    pub path: Vec<TreeHash>,
    pub note: String,
}

/// The claim that a verified proof establishes. `head` is the checkpoint that it was verified against.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ProvenClaim {
    Entry { index: LogIndex, batch: Option<BatchLeaf>, head: Checkpoint },
    Item { index: LogIndex, number: u32, item: Item, batch: BatchLeaf, head: Checkpoint },
    Growth { since: u64, head: Checkpoint },
}

/// Why a proof is invalid.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ProofError {
    #[error("it has too few or too many hashes")]
    Malformed,
    #[error(transparent)]
    Checkpoint(#[from] CheckpointError),
    #[error("this leaf is not at this index")]
    NotInTheLog,
    #[error("this item is not in the batch of that entry")]
    NotInTheBatch,
    #[error("the item is in the log, but cannot be read: {0}")]
    Item(#[from] ItemError),
    #[error("it is a consistency proof: give the older checkpoint")]
    NoOlder,
    #[error("the log is not an extension of the log in the older checkpoint")]
    NotGrown,
}

impl ProofFile {
    /// The file's text.
    #[must_use]
    pub fn write(&self) -> String {
        match self {
            ProofFile::Entry(entry) => entry.write(),
            ProofFile::Item { number, item, path, entry } => {
                let item = BASE64.encode(item);
                format!("{ITEM}\nitem {number} {item}\n{}\n{}", lines(path), entry.write())
            }
            ProofFile::Growth { since, path, note } => {
                format!("{GROWTH}\nsince {since}\n{}\n{note}", lines(path))
            }
        }
    }

    /// Returns `None` if the text is not a proof. A bare checkpoint is not a proof.
    #[must_use]
    pub fn parse(text: &str) -> Option<ProofFile> {
        let (head, rest) = text.split_once("\n\n")?;
        let mut head = head.lines();
        match head.next()? {
            ENTRY => EntryProof::parse(text).map(ProofFile::Entry),
            ITEM => {
                let (number, item) = head.next()?.strip_prefix("item ")?.split_once(' ')?;
                Some(ProofFile::Item {
                    number: number.parse().ok()?,
                    item: BASE64.decode(item.as_bytes()).ok()?,
                    path: hashes(head)?,
                    entry: EntryProof::parse(rest)?,
                })
            }
            GROWTH => {
                let since = head.next()?.strip_prefix("since ")?.parse().ok()?;
                Some(ProofFile::Growth { since, path: hashes(head)?, note: rest.to_owned() })
            }
            _ => None,
        }
    }

    /// Verifies the proof. A consistency proof needs the `older` checkpoint.
    pub fn check(&self, key: &PublicKey, older: Option<&Checkpoint>) -> Result<ProvenClaim, ProofError> {
        match self {
            ProofFile::Entry(entry) => {
                let (batch, head) = entry.check(key)?;
                Ok(ProvenClaim::Entry { index: entry.index, batch, head })
            }
            ProofFile::Item { number, item, path, entry } => {
                let (batch, head) = entry.check(key)?;
                let batch = batch.ok_or(ProofError::NotInTheBatch)?;
                let count = u64::from(batch.events) + u64::from(batch.heartbeats);
                has_hashes(path, inclusion_ranges(u64::from(*number), count))?;
                if !batch.holds(item, *number, path) {
                    return Err(ProofError::NotInTheBatch);
                }
                let item = Item::parse(item)?;
                Ok(ProvenClaim::Item { index: entry.index, number: *number, item, batch, head })
            }
            ProofFile::Growth { since, path, note } => {
                let head = Checkpoint::open(note, key)?;
                let old = older.ok_or(ProofError::NoOlder)?;
                if old.cluster != head.cluster || old.size != *since {
                    return Err(ProofError::NotGrown);
                }
                has_hashes(path, consistency_ranges(old.size, head.size))?;
                if !is_consistent((old.size, old.root), (head.size, head.root), path) {
                    return Err(ProofError::NotGrown);
                }
                Ok(ProvenClaim::Growth { since: *since, head })
            }
        }
    }
}

impl EntryProof {
    fn write(&self) -> String {
        let leaf = BASE64.encode(&self.leaf);
        format!("{ENTRY}\nextra {leaf}\nindex {}\n{}\n{}", self.index, lines(&self.path), self.note)
    }

    fn parse(text: &str) -> Option<EntryProof> {
        let (head, note) = text.split_once("\n\n")?;
        let mut head = head.strip_prefix(ENTRY)?.strip_prefix('\n')?.lines();
        Some(EntryProof {
            leaf: BASE64.decode(head.next()?.strip_prefix("extra ")?.as_bytes()).ok()?,
            index: head.next()?.strip_prefix("index ")?.parse().ok()?,
            path: hashes(head)?,
            note: note.to_owned(),
        })
    }

    fn check(&self, key: &PublicKey) -> Result<(Option<BatchLeaf>, Checkpoint), ProofError> {
        let head = Checkpoint::open(&self.note, key)?;
        has_hashes(&self.path, inclusion_ranges(self.index, head.size))?;
        let root = root_by_inclusion(leaf_hash(&self.leaf), self.index, head.size, &self.path);
        if root != Some(head.root) {
            return Err(ProofError::NotInTheLog);
        }
        Ok((BatchLeaf::parse(&self.leaf), head))
    }
}

/// Checks the number of hashes, so that a proof that lost a line in transit is reported as damaged rather than false.
/// `ranges` is `None` if no such proof can exist.
fn has_hashes(path: &[TreeHash], ranges: Option<Vec<Range<u64>>>) -> Result<(), ProofError> {
    match ranges {
        Some(ranges) if ranges.len() != path.len() => Err(ProofError::Malformed),
        _ => Ok(()),
    }
}

fn lines(path: &[TreeHash]) -> String {
    path.iter().map(|hash| BASE64.encode(hash) + "\n").collect()
}

fn hashes(lines: std::str::Lines<'_>) -> Option<Vec<TreeHash>> {
    lines.map(|line| BASE64.decode(line.as_bytes()).ok()?.try_into().ok()).collect()
}
