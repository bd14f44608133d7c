//! Tracks the feature levels that all members support. A node proposes no events above them, since a member halts at an
//! event that it cannot read.
//!
//! | Feature level | Supported by all members |
//! |---|---|
//! | 9 | Always: no release had a lower level |
//! | 10 | Once every member has reported it, or the log contains a `LevelRaised` |
//! | 11 and later | Once the log contains its `LevelRaised`, which the leader writes when every member has reported it |
//!
//! A member that is partitioned or repairing its log reports nothing. Its last report is therefore persisted across
//! restarts of this node, so that a lost member does not block features that all others support.

use crate::peers::watch::PeerReports;
use events::ids::NodeId;
use nodes_storage::disk::Disk;
use nodes_storage::error::StorageError;
use nodes_storage::json_file;
use parking_lot::Mutex;
use projector::Projector;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

/// The file of reported levels, within the data directory.
pub const LEVELS_FILE: &str = "levels.json";

type Levels = BTreeMap<NodeId, Option<u16>>;

pub struct MemberLevels {
    /// `None` for a member that has not reported yet.
    of: Mutex<Levels>,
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
        Ok(MemberLevels { of: Mutex::new(of), disk, file })
    }

    /// Follows a change of the members. New ones have not reported yet.
    pub fn follow(&self, peers: impl IntoIterator<Item = NodeId>) {
        let mut of = self.of.lock();
        *of = peers.into_iter().map(|peer| (peer, of.get(&peer).copied().flatten())).collect();
    }

    /// Records a round of reports, and writes the file if a level changed.
    pub fn hear(&self, reports: &PeerReports) {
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

    /// Whether every member can read events of this level.
    #[must_use]
    pub fn all_know(&self, fold: &Projector, level: u16) -> bool {
        match level {
            ..=9 => true,
            10 => fold.has_level(11) || self.below(10).is_none(),
            11.. => fold.has_level(level),
        }
    }

    /// A member that did not report this level or a higher one.
    #[must_use]
    pub fn below(&self, level: u16) -> Option<NodeId> {
        let of = self.of.lock();
        of.iter().find(|(_, heard)| heard.is_none_or(|heard| heard < level)).map(|(peer, _)| *peer)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::peers::PeerStatus;
    use crate::peers::watch::PeerReport;
    use nodes_storage::disk::OsDisk;

    fn open(peers: &[NodeId], dir: &tempfile::TempDir) -> MemberLevels {
        let file = dir.path().join(LEVELS_FILE);
        MemberLevels::open(peers.iter().copied(), Arc::new(OsDisk), file).unwrap()
    }

    fn said(peer: NodeId, level: u16) -> PeerReports {
        let status = PeerStatus { level, ..PeerStatus::default() };
        PeerReports::from([(peer, PeerReport { status: Some(status), ..PeerReport::default() })])
    }

    #[test]
    fn a_reported_feature_level_survives_a_restart_and_the_latest_report_wins() {
        let dir = tempfile::tempdir().unwrap();
        open(&[2, 3], &dir).hear(&said(2, 6));
        let levels = open(&[2, 3], &dir);
        assert_eq!(levels.below(6), Some(3), "who was never heard may know nothing");
        levels.hear(&said(3, 6));
        assert_eq!(open(&[2, 3], &dir).below(6), None);
        levels.hear(&said(3, 5));
        assert_eq!(open(&[2, 3], &dir).below(6), Some(3), "it was set back to an older version");
    }

    #[test]
    fn a_new_member_has_not_reported_and_a_removed_one_does_not_count() {
        let dir = tempfile::tempdir().unwrap();
        let levels = open(&[2, 3], &dir);
        levels.hear(&said(3, 9));
        assert_eq!(levels.below(9), Some(2));
        levels.follow([3]);
        assert_eq!(levels.below(9), None);
        levels.follow([3, 4]);
        assert_eq!(levels.below(9), Some(4));
    }

    #[test]
    fn a_member_that_never_reported_is_assumed_to_support_only_the_first_release() {
        let dir = tempfile::tempdir().unwrap();
        let levels = open(&[2], &dir);
        let known = || [9, 10, 11].map(|level| levels.all_know(&Projector::new(), level));
        assert_eq!(known(), [true, false, false]);
        levels.hear(&said(2, 11));
        levels.hear(&PeerReports::new());
        assert_eq!(known(), [true, true, false], "level 11 begins with its event in the log");
    }

    #[test]
    fn a_damaged_file_is_dropped_and_does_not_stop_the_start() {
        let dir = tempfile::tempdir().unwrap();
        open(&[2], &dir).hear(&said(2, 6));
        std::fs::write(dir.path().join(LEVELS_FILE), "{\"2\":9}\n").unwrap();
        assert_eq!(open(&[2], &dir).below(6), Some(2));
    }
}
