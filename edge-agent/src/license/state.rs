//! The answer to "may I play, until when, why not, and what does the screen show".

use crate::machine::{ShownCase, WhyNot};
use events::ids::DeviceId;
use events::time::Timestamp;
use serde::{Deserialize, Serialize};

/// Later versions may add fields. `docs/middleware.md` describes each.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TerminalState {
    /// An app would get a valid license token now.
    pub play: bool,
    /// The end of the lease.
    pub until: Option<Timestamp>,
    /// The time until then. The terminal's own clock may be wrong.
    pub seconds_left: Option<u64>,
    pub why_not: Option<WhyNot>,
    /// The screen should ask for the activation code.
    pub ask_code: bool,
    /// A code waits for the cluster's answer.
    pub code_pending: bool,
    /// Why the cluster refused the last code.
    pub code_refused: Option<String>,
    pub case: Option<ShownCase>,
    pub device: Option<DeviceId>,
    /// The agent has a connection to a NATS server.
    pub connected: bool,
}
