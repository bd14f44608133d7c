//! The [`Projector`] type, which applies committed entries in order, with the same result on every node.

use super::decide::wanted;
use super::effects::{AppliedEntry, WantOperation};
use super::working_state::WorkingState;
use super::{check_next, entry, legacy, order_unlogged};
use crate::rules::rule::RuleSet;
use crate::rules::settings::Settings;
use crate::state::flag::Flag;
use events::batch::BatchError;
use events::ids::{ClusterId, Generation, LogIndex};
use events::time::Timestamp;

/// The state of the log up to the last applied entry.
///
/// Invariant: every entry reaches it once, in order. The next index is the last one plus one; a snapshot restores the
/// last one. If an entry were left out, the state would differ from all other nodes'.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Projector {
    pub(crate) state: WorkingState,
}

/// Why an entry was not applied. The state is as it was; a node that cannot go on must halt.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ApplyError {
    #[error("entry {got} is out of order: entry {applied} has already been applied")]
    OutOfOrder { applied: LogIndex, got: LogIndex },
    #[error(
        "entry {got} does not follow entry {applied}: the entries between them are missing. Replay the whole log, \
         or start from a snapshot of entry {before}",
        before = got - 1
    )]
    Gap { applied: LogIndex, got: LogIndex },
    #[error("entry {index}: {source}")]
    Entry { index: LogIndex, source: BatchError },
}

impl Projector {
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// A projector with other settings than live nodes, for what-if replays.
    #[must_use]
    pub fn with_settings(settings: Settings) -> Self {
        Projector { state: WorkingState { settings, ..WorkingState::default() } }
    }

    /// Like [`Projector::with_settings`], from the next entry on.
    #[must_use]
    pub fn under(mut self, settings: Settings) -> Self {
        self.state.settings = settings;
        self
    }

    /// Applies a command that a policy requests after the last entry, although it is not in the log. Only a replay with
    /// different settings may call this: the log lacks commands that the live cluster did not request. `ordinal`
    /// identifies the command.
    pub fn danger_order(&mut self, want: WantOperation, ordinal: u16) -> AppliedEntry {
        order_unlogged(&mut self.state, want, ordinal)
    }

    /// Applies one committed entry: stamp ‖ batch (see `events::batch`).
    pub fn apply(&mut self, index: LogIndex, payload: &[u8]) -> Result<AppliedEntry, ApplyError> {
        entry(&mut self.state, index, payload)
    }

    /// Skips an entry without a batch: blank, or a change of membership. A log may begin with entry 0.
    pub fn skip(&mut self, index: LogIndex) -> Result<(), ApplyError> {
        if index > 0 || self.state.applied > 0 {
            check_next(&self.state, index)?;
        }
        self.state.applied = index;
        Ok(())
    }

    /// The index of the last entry.
    #[must_use]
    pub fn applied(&self) -> LogIndex {
        self.state.applied
    }

    /// When the last restore from a backup was logged.
    #[must_use]
    pub fn restored_at(&self) -> Option<Timestamp> {
        self.state.restored_at()
    }

    /// Heartbeats committed.
    #[must_use]
    pub fn heartbeats(&self) -> u64 {
        self.state.heartbeats
    }

    /// Log time: the highest timestamp so far.
    #[must_use]
    pub fn stamp(&self) -> Timestamp {
        self.state.stamp
    }

    #[must_use]
    pub fn generation(&self) -> Generation {
        self.state.generation
    }

    /// The level whose rules are in force.
    #[must_use]
    pub fn level_in_force(&self) -> u16 {
        self.state.level_in_force()
    }

    /// Whether the rules of this level are in force: the log says that every member knows them.
    #[must_use]
    pub fn has_level(&self, level: u16) -> bool {
        self.state.has_level(level)
    }

    /// Whether an event of this name is only replayed from old logs, and must not be proposed.
    #[must_use]
    pub fn is_retired(&self, event: &str) -> bool {
        legacy::is_retired(&self.state, event)
    }

    /// The heartbeat interval that devices are granted by default.
    #[must_use]
    pub fn heartbeat_millis(&self) -> u32 {
        self.state.heartbeat_millis
    }

    /// The shortest lease that a license or an unused code has. It limits the heartbeat interval.
    #[must_use]
    pub fn shortest_lease_seconds(&self) -> Option<u32> {
        self.state.shortest_lease_seconds()
    }

    /// None before `ClusterCreated` was applied.
    #[must_use]
    pub fn cluster(&self) -> Option<ClusterId> {
        self.state.cluster
    }

    /// The operations that policies request and that have not been issued yet. A new leader proposes them.
    #[must_use]
    pub fn wanted_operations(&self) -> Vec<WantOperation> {
        wanted(&self.state)
    }

    /// The rules in force, or `None` until rules are first adopted.
    #[must_use]
    pub fn rules(&self) -> Option<&RuleSet> {
        self.state.index.rules.as_deref()
    }

    /// All flags, cleared ones included, in the order in which they were raised.
    pub fn flags(&self) -> impl DoubleEndedIterator<Item = &Flag> + '_ {
        self.state.flags.iter()
    }
}
