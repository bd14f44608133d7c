//! Signs activations and resumes with the hardware key. The shell talks to the chip; a request waits for it here.
//!
//! If the chip fails, the request leaves unsigned. So an unbound device is not affected, and a bound one learns from the cluster
//! that it needs the key. Each further attempt tries the chip again.

use super::Machine;
use super::core::{Core, World};
use super::effects::{AgentEvent, Transmit, TransmitKind};
use super::exchange::Exchange;
use super::now::Now;
use super::phase::Phase;
use bytes::Bytes;
use events::envelope::signed_request::{SignedRequest, open_key_refusal, statement};
use events::identity::hardware_key::{HardwareKey, HardwareSignature, MessageDigest, digest_of};
use events::service::{CustomerAction, ServiceNotice, ServiceReason};
use events::time::Timestamp;
use rand_core::CryptoRng;

/// After a key refusal the next attempt waits between one and two of these, in milliseconds. So a terminal plays again within a
/// minute after support has unbound it.
const REFUSED_PAUSE_MILLIS: u64 = 20_000;

#[derive(Default)]
pub(super) struct Signing {
    /// The answer to the last hello said that the cluster reads signed requests.
    pub is_announced: bool,
    /// A key refusal proved it. An attacker can remove an announcement, but not this.
    is_demanded: bool,
    /// The request that waits for the chip.
    waiting: Option<Transmit>,
    /// The current request with its signature.
    signed: Option<Bytes>,
    /// The chip has failed, and the cluster was asked since whether that matters.
    has_failed: bool,
}

impl Signing {
    /// A new request replaces the last one.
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

    /// Whether `bytes` are the cluster's refusal of this request for its signature.
    pub fn take_key_refusal(&mut self, bytes: &[u8], exchange: &mut Exchange, world: &mut World<'_>) -> bool {
        let sent = self.signing.signed.as_ref().unwrap_or(&exchange.bytes);
        let identity = self.check.identity.as_ref();
        let Some(cause) =
            identity.and_then(|identity| open_key_refusal(&identity.pre_shared_key, sent, bytes))
        else {
            return false;
        };
        let has_not_tried = self.settings.has_hardware_key && !self.signs();
        (self.signing.is_demanded, self.signing.signed) = (true, None);
        if has_not_tried {
            exchange.back_off(0, 0, world.now, &self.settings, world.rng);
            return true;
        }
        let (reason, action) = (ServiceReason::HardwareKey, CustomerAction::ContactSupport);
        self.show_service(Some(ServiceNotice { reason, action, until: Timestamp::ZERO }));
        self.events.push_back(AgentEvent::HardwareKeyRefused { cause });
        let pause = REFUSED_PAUSE_MILLIS.min(self.settings.backoff_max);
        exchange.back_off(pause, pause, world.now, &self.settings, world.rng);
        true
    }

    /// Whether the cluster refused the last request for its signature.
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
        core.signing.has_failed = signed.is_none();
        if let Some((key, signature)) = signed {
            transmit.payload =
                SignedRequest::encode(&identity.pre_shared_key, &transmit.payload, key, &signature).into();
            core.signing.signed = Some(transmit.payload.clone());
        }
        core.ready = Some(transmit);
    }

    /// The chip failed to sign for an app. A resume shows whether the device is bound, and if so it tells support and the screen.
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
