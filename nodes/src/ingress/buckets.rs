//! Token buckets for rate limiting. The time is an argument, so that tests and the simulation can control it.
//!
//! Invariants:
//! - A map contains a bounded number of buckets. Only full buckets are evicted, and those equal new ones, so eviction
//!   never gives a sender fresh tokens.
//! - When a map is full, further keys share one bucket: they are throttled, but neither unlimited nor locked out.

use events::ids::Slot;
use platform::entropy::Entropy;
use std::borrow::Borrow;
use std::collections::HashMap;
use std::hash::{DefaultHasher, Hash, Hasher};

/// How fast a bucket fills and how much it holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rate {
    /// Tokens that a full bucket holds.
    pub burst: u32,
    /// The refill interval of one token, in milliseconds.
    pub every_millis: u64,
}

/// One bucket: 8 bytes, so that there may be one per device. It stores only when it will be full again.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Bucket {
    full_at: u64,
}

impl Bucket {
    /// Takes a token at `now` (milliseconds of a clock that never goes back); false if there is none.
    pub fn take(&mut self, rate: Rate, now: u64) -> bool {
        self.take_many(1, rate, now)
    }

    /// Takes `tokens`, or none if there are not so many.
    pub fn take_many(&mut self, tokens: u32, rate: Rate, now: u64) -> bool {
        let every = rate.every_millis.max(1);
        let missing_until = self.full_at.max(now).saturating_add(every.saturating_mul(u64::from(tokens)));
        if missing_until - now > every.saturating_mul(u64::from(rate.burst.max(1))) {
            return false;
        }
        self.full_at = missing_until;
        true
    }

    /// Whether it holds all its tokens, so that nothing is lost by forgetting it.
    #[must_use]
    pub const fn is_full(&self, now: u64) -> bool {
        self.full_at <= now
    }
}

/// A bounded map of buckets of one rate.
#[derive(Debug)]
pub struct Buckets<K> {
    rate: Rate,
    places_max: usize,
    buckets: HashMap<K, Bucket>,
    shared: Bucket,
    /// No sweep before this time, so that a sweep that frees nothing is not repeated for every new key.
    sweep_after: u64,
}

impl<K: Eq + Hash> Buckets<K> {
    #[must_use]
    pub fn new(rate: Rate, places_max: usize) -> Self {
        Buckets { rate, places_max, buckets: HashMap::new(), shared: Bucket::default(), sweep_after: 0 }
    }

    /// Takes a token of `key` at `now`; false if it has none left.
    pub fn take(&mut self, key: K, now: u64) -> bool {
        if let Some(bucket) = self.buckets.get_mut(&key) {
            return bucket.take(self.rate, now);
        }
        if self.buckets.len() >= self.places_max {
            self.sweep(now);
        }
        if self.buckets.len() >= self.places_max {
            return self.shared.take(self.rate, now);
        }
        self.buckets.entry(key).or_default().take(self.rate, now)
    }

    /// Whether `key` has a token left, taking none.
    pub fn has_token<Q: Eq + Hash + ?Sized>(&self, key: &Q, now: u64) -> bool
    where
        K: Borrow<Q>,
    {
        self.buckets.get(key).is_none_or(|bucket| Bucket { ..*bucket }.take(self.rate, now))
    }

    fn sweep(&mut self, now: u64) {
        if now < self.sweep_after {
            return;
        }
        self.buckets.retain(|_, bucket| !bucket.is_full(now));
        self.sweep_after = now.saturating_add(self.rate.every_millis.max(1));
    }
}

/// Buckets of devices by slot, each with its own granted rate: an index without hashing, for the path of a heartbeat.
#[derive(Debug, Default)]
pub struct SlotBuckets {
    buckets: Vec<Bucket>,
}

impl SlotBuckets {
    /// Takes a token of the device at `slot`. Slots are dense, so the vector grows to the number of devices.
    pub fn take(&mut self, slot: Slot, rate: Rate, now: u64) -> bool {
        self.take_many(slot, 1, rate, now)
    }

    /// Takes `tokens` of the device at `slot`, or none if there are not so many.
    pub fn take_many(&mut self, slot: Slot, tokens: u32, rate: Rate, now: u64) -> bool {
        let at = slot.index();
        if at >= self.buckets.len() {
            self.buckets.resize(at + 1, Bucket::default());
        }
        let bucket = &mut self.buckets[at];
        // More debt than this rate allows can only come from a slower rate, so the device has since been granted a
        // shorter interval.
        if bucket.full_at.saturating_sub(now)
            > rate.every_millis.max(1).saturating_mul(rate.burst.max(1).into())
        {
            *bucket = Bucket::default();
        }
        bucket.take_many(tokens, rate, now)
    }
}

/// Buckets per device and source, so that a source that replays a device's messages spends its own tokens and not the
/// device's.
///
/// Invariant: memory use is fixed at [`PairBuckets::PLACES`] × 8 bytes. A secret hash assigns pairs to buckets, so an
/// attacker cannot choose which pair to collide with. An attacker who keeps *n* pairs drained with authentic messages
/// throttles another pair with probability *n* / `PLACES`.
#[derive(Debug)]
pub struct PairBuckets {
    rate: Rate,
    secret: [u64; 2],
    places: Box<[Bucket]>,
}

