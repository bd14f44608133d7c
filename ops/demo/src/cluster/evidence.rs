//! Reads the nodes' states and logs after the terminals have stopped. They alone determine whether a run succeeded.

use crate::cluster::members::DevCluster;
use crate::cluster::tap::HeartbeatName;
use anyhow::{Context as _, Result};
use events::batch::access;
use events::ids::{LogIndex, NodeId, Sequence, Slot};
use events::vocabulary::Event;
use nodes_api::Status;
use ops_replay::{Span, open_replay, read_keyring};
use projector::{HeartbeatStatus, Outcome, Projector, StateDigest};
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// If a node has an `archive_directory` with this name next to its data directory, the archive is read too.
pub const ARCHIVE: &str = "archive";

/// The result of replaying one node's log from its files.
pub struct LogEvidence {
    pub node: NodeId,
    /// The first entry of each term.
    pub terms: BTreeMap<u64, LogIndex>,
    /// Every heartbeat that is in the log and that the projector accepted.
    pub heartbeats: BTreeSet<HeartbeatName>,
    /// How often the projector accepted a heartbeat twice.
    pub committed_twice: usize,
    /// The entries that issued commands.
    pub orders: BTreeSet<LogIndex>,
    /// The digest at the index in `Evidence::fixed`, if there is one.
    pub digest_at_fixed: Option<StateDigest>,
    /// The digest at the index up to which every log was read.
    pub digest_at_end: StateDigest,
}

/// The statuses and logs of all nodes.
pub struct Evidence {
    /// The status of every node, at or after `end`.
    pub statuses: Vec<Status>,
    /// The latest fixed index for which every node reported a digest, and those digests.
    pub fixed: Option<(LogIndex, Vec<StateDigest>)>,
    /// The index up to which all logs were read.
    pub end: LogIndex,
    pub logs: Vec<LogEvidence>,
}

/// Waits until all nodes have caught up, then reads every node's status and log.
pub async fn gather(cluster: &DevCluster) -> Result<Evidence> {
    let statuses = cluster.settle().await?;
    let data = cluster.ids().map(|node| Ok((node, cluster.data_directory(node)?)));
    read(statuses, data.collect::<Result<_>>()?, &cluster.files.keyring).await
}

/// Reads the nodes' logs in these data directories, up to the index that all of `statuses` have applied.
pub async fn read(statuses: Vec<Status>, data: Vec<(NodeId, PathBuf)>, keyring: &Path) -> Result<Evidence> {
    let end = statuses.iter().map(|status| status.applied).min().context("no node answered")?;
    let fixed = fixed_in_common(&statuses, end);
    let mut reading = Vec::new();
    for (node, data) in data {
        let keyring = keyring.to_owned();
        let fixed_index = fixed.as_ref().map(|(index, _)| *index);
        let read = move || read_log(node, &data, &keyring, fixed_index, end);
        reading.push(tokio::task::spawn_blocking(move || once_it_is_written(read)));
    }
    let mut logs = Vec::new();
    for read in reading {
        logs.push(read.await.context("reading a log")??);
    }
    Ok(Evidence { statuses, fixed, end, logs })
}

impl Evidence {
    /// Whether the digests match: those of all nodes and replays at the fixed index, and those of all replays at the
    /// end.
    #[must_use]
    pub fn digests_equal(&self) -> bool {
        let all_same = |digests: &[StateDigest]| digests.windows(2).all(|pair| pair[0] == pair[1]);
        let Some((_, reported)) = &self.fixed else { return false };
        let replayed = self.logs.iter().filter_map(|log| log.digest_at_fixed);
        let at_fixed: Vec<_> = reported.iter().copied().chain(replayed).collect();
        let at_end: Vec<_> = self.logs.iter().map(|log| log.digest_at_end).collect();
        at_fixed.len() == 2 * self.logs.len() && all_same(&at_fixed) && all_same(&at_end)
    }

