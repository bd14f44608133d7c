//! Writes entries as a leader does: through the real log implementation, synced, with a commit mark after each.

use super::LogPlan;
use anyhow::{Context as _, Result, bail};
use bytes::Bytes;
use events::batch::{Batch, BatchId, stamped};
use events::ids::{LogIndex, NodeId};
use events::keyring::Keyring;
use events::log::record::{EntryBody, LogPosition, VoteRecord};
use events::time::Timestamp;
use events::vocabulary::Event;
use nodes::config::NodeConfig;
use nodes::raft::log_store::encode_membership;
use nodes::raft_types::{Membership, PeerNode};
use nodes_storage::LOG_FOLDER;
use nodes_storage::bootstrap::{BIRTH_FILE, EmptyLogPolicy};
use nodes_storage::disk::OsDisk;
use nodes_storage::error::PoisonError;
use nodes_storage::log::{DurableLog, LogOptions};
use nodes_storage::node_history::NodeHistory;
use nodes_storage::tree_index::{IndexWriter, TreeIndex};
use nodes_storage::view::LogEntry;
use platform::entropy::OsEntropy;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};

/// The leader of every term.
const LEADER: NodeId = 1;
/// Nodes that receive messages. Each numbers its own batches.
const NODES: u64 = 3;
/// The maximum number of bytes to queue for the writer, whose queue is unbounded.
const UNDER_WAY_BYTES_MAX: usize = 32 * 1024 * 1024;
/// A node takes a snapshot after about this many entries, and Raft then discards the entries that it covers.
const ENTRIES_PER_SNAPSHOT: u64 = 50_000;
/// The number of entries that Raft keeps after a snapshot, for lagging nodes.
const ENTRIES_KEPT: u64 = 10_000;

pub(super) struct LogWriter {
    log: DurableLog,
    dir: PathBuf,
    index: TreeIndex,
    term: u64,
    next: LogIndex,
    /// The position up to which Raft purges entries at the next snapshot.
    forgotten: LogPosition,
    now: u64,
    batches: u64,
    events: u64,
    done: Sender<(usize, Result<(), PoisonError>)>,
    durable: Receiver<(usize, Result<(), PoisonError>)>,
    under_way_bytes: usize,
}

/// The written log.
pub(super) struct LogSummary {
    pub(super) last: LogIndex,
    pub(super) until: Timestamp,
    pub(super) events: u64,
}

/// The node whose log is written, and the members of its cluster.
pub(super) struct LogOwner {
    pub(super) node: NodeId,
    members: BTreeMap<NodeId, PeerNode>,
}

impl LogOwner {
    /// The only node of a cluster.
    pub(super) fn alone() -> Self {
        let node = PeerNode {
            peers_address: String::from("nobody:1"),
            name: String::from("node-1"),
            region: String::from("home"),
        };
        LogOwner { node: LEADER, members: BTreeMap::from([(LEADER, node)]) }
    }

    pub(super) fn member(config: &NodeConfig) -> Self {
        LogOwner { node: config.node, members: PeerNode::configured(config) }
    }

    /// The body of the first entry.
    fn membership(&self) -> Result<Bytes> {
        let voters = self.members.keys().copied().collect();
        Ok(encode_membership(&Membership::new(vec![voters], self.members.clone())?)?)
    }
}

impl LogWriter {
    /// Starts a new node's log in `data`, which already contains its bootstrap file, and elects the first leader.
    pub(super) fn begin(data: &Path, keyring: &Keyring, plan: &LogPlan, owner: &LogOwner) -> Result<Self> {
        let mut writer = LogWriter::create(data, keyring, plan.segment_bytes, owner)?;
        writer.be_at(plan.begin.as_millis());
        writer.lead()?;
        Ok(writer)
    }

    /// Writes a log with these payloads from index 1 on.
    pub(super) fn write_all(
        data: &Path,
        keyring: &Keyring,
        owner: &LogOwner,
        entries: &[Vec<u8>],
    ) -> Result<()> {
        let mut writer = LogWriter::create(data, keyring, 64 << 20, owner)?;
        writer.begin_term()?;
        entries.iter().try_for_each(|entry| writer.append(EntryBody::Batch(entry.clone().into())))?;
        writer.close().map(drop)
    }