impl PairBuckets {
    /// The number of buckets, which take 1 MiB in total.
    pub const PLACES: usize = 131_072;

    #[must_use]
    pub fn new(rate: Rate, entropy: &dyn Entropy) -> Self {
        let places = vec![Bucket::default(); Self::PLACES].into_boxed_slice();
        PairBuckets { rate, secret: [entropy.number(), entropy.number()], places }
    }

    /// Takes a token of the pair; costs no allocation.
    pub fn take(&mut self, slot: Slot, source: &str, now: u64) -> bool {
        let mut hasher = DefaultHasher::new();
        (self.secret, slot, source).hash(&mut hasher);
        let at = hasher.finish() as usize % self.places.len();
        self.places[at].take(self.rate, now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use platform::entropy::OsEntropy;
    use proptest::prelude::*;

    const RATE: Rate = Rate { burst: 3, every_millis: 1_000 };

    #[test]
    fn a_bucket_gives_its_burst_and_then_one_token_per_interval() {
        let mut bucket = Bucket::default();
        assert_eq!((0..5).filter(|_| bucket.take(RATE, 10_000)).count(), 3);
        assert!(!bucket.take(RATE, 10_999));
        assert!(bucket.take(RATE, 11_000));
        assert!(!bucket.take(RATE, 11_000));
        assert!(bucket.is_full(14_000));
    }

    #[test]
    fn multiple_tokens_are_taken_all_or_nothing() {
        let mut bucket = Bucket::default();
        assert!(bucket.take_many(2, RATE, 10_000));
        assert!(!bucket.take_many(2, RATE, 10_000), "one is left");
        assert!(bucket.take_many(1, RATE, 10_000));
        assert!(!bucket.take_many(2, RATE, 11_999) && bucket.take_many(2, RATE, 12_000));
    }

    #[test]
    fn bucket_eviction_does_not_grant_fresh_tokens() {
        let mut buckets = Buckets::new(RATE, 8);
        while buckets.take(0, 0) {}
        for other in 1..1_000 {
            buckets.take(other, 0);
        }
        assert!(!buckets.take(0, 0), "a drained bucket must survive a crowd");
        assert!(buckets.buckets.len() <= 8);
    }

    #[test]
    fn newcomers_to_a_full_map_share_one_bucket() {
        let mut buckets = Buckets::new(RATE, 2);
        for key in 0..2 {
            while buckets.take(key, 0) {}
        }
        assert_eq!((2..100).filter(|&key| buckets.take(key, 0)).count(), 3);
        assert!(buckets.take(200, 5_000), "once the first are full again, there is room");
    }

    #[test]
    fn devices_do_not_share_a_bucket() {
        let mut buckets = SlotBuckets::default();
        while buckets.take(Slot(7), RATE, 0) {}
        assert!(buckets.take(Slot(8), RATE, 0));
        assert!(buckets.take(Slot(3), RATE, 0));
    }

    #[test]
    fn a_nats_user_spends_its_own_tokens_and_many_pairs_use_no_extra_memory() {
        let mut pairs = PairBuckets::new(RATE, &OsEntropy);
        assert_eq!((0..100).filter(|_| pairs.take(Slot(7), "thief", 0)).count(), 3);
        // Two pairs collide with probability 1/131072, so the test checks several.
        assert!((7..12).filter(|&slot| pairs.take(Slot(slot), "home", 0)).count() >= 4);
        for slot in 0..300_000 {
            pairs.take(Slot(slot), "crowd", 0);
        }
        assert_eq!(std::mem::size_of_val(&*pairs.places), 1024 * 1024);
    }

    proptest! {
        #[test]
        fn no_arrival_pattern_exceeds_burst_and_rate(
            gaps in proptest::collection::vec(0u64..3_000, 1..200),
        ) {
            let mut bucket = Bucket::default();
            let (mut now, mut taken) = (0, 0);
            for gap in gaps {
                now += gap;
                taken += u64::from(bucket.take(RATE, now));
            }
            prop_assert!(taken <= u64::from(RATE.burst) + now / RATE.every_millis);
        }

        #[test]
        fn arbitrary_numbers_do_not_panic_a_bucket(burst: u32, every_millis: u64, times: Vec<u64>) {
            let mut bucket = Bucket::default();
            for now in times {
                bucket.take(Rate { burst, every_millis }, now);
            }
        }
    }

    #[test]
    fn a_device_whose_interval_is_shortened_is_not_limited_by_the_old_one() {
        let (mut buckets, rate) = (SlotBuckets::default(), |every_millis| Rate { burst: 4, every_millis });
        assert!(buckets.take(Slot(0), rate(300_000), 0));
        assert_eq!((0..10).filter(|_| buckets.take(Slot(0), rate(500), 1_000)).count(), 4);
    }
}
