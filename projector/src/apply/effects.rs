//! The side effects that the caller must carry out after an entry. The projector only returns them, so a replay has no
//! side effects.

use super::changes::Change;
use super::detect::notes::Note;
use super::outcome::Outcomes;
use crate::state::checkpoints::CheckpointView;
use crate::state::flag::Flag;
use crate::vocabulary::DirectiveView;
use events::ids::{DeviceId, LogIndex, RolloutId, Slot, SourceId};
use events::time::Timestamp;
use events::vocabulary::operation::Cause;
use events::vocabulary::shared::OperationKind;

/// The results of applying one entry.
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use = "outcomes must be answered and effects carried out"]
pub struct AppliedEntry {
    pub outcomes: Outcomes,
    /// In the order in which they arose.
    pub effects: Vec<Effect>,
    /// Changes for live watchers.
    pub changes: Vec<Change>,
    pub changed_devices: DeviceChanges,
    /// The input of rules; empty unless the projector keeps signals.
    pub noted: Vec<Note>,
}

/// The devices whose right to use the service may have changed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DeviceChanges {
    /// A device can be listed more than once.
    pub slots: Vec<Slot>,
    /// The ban of a shared NATS user began or ended. Listing its devices would take a scan of the fleet.
    pub has_others: bool,
}

/// One action for the node to carry out. Only the leader proposes; any node may dispatch, because directives are
/// idempotent.
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use]
pub enum Effect {
    /// The leader proposes this as `OperationOrdered`. `Projector::wanted_operations` returns those that were lost.
    Want(WantOperation),
    /// The leader proposes this as `SourceBanned`. `Projector::wanted_bans` returns those that were lost.
    WantBan(WantBan),
    /// A committed command to push to the device. If the push is lost, the next verdict contains it.
    Dispatch { device: DeviceId, directive: DirectiveView },
    /// Notify operators.
    Notice(Notice),
    /// Compare this root with that of the node's own log.
    Compare(CheckpointView),
}

/// An operation that a policy requests. The projector drops a second command with the same cause, kind and device.
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use]
pub struct WantOperation {
    pub kind: OperationKind,
    pub device: DeviceId,
    pub cause: Cause,
    /// When the directive expires; zero means never.
    pub expires: Timestamp,
}

/// A temporary ban of a NATS user that a policy requests.
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use]
pub struct WantBan {
    pub source: SourceId,
    pub cause: Cause,
    pub until: Timestamp,
}

/// A notification for operators.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Notice {
    /// A flag was raised.
    FlagRaised(Box<Flag>),
    /// Automation reached its hourly limit of restrictions, and stopped.
    BreakerOpened { restricted: u32, limit: u32 },
    /// An hour has passed since the last automatic restriction, so automation resumes.
    BreakerClosed,
    /// Too many terminals failed to install an update: its rollout was aborted.
    UpdateAborted { rollout: RolloutId, failed: u32, results: u32 },
    /// A software update rollout has stalled, and needs an operator's decision.
    UpdateStalled { rollout: RolloutId, told: u32, failed: u32 },
    /// An operator issued the `notify` command for this device.
    Notified { device: DeviceId, ordered: LogIndex },
}
