//! A jump of the leader's clock that log time has not followed.

use events::time::Timestamp;
use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct DoubtedJump {
    /// The log time at which the doubt began.
    pub since: Timestamp,
    /// Zero if there is no such jump.
    pub by_millis: u64,
}
