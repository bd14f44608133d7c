//! Tracks the feature levels that the members support, and defines the lowest level at which a node serves.
//!
//! A member halts at an event that it cannot read, so the leader raises the level only once every member has reported it.
//! Below [`OLDEST_SERVED`], nothing is served and nobody can remove a lost member, so an unreachable minority does not count.
//!
//! A member that is partitioned or repairing its log reports nothing. Its last report is therefore persisted across
//! restarts of this node, so that a lost member does not block features that all others support.

use crate::peers::watch::PeerReports;
use events::ids::NodeId;
use nodes_storage::disk::Disk;
use nodes_storage::error::StorageError;
use nodes_storage::json_file;
use parking_lot::Mutex;
use projector::{Projector, SNAPSHOT_VERSION};
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

/// The file of reported levels, within the data directory.
pub const LEVELS_FILE: &str = "levels.json";

/// The level of the last release, from which a cluster upgrades without downtime.
pub const OLDEST_SERVED: u16 = 15;

/// Whether a node serves requests from this state. Code behind this gate may use all features up to [`OLDEST_SERVED`].
#[must_use]
pub fn is_served(projector: &Projector) -> bool {
    projector.has_level(OLDEST_SERVED)
}

type Levels = BTreeMap<NodeId, Option<u16>>;

pub struct MemberLevels {
    /// `None` for a member that has not reported yet.
    of: Mutex<Levels>,
    /// The members that did not answer in the last round.
    unreachable: Mutex<Vec<NodeId>>,
    disk: Arc<dyn Disk>,
    file: PathBuf,
}

impl MemberLevels {
    /// Opens the levels of all other members, as they were stored before a restart.
    pub fn open(
        peers: impl IntoIterator<Item = NodeId>,
        disk: Arc<dyn Disk>,
        file: PathBuf,
    ) -> Result<Self, StorageError> {
        let kept: Levels = match json_file::read(&*disk, &file) {
            // Members report their levels again, so a damaged file is dropped.
            Err(error @ StorageError::Corrupt(_)) => {
                tracing::warn!(%error, "the file of member feature levels is corrupt; the members will report them again");
                Levels::new()
            }
            kept => kept?.unwrap_or_default(),
        };
        let heard = |peer| kept.get(&peer).copied().flatten();
        let of = peers.into_iter().map(|peer| (peer, heard(peer))).collect();
        Ok(MemberLevels { of: Mutex::new(of), unreachable: Mutex::default(), disk, file })
    }

    /// Follows a change of the members. New ones have not reported yet.
    pub fn follow(&self, peers: impl IntoIterator<Item = NodeId>) {
        let mut of = self.of.lock();
        *of = peers.into_iter().map(|peer| (peer, of.get(&peer).copied().flatten())).collect();
    }

    /// Records a round of reports, and writes the file if a level changed.
    pub fn hear(&self, reports: &PeerReports) {
        *self.unreachable.lock() =
            reports.iter().filter(|(_, report)| !report.reachable).map(|(peer, _)| *peer).collect();
        let changed = {
            let mut of = self.of.lock();
            let before = of.clone();
            for (peer, level) in of.iter_mut() {
                let status = reports.get(peer).and_then(|report| report.status.as_ref());
                let heard = status.map(|status| status.level).filter(|level| *level > 0);
                *level = heard.or(*level);
            }
            (*of != before).then(|| of.clone())
        };
        if let Some(of) = changed
            && let Err(error) = json_file::persist(&*self.disk, &self.file, &of)
        {
            tracing::warn!(%error, "cannot store the member feature levels; the members must report them again after a restart");
        }
    }

    /// A member that keeps the leader from raising the level of this state to that of this version.
    #[must_use]
    pub fn blocking(&self, projector: &Projector) -> Option<NodeId> {
        let (of, unreachable) = (self.of.lock(), self.unreachable.lock());
        let older = of.iter().filter(|(_, level)| **level < Some(SNAPSHOT_VERSION));
        let older = Vec::from_iter(older.map(|(peer, _)| *peer));
        let is_minority = 2 * older.len() < of.len() + 1;
        let skips_unreachable = is_minority && !is_served(projector);
        older.into_iter().find(|peer| !(skips_unreachable && unreachable.contains(peer)))
    }

