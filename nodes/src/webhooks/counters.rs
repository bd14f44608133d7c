//! Counters of deliveries, for the metrics.

use events::time::Timestamp;
use parking_lot::Mutex;
use prometheus_client::metrics::counter::Counter;
use std::sync::Arc;

/// Counters of one webhook since the process started.
#[derive(Default)]
pub struct WebhookCounters {
    name: String,
    pub(super) delivered: Counter,
    pub(super) refused: Counter,
    pub(super) failed: Counter,
    pub(super) gaps: Counter,
    /// The time of the oldest event that is waiting for delivery.
    pub(super) oldest_waiting: Mutex<Option<Timestamp>>,
}

/// The values of one webhook in one scrape.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WebhookReading {
    pub name: String,
    /// Events that the receiver accepted.
    pub delivered: u64,
    /// Events that the receiver rejected permanently.
    pub refused: u64,
    /// Attempts that failed and were retried.
    pub failed: u64,
    /// How often events were dropped before they were delivered.
    pub gaps: u64,
    /// The number of entries whose changes are waiting for delivery. Reported only on the leader.
    pub waiting: u64,
    /// The time of the oldest event that is waiting for delivery. Reported only on the leader.
    pub oldest_waiting: Option<Timestamp>,
}

/// Reads the values of all webhooks of a node.
pub type WebhookReadings = Arc<dyn Fn() -> Vec<WebhookReading> + Send + Sync>;

impl WebhookCounters {
    pub(super) fn new(name: &str) -> Self {
        WebhookCounters { name: name.to_owned(), ..WebhookCounters::default() }
    }

    pub(super) fn name(&self) -> &str {
        &self.name
    }

    pub(super) fn read(&self, waiting: u64, leads: bool) -> WebhookReading {
        WebhookReading {
            name: self.name.clone(),
            delivered: self.delivered.get(),
            refused: self.refused.get(),
            failed: self.failed.get(),
            gaps: self.gaps.get(),
            waiting,
            oldest_waiting: self.oldest_waiting.lock().filter(|_| leads),
        }
    }
}
