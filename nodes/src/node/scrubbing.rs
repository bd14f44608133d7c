//! Scrubs a node's whole log in the background, after each start and then daily. Opening the log reads only what Raft
//! needs.
//!
//! Damage in entries that Raft may still read stops the node, and the next start repairs it. Damage in older history is
//! recorded, and logged at each start. The node keeps running, since its votes and acknowledgements do not depend on
//! that history, and repairs the segment with entries from its peers. Damaged backfilled history is fetched again
//! immediately. A damaged snapshot is set aside, and a new one is built from the current state.

use super::NodeError;
use super::blocking::{at_leisure, blocking};
use super::segment_repairer::SegmentRepairer;
use super::snapshot_watch;
use crate::raft::snapshot::SnapshotStore;
use crate::raft::snapshotting::LogGrowth;
use crate::telemetry::measures::Measures;
use nodes_storage::damage_note::DamageNote;
use nodes_storage::error::{Corruption, StorageError};
use nodes_storage::gaps::{Gap, GapTracker};
use nodes_storage::log::DurableLog;
use nodes_storage::scrub::{Scrub, ScrubReport};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::Notify;

/// The time between two checks.
const AGAIN_AFTER: Duration = Duration::from_hours(24);
/// The maximum number of consecutive repair-and-recheck cycles, so that a failing disk cannot keep this task busy
/// forever.
const MENDS_MAX: u32 = 3;
/// Seconds of pause for each second of checking, so that ingest is not disturbed.
const REST_RATIO: u32 = 9;

pub(super) struct ScrubTask {
    /// The backfilled history, followed by the node's own log.
    pub fetched: Arc<Scrub>,
    pub own: Arc<Scrub>,
    pub log: Arc<DurableLog>,
    pub gaps: Arc<GapTracker>,
    pub measures: Arc<Measures>,
    pub repairer: SegmentRepairer,
    pub snapshots: Arc<SnapshotStore>,
    /// Triggers a new snapshot.
    pub grown: LogGrowth,
    /// Ends the pause between two checks.
    pub wake: Arc<Notify>,
}

impl ScrubTask {
    pub async fn run(self) {
        let grown = self.grown.clone();
        let rebuild = move || {
            grown.lost_one();
            std::future::ready(())
        };
        tokio::select! {
            () = snapshot_watch::run(self.snapshots.clone(), |store| &store.0, rebuild) => {}
            () = self.scrub_log() => {}
        }
    }

    async fn scrub_log(mut self) {
        self.measures.damaged_segments.set(i64::from(self.is_suspected().await));
        let mut mended_in_a_row = 0;
        loop {
            let began = Instant::now();
            match self.check(&self.own).await {
                Ok(Some(checked)) => {
                    self.recall(checked.absent.clone()).await;
                    if checked.is_sound() {
                        let (seconds, ScrubReport { segments, bytes, .. }) =
                            (began.elapsed().as_secs(), checked);
                        self.measures.damaged_segments.set(0);
                        self.clear().await;
                        tracing::info!(segments, bytes, seconds, "checked the whole log and found no damage");
                    } else if self.mend(&checked.damaged).await && mended_in_a_row < MENDS_MAX {
                        mended_in_a_row += 1;
                        continue;
                    }
                }
                Ok(None) => return,
                Err(error) => tracing::warn!(%error, "the log could not be checked"),
            }
            mended_in_a_row = 0;
            self.check_fetched().await;
            let _ = tokio::time::timeout(AGAIN_AFTER, self.wake.notified()).await;
        }
    }

    /// Records all damage and repairs what it can. Returns whether anything was repaired, in which case the log is
    /// checked again.
    async fn mend(&mut self, damaged: &[Corruption]) -> bool {
        self.measures.damaged_segments.set(i64::try_from(damaged.len()).unwrap_or(i64::MAX));
        for damage in damaged {
            self.note(damage.clone()).await;
        }
        let mut any = false;
        for damage in damaged {
            if self.repairer.mend(damage).await {
                tracing::warn!(%damage, "repaired the segment; checking the log again");
                any = true;
            }
        }
        any
    }

