//! The machine's interface for trust bundles. The shell fetches, verifies and stores them, and passes in the result.

use super::Machine;
use super::backoff::below;
use super::core::{Core, World};
use super::hello::{Hello, Purpose};
use super::now::Now;
use super::phase::Phase;
use super::plan;
use events::identity::key::PublicKey;
use events::keyring::ClusterPublic;
use events::license::ActivationCode;
use events::vocabulary::challenge::extensions::READS_TRUST_BUNDLES;
use protocol::envelope::{Pins, SuiteSet};
use rand_core::CryptoRng;
use std::sync::Arc;

/// For this long after a start or a wake-up, a terminal that must re-key does not wait for its turn to log in.
const CATCH_UP_MILLIS: u64 = 120_000;

/// The keys that are in effect.
#[derive(Clone, Debug)]
pub struct TrustedKeys {
    pub cluster: Arc<ClusterPublic>,
    pub revoked_through: u16,
    /// The newest bundle whose endpoints have worked, or 0.
    pub bundle_version: u16,
}

/// What this boot knows about bundles and key changes.
pub(super) struct TrustState {
    pub firmware_license_key: PublicKey,
    pub revoked_through: u16,
    bundle_version: u16,
    /// The version in the last activation or resume.
    announced_version: u16,
    /// The version in the last verdict.
    published_version: Option<u16>,
    /// A verdict since the last start or wake-up named no bundle, so the terminal did not sleep through a rotation.
    was_up_to_date: bool,
    awake_since: u64,
    /// When to re-key to the pinned key set, in monotonic milliseconds.
    pub rekey_due: Option<u64>,
    /// The shell is looking for a bundle, for which the next code waits.
    pub awaits_bundle: bool,
    /// The code of the pending activation, in case it must be sealed to other keys. It is never written to flash.
    pub sealed_code: Option<ActivationCode>,
}

impl TrustState {
    pub fn new(firmware_license_key: PublicKey) -> Self {
        TrustState {
            firmware_license_key,
            revoked_through: 0,
            bundle_version: 0,
            announced_version: 0,
            published_version: None,
            was_up_to_date: false,
            awake_since: 0,
            rekey_due: None,
            awaits_bundle: false,
            sealed_code: None,
        }
    }

    pub fn wake(&mut self, now: Now) {
        (self.awake_since, self.was_up_to_date) = (now.monotonic_millis, false);
    }

    pub fn learn_published(&mut self, version: Option<u16>) {
        self.published_version = version;
        self.was_up_to_date |= version.is_none();
    }

    pub fn mark_announced(&mut self) {
        self.announced_version = self.bundle_version;
    }

    /// Whether only a resume would tell the cluster the bundle version.
    pub fn must_announce(&self) -> bool {
        self.announced_version != self.bundle_version && self.rekey_due.is_none()
    }

    /// Whether a customer may be waiting, because the key set of the token was retired while the terminal was off.
    pub fn is_catching_up(&self, now: Now) -> bool {
        self.rekey_due.is_some()
            && !self.was_up_to_date
            && now.monotonic_millis < self.awake_since + CATCH_UP_MILLIS
    }
}

impl Core {
    pub fn reads_bundles(&self) -> bool {
        self.settings.offered.extensions() & READS_TRUST_BUNDLES != 0
    }

    /// The suites, capabilities and pins for a request.
    pub fn offered(&self) -> SuiteSet {
        let key_set = u16::try_from(self.cluster.cluster_key.id).unwrap_or(0);
        match self.reads_bundles() {
            true => {
                self.settings.offered.with_pins(Pins { key_set, bundle_version: self.trust.bundle_version })
            }
            false => self.settings.offered,
        }
    }
}

