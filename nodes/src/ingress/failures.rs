//! Counts wasted decryptions by source: messages that were not authentic, or were repeated too often.
//!
//! They cost as much as valid messages, and one task handles all messages. If a source sends too many, only its
//! sessions that are already verified on this node are still served. Expired tickets do not count: they are cheap, and
//! after an outage the tickets of legitimate terminals expire in the queue.

use super::buckets::{Buckets, Rate};
use super::inbound_message::InboundMessage;
use parking_lot::Mutex;

/// A gateway whose terminals all lost their sessions at once stays far below this limit.
pub(super) const FAILURES: Rate = Rate { burst: 4_096, every_millis: 2 };
/// A P-256 verification costs about as much as this many decryptions.
const SIGNATURE_WEIGHT: usize = 16;
const SOURCES_MAX: usize = 65_536;

pub(super) struct Failures(Mutex<Buckets<Box<str>>>);

impl Failures {
    pub fn new(rate: Rate) -> Self {
        Failures(Mutex::new(Buckets::new(rate, SOURCES_MAX)))
    }

    /// Counts one wasted decryption for this source.
    pub fn note(&self, received: &InboundMessage, now: u64) {
        let is_costly = received.signed.as_ref().is_some_and(|signed| signed.was_checked);
        let mut buckets = self.0.lock();
        for _ in 0..if is_costly { SIGNATURE_WEIGHT } else { 1 } {
            buckets.take(received.source().into(), now);
        }
    }

    /// Whether this source has exceeded the limit, so that its messages are no longer decrypted.
    pub fn are_too_many(&self, received: &InboundMessage, now: u64) -> bool {
        !self.0.lock().has_token(received.source(), now)
    }
}
