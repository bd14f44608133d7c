//! Compares a history with signed checkpoints, both those in the log and those stored elsewhere.
//!
//! An attacker with a node's keys can write a different history with valid checksums and authentication tags. But that
//! history does not produce the Merkle roots that were signed earlier, and roots signed later differ from those of all
//! other nodes.

use anyhow::{Context as _, Result};
use data_encoding::BASE64;
use events::batch::{access, split_stamp};
use events::ids::{ClusterId, LogIndex};
use events::log::checkpoint::Checkpoint;
use events::log::checkpoint_keys::CheckpointKeys;
use events::log::horizon::Horizon;
use events::log::leaf::entry_leaf_hash;
use events::log::merkle::{Frontier, TreeHash};
use events::log::recent::RecentTree;
use events::log::record::EntryBody;
use events::vocabulary::{CheckpointSigned, Event};
use nodes_storage::log_reader::HistoryEntry;
use serde::Serialize;
use std::collections::BTreeMap;

/// An expected Merkle tree head, and where it comes from.
#[derive(Clone, Debug)]
pub struct ExpectedHead {
    pub from: String,
    pub size: u64,
    pub root: TreeHash,
}

/// The result of comparing a head with the history.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct HeadCheck {
    /// The log entry or file that contains the tree head.
    pub from: String,
    /// The number of entries that it covers.
    pub size: u64,
    pub holds: bool,
    /// The head could not be checked, because the root of this size is no longer known. This is not an error in the
    /// log.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub unknown: bool,
    /// Why the head does not match, or why it could not be checked.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub why: Option<String>,
    /// The range of entries that contains the alteration.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub altered_among: Option<(LogIndex, LogIndex)>,
}

/// Verifies a history, either from its first entry or from the end of a known Merkle tree.
pub struct Audit {
    cluster: ClusterId,
    keys: CheckpointKeys,
    /// The entries so far have retired the key sets before this one.
    oldest_key_set: u32,
    tree: RecentTree,
    /// The tree sizes of the heads that later entries contain, each with its root once that is computed.
    sizes: BTreeMap<u64, Option<TreeHash>>,

    /// Ascending by size.
    expected: Vec<ExpectedHead>,
    checks: Vec<HeadCheck>,

    /// The largest tree size whose root matched.
    good: u64,
    /// The heads in entries before this one were checked by an earlier run.
    first_new: LogIndex,
    /// The number of expired entries.
    expired: u64,
    /// The horizon in the files, until the entry that logged it has been read.
    unconfirmed: Option<Horizon>,
}

impl Audit {
    #[must_use]
    pub fn new(cluster: ClusterId, keys: CheckpointKeys, mut expected: Vec<ExpectedHead>) -> Audit {
        expected.sort_by_key(|head| std::cmp::Reverse(head.size));
        Audit {
            cluster,
            keys,
            oldest_key_set: 1,
            tree: RecentTree::default(),
            sizes: BTreeMap::new(),

            expected,
            checks: Vec::new(),

            good: 0,
            first_new: 0,
            expired: 0,
            unconfirmed: None,
        }
    }

    /// Begins after the entries of `tree`, if the first `verified` entries were checked before. The tree itself is not
    /// trusted: if it is wrong, the expected heads do not match.
    #[must_use]
    pub fn after(self, tree: Frontier, verified: u64) -> Audit {
        let mut audit = Audit { tree: tree.into(), first_new: verified, ..self };
        audit.check_due();
        audit
    }

    /// Begins after a horizon, and checks its signature.
    #[must_use]
    pub fn after_horizon(self, horizon: Horizon, verified: u64) -> Audit {
        let tree = horizon.tree();
        let (size, root) = (tree.size(), tree.root());
        let signed = CheckpointSigned {
            generation: horizon.generation,
            size,
            root,
            signature: horizon.signature.clone(),
        };
        let mut audit = Audit { expired: size, unconfirmed: Some(horizon), ..self.after(tree, verified) };
        audit.check_signed("the horizon".to_owned(), signed);
        audit
    }

    /// Whether no entry so far has logged the horizon. Someone may then have made it up to hide deleted entries.
    #[must_use]
    pub fn is_horizon_unconfirmed(&self) -> bool {
        self.unconfirmed.is_some()
    }

    /// Keeps the roots at these tree sizes until the entries with their heads are read, however much later that is. A
    /// node that was far behind may have signed an old head.
    #[must_use]
    pub fn keeping(self, sizes: impl IntoIterator<Item = u64>) -> Audit {
        let mut sizes: BTreeMap<_, _> = sizes.into_iter().map(|size| (size, None)).collect();
        if let Some(empty) = sizes.get_mut(&0) {
            *empty = self.tree.root_at(0);
        }
        Audit { sizes, ..self }
    }

