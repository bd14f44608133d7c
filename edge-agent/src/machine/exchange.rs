//! Retransmits one request, always with the same bytes.

use super::backoff::full_jitter_below;
use super::effects::{RequestId, Transmit, TransmitKind};
use super::now::Now;
use super::settings::{RETRY_AFTER_MILLIS_MAX, Settings};
use bytes::Bytes;
use events::limits::TICKET_MILLIS_MAX;
use rand_core::CryptoRng;

/// Sealed bytes and their retry schedule. Every attempt has the same bytes and ID, so a reply to any attempt is valid,
/// and a nonce never seals two different messages.
#[derive(Debug)]
pub(super) struct Exchange {
    pub request: RequestId,
    pub kind: TransmitKind,
    pub bytes: Bytes,
    pub attempts: u32,
    due: u64,
    first_sent: Option<u64>,
}

impl Exchange {
    pub fn starting_at(request: RequestId, kind: TransmitKind, bytes: Bytes, due: u64) -> Self {
        Exchange { request, kind, bytes, attempts: 0, due, first_sent: None }
    }

    pub fn due(&self) -> u64 {
        self.due
    }

    /// Returns the attempt that is due now, if any. Schedules the next one at most `longest` after the reply timeout.
    pub fn transmit(
        &mut self,
        now: Now,
        settings: &Settings,
        longest: u64,
        rng: &mut dyn CryptoRng,
    ) -> Option<Transmit> {
        if now.monotonic_millis < self.due {
            return None;
        }
        self.attempts = self.attempts.saturating_add(1);
        self.first_sent.get_or_insert(now.monotonic_millis);
        let rest = full_jitter_below(settings, self.attempts, longest, rng);
        self.due = now.monotonic_millis + settings.reply_timeout + rest;
        Some(Transmit { request: self.request, kind: self.kind, payload: self.bytes.clone() })
    }

    /// Handles an unsealed refusal, which may come from an attacker. It only delays the next attempt, by the delay that
    /// it requests plus at most `longest`.
    pub fn back_off(
        &mut self,
        retry_after: u64,
        longest: u64,
        now: Now,
        settings: &Settings,
        rng: &mut dyn CryptoRng,
    ) {
        let rest = full_jitter_below(settings, self.attempts + 1, longest, rng);
        let delay = retry_after.min(RETRY_AFTER_MILLIS_MAX) + rest;
        self.due = now.monotonic_millis + delay;
    }

    /// Whether enough attempts got no valid reply that the agent should request a new ticket.
    pub fn is_exhausted(&self, now: Now, settings: &Settings) -> bool {
        now.monotonic_millis >= self.due && self.attempts >= settings.attempts_before_hello
    }

    /// Like `is_exhausted`, for a request that carries a ticket. A ticket is valid for 60 s of log time.
    pub fn outlives_ticket(&self, now: Now, settings: &Settings) -> bool {
        let age = self.first_sent.map_or(0, |first| now.monotonic_millis.saturating_sub(first));
        let expired = now.monotonic_millis >= self.due && age >= TICKET_MILLIS_MAX;
        expired || self.is_exhausted(now, settings)
    }
}
