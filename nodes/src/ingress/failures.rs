//! Counts, by source, messages that were decrypted in vain: not authentic, or repeated too often. They cost as much
//! as good ones, and all messages wait for one task. If a source sends too many of them, only its sessions that were
//! proven on this node are still served. Expired tickets do not count: they cost little, and after an outage the
//! tickets of legitimate terminals expire in the queue.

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

    /// Counts one more message of this source that was decrypted in vain.
    pub fn note(&self, received: &InboundMessage, now: u64) {
        let is_costly = received.signed.as_ref().is_some_and(|signed| signed.was_checked);
        let mut buckets = self.0.lock();
        for _ in 0..if is_costly { SIGNATURE_WEIGHT } else { 1 } {
            buckets.take(received.source().into(), now);
        }
    }

    /// Whether there were so many of this source that its messages are not decrypted any more.
    pub fn are_too_many(&self, received: &InboundMessage, now: u64) -> bool {
        !self.0.lock().has_token(received.source(), now)
    }
}