    /// The first entry of any term after `term`.
    #[must_use]
    pub fn first_after_term(&self, term: u64) -> Option<LogIndex> {
        let later = |log: &LogEvidence| log.terms.range(term + 1..).map(|(_, index)| *index).min();
        self.logs.iter().filter_map(later).min()
    }

    /// Counts how many of these heartbeats are in every log.
    #[must_use]
    pub fn found_in_every_log<'a>(&'a self, names: &'a BTreeSet<HeartbeatName>) -> usize {
        names.iter().filter(|name| self.logs.iter().all(|log| log.heartbeats.contains(name))).count()
    }
}

/// An idle node writes once per second.
const WRITTEN_WITHIN: Duration = Duration::from_secs(20);
const LOOK_AGAIN_AFTER: Duration = Duration::from_millis(100);

/// The latest fixed index up to `end` for which every status has a digest, and those digests.
fn fixed_in_common(statuses: &[Status], end: LogIndex) -> Option<(LogIndex, Vec<StateDigest>)> {
    let at = |status: &Status, index| status.digests.iter().find(|at| at.index == index).map(|at| at.digest);
    let candidates = statuses.first()?.digests.iter().rev().map(|at| at.index).filter(|&index| index <= end);
    candidates.into_iter().find_map(|index| {
        let digests: Option<Vec<_>> = statuses.iter().map(|status| at(status, index)).collect();
        digests.map(|digests| (index, digests))
    })
}

/// A node applies an entry before its log file marks it as committed, which happens with the next write. This function
/// therefore retries the read for a while.
fn once_it_is_written(read: impl Fn() -> Result<LogEvidence>) -> Result<LogEvidence> {
    let give_up = Instant::now() + WRITTEN_WITHIN;
    loop {
        match read() {
            Err(error) if error.is::<LogBehindNode>() && Instant::now() < give_up => {
                std::thread::sleep(LOOK_AGAIN_AFTER)
            }
            answer => return answer,
        }
    }
}

/// The log file ends before the node's applied index.
#[derive(Debug, thiserror::Error)]
#[error("the log of node {node} ends at {applied} although the node has applied {end}")]
struct LogBehindNode {
    node: NodeId,
    applied: LogIndex,
    end: LogIndex,
}

fn read_log(
    node: NodeId,
    data: &Path,
    keyring: &Path,
    fixed: Option<LogIndex>,
    end: LogIndex,
) -> Result<LogEvidence> {
    let keyring = read_keyring(keyring)?;
    let archive = data.with_file_name(ARCHIVE).join(format!("node-{node}"));
    let folders: Vec<_> = [data.to_owned(), archive].into_iter().filter(|folder| folder.exists()).collect();
    let mut fold = open_replay(&folders, &keyring, Span::WHOLE)?;
    let (mut heartbeats, mut orders) = (Heartbeats::default(), BTreeSet::new());
    let mut digest_at_fixed = None;
    let mut terms = BTreeMap::new();
    while let Some(folded) = fold.next_within(end)? {
        terms.entry(folded.term).or_insert(folded.index);
        if let Some((batch, outcomes)) = &folded.batch {
            let batch = access(batch).with_context(|| format!("entry {}", folded.index))?;
            for (event, outcome) in batch.decode_events().zip(&outcomes.events) {
                note_event(&event?, outcome, &mut heartbeats);
                if matches!(outcome, Outcome::Ordered { .. }) {
                    orders.insert(folded.index);
                }
            }
            let rows = batch.heartbeats.rows().zip(outcomes.heartbeats.iter());
            for (row, outcome) in rows {
                if let Some(name) = name_of_row(fold.projector(), row.slot, row.epoch_low, row.sequence) {
                    heartbeats.note(name, outcome.status);
                }
            }
        }
        if fixed == Some(folded.index) {
            digest_at_fixed = Some(fold.projector().digest());
        }
    }
    let projector = fold.projector();
    let applied = projector.applied();
    if applied != end {
        return Err(LogBehindNode { node, applied, end }.into());
    }
    let (digest_at_end, Heartbeats { names, committed_twice }) = (projector.digest(), heartbeats);
    Ok(LogEvidence {
        node,
        terms,
        heartbeats: names,
        committed_twice,
        orders,
        digest_at_fixed,
        digest_at_end,
    })
}