    /// Compares the gaps that the log reports with the recorded ones.
    async fn recall(&self, absent: Vec<Gap>) {
        let gaps = self.gaps.clone();
        match blocking(move || gaps.recall(&absent)).await {
            Ok(forgotten) => forgotten.iter().for_each(|Gap { from, through, .. }| {
                tracing::error!(
                    from,
                    through,
                    "these entries were missing from this node's gap list; fetching them again"
                );
            }),
            Err(error) => tracing::warn!(%error, "cannot record the gaps in this node's history"),
        }
    }

    /// Checks backfilled history until it is intact, repeating the check after damaged entries have been fetched again.
    async fn check_fetched(&self) {
        let own_damage = self.measures.damaged_segments.get();
        let mut missing = self.gaps.missing();
        for _ in 0..MENDS_MAX {
            let checked = self.check(&self.fetched).await;
            let Some(damage) = checked.ok().flatten().and_then(|it| it.damaged.into_iter().next()) else {
                self.measures.damaged_segments.set(own_damage);
                return;
            };
            self.measures.damaged_segments.set(own_damage + 1);
            match self.note_fetched(damage.clone()).await {
                Ok(true) => tracing::error!(%damage, "fetched history is damaged; fetching it again"),
                Ok(false) => {
                    return tracing::error!(%damage, "fetched history cannot be read; see docs/troubles.md");
                }
                Err(why) => {
                    return tracing::error!(%damage, %why, "fetched history is damaged, and the damage cannot be recorded");
                }
            }
            // The sender lives in `self`. The node's own log is still checked while no peer has the missing entries.
            let whole = missing.wait_for(|missing| *missing == 0);
            if tokio::time::timeout(AGAIN_AFTER, whole).await.is_err() {
                return;
            }
        }
        tracing::error!("fetched history is repeatedly damaged; check this node's disk");
    }

    /// Records the damage for the next time that log is opened, and reopens its gaps. Returns false if it cannot be
    /// repaired.
    async fn note_fetched(&self, damage: Corruption) -> Result<bool, NodeError> {
        let (fetched, gaps) = (self.fetched.clone(), self.gaps.clone());
        let note = move || {
            // Record the damage first, so that the backfill task finds it when it opens the log.
            let is_noted = DamageNote::note(&*fetched.disk, &fetched.dir, &damage)?.is_some();
            if is_noted { gaps.reopen().map(|()| true) } else { Ok(false) }
        };
        blocking(note).await
    }

    async fn check(&self, scrub: &Arc<Scrub>) -> Result<Option<ScrubReport>, StorageError> {
        let (mut goes_on, _stop) = at_leisure(REST_RATIO);
        let scrub = scrub.clone();
        let check = move || scrub.run(&mut goes_on);
        // A panic is already logged, and the next check will find the damage.
        tokio::task::spawn_blocking(check).await.unwrap_or(Ok(None))
    }

    /// Whether damage was found by an earlier check, or when the log was opened.
    async fn is_suspected(&self) -> bool {
        let own = self.own.clone();
        matches!(blocking(move || DamageNote::read(&*own.disk, &own.dir)).await, Ok(Some(_)))
    }

    /// Removes the damage record after a repair.
    async fn clear(&self) {
        let own = self.own.clone();
        if self.is_suspected().await
            && let Err(error) = blocking(move || DamageNote::clear(&*own.disk, &own.dir)).await
        {
            tracing::warn!(%error, "cannot remove the damage record");
        }
    }

    async fn note(&self, damage: Corruption) {
        let (own, found) = (self.own.clone(), damage.clone());
        match blocking(move || DamageNote::note(&*own.disk, &own.dir, &found)).await {
            Ok(Some(suspect)) if self.log.reads(suspect.segment) => {
                self.log.condemn(&format!("a check found damage: {damage}"));
            }
            Ok(_) => tracing::error!(
                %damage,
                "older history on this node is damaged; the damage is recorded, and the node continues \
                 because Raft does not need these entries"
            ),
            Err(error) => {
                tracing::error!(%damage, %error, "the log is damaged, and the damage cannot be recorded")
            }
        }
    }
}
