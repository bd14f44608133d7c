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

use super::blocking::blocking;
use super::history_verifier::{HistoryVerifier, Verdict};
use super::peer_ranking::PeerRanking;
use super::ranges::fetch;
use crate::peers::{PeerTransport, Roster};
use crate::telemetry::measures::Measures;
use events::ids::LogIndex;
use nodes_storage::backfill::BackfillLocation;
use nodes_storage::disk_space::DiskSpace;
use nodes_storage::gaps::GapTracker;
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
}

impl BackfillTask {
    pub async fn run(mut self) {
        let mut missing = self.gaps.missing();
        loop {
            while *missing.borrow_and_update() > 0 {
                tokio::time::sleep(self.ranking.rest()).await;
                if let Err(why) = self.fill_first().await {
                    tracing::warn!(why, "cannot fill a gap in this node's history yet");
                    tokio::time::sleep(ASK_AGAIN_AFTER).await;
                }
            }
            let verdict = tokio::select! {
                opened = missing.wait_for(|missing| *missing > 0) => match opened {
                    Ok(_) => None,
                    // The sender lives in `self`.
                    Err(_) => return,
                },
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
            let Some((whence, entries)) = self.find(from).await else {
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