    /// Refuses later checkpoints of the key sets before `oldest`.
    pub fn retire_before(&mut self, oldest: u32) {
        self.oldest_key_set = self.oldest_key_set.max(oldest);
    }

    /// Processes the next entry.
    pub fn take(&mut self, entry: &HistoryEntry) -> Result<()> {
        let at = entry.entry.at;
        let place = || format!("{} at offset {}: entry {}", entry.file.display(), entry.offset, at.index);
        for event in audited_events(entry).with_context(place)? {
            match event {
                Event::CheckpointSigned(signed)
                    if at.index >= self.first_new && signed.size >= self.expired =>
                {
                    self.check_signed(format!("log index {}", at.index), signed);
                }
                Event::HorizonAdvanced(logged) => {
                    drop(self.unconfirmed.take_if(|own| *own == logged.horizon))
                }
                Event::KeyringChanged(changed) => self.retire_before(changed.key_sets.oldest),
                _ => {}
            }
        }
        self.tree.push(entry_leaf_hash(at.term, &entry.entry.body).with_context(place)?);
        if let Some(root) = self.sizes.get_mut(&self.tree.size()) {
            *root = self.tree.root_at(self.tree.size());
        }
        self.check_due();
        Ok(())
    }

    fn check_due(&mut self) {
        while let Some(head) = self.expected.pop_if(|head| head.size <= self.tree.size()) {
            self.check_head(head);
        }
    }

    fn check_signed(&mut self, from: String, signed: CheckpointSigned) {
        let CheckpointSigned { generation, size, root, signature } = signed;
        let checkpoint = Checkpoint { cluster: self.cluster, generation: Some(generation), size, root };
        match self.keys.verify(&checkpoint, &signature, self.oldest_key_set) {
            Ok(()) => self.check_head(ExpectedHead { from, size, root }),
            Err(error) => {
                let why = Some(error.to_string());
                self.checks.push(HeadCheck {
                    from,
                    size,
                    holds: false,
                    unknown: false,
                    why,
                    altered_among: None,
                });
            }
        }
    }

    fn check_head(&mut self, ExpectedHead { from, size, root }: ExpectedHead) {
        let own = self.tree.root_at(size).or_else(|| self.sizes.get(&size).copied().flatten());
        let holds = own == Some(root);
        let altered = (own.is_some() && !holds).then(|| (self.good.min(size), size.saturating_sub(1)));
        let why = match own {
            Some(own) if own != root => Some(format!(
                "the Merkle root of these entries is {}, but {} was signed",
                BASE64.encode(&own),
                BASE64.encode(&root)
            )),
            Some(_) => None,
            None if size > self.tree.size() => Some(format!(
                "there are only {} entries before it, but a checkpoint can cover only earlier entries",
                self.tree.size()
            )),
            None => Some("it cannot be checked, because the entries that it covers end too far before the entry that contains it".to_owned()),
        };
        let unknown = own.is_none() && size <= self.tree.size();
        if holds {
            self.good = self.good.max(size);
        }
        self.checks.push(HeadCheck { from, size, holds, unknown, why, altered_among: altered });
    }

    /// Returns the results. Heads beyond the end of the history count as mismatches.
    #[must_use]
    pub fn checks(mut self) -> Vec<HeadCheck> {
        let size = self.tree.size();
        while let Some(head) = self.expected.pop() {
            let why = Some(format!("the log has only {size} entries"));
            let ExpectedHead { from, size, .. } = head;
            self.checks.push(HeadCheck {
                from,
                size,
                holds: false,
                unknown: false,
                why,
                altered_among: None,
            });
        }
        self.checks
    }

    /// The tree of the history so far.
    #[must_use]
    pub fn tree(&self) -> Frontier {
        self.tree.frontier()
    }
}

/// The tree sizes of the heads in an entry; empty if the entry cannot be read.
pub fn sizes_in(entry: &HistoryEntry) -> impl Iterator<Item = u64> {
    audited_events(entry).unwrap_or_default().into_iter().filter_map(|event| match event {
        Event::CheckpointSigned(signed) => Some(signed.size),
        _ => None,
    })
}

fn audited_events(entry: &HistoryEntry) -> Result<Vec<Event>> {
    let EntryBody::Batch(payload) = &entry.entry.body else { return Ok(Vec::new()) };
    let events = access(split_stamp(payload)?.1)?.events.iter();
    let audited = events.filter(|event| AUDITED_KINDS.contains(&event.kind.to_native()));
    audited.map(|event| Ok(Event::decode(event.kind.to_native(), &event.bytes)?)).collect()
}

/// The kinds of `CheckpointSigned`, `KeyringChanged` and `HorizonAdvanced`. Other events are not decoded.
const AUDITED_KINDS: [u16; 3] = [3, 161, 166];
