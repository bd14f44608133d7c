//! Limits session requests, which cost signature verifications. Each bucket belongs to one client address, so that a request
//! from elsewhere cannot use it up.

use super::rate::{Bucket, Rate};
use crate::config::AttemptLimit;
use events::ids::DeviceId;
use events::time::Timestamp;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::net::IpAddr;

/// The maximum number of buckets. Beyond it, further clients are not tracked, but the queue of session requests still
/// bounds their cost.
const BUCKETS_MAX: usize = 200_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct AttemptKey {
    host: u128,
    scope: Scope,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Scope {
    /// Failed requests for a new session.
    NewSessions,
    /// Those in the name of one licensed device. They have their own bucket, because a carrier's address is shared with
    /// attackers.
    Device(DeviceId),
    /// Failed renewals of one session.
    Renewals(u64),
    /// Verified requests with one license token, by its fingerprint, whether or not they got a session.
    LicenseToken(u64),
}

impl AttemptKey {
    pub(super) fn new(client: IpAddr, scope: Scope) -> Self {
        // One IPv6 host can use every address of its /64.
        let host = match client.to_canonical() {
            IpAddr::V4(address) => address.to_ipv6_mapped().to_bits(),
            IpAddr::V6(address) => address.to_bits() >> 64 << 64,
        };
        AttemptKey { host, scope }
    }
}

#[derive(Default)]
pub(super) struct Attempts {
    buckets: Mutex<HashMap<AttemptKey, Bucket>>,
}

fn rate(limit: AttemptLimit) -> Rate {
    Rate::new(limit.per_minute, 60, limit.burst)
}

impl Attempts {
    pub(super) fn is_exhausted(&self, key: AttemptKey, limit: AttemptLimit, now: Timestamp) -> bool {
        self.buckets.lock().get(&key).is_some_and(|bucket| bucket.is_empty(rate(limit), now))
    }

    pub(super) fn charge(&self, key: AttemptKey, limit: AttemptLimit, now: Timestamp) {
        let mut buckets = self.buckets.lock();
        if buckets.len() < BUCKETS_MAX || buckets.contains_key(&key) {
            buckets.entry(key).or_default().take(rate(limit), now);
        }
    }

    pub(super) fn forget_full(&self, limit: AttemptLimit, now: Timestamp) {
        self.buckets.lock().retain(|_, bucket| !bucket.is_full(rate(limit), now));
    }
}
