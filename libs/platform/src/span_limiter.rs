//! Bounds the trace spans that unauthenticated clients can cause.

use events::time::Timestamp;
use std::hash::{BuildHasher as _, Hash, RandomState};
use std::sync::atomic::{AtomicU64, Ordering};

const SPANS_PER_SECOND: usize = 256;

/// Allows one span a second for each key, so that a flood from one client does not hide the others.
pub struct SpanLimiter {
    hasher: RandomState,
    used_in_second: Vec<AtomicU64>,
}

impl Default for SpanLimiter {
    fn default() -> Self {
        SpanLimiter {
            hasher: RandomState::new(),
            used_in_second: (0..SPANS_PER_SECOND).map(|_| AtomicU64::new(0)).collect(),
        }
    }
}

impl SpanLimiter {
    pub fn allows(&self, key: impl Hash, now: Timestamp) -> bool {
        let second = now.as_millis() / 1_000;
        let slot = self.hasher.hash_one((key, second)) as usize % SPANS_PER_SECOND;
        self.used_in_second[slot].swap(second, Ordering::Relaxed) != second
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_is_bounded_for_one_key_and_for_all() {
        let limiter = SpanLimiter::default();
        let allowed = |keys: u32, millis| {
            (0..20_000).filter(|key| limiter.allows(key % keys, Timestamp::from_millis(millis))).count()
        };
        assert_eq!([allowed(1, 1_000), allowed(1, 1_999), allowed(20_000, 2_000)], [1, 0, SPANS_PER_SECOND]);
    }
}
