//! The state of a session between calls: its token, when to renew it, and when to retry. All times are milliseconds
//! on the boot clock, because the wall clock may be wrong or jump.

use super::{AccessError, Grant, Refusal};
use crate::platform::boot_clock::BootTime;
use crate::platform::entropy::jitter;
use serde::{Deserialize, Serialize};
use std::time::Duration;

const BACKOFF_FIRST_MILLIS: u64 = 2_000;
const BACKOFF_MAX_MILLIS: u64 = 60_000;
/// The shortest time between two scheduled renewals, whatever the server says.
const RENEW_MILLIS_MIN: u64 = 1_000;

#[derive(Default, Serialize, Deserialize)]
pub struct Session {
    /// The site and the app. A token is never sent to another site.
    scope: String,
    boot_id: String,
    updated_at: u64,
    /// Kept after it has expired, because it identifies the session in a renewal.
    pub grant: Option<Grant>,
    pub expires_at: u64,
    /// When the next renewal or retry is due.
    pub due_at: u64,
    failures: u32,
    /// The last refusal, and the end of its `Retry-After`.
    deferred: Option<(Refusal, u64)>,
}

impl Session {
    /// Restores the parts of `stored` that still apply. Times from another boot are discarded.
    pub fn resume(stored: Option<Session>, scope: &str, now: &BootTime) -> Self {
        match stored.filter(|stored| stored.scope == scope) {
            Some(stored) if stored.boot_id == now.boot_id && stored.updated_at <= now.millis => stored,
            stored => Session {
                scope: scope.to_owned(),
                boot_id: now.boot_id.clone(),
                grant: stored.and_then(|stored| stored.grant),
                ..Session::default()
            },
        }
    }

    pub fn valid_grant(&self, now: u64) -> Option<&Grant> {
        self.grant.as_ref().filter(|_| now < self.expires_at)
    }

    /// The last refusal, until its `Retry-After` has passed.
    pub fn deferral(&self, now: u64) -> Option<Refusal> {
        let (refusal, until) = self.deferred.as_ref().filter(|(_, until)| now < *until)?;
        Some(Refusal { retry_after: Some((until - now).div_ceil(1000)), ..refusal.clone() })
    }

    /// Records that the service rejected the token.
    pub fn invalidate(&mut self) {
        self.expires_at = 0;
        if self.failures == 0 {
            self.due_at = 0;
        }
    }

    pub fn granted(&mut self, grant: Grant, now: u64) {
        let after = |seconds: u32| now + (u64::from(seconds) * 1000).max(RENEW_MILLIS_MIN);
        (self.expires_at, self.due_at) =
            (after(grant.expires_in), after(grant.renew_in.min(grant.expires_in)));
        (self.grant, self.failures, self.deferred, self.updated_at) = (Some(grant), 0, None, now);
    }

    pub fn failed(&mut self, error: &AccessError, now: u64) {
        let mut earliest = now;
        self.deferred = None;
        if let AccessError::Refused(refusal) = error {
            if refusal.status == 403 {
                self.expires_at = 0;
            }
            if let Some(seconds) = refusal.retry_after {
                earliest += seconds * 1000;
                self.deferred = Some((refusal.clone(), earliest));
            }
        }
        let half = (BACKOFF_FIRST_MILLIS << self.failures.min(16)).min(BACKOFF_MAX_MILLIS) / 2;
        self.due_at = earliest.max(now + half) + jitter(Duration::from_millis(half)).as_millis() as u64;
        (self.failures, self.updated_at) = (self.failures.saturating_add(1), now);
    }
}
