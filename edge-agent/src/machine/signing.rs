//! Signs activations and resumes with the hardware key. A request waits here while the shell talks to the chip.
//!
//! If the chip fails, the request is sent unsigned. An unbound device is therefore unaffected, and a bound one learns
//! from the cluster that it needs the key. Every retry tries the chip again. During the chip's grace period, the request
//! waits instead, unless that could delay a customer whose device is not bound.

use super::Machine;
use super::core::{Core, World};
use super::effects::{AgentEvent, Transmit, TransmitKind};
use super::exchange::Exchange;
use super::now::Now;
use super::phase::Phase;
use bytes::Bytes;
use events::identity::hardware_key::{HardwareKey, HardwareSignature, MessageDigest, digest_of};
use events::service::{CustomerAction, ServiceNotice, ServiceReason};
use events::time::Timestamp;
use events::vocabulary::hardware_key::KeyFailure;
use protocol::envelope::signed_request::{SignedRequest, open_key_refusal, statement};
use rand_core::CryptoRng;

/// After a hardware key refusal, the next attempt waits between one and two times this many milliseconds. A terminal
/// therefore plays again within a minute after support unbinds it.
const REFUSED_PAUSE_MILLIS: u64 = 20_000;

#[derive(Default)]
pub(super) struct Signing {
    /// The reply to the last hello announced that the cluster accepts signed requests.
    pub is_announced: bool,
    /// Whether a hardware key refusal has proven that the cluster accepts signed requests. An attacker can strip an
    /// announcement, but not this proof.
    is_demanded: bool,
    /// The request that waits for the chip.
    waiting: Option<Transmit>,
    /// The current request with its signature.
    signed: Option<Bytes>,
    /// The chip has failed, and the agent has since asked the cluster whether the device needs it.
    has_failed: bool,
    /// The last request was sent unsigned during the chip's grace period.
    was_busy: bool,
    /// The cluster refused a signed request, so a chip that works is not enough.
    has_wrong_key: bool,
}

impl Signing {
    /// Discards the last request when a new one replaces it.
    pub fn forget_request(&mut self) {
        (self.waiting, self.signed) = (None, None);
    }
}

impl Core {
    fn signs(&self) -> bool {
        self.settings.has_hardware_key && (self.signing.is_announced || self.signing.is_demanded)
    }

    /// What to send for this attempt; none if it must wait for the chip.
    pub fn with_signature(&mut self, transmit: Transmit) -> Option<Transmit> {
        if !self.signs() || !matches!(transmit.kind, TransmitKind::Activation | TransmitKind::Resume) {
            return Some(transmit);
        }
        match self.signing.signed.clone() {
            Some(payload) => Some(Transmit { payload, ..transmit }),
            None => {
                self.signing.waiting = Some(transmit);
                None
            }
        }
    }

    /// Returns whether `bytes` are the cluster's refusal of this request because of its hardware key signature.
    pub fn take_key_refusal(&mut self, bytes: &[u8], exchange: &mut Exchange, world: &mut World<'_>) -> bool {
        let sent = self.signing.signed.as_ref().unwrap_or(&exchange.bytes);
        let identity = self.check.identity.as_ref();
        let Some(cause) =
            identity.and_then(|identity| open_key_refusal(&identity.pre_shared_key, sent, bytes))
        else {
            return false;
        };
        let has_not_tried = self.settings.has_hardware_key && (!self.signs() || self.signing.was_busy);
        self.signing.has_wrong_key = cause != KeyFailure::Unsigned;
        (self.signing.is_demanded, self.signing.signed) = (true, None);
        if has_not_tried {
            exchange.back_off(0, 0, world.now, &self.settings, world.rng);
            return true;
        }
        let (reason, action) = (ServiceReason::HardwareKey, CustomerAction::ContactSupport);
        if !self.distrusts_pre_shared_key() {
            self.show_service(Some(ServiceNotice { reason, action, until: Timestamp::ZERO }));
        }
        self.events.push_back(AgentEvent::HardwareKeyRefused { cause });
        let pause = REFUSED_PAUSE_MILLIS.min(self.settings.backoff_max);
        exchange.back_off(pause, pause, world.now, &self.settings, world.rng);
        true
    }

    /// Whether the cluster refused the last request because of its hardware key signature.
    pub fn lacks_hardware_key(&self) -> bool {
        self.saved.service().is_some_and(|notice| notice.reason == ServiceReason::HardwareKey)
    }
}

impl Machine {
    /// What the shell must sign with the hardware key. It passes the result to [`Machine::handle_signature`].
    #[must_use]
    pub fn wants_signature(&self) -> Option<MessageDigest> {
        self.core.signing.waiting.as_ref().map(|transmit| digest_of(&statement(&transmit.payload)))
    }

    /// The signature of `digest`; none if the chip failed.
    pub fn handle_signature(
        &mut self,
        digest: MessageDigest,
        signed: Option<(HardwareKey, HardwareSignature)>,
    ) {
        if signed.is_some() && self.wants_signature() != Some(digest) {
            return;
        }
        let core = &mut self.core;
        let Some((mut transmit, identity)) = core.signing.waiting.take().zip(core.check.identity.as_ref())
        else {
            return;
        };
        (core.signing.has_failed, core.signing.was_busy) = (signed.is_none(), false);
        if let Some((key, signature)) = signed {
            transmit.payload =
                SignedRequest::encode(&identity.pre_shared_key, &transmit.payload, key, &signature).into();
            core.signing.signed = Some(transmit.payload.clone());
        }
        core.ready = Some(transmit);
    }

    /// The chip did not sign `digest`, but its grace period has not ended.
    pub fn handle_key_busy(&mut self, digest: MessageDigest, now: Now) {
        let is_urgent = self.pending_code().is_some() || self.license(now).is_err();
        if is_urgent && !self.core.signing.is_demanded {
            self.handle_signature(digest, None);
            self.core.signing.was_busy = true;
        }
    }

    /// Whether the shell should probe the chip, and call [`Machine::handle_key_recovery`] when it works.
    #[must_use]
    pub fn awaits_key_recovery(&self) -> bool {
        self.core.lacks_hardware_key() && !self.core.signing.has_wrong_key
    }

    /// The chip signs again. The terminal plays on its lease, even if it cannot reach the cluster.
    pub fn handle_key_recovery(&mut self) {
        self.core.signing.has_failed = false;
        if self.awaits_key_recovery() {
            self.core.show_service(None);
        }
    }

    /// Handles the chip's failure to sign for an app. The agent resumes to find out whether the device is bound. If it
    /// is, the refusal makes the problem visible to support and on the screen.
    pub fn handle_key_failure(&mut self, now: Now, rng: &mut dyn CryptoRng) {
        self.core.now = now;
        self.phase = match std::mem::replace(&mut self.phase, Phase::Stopped) {
            Phase::Beating(beating) if self.core.signs() && !self.core.signing.has_failed => {
                beating.resume("the hardware key has failed", &mut self.core, &mut World { now, rng })
            }
            other => other,
        };
    }

    /// Whether the cluster refuses this terminal because it cannot sign with the key that its device is bound to.
    #[must_use]
    pub fn lacks_hardware_key(&self) -> bool {
        self.core.lacks_hardware_key()
    }
}
