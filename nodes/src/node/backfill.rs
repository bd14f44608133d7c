//! Fetches from peers the history that this node skipped by installing snapshots, so that every node has the whole log.
//!
//! ```text
//!   gap ─▶ fetch ranges from peers ─▶ gap closed ─▶ wait for a checkpoint ─┬─▶ roots match: verified
//!    ▲                                              (history_verifier.rs)  └─▶ roots differ: set aside
//!    └────────────── retry with another peer ◀─────────────────────────────────┘
//! ```
//!
//! Backfill has low priority: it fetches one range at a time, pauses after each, and retries later if no peer has a
//! range.
//! Entries that every peer has moved to cold storage are skipped, and fetched if they return.

use super::blocking::blocking;
use super::history_start::{HistoryStartService, ask, fetch_state};
use super::history_verifier::{HistoryVerifier, Verdict};
use super::peer_ranking::PeerRanking;
use super::ranges::fetch;
use crate::peers::message::{HistoryRequest, PastState};
use crate::peers::{PeerAddress, PeerReply, PeerTransport, Roster};
use crate::telemetry::measures::Measures;
use events::ids::{Generation, LogIndex};
use events::log::merkle::Frontier;
use nodes_api::health_issues::HISTORY_INCOMPLETE;
use nodes_storage::backfill::BackfillLocation;
use nodes_storage::disk_space::DiskSpace;
use nodes_storage::gaps::{Gap, GapTracker};
use nodes_storage::replay_snapshots::{Binding, PointName};
use nodes_storage::view::LogEntry;
use projector::view::CheckpointView;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// The pause after each range, so that ingest is not disturbed.
const REST: Duration = Duration::from_millis(20);
/// The pause after a range that no peer has, or after an error of the disk.
const ASK_AGAIN_AFTER: Duration = Duration::from_secs(30);

pub(super) struct BackfillTask {
    pub transport: Arc<dyn PeerTransport>,
    pub roster: Arc<Roster>,
    /// Where fetched entries are written.
    pub place: BackfillLocation,
    pub gaps: Arc<GapTracker>,
    /// History is not fetched while the disk is nearly full, since the log needs the space.
    pub disk_space: watch::Receiver<DiskSpace>,
    /// Checks fetched history against signed checkpoints.
    pub verifier: HistoryVerifier,
    pub measures: Arc<Measures>,
    pub ranking: PeerRanking,
    pub history: Arc<HistoryStartService>,
    /// The entry that no peer had at the last attempt.
    pub stuck_at: Option<LogIndex>,
}

impl BackfillTask {
    pub async fn run(mut self) {
        let mut missing = self.gaps.missing();
        loop {
            while *missing.borrow_and_update() > 0 {
                tokio::time::sleep(self.ranking.rest()).await;
                if let Err(why) = self.fill_first().await {
                    tracing::warn!(why, "cannot fill a gap in this node's history yet");
                    let _ = tokio::time::timeout(ASK_AGAIN_AFTER, missing.changed()).await;
                }
            }
            let verdict = tokio::select! {
                // The sender lives in `self`.
                _ = missing.changed() => None,
                () = self.watch_unavailable() => None,
                verdict = self.verifier.verdict() => Some(verdict),
            };
            match verdict {
                Some(Verdict::True { size }) => {
                    self.ranking.settle();
                    tracing::info!(size, "verified this node's entire history against a signed checkpoint");
                }
                Some(Verdict::False { signed }) => self.disbelieve(&signed).await,
                None => {}
            }
        }
    }

    /// Fills the lowest gap first, since fetched entries are written to a log, in order.
    async fn fill_first(&mut self) -> Result<(), String> {
        let (place, gaps) = (self.place.clone(), self.gaps.clone());
        let mut backfill = blocking(move || place.open(&gaps)).await.map_err(|e| e.to_string())?;
        // Read after opening, which may have found damage and opened gaps again.
        let Some(gap) = self.gaps.first() else { return Ok(()) };
        while let Some(from) = backfill.missing_from(gap) {
            // The sender lives in the core, which ends this task.
            let _ = self.disk_space.clone().wait_for(DiskSpace::is_enough).await;
            if from < self.gaps.start().size() {
                return Ok(());
            }
            let Some((whence, entries)) = self.find(from).await else {
                if self.skip_unavailable(from, gap).await? {
                    return Ok(());
                }
                return Err(format!(
                    "entries {from} to {}: no reachable peer has entry {from} as committed",
                    gap.through
                ));
            };
            let taken = blocking(move || backfill.take(gap, entries).map(|()| backfill)).await;
            backfill = taken.map_err(|why| format!("{whence}: {why}"))?;
            tokio::time::sleep(REST).await;
        }
        let gaps = self.gaps.clone();
        // Close the file before marking the gap as filled, so that readers find the file complete.
        blocking(move || {
            drop(backfill);
            gaps.close(gap)
        })
        .await
        .map_err(|e| e.to_string())?;
        tracing::info!(gap.from, gap.through, "filled a gap in this node's history");
        Ok(())
    }