impl Machine {
    /// Replaces the keys of the firmware. Call it before [`Machine::handle_started`], and after each change is durable.
    pub fn handle_trust(&mut self, keys: TrustedKeys, now: Now, rng: &mut dyn CryptoRng) {
        let is_paced = self.core.trust.was_up_to_date && self.has_working_session();
        let spread = if is_paced { self.spread_millis(now) } else { 0 };
        let (core, world) = (&mut self.core, &mut World { now, rng });
        (core.now, core.cluster) = (now, keys.cluster);
        (core.trust.revoked_through, core.trust.bundle_version) = (keys.revoked_through, keys.bundle_version);
        if matches!(self.phase, Phase::Stopped) {
            return;
        }
        let has_changed = core.adopt_keys();
        if has_changed {
            core.schedule_key_change(below(spread.into(), world.rng));
        }
        self.phase = match std::mem::replace(&mut self.phase, Phase::Stopped) {
            Phase::Beating(beating) if core.saved.newest_session().is_some() => {
                beating.announce_bundle(core, world)
            }
            Phase::Hello(hello) if hello.has_code() => Phase::Hello(hello),
            phase @ Phase::Reporting(_) => phase,
            phase if !has_changed => phase,
            _ => match core.trust.sealed_code.take_if(|_| core.saved.activation.is_none()) {
                Some(code) => Phase::Hello(Hello::start(Purpose::Activate(code), core, 0, world)),
                None => plan::next(core, 0, world),
            },
        };
    }

    /// The shell has switched to other NATS servers. The machine requests a sealed reply, which proves that they work.
    pub fn handle_new_endpoints(&mut self, now: Now, rng: &mut dyn CryptoRng) {
        let (core, world) = (&mut self.core, &mut World { now, rng });
        (core.now, core.short_lived_epochs) = (now, 0);
        core.hurry_key_change();
        self.phase = match std::mem::replace(&mut self.phase, Phase::Stopped) {
            Phase::Beating(beating) => beating.resume("the NATS servers have changed", core, world),
            Phase::Hello(hello) => hello.restart(0, core, world),
            Phase::AwaitingCode(_) => Phase::Hello(Hello::start(Purpose::Rekey, core, 0, world)),
            Phase::Activating(_) | Phase::Resuming(_) => plan::next(core, 0, world),
            phase @ (Phase::Stopped | Phase::AwaitingHardware | Phase::Reporting(_)) => phase,
        };
    }

    /// Makes the next code wait for [`Machine::handle_bundle_checked`], for at most two reply timeouts after its ticket.
    pub fn await_bundle(&mut self) {
        self.core.trust.awaits_bundle = true;
    }

    /// Every source of bundles has answered or failed.
    pub fn handle_bundle_checked(&mut self, now: Now, rng: &mut dyn CryptoRng) {
        self.core.now = now;
        let is_waiting = !std::mem::take(&mut self.core.trust.awaits_bundle);
        self.phase = match std::mem::replace(&mut self.phase, Phase::Stopped) {
            Phase::Hello(hello) if is_waiting && hello.has_code() => {
                hello.restart(0, &mut self.core, &mut World { now, rng })
            }
            other => other,
        };
    }

    /// Whether the cluster answers heartbeats, or did so until the terminal began to wait for its turn to re-key.
    #[must_use]
    pub fn has_working_session(&self) -> bool {
        match &self.phase {
            Phase::Beating(beating) => beating.is_healthy(),
            _ => {
                self.core.saved.newest_session().is_none()
                    && self.core.key_change_in().is_some_and(|wait| wait > 0)
            }
        }
    }

    /// False for a terminal that can only report its failed boot check.
    #[must_use]
    pub fn expects_sealed_replies(&self) -> bool {
        !matches!(self.phase, Phase::Reporting(_) | Phase::AwaitingHardware)
    }

    /// The version of the published bundle, if the last verdict named it.
    #[must_use]
    pub fn published_bundle(&self) -> Option<u16> {
        self.core.trust.published_version
    }

    /// Whether the known time comes from keys that have been replaced.
    #[must_use]
    pub fn is_time_suspect(&self) -> bool {
        self.core.saved.keys.is_some_and(|keys| keys.is_time_suspect)
    }

    /// The key set that signs this terminal's license tokens, if known.
    #[must_use]
    pub fn session_key_set(&self) -> Option<u32> {
        self.core.saved.keys.map(|keys| keys.session_set).filter(|set| *set != super::saved_keys::UNKNOWN_SET)
    }
}