    /// Why a node does not serve this state, if a member is the cause.
    #[must_use]
    pub fn incomplete_upgrade(&self, projector: &Projector) -> Option<String> {
        let member = self.blocking(projector).filter(|_| !is_served(projector))?;
        Some(format!(
            "the log has feature level {}, and this version serves only from level {OLDEST_SERVED}; node {member} runs \
             an older version, or has not started",
            projector.level_in_force()
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::peers::PeerStatus;
    use crate::peers::watch::PeerReport;
    use events::batch::{Batch, BatchId, stamped};
    use events::ids::{ClusterId, Generation};
    use events::time::Timestamp;
    use events::vocabulary::{ClusterCreated, LevelRaised};
    use nodes_storage::disk::OsDisk;

    fn open(peers: &[NodeId], dir: &tempfile::TempDir) -> MemberLevels {
        let file = dir.path().join(LEVELS_FILE);
        MemberLevels::open(peers.iter().copied(), Arc::new(OsDisk), file).unwrap()
    }

    fn said(peer: NodeId, level: u16) -> PeerReports {
        let status = Some(PeerStatus { level, ..PeerStatus::default() });
        PeerReports::from([(peer, PeerReport { reachable: true, status, ..PeerReport::default() })])
    }

    fn lost(peers: &[NodeId]) -> PeerReports {
        peers.iter().map(|peer| (*peer, PeerReport::default())).collect()
    }

    fn at_level(level: u16) -> Projector {
        let mut batch = Batch::new(BatchId { node: 1, boot: 1, counter: 1 });
        let cluster = ClusterId::from_bytes([1; ClusterId::BYTES]);
        let created = ClusterCreated { cluster, generation: Generation::FIRST, heartbeat_millis: 60_000 };
        batch.push(&created.into()).unwrap();
        batch.push(&LevelRaised { level }.into()).unwrap();
        let mut projector = Projector::new();
        let _applied =
            projector.apply(1, &stamped(Timestamp::from_millis(1), &batch.encode().unwrap())).unwrap();
        projector
    }

    fn blocking(levels: &MemberLevels) -> Option<NodeId> {
        levels.blocking(&at_level(OLDEST_SERVED))
    }

    #[test]
    fn a_reported_feature_level_survives_a_restart_and_the_latest_report_wins() {
        let dir = tempfile::tempdir().unwrap();
        open(&[2, 3], &dir).hear(&said(2, SNAPSHOT_VERSION));
        let levels = open(&[2, 3], &dir);
        assert_eq!(blocking(&levels), Some(3), "it has never reported");
        levels.hear(&said(3, SNAPSHOT_VERSION));
        assert_eq!(blocking(&open(&[2, 3], &dir)), None);
        levels.hear(&said(3, OLDEST_SERVED));
        assert_eq!(blocking(&open(&[2, 3], &dir)), Some(3), "it was downgraded");
    }

    #[test]
    fn a_new_member_has_not_reported_and_a_removed_one_does_not_count() {
        let dir = tempfile::tempdir().unwrap();
        let levels = open(&[2, 3], &dir);
        levels.hear(&said(3, SNAPSHOT_VERSION));
        assert_eq!(blocking(&levels), Some(2));
        levels.follow([3]);
        assert_eq!(blocking(&levels), None);
        levels.follow([3, 4]);
        assert_eq!(blocking(&levels), Some(4));
    }

    #[test]
    fn an_unreachable_minority_is_skipped_only_while_nothing_is_served() {
        let dir = tempfile::tempdir().unwrap();
        let (levels, old) = (open(&[2, 3], &dir), at_level(OLDEST_SERVED - 1));
        levels.hear(&lost(&[2, 3]));
        assert_eq!(levels.blocking(&old), Some(2), "no majority is known to be upgraded");
        levels.hear(&said(2, SNAPSHOT_VERSION));
        levels.hear(&said(3, OLDEST_SERVED - 1));
        assert_eq!(levels.blocking(&old), Some(3), "it is still running");
        levels.hear(&lost(&[3]));
        assert_eq!(levels.blocking(&old), None);
        assert_eq!(blocking(&levels), Some(3), "a rolling upgrade waits for every member");
    }

    #[test]
    fn a_damaged_file_is_dropped_and_does_not_stop_the_start() {
        let dir = tempfile::tempdir().unwrap();
        open(&[2], &dir).hear(&said(2, SNAPSHOT_VERSION));
        std::fs::write(dir.path().join(LEVELS_FILE), "{\"2\":99}\n").unwrap();
        assert_eq!(blocking(&open(&[2], &dir)), Some(2));
    }
}
