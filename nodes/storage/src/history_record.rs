//! What a node knows about replaced histories (`history.json`). It is not in the log, because a fenced cluster cannot
//! write, and a restore rolls the log back.

use super::disk::Disk;
use super::error::StorageError;
use super::json_file;
use events::ids::{Generation, NodeId};
use events::log::takeover::{Branch, Lineage, REPLACED_MAX, Takeover, TakeoverStatement};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::path::Path;

pub const HISTORY_FILE: &str = "history.json";
/// An empty marker in the data directory of a node that was restored with `--rehearsal`.
pub const REHEARSAL_FILE: &str = "rehearsal";

#[must_use]
pub fn is_rehearsal(disk: &dyn Disk, data: &Path) -> bool {
    disk.open_read(&data.join(REHEARSAL_FILE)).is_ok()
}

/// A member of the cluster at the time of a backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordedMember {
    pub id: NodeId,
    /// The `host:port` of its peer transport.
    pub address: String,
    pub votes: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct HistoryRecord {
    /// The node's own generation, for offline commands.
    pub generation: Generation,
    /// Verified statements, in ascending order of generation.
    pub statements: Vec<TakeoverStatement>,
    /// This generation's takeover. It is not signed while this cluster may be a test copy.
    pub pending: Option<Takeover>,
    /// The search for a predecessor has found none that opposes the pending takeover.
    pub is_unopposed: bool,
    /// A predecessor was running, so only an operator can complete the takeover.
    pub awaits_operator: bool,
    /// The generation with which an operator completed a pending takeover. It has the recovery point of its parent.
    pub completed_by: Option<Generation>,
    /// The members of each history that the restore found.
    pub predecessors: Vec<Vec<RecordedMember>>,
}

impl HistoryRecord {
    pub fn read(disk: &dyn Disk, data: &Path) -> Result<Self, StorageError> {
        Ok(json_file::read(disk, &data.join(HISTORY_FILE))?.unwrap_or_default())
    }

    pub fn write(&self, disk: &dyn Disk, data: &Path) -> Result<(), StorageError> {
        json_file::persist(disk, &data.join(HISTORY_FILE), self)
    }

    /// The newest statement that replaces `generation`.
    #[must_use]
    pub fn replacing(&self, generation: Generation) -> Option<&TakeoverStatement> {
        self.statements.iter().rfind(|it| it.takeover.replaces.contains(&generation))
    }

    /// The statement with which `generation` took over.
    #[must_use]
    pub fn statement_of(&self, generation: Generation) -> Option<&TakeoverStatement> {
        self.statements.iter().rfind(|it| it.takeover.generation() == generation)
    }

    /// The generations whose backups a restore passes over. That must not wait for the first terminal.
    #[must_use]
    pub fn replaced(&self) -> BTreeSet<Generation> {
        let unopposed = self.pending.iter().filter(|_| self.is_unopposed);
        unopposed.flat_map(|it| &it.replaces).copied().chain(self.fenced()).collect()
    }

    /// The generations that a signed statement replaces.
    #[must_use]
    pub fn fenced(&self) -> BTreeSet<Generation> {
        self.statements.iter().flat_map(|it| &it.takeover.replaces).copied().collect()
    }

    /// Every generation that the record mentions.
    #[must_use]
    pub fn generations(&self) -> BTreeSet<Generation> {
        let of = |takeover: &Takeover| &takeover.replaces | &BTreeSet::from([takeover.generation()]);
        self.takeovers().flat_map(of).chain([self.generation.max(Generation::FIRST)]).collect()
    }

    /// A generation that a version before 0.3.0 started has no takeover, so its branch point is unknown.
    #[must_use]
    pub fn lineage_of(&self, generation: Generation) -> Lineage {
        let known = self.takeovers().find(|takeover| takeover.generation() == generation);
        let mut lineage = known.map(|takeover| takeover.lineage.clone()).unwrap_or_default();
        lineage.push(Branch::at_unknown_index(generation));
        lineage
    }

    /// Whether the record already has this claim. Several members may sign a takeover for one generation.
    #[must_use]
    pub fn covers(&self, takeover: &Takeover) -> bool {
        let mut signed = self.statements.iter().map(|it| &it.takeover);
        signed
            .any(|it| it.generation() == takeover.generation() && it.replaces.is_superset(&takeover.replaces))
    }

    /// Adds a verified statement.
    pub fn add(&mut self, statement: TakeoverStatement) {
        if !self.covers(&statement.takeover) {
            self.statements.push(statement);
            self.statements.sort_by_key(|it| it.takeover.generation());
            self.statements.drain(..self.statements.len().saturating_sub(REPLACED_MAX));
        }
    }

    fn takeovers(&self) -> impl Iterator<Item = &Takeover> {
        self.statements.iter().map(|it| &it.takeover).chain(&self.pending)
    }
}
