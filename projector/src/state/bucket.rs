//! Leaky buckets in log time. A bucket drains at a steady rate, and an overflow raises a flag.
//!
//! A bucket is a single timestamp, the time at which it will be empty (as in the generic cell rate algorithm). It is
//! therefore exact, and needs no periodic updates.

use crate::rules::settings::BucketSettings;
use crate::vocabulary::subject::FlagSubject;
use events::time::Timestamp;
use events::vocabulary::shared::FlagKind;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The buckets that are not empty, by kind of flag and subject.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Buckets {
    empty_at: BTreeMap<(FlagKind, FlagSubject), Timestamp>,
}

impl Buckets {
    /// Adds `amount`, and returns whether the bucket overflowed. A full bucket stays full.
    #[must_use]
    pub(crate) fn pour(
        &mut self,
        kind: FlagKind,
        subject: FlagSubject,
        amount: u32,
        size: BucketSettings,
        now: Timestamp,
    ) -> bool {
        let empty_at = self.empty_at.entry((kind, subject)).or_insert(now);
        let full = now.plus_millis(u64::from(size.capacity) * size.leak_every_ms);
        let poured = (*empty_at).max(now).plus_millis(u64::from(amount).saturating_mul(size.leak_every_ms));
        *empty_at = poured.min(full);
        poured > full
    }

    /// Empties one bucket, after an operator closed the flag.
    pub(crate) fn empty(&mut self, kind: FlagKind, subject: &FlagSubject) {
        self.empty_at.remove(&(kind, subject.clone()));
    }

    /// Empties all of them.
    pub(crate) fn empty_all(&mut self) {
        self.empty_at.clear();
    }

    /// Forgets empty buckets, which changes no result.
    pub(crate) fn forget_drained(&mut self, now: Timestamp) {
        self.empty_at.retain(|_, empty_at| *empty_at > now);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SIZE: BucketSettings = BucketSettings { capacity: 8, leak_every_ms: 60_000 };

    fn pour(buckets: &mut Buckets, amount: u32, minutes: u64) -> bool {
        let subject = FlagSubject::Source("shop-7".parse().unwrap());
        buckets.pour(FlagKind::Replay, subject, amount, SIZE, Timestamp::from_millis(minutes * 60_000))
    }

    #[test]
    fn a_bucket_that_drains_in_time_never_overflows() {
        let mut buckets = Buckets::default();
        assert!((0..1000).all(|minute| !pour(&mut buckets, 1, minute)));
    }

    #[test]
    fn a_bucket_overflows_above_its_capacity_and_is_empty_an_hour_later() {
        let mut buckets = Buckets::default();
        assert!(!pour(&mut buckets, 8, 10));
        assert!(pour(&mut buckets, 1, 10));
        assert!(!pour(&mut buckets, 8, 70));
    }

    #[test]
    fn a_flood_does_not_fill_a_bucket_for_longer_than_its_capacity() {
        let mut buckets = Buckets::default();
        assert!(pour(&mut buckets, u32::MAX, 10));
        assert!(!pour(&mut buckets, 8, 18));
    }
}
