//! Commands for devices, and how they ended.

use crate::vocabulary::DirectiveView;
use events::ids::{DeviceId, LogIndex};
use events::time::Timestamp;
use events::vocabulary::operation::{Cause, Settlement};
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Command {
    /// Its ID contains the log index of the command.
    pub directive: DirectiveView,
    pub device: DeviceId,
    pub cause: Cause,
    pub ordered_at: Timestamp,
    pub settled: Option<CommandResult>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CommandResult {
    pub index: LogIndex,
    pub stamp: Timestamp,
    pub settlement: Settlement,
}