    fn create(data: &Path, keyring: &Keyring, segment_bytes: u64, owner: &LogOwner) -> Result<Self> {
        let (cluster, now) = (keyring.cluster, 0);
        let keys = keyring.segment_keys().context("getting the segment keys from the keyring")?;
        let birth = EmptyLogPolicy::BootstrapFile(data.join(BIRTH_FILE));
        let options = LogOptions::new(data.join(LOG_FOLDER), cluster, owner.node, keys, birth);
        let options = LogOptions { segment_bytes_target: segment_bytes, ..options };
        let log = DurableLog::open(Arc::new(OsDisk), Arc::new(OsEntropy), options)?;
        let index = TreeIndex::new(Arc::new(OsDisk), vec![data.to_owned()], keyring)?;
        let (done, durable) = channel();
        let (term, next, batches, events, under_way_bytes) = (0, 0, 0, 0, 0);
        let forgotten = LogPosition { term, index: next };
        let mut writer = LogWriter {
            log,
            dir: data.join(LOG_FOLDER),
            index,
            term,
            next,
            forgotten,
            now,
            batches,
            events,
            done,
            durable,
            under_way_bytes,
        };
        writer.append(EntryBody::Membership(owner.membership()?))?;
        Ok(writer)
    }

    /// Starts the next leader term.
    pub(super) fn lead(&mut self) -> Result<()> {
        self.begin_term()?;
        self.append(EntryBody::Blank)
    }

    fn begin_term(&mut self) -> Result<()> {
        self.term += 1;
        let vote = VoteRecord { term: self.term, node: LEADER, committed: true };
        Ok(self.log.save_vote(vote, Box::new(|_| ()))?)
    }

    /// The index of the entry that comes next.
    pub(super) fn next_index(&self) -> LogIndex {
        self.next
    }

    /// Log time.
    pub(super) fn now(&self) -> Timestamp {
        Timestamp::from_millis(self.now)
    }

    /// Advances log time, which never goes backward.
    pub(super) fn be_at(&mut self, millis: u64) {
        self.now = self.now.max(millis);
    }

    pub(super) fn pass(&mut self, millis: u64) {
        self.now += millis;
    }

    /// Starts a batch for the next node in rotation.
    pub(super) fn batch(&mut self) -> Batch {
        let (node, counter) = (1 + self.batches % NODES, 1 + self.batches / NODES);
        self.batches += 1;
        Batch::new(BatchId { node, boot: node, counter })
    }

    /// Commits `events` as one entry.
    pub(super) fn commit_events(&mut self, events: impl IntoIterator<Item = Event>) -> Result<()> {
        let mut batch = self.batch();
        events.into_iter().try_for_each(|event| batch.push(&event))?;
        self.commit(&batch)
    }

    pub(super) fn commit(&mut self, batch: &Batch) -> Result<()> {
        self.events += batch.events.len() as u64;
        self.append(EntryBody::Batch(stamped(self.now(), &batch.encode()?).into()))
    }

    fn append(&mut self, body: EntryBody<Bytes>) -> Result<()> {
        let at = LogPosition { term: self.term, index: self.next };
        let (bytes, done) = (body.bytes().len(), self.done.clone());
        // The receiver is gone if the log writer was closed.
        let tell = Box::new(move |result| drop(done.send((bytes, result))));
        self.log.append(vec![LogEntry { at, body }], tell)?;
        self.log.save_committed(at)?;
        self.next += 1;
        self.under_way_bytes += bytes;
        if (self.next + ENTRIES_KEPT).is_multiple_of(ENTRIES_PER_SNAPSHOT) {
            self.forgotten = at;
        }
        if self.next.is_multiple_of(ENTRIES_PER_SNAPSHOT) {
            self.log.purge(self.forgotten, Box::new(|_| ()))?;
        }
        while self.under_way_bytes > UNDER_WAY_BYTES_MAX {
            let Ok((bytes, result)) = self.durable.recv() else { bail!("the log writer has stopped") };
            result?;
            self.under_way_bytes -= bytes;
        }
        Ok(())
    }

    /// Everything is durable when this returns.
    pub(super) fn close(self) -> Result<LogSummary> {
        self.log.close()?;
        // A real node does this in the background.
        let mut history = NodeHistory::new(Arc::new(OsDisk), vec![self.dir.clone()], self.index.keys.clone());
        IndexWriter::empty(self.index.clone(), Arc::new(OsEntropy)).extend(
            &mut history,
            self.next,
            &mut || true,
        )?;
        let until = self.now();
        Ok(LogSummary { last: self.next - 1, until, events: self.events })
    }
}
