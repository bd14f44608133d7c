//! Encrypts the verdicts of a burst into a shared buffer, so that many verdicts cost one allocation.

use super::nonces::Nonces;
use bytes::{Bytes, BytesMut};
use platform::entropy::Entropy;
use protocol::envelope::verdict::VERDICT_BYTES;
use protocol::envelope::{RequestDigest, SessionKeys, VerdictBody, VerdictTrailer};
use std::sync::Arc;

/// How many verdicts share a buffer. A buffer is freed when the last of them is sent.
const SHARED: std::ops::RangeInclusive<usize> = 8..=512;

pub struct Sealer {
    nonces: Nonces,
    room: BytesMut,
    /// The number of verdicts that the current buffer was allocated for.
    shared: usize,
}

impl Sealer {
    #[must_use]
    pub fn new(entropy: Arc<dyn Entropy>) -> Self {
        Sealer { nonces: Nonces::new(entropy), room: BytesMut::new(), shared: 0 }
    }

    /// As [`Sealer::verdict`], with a trailer unless that is empty.
    pub fn verdict_with(
        &mut self,
        keys: &SessionKeys,
        request: &RequestDigest,
        verdict: &VerdictBody,
        trailer: &VerdictTrailer,
    ) -> Bytes {
        match trailer.is_empty() {
            true => self.verdict(keys, request, verdict),
            false => keys.seal_verdict_with(request, self.nonces.draw(), verdict, trailer).into(),
        }
    }

    /// Seals a verdict under a fresh random nonce (protocol.md rule 11).
    pub fn verdict(&mut self, keys: &SessionKeys, request: &RequestDigest, verdict: &VerdictBody) -> Bytes {
        if self.room.capacity() < VERDICT_BYTES {
            self.shared = (2 * self.shared).clamp(*SHARED.start(), *SHARED.end());
            self.room = BytesMut::with_capacity(self.shared * VERDICT_BYTES);
        }
        self.room.extend_from_slice(&keys.seal_verdict(request, self.nonces.draw(), verdict));
        self.room.split().freeze()
    }
}
