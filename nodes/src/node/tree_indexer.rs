//! Keeps the index of the log's Merkle tree (storage/tree_index) up to date, in the background.

use super::blocking::{at_leisure, blocking};
use crate::shared_projector::SharedProjector;
use events::ids::{Generation, LogIndex};
use events::log::merkle::Frontier;
use nodes_storage::disk_space::DiskSpace;
use nodes_storage::error::StorageError;
use nodes_storage::log::DurableLog;
use nodes_storage::node_history::NodeHistory;
use nodes_storage::tree_index::{IndexWriter, TreeIndex};
use platform::entropy::Entropy;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::watch;

/// The pause before each round. By the end of the pause, the log files mark all entries applied before it as committed.
const PAUSE: Duration = Duration::from_secs(2);
/// A round reads for this long at most, so that a long history does not keep new entries waiting.
const READ_FOR: Duration = Duration::from_secs(10);
/// Seconds of pause for each second of hashing, so that ingest is not disturbed.
const REST_RATIO: u32 = 3;
/// A hole that could not be filled is tried again after this time.
const HOLES_AGAIN_AFTER: Duration = Duration::from_mins(1);
/// The time between two checks of all files.
const CHECK_AGAIN_AFTER: Duration = Duration::from_hours(24);

pub(super) struct TreeIndexer {
    pub index: TreeIndex,
    /// Excludes the running log, since the index records the file positions of entries.
    pub history: Arc<NodeHistory>,
    pub log: Arc<DurableLog>,
    pub projector: SharedProjector,
    pub entropy: Arc<dyn Entropy>,
    /// While this is above 0, fetched entries are unverified, so they are not indexed.
    pub unproven: watch::Receiver<u64>,
    pub gaps: Arc<nodes_storage::gaps::GapTracker>,
    pub disk_space: watch::Receiver<DiskSpace>,
}

/// State carried from one round to the next.
#[derive(Default)]
struct Progress {
    /// The writer, and the time of its last check.
    writer: Option<(IndexWriter, Instant)>,
    /// The hole that could not be filled, and when that was tried.
    stuck: Option<((LogIndex, LogIndex), Instant)>,
    /// The index is rebuilt only once, since rebuilding does not help if the log itself is wrong.
    was_cleared: bool,
    was_unproven: bool,
}

impl TreeIndexer {
    pub async fn run(self) {
        let (own, mut progress) = (Arc::new(self), Progress::default());
        loop {
            // In this order, so that the generation is never older than the tree.
            let applied = own.projector.tree().frontier();
            let applied = applied.map(|tree| (tree, own.projector.read(|fold| fold.generation())));
            tokio::time::sleep(PAUSE).await;
            if !own.disk_space.borrow().is_enough() {
                continue;
            }
            let (own, (mut goes_on, _stop)) = (own.clone(), at_leisure(REST_RATIO));
            let round = move || own.round(&mut progress, applied, &mut goes_on).map(|()| progress);
            progress = match blocking(round).await {
                Ok(progress) => progress,
                Err(why) => {
                    tracing::warn!(%why, "cannot write the hashes in `tree/`; until that succeeds, proofs read more of the log");
                    tokio::time::sleep(HOLES_AGAIN_AFTER).await;
                    Progress::default()
                }
            };
        }
    }

    /// Blocks.
    fn round(
        &self,
        progress: &mut Progress,
        applied: Option<(Frontier, Generation)>,
        goes_on: &mut dyn FnMut() -> bool,
    ) -> Result<(), StorageError> {
        let source = || match *self.unproven.borrow() {
            0 => self.history.again(),
            _ => self.history.without_fetched(),
        };
        let standing = self.log.standing();
        let committed = standing.committed.max(standing.floor).map_or(0, |last| last.index + 1);
        if progress.writer.as_ref().is_none_or(|(_, checked)| checked.elapsed() > CHECK_AGAIN_AFTER) {
            let opened =
                IndexWriter::open(self.index.clone(), self.entropy.clone(), (source(), committed), goes_on)?;
            progress.writer = opened.map(|writer| (writer, Instant::now()));
        }
        let Some((writer, _)) = &mut progress.writer else { return Ok(()) };
        let began = Instant::now();
        let mut goes_on = || goes_on() && began.elapsed() < READ_FOR;
        writer.extend(
            &mut source(),
            applied.as_ref().map_or(committed, |(tree, _)| tree.size()),
            &mut goes_on,
        )?;
        if let Some((tree, generation)) = applied {
            writer.follow(tree, generation);
            if *self.unproven.borrow() == 0 && self.gaps.unavailable().is_some() {
                writer.resume_at(self.gaps.start(), generation);
            }
        }
        let is_unproven = *self.unproven.borrow() > 0;
        let is_resting = std::mem::replace(&mut progress.was_unproven, is_unproven) == is_unproven
            && progress.stuck.is_some_and(|(_, tried)| tried.elapsed() < HOLES_AGAIN_AFTER);
        if let Some(hole) = writer.first_hole().filter(|_| !is_resting) {
            writer.fill_holes(&mut source(), &mut goes_on)?;
            if writer.first_hole().is_none() {
                tracing::info!("the hashes in tree/ cover the whole log");
            }
            let stuck = writer.first_hole().filter(|left| *left == hole);
            let told = std::mem::replace(&mut progress.stuck, stuck.map(|hole| (hole, Instant::now())));
            if let Some((from, through)) = stuck.filter(|_| told.is_none())
                && let Some(missing) = self.history.missing(&(from..=through))
            {
                tracing::warn!(from, through, %missing, "proofs for these entries are unavailable until their files have been copied back");
            }
        }
        if writer.is_contradictory() && !std::mem::replace(&mut progress.was_cleared, true) {
            tracing::error!("the hashes in `tree/` do not match the applied entries; rebuilding them");
            writer.clear()?;
        }
        // Pause in proportion to the work done since the last chunk.
        goes_on();
        Ok(())
    }
}
