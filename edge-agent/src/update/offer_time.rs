//! The time against which offers are checked (docs/protocol.md 5.11), and whether it is certain.

use events::time::Timestamp;
use std::time::Duration;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OfferTime {
    pub at: Timestamp,
    /// Whether a sealed reply in this boot confirmed the time. If not, it may be wrong, for example without a clock
    /// battery. The agent then refuses a new offer that appears expired, but keeps a job that it has already accepted.
    pub is_sealed: bool,
}

impl OfferTime {
    /// This time, advanced by `passed`.
    #[must_use]
    pub fn after(self, passed: Duration) -> Self {
        OfferTime { at: self.at.plus_millis(passed.as_millis() as u64), ..self }
    }

    #[must_use]
    pub fn is_past(self, end: Timestamp) -> bool {
        end < self.at
    }
}
