//! Leaves a queue group without losing messages that were delivered to this node.
//!
//! The client library drops a subscription before the server ended it, and discards messages that arrive meanwhile.
//! The server gave them to this node and sends them to no other. So the library is told to unsubscribe after more
//! messages than ever arrive, and the relay changes that line into an immediate unsubscribe.
//!
//! ```text
//!   library ── UNSUB 7 4611686018427387904 ──▶ relay ── UNSUB 7, PING ──▶ server
//!   library ◀─ what was on its way, then an empty message on LEFT ◀── relay ◀── what was on its way, PONG ── server
//! ```
//!
//! Invariant: no other line of the client is changed.

use bytes::{Buf, BytesMut};
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::io;

/// The number of messages that means "unsubscribe now". Any number above half of it counts, since the library
/// subtracts what it received when it reconnects.
pub(super) const NOW: u64 = 1 << 62;
/// The subject of the empty message that ends a subscription. No terminal may publish on it.
pub(super) const LEFT: &str = "muster.left";

/// The line length limit, far above any line that the library writes.
const LINE_BYTES_MAX: usize = 64 * 1024;

/// Tracks the pings and pongs of one connection, and the subscriptions that are waiting for a pong.
#[derive(Debug, Default)]
pub(super) struct PendingUnsubscribes(Mutex<Counts>);

#[derive(Debug, Default)]
struct Counts {
    pings: u64,
    pongs: u64,
    /// Each ending subscription, with the number of the ping after which it has ended.
    leaving: VecDeque<(u64, String)>,
}

impl PendingUnsubscribes {
    fn ping(&self, leaving: Option<String>) {
        let mut counts = self.0.lock();
        counts.pings += 1;
        let number = counts.pings;
        counts.leaving.extend(leaving.map(|subscription| (number, subscription)));
    }

    /// Records a pong from the server. If it answers a ping that the relay sent, returns the subscription that has now
    /// ended.
    pub fn pong(&self) -> Option<String> {
        let mut counts = self.0.lock();
        counts.pongs += 1;
        let is_ours = counts.leaving.front().is_some_and(|(number, _)| *number == counts.pongs);
        is_ours.then(|| counts.leaving.pop_front()).flatten().map(|(_, subscription)| subscription)
    }
}

/// Parses the stream that the client sends on one connection.
#[derive(Debug, Default)]
pub(super) struct ClientStream {
    /// The remaining bytes of the current payload, including its line ending.
    payload: usize,
}

impl ClientStream {
    /// Moves complete data from `from` to `to`.
    pub fn pass(
        &mut self,
        from: &mut BytesMut,
        to: &mut BytesMut,
        unsubscribes: &PendingUnsubscribes,
    ) -> io::Result<()> {
        loop {
            let passed = self.payload.min(from.len());
            to.extend_from_slice(&from[..passed]);
            from.advance(passed);
            self.payload -= passed;
            if self.payload > 0 {
                return Ok(());
            }
            let Some(end) = from.windows(2).position(|two| two == b"\r\n") else {
                return if from.len() > LINE_BYTES_MAX {
                    Err(io::ErrorKind::InvalidData.into())
                } else {
                    Ok(())
                };
            };
            let line = &from[..end];
            if let Some(subscription) = left(line) {
                to.extend_from_slice(format!("UNSUB {subscription}\r\nPING\r\n").as_bytes());
                unsubscribes.ping(Some(subscription));
            } else {
                if line == b"PING" {
                    unsubscribes.ping(None);
                }
                self.payload = payload_after(line)?;
                to.extend_from_slice(&from[..end + 2]);
            }
            from.advance(end + 2);
        }
    }
}

/// Returns the subscription id, if the line requests an immediate unsubscribe.
fn left(line: &[u8]) -> Option<String> {
    let (subscription, after) = std::str::from_utf8(line.strip_prefix(b"UNSUB ")?).ok()?.split_once(' ')?;
    after.parse().is_ok_and(|after: u64| after >= NOW / 2).then(|| subscription.to_owned())
}

/// The length of the payload that follows a line, including its line ending.
fn payload_after(line: &[u8]) -> io::Result<usize> {
    if !line.starts_with(b"PUB ") && !line.starts_with(b"HPUB ") {
        return Ok(0);
    }
    let length = line
        .rsplit(|&byte| byte == b' ')
        .next()
        .and_then(|last| std::str::from_utf8(last).ok()?.parse().ok());
    length.map(|length: usize| length.saturating_add(2)).ok_or_else(|| io::ErrorKind::InvalidData.into())
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn passed(said: &[u8], cuts: &[usize], unsubscribes: &PendingUnsubscribes) -> Vec<u8> {
        let (mut passing, mut from, mut to) = (ClientStream::default(), BytesMut::new(), BytesMut::new());
        let (mut rest, mut cuts) = (said, cuts.iter().cycle());
        while !rest.is_empty() {
            let cut = rest.len().min(*cuts.next().unwrap());
            from.extend_from_slice(&rest[..cut]);
            rest = &rest[cut..];
            passing.pass(&mut from, &mut to, unsubscribes).unwrap();
        }
        assert!(from.is_empty());
        to.to_vec()
    }

    #[test]
    fn an_unsubscribe_is_sent_immediately_and_completes_locally_on_the_pong() {
        let unsubscribes = PendingUnsubscribes::default();
        let said = format!("PING\r\nUNSUB 7 {NOW}\r\nPING\r\nUNSUB 8 {}\r\nUNSUB 9 3\r\n", NOW - 1000);
        let heard = passed(said.as_bytes(), &[1000], &unsubscribes);
        let expected = "PING\r\nUNSUB 7\r\nPING\r\nPING\r\nUNSUB 8\r\nPING\r\nUNSUB 9 3\r\n";
        assert_eq!(String::from_utf8(heard).unwrap(), expected);
        let ended: Vec<_> = (0..4).map(|_| unsubscribes.pong()).collect();
        assert_eq!(ended, [None, Some("7".to_owned()), None, Some("8".to_owned())]);
    }

    proptest! {
        #[test]
        fn other_lines_pass_through_unchanged_regardless_of_read_boundaries(
            payloads in proptest::collection::vec(proptest::collection::vec(any::<u8>(), 0..60), 1..6),
            cuts in proptest::collection::vec(1usize..50, 1..20),
        ) {
            let mut said = Vec::new();
            for payload in payloads.into_iter().chain([format!("x\r\nUNSUB 7 {NOW}\r\n").into_bytes()]) {
                said.extend(format!("PUB _INBOX_a.b {}\r\n", payload.len()).bytes());
                said.extend(payload);
                said.extend(b"\r\n");
            }
            prop_assert_eq!(passed(&said, &cuts, &PendingUnsubscribes::default()), said);
        }
    }
}