#[derive(Default)]
struct Heartbeats {
    names: BTreeSet<HeartbeatName>,
    committed_twice: usize,
}

impl Heartbeats {
    /// Counts a heartbeat only if the projector accepted it, because that is what an acknowledgment promises.
    fn note(&mut self, name: HeartbeatName, status: HeartbeatStatus) {
        match status {
            HeartbeatStatus::Committed => self.committed_twice += usize::from(!self.names.insert(name)),
            HeartbeatStatus::Retried => {
                self.names.insert(name);
            }
            HeartbeatStatus::Replayed
            | HeartbeatStatus::Again
            | HeartbeatStatus::EpochStale
            | HeartbeatStatus::CloneEvidence => {}
        }
    }
}

fn note_event(event: &Event, outcome: &Outcome, heartbeats: &mut Heartbeats) {
    let seen = match event {
        Event::HeartbeatObserved(seen) => seen,
        Event::SpoolDrained(event) => &event.heartbeat,
        _ => return,
    };
    if let Outcome::Observed(outcome) = outcome {
        heartbeats.note((seen.device, seen.epoch, seen.sequence), outcome.status);
    }
}

/// A routine heartbeat row contains the device's slot and only the low bits of the epoch. The high bits come from the
/// device's current epoch.
fn name_of_row(
    projector: &Projector,
    slot: Slot,
    epoch_low: u16,
    sequence: Sequence,
) -> Option<HeartbeatName> {
    let device = projector.device(slot)?;

    Some((device.id(), device.epoch().with_low_bits(epoch_low), sequence))
}

#[cfg(test)]
mod tests {
    use super::*;
    use events::ids::{DeviceId, Epoch};

    fn log(node: NodeId, heartbeats: &[HeartbeatName], digest: u8) -> LogEvidence {
        LogEvidence {
            node,
            terms: BTreeMap::from([(1, 0), (3, 70)]),
            heartbeats: heartbeats.iter().copied().collect(),
            committed_twice: 0,
            orders: BTreeSet::new(),
            digest_at_fixed: Some(StateDigest([digest; 32])),
            digest_at_end: StateDigest([digest; 32]),
        }
    }

    fn evidence(logs: Vec<LogEvidence>, reported: u8) -> Evidence {
        let fixed = Some((64, vec![StateDigest([reported; 32]); logs.len()]));
        Evidence { statuses: Vec::new(), fixed, end: 100, logs }
    }

    const ONE: HeartbeatName = (DeviceId::from_bytes([1; 16]), Epoch(1), Sequence(1));
    const TWO: HeartbeatName = (DeviceId::from_bytes([1; 16]), Epoch(1), Sequence(2));

    #[test]
    fn a_heartbeat_that_one_log_lacks_is_not_found() {
        let evidence = evidence(vec![log(1, &[ONE, TWO], 7), log(2, &[ONE], 7)], 7);
        assert_eq!(evidence.found_in_every_log(&BTreeSet::from([ONE, TWO])), 1);
        assert_eq!(evidence.found_in_every_log(&BTreeSet::from([ONE])), 1);
    }

    #[test]
    fn one_node_or_one_replay_that_differs_makes_digests_unequal() {
        assert!(evidence(vec![log(1, &[], 7), log(2, &[], 7)], 7).digests_equal());
        assert!(!evidence(vec![log(1, &[], 7), log(2, &[], 8)], 7).digests_equal());
        assert!(!evidence(vec![log(1, &[], 7), log(2, &[], 7)], 8).digests_equal());
        assert!(!Evidence { fixed: None, ..evidence(vec![log(1, &[], 7)], 7) }.digests_equal());
    }

    #[test]
    fn the_takeover_is_the_first_entry_of_any_later_term() {
        let evidence = evidence(vec![log(1, &[], 7)], 7);
        assert_eq!((evidence.first_after_term(1), evidence.first_after_term(3)), (Some(70), None));
    }
}
