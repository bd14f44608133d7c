//! Messages that wait for this node to catch up (protocol.md rule 9): a message may count as a failure only if this
//! node applied the log up to the index that the sender knows.
//!
//! Invariants: bounded per source and in all; no message waits longer than [`WAIT_MILLIS_MAX`].

use super::inbound_message::InboundMessage;
use events::ids::LogIndex;
use std::collections::HashMap;

/// A terminal waits five seconds for a reply, so a node that cannot decide by then should reject early.
pub const WAIT_MILLIS_MAX: u64 = 1_000;
/// The limit across all sources.
const PARKED_MAX: usize = 16_384;

/// What a message waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WaitCondition {
    /// This log index is applied here.
    Applied(LogIndex),
    /// This node applied everything that was committed when the message arrived.
    CaughtUp,
}

#[derive(Debug)]
struct ParkedMessage {
    received: InboundMessage,
    until: WaitCondition,
}

#[derive(Debug)]
pub struct ParkingLot {
    per_source_max: usize,
    parked: Vec<ParkedMessage>,
    per_source: HashMap<Box<str>, usize>,
}

/// The messages that stop waiting.
#[derive(Debug, Default)]
pub struct ParkingExit {
    /// Messages whose wait condition is now met.
    pub ready: Vec<InboundMessage>,
    /// Messages that reached the wait limit.
    pub expired: Vec<InboundMessage>,
}

impl ParkingLot {
    #[must_use]
    pub fn new(per_source_max: usize) -> Self {
        ParkingLot { per_source_max, parked: Vec::new(), per_source: HashMap::new() }
    }

    /// Parks a message. Returns it if its source already has too many parked messages.
    #[must_use]
    pub fn park(&mut self, received: InboundMessage, until: WaitCondition) -> Option<InboundMessage> {
        let waiting = self.per_source.get(received.source()).copied().unwrap_or(0);
        if waiting >= self.per_source_max || self.parked.len() >= PARKED_MAX {
            return Some(received);
        }
        self.per_source.insert(received.source().into(), waiting + 1);
        self.parked.push(ParkedMessage { received, until });
        None
    }

    /// Milliseconds until the next parked message expires, or `None` if none is parked.
    #[must_use]
    pub fn due_in_millis(&self, now: u64) -> Option<u64> {
        // The list is not quite sorted, since a message that was parked twice keeps its time of arrival.
        let due = self.parked.iter().map(|parked| parked.received.arrived_millis + WAIT_MILLIS_MAX).min();
        due.map(|due| due.saturating_sub(now))
    }

    /// Returns the messages that may continue or waited long enough, in the order of arrival.
    /// `has_caught_up` says whether this node applied everything that was committed at a time of arrival.
    pub fn leave(&mut self, applied: LogIndex, has_caught_up: impl Fn(u64) -> bool, now: u64) -> ParkingExit {
        let mut leaving = ParkingExit::default();
        for ParkedMessage { received, until } in std::mem::take(&mut self.parked) {
            // If this node has caught up, a sender that claims to have seen a later entry is wrong.
            let is_applied = matches!(until, WaitCondition::Applied(index) if applied >= index);
            if is_applied || has_caught_up(received.arrived_millis) {
                leaving.ready.push(received);
            } else if received.arrived_millis + WAIT_MILLIS_MAX <= now {
                leaving.expired.push(received);
            } else {
                self.parked.push(ParkedMessage { received, until });
            }
        }
        let gone = leaving.ready.iter().chain(&leaving.expired);
        for received in gone {
            self.forget(received.source());
        }
        leaving
    }

    /// Returns all messages, since this node stops.
    #[must_use]
    pub fn take_all(&mut self) -> Vec<InboundMessage> {
        self.per_source.clear();
        std::mem::take(&mut self.parked).into_iter().map(|parked| parked.received).collect()
    }

    fn forget(&mut self, source: &str) {
        if let Some(waiting) = self.per_source.get_mut(source) {
            *waiting -= 1;
            if *waiting == 0 {
                self.per_source.remove(source);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bus::Message;
    use events::ids::DeviceId;

    fn a_message(source: &str, arrived_millis: u64) -> InboundMessage {
        let device = DeviceId::from_bytes([7; 16]);
        let subject = format!("muster.v1.eu.up.{source}.{device}.heartbeat");
        InboundMessage::read(
            Message::new(subject, format!("_INBOX_{device}.1"), vec![]),
            arrived_millis,
            false,
            |_| true,
        )
        .unwrap()
    }

    #[test]
    fn rule_9_parked_messages_continue_once_the_node_caught_up() {
        let mut lot = ParkingLot::new(8);
        assert!(lot.park(a_message("a", 9), WaitCondition::Applied(10)).is_none());
        assert!(lot.park(a_message("a", 5), WaitCondition::CaughtUp).is_none());
        assert!(lot.park(a_message("a", 9), WaitCondition::Applied(20)).is_none());
        assert!(lot.leave(9, |arrived| arrived < 5, 10).ready.is_empty());
        assert_eq!(lot.leave(10, |arrived| arrived < 5, 10).ready.len(), 1, "its index is applied");
        assert_eq!(
            lot.leave(10, |arrived| arrived < 6, 10).ready.len(),
            1,
            "the node caught up with its arrival"
        );
        assert_eq!(lot.due_in_millis(400), Some(9 + WAIT_MILLIS_MAX - 400));
        let leaving = lot.leave(10, |arrived| arrived < 6, 9 + WAIT_MILLIS_MAX);
        assert_eq!((leaving.ready.len(), leaving.expired.len()), (0, 1));
        assert!(lot.parked.is_empty() && lot.per_source.is_empty());
    }

    #[test]
    fn rule_9_parking_is_bounded_per_nats_user() {
        let mut lot = ParkingLot::new(2);
        let park = |lot: &mut ParkingLot, source| {
            lot.park(a_message(source, 0), WaitCondition::Applied(10)).is_none()
        };
        assert_eq!((0..10).filter(|_| park(&mut lot, "greedy")).count(), 2);
        assert!(park(&mut lot, "modest"));
        lot.leave(10, |_| false, 0);
        assert!(park(&mut lot, "greedy"), "there is room again");
    }
}
