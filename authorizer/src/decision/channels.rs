//! Limits the channels that one device follows at once.
//!
//! Ten seconds of a channel cost one token, and the device's number of channels flows back in that time. The bucket holds
//! that number on top of the burst, as a reserve for the channels that have been followed longest.

use super::rate::{Bucket, Rate};
use events::time::Timestamp;

const SLOT_SECONDS: u64 = 10;
const SLOT_MILLIS: u64 = SLOT_SECONDS * 1_000;

#[derive(Default)]
pub(super) struct Channels {
    bucket: Bucket,
    /// The longest followed first. A refused channel is not added, so the bucket bounds their number.
    followed: Vec<Followed>,
}

struct Followed {
    channel: u64,
    /// In milliseconds since 1970.
    paid_until: u64,
}

impl Channels {
    /// Returns false if a device that may follow `count` channels cannot have this one now.
    pub(super) fn follow(&mut self, channel: u64, count: u32, burst: u32, now: Timestamp) -> bool {
        let millis = now.as_millis();
        self.followed.retain(|it| it.paid_until.abs_diff(millis) <= 2 * SLOT_MILLIS);
        let rank = self.followed.iter().position(|it| it.channel == channel).unwrap_or(self.followed.len());
        if self.followed.get(rank).is_some_and(|it| millis < it.paid_until) {
            return true;
        }
        let rate = Rate::new(count, SLOT_SECONDS, burst + count);
        if rank >= count as usize && !self.bucket.has_more_than(count, rate, now) {
            return false;
        }
        self.bucket.take(rate, now);
        match self.followed.get_mut(rank) {
            // Slots follow each other without a gap, so that the cost does not depend on the length of a segment.
            Some(it) if millis < it.paid_until + SLOT_MILLIS => it.paid_until += SLOT_MILLIS,
            Some(it) => it.paid_until = millis + SLOT_MILLIS,
            None => self.followed.push(Followed { channel, paid_until: millis + SLOT_MILLIS }),
        }
        true
    }
}
