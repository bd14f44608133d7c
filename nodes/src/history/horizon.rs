//! Reads the state at the horizon, and computes the next horizon.

use super::snapshot_upkeep::leaf_of;
use super::{HistoryError, HistoryReader, apply};
use events::ids::LogIndex;
use events::log::horizon::Horizon;
use events::log::recent::RecentTree;
use events::time::Timestamp;
use nodes_storage::replay_snapshots::ReplayStart;
use projector::Effect;
use sha2::{Digest, Sha256};

impl HistoryReader {
    #[must_use]
    pub fn horizon(&self) -> Option<Horizon> {
        self.archive.starting_points()?.horizons().current()
    }

    /// The state before the first entry that has not expired.
    pub fn beginning(&self) -> Result<ReplayStart, HistoryError> {
        match self.archive.starting_points().zip(self.horizon()) {
            Some((points, horizon)) => points.horizons().load(&horizon).map_err(HistoryError::Horizon),
            None => Ok(ReplayStart::default()),
        }
    }

    /// The unsigned horizon at the last entry within this index and time, and its encoded state. `None` if that would
    /// expire nothing.
    pub fn horizon_at(
        &self,
        (through, until): (LogIndex, Timestamp),
    ) -> Result<Option<(Horizon, Vec<u8>)>, HistoryError> {
        let ReplayStart { mut state, tree } =
            self.start(|index, stamp| index <= through && stamp <= until, through)?;
        let mut tree = RecentTree::from(tree);
        self.try_read(tree.size(), through, |entry| {
            if entry.stamp() > Some(until) {
                return Ok(false);
            }
            tree.push(leaf_of(entry)?);
            let contradicts = |effect: &Effect| matches!(effect, Effect::Compare(signed) if tree.root_at(signed.size).is_some_and(|own| own != signed.root));
            match apply(&mut state, entry)?.is_some_and(|applied| applied.effects.iter().any(contradicts)) {
                true => Err(HistoryError::Altered { checkpoint: entry.at.index }),
                false => Ok(true),
            }
        })?;
        let (index, stamp) = (state.applied(), state.stamp());
        if stamp == Timestamp::ZERO || self.horizon().is_some_and(|current| index <= current.index) {
            return Ok(None);
        }
        let (term, state) = (self.first_of(index..=index, None)?.0.at.term, state.to_snapshot());
        let (digest, frontier) = (Sha256::digest(&state).into(), tree.frontier().encode());
        Ok(Some((Horizon { index, term, stamp, digest, frontier, ..Horizon::default() }, state)))
    }
}
