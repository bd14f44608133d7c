//! Stateless nonces.
//!
//! ```text
//! issued u32 (seconds) ‖ purpose u8 ‖ session id u64 ‖ random 7 ‖ MAC 12
//! ```
//!
//! The device signs the nonce, and with it the session id. So a request that is replayed at another authorizer cannot get a
//! second session.

use super::keys::KeySet;
use super::refusal::Refusal;
use super::token::{ParsedToken, SessionId};
use super::{Authorizer, seconds};
use aws_lc_rs::constant_time::verify_slices_are_equal;
use events::license::proof::NONCE_BYTES;
use events::time::Timestamp;
use parking_lot::Mutex;
use std::collections::BTreeSet;

pub const NONCE_SECONDS: u32 = 60;
pub const NONCE_RANDOM_BYTES: usize = 15;
/// The clock of the issuing authorizer may be this far ahead.
const CLOCK_SKEW_SECONDS: u32 = 60;
/// An access token can renew its session for this long after its expiry, so that a terminal keeps its session
/// overnight.
const RENEWABLE_SECONDS: u32 = 24 * 3_600;
/// The purposes of a nonce. Zero opens a new session.
const RENEWAL: u8 = 1;
const EARLY_RENEWAL: u8 = 2;
const MAC_BYTES: usize = 12;
const BODY_BYTES: usize = NONCE_BYTES - MAC_BYTES;

/// An authentic nonce.
#[derive(Clone, Copy, Debug)]
pub(super) struct Nonce {
    pub bytes: [u8; NONCE_BYTES],
    issued: u32,
    pub is_renewal: bool,
    /// See [`super::token::Claims::early`].
    pub is_early: bool,
    pub session: SessionId,
}

impl Authorizer {
    /// Issues a nonce for the session of `access_token` if that is one of ours, or else for a new session.
    pub fn nonce(
        &self,
        access_token: Option<&str>,
        random: [u8; NONCE_RANDOM_BYTES],
        now: Timestamp,
    ) -> Result<[u8; NONCE_BYTES], Refusal> {
        let (keys, audience) = (self.ready(now)?, &self.config().audience);
        let previous = access_token.and_then(|token| ParsedToken::new(token, &keys, audience, now).ok());
        let previous =
            previous.filter(|token| seconds(now) < token.claims.exp.saturating_add(RENEWABLE_SECONDS));
        let mut nonce = [0; NONCE_BYTES];
        nonce[..4].copy_from_slice(&seconds(now).to_le_bytes());
        nonce[5..BODY_BYTES].copy_from_slice(&random);
        if let Some(previous) = previous {
            let claims = &previous.claims;
            let is_early = seconds(now) < claims.iat.saturating_add(claims.renew_in())
                && self.devices.shard_of(&claims.sub).get(&claims.sub).is_some_and(|it| it.is_confined);
            nonce[4] = if is_early { EARLY_RENEWAL } else { RENEWAL };
            nonce[5..13].copy_from_slice(&previous.claims.sid.0.to_le_bytes());
        }
        let mac = keys.current().mac::<MAC_BYTES>(&[b"nonce", &nonce[..BODY_BYTES], audience.as_bytes()]);
        nonce[BODY_BYTES..].copy_from_slice(&mac);
        Ok(nonce)
    }
}

impl Nonce {
    pub(super) fn open(
        bytes: [u8; NONCE_BYTES],
        keys: &KeySet,
        audience: &str,
        now: Timestamp,
    ) -> Result<Self, Refusal> {
        let (body, mac) = bytes.split_at(BODY_BYTES);
        let mut expected =
            keys.valid(now).map(|key| key.mac::<MAC_BYTES>(&[b"nonce", body, audience.as_bytes()]));
        if !expected.any(|expected| verify_slices_are_equal(&expected, mac).is_ok()) {
            return Err(Refusal::InvalidNonce);
        }
        let issued = u32::from_le_bytes(std::array::from_fn(|at| bytes[at]));
        if !(issued.saturating_sub(CLOCK_SKEW_SECONDS)..=issued.saturating_add(NONCE_SECONDS))
            .contains(&seconds(now))
        {
            return Err(Refusal::NonceExpired);
        }
        let session = SessionId(u64::from_le_bytes(std::array::from_fn(|at| bytes[5 + at])));
        Ok(Nonce { bytes, issued, is_renewal: bytes[4] != 0, is_early: bytes[4] == EARLY_RENEWAL, session })
    }

    /// A sort key that orders nonces by age.
    fn key(&self) -> (u32, [u8; MAC_BYTES]) {
        (self.issued, std::array::from_fn(|at| self.bytes[BODY_BYTES + at]))
    }
}

/// The nonces of verified requests, until they expire. Signature verification bounds their number.
#[derive(Default)]
pub(super) struct UsedNonces(Mutex<BTreeSet<(u32, [u8; MAC_BYTES])>>);

impl UsedNonces {
    pub(super) fn contains(&self, nonce: &Nonce) -> bool {
        self.0.lock().contains(&nonce.key())
    }

    /// Records the nonce as used. Returns false if it was already used.
    pub(super) fn insert(&self, nonce: &Nonce, now: Timestamp) -> bool {
        let mut used = self.0.lock();
        // Keep a nonce for twice its lifetime, because a request waits in a queue between the expiry check and the
        // reuse check.
        while used.first().is_some_and(|(issued, _)| issued.saturating_add(2 * NONCE_SECONDS) < seconds(now))
        {
            used.pop_first();
        }
        used.insert(nonce.key())
    }
}