    /// Returns entries starting at `from`, and their origin. Files that this node set aside may hold the last copy, so
    /// they are tried first, unless fetched history failed verification: the bad entries may have come from those
    /// files.
    async fn find(&mut self, from: LogIndex) -> Option<(String, Vec<LogEntry>)> {
        let peers = self.roster.peers();
        if let Some((peer, entries)) = fetch(&*self.transport, self.ranking.order(&peers), from).await {
            self.ranking.gave(peer);
            return Some((format!("node {peer}"), entries));
        }
        if self.ranking.are_open() {
            return None;
        }
        let place = self.place.clone();
        let salvaged = blocking(move || place.salvage(from)).await.unwrap_or_default();
        (!salvaged.is_empty()).then(|| ("quarantined files".to_owned(), salvaged))
    }

    /// Continues at the first entry that a peer can supply. Returns false if it is better to ask again later.
    async fn skip_unavailable(&mut self, from: LogIndex, gap: Gap) -> Result<bool, String> {
        let (peers, mut starts, mut has_silent_peer) = (self.roster.peers(), Vec::new(), false);
        for peer in self.ranking.order(&peers) {
            match ask(&*self.transport, peer, HistoryRequest::Start { from }).await {
                Ok(PeerReply::HistoryStart(start)) => starts.extend(start.and_then(|start| {
                    Some((
                        Frontier::decode(&start.frontier).ok().filter(|tree| tree.size() > from)?,
                        peer,
                        start.replay_snapshot,
                    ))
                })),
                _ => has_silent_peer = true,
            }
        }
        if self.stuck_at.replace(from) != Some(from) && has_silent_peer {
            return Ok(false);
        }
        let tree = match starts.into_iter().min_by_key(|(tree, ..)| tree.size()) {
            Some((tree, peer, replay_snapshot)) => {
                self.ranking.gave(peer.node);
                self.copy_replay_snapshot(peer, replay_snapshot).await;
                Some(tree)
            }
            // A restore leaves every node with the same gap, and with an index of the entries after it.
            None => {
                let history = self.history.clone();
                let is_restored = from == gap.from
                    && self.verifier.projector.read(|state| state.generation() > Generation::FIRST);
                let indexed = move || history.frontier_from(gap.through + 1).filter(|_| is_restored);
                tokio::task::spawn_blocking(indexed)
                    .await
                    .ok()
                    .flatten()
                    .filter(|_| !has_silent_peer && !self.ranking.are_open())
            }
        };
        let (gaps, Some(tree)) = (self.gaps.clone(), tree) else { return Ok(false) };
        blocking(move || gaps.skip(from, tree)).await.map_err(|e| e.to_string())?;
        self.report_unavailable();
        Ok(true)
    }

    /// Without it, the fetched entries could not be replayed.
    async fn copy_replay_snapshot(
        &self,
        peer: &PeerAddress,
        offered: Option<(String, Vec<u8>)>,
    ) -> Option<()> {
        let (name, binding) =
            offered.and_then(|(name, binding)| PointName::parse(&name).zip(Binding::decode(&binding)))?;
        let state = bytes::Bytes::from(
            fetch_state(&*self.transport, peer, PastState::ReplaySnapshot(name.index)).await?,
        );
        let (points, name) = (self.history.points.clone(), PointName { is_pinned: true, ..name });
        let save = move || {
            points.save(name, &binding, state.len() as u64, &|offset, length| {
                Ok(state.slice(offset as usize..).slice(..length))
            })
        };
        blocking(save)
            .await
            .inspect_err(|error| tracing::warn!(%error, "cannot store a peer's replay snapshot"))
            .ok()
    }

    fn report_unavailable(&self) -> Option<LogIndex> {
        let range = self.gaps.unavailable();
        let what = range
            .map(|(from, through)| format!("it lacks entries {from} to {through}, which no peer can supply"));
        self.measures.health_issues.set(&HISTORY_INCOMPLETE, what);
        range.map(|(from, _)| from)
    }

    /// Returns once a peer has the skipped entries again, and their gaps are open.
    async fn watch_unavailable(&self) {
        while let Some(from) = self.report_unavailable() {
            tokio::time::sleep(ASK_AGAIN_AFTER).await;
            for peer in &self.roster.peers() {
                let (reply, gaps) =
                    (ask(&*self.transport, peer, HistoryRequest::Start { from }).await, self.gaps.clone());
                if matches!(reply, Ok(PeerReply::HistoryStart(None)))
                    && fetch(&*self.transport, [peer], from).await.is_some()
                    && blocking(move || gaps.reopen()).await.is_ok()
                {
                    return;
                }
            }
        }
        std::future::pending().await
    }

    /// Sets aside all fetched history after it contradicted the signed checkpoint, since the bad entry is unknown.
    async fn disbelieve(&mut self, signed: &CheckpointView) {
        self.measures.histories_disbelieved.inc();
        let from = self.ranking.doubt();
        let (size, checkpoint) = (signed.size, signed.index);
        tracing::error!(
            size,
            checkpoint,
            ?from,
            "history fetched from these nodes does not match a signed checkpoint; quarantining it and \
             fetching it from other nodes"
        );
        let (place, gaps) = (self.place.clone(), self.gaps.clone());
        if let Err(why) = blocking(move || place.disbelieve(&gaps)).await {
            tracing::warn!(%why, "cannot quarantine the invalid history yet");
            tokio::time::sleep(ASK_AGAIN_AFTER).await;
        }
    }
}
