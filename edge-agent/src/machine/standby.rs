//! Handles a wake-up from standby. The machine's clock includes standby, so leases and timers need no adjustment.

use super::Machine;
use super::core::World;
use super::now::Now;
use super::phase::Phase;
use events::license::LicenseRefusal;
use rand_core::CryptoRng;

/// For this long after a wake-up, apps are told to wait for the new lease, and not that the license has expired.
const RENEWAL_MILLIS: u64 = 120_000;

impl Machine {
    /// The terminal was in standby for the last `millis`.
    pub fn handle_standby(&mut self, millis: u64, now: Now, rng: &mut dyn CryptoRng) {
        let core = &mut self.core;
        core.now = now;
        core.time.add_standby(millis);
        // Epochs that standby ends early are not a reason to back off.
        (core.renews_until, core.short_lived_epochs) = (now.monotonic_millis + RENEWAL_MILLIS, 0);
        core.trust.wake(now);
        let must_rekey = core.hurry_key_change();
        let needs_lease = self.license(now) == Err(LicenseRefusal::Unavailable);
        self.phase = match std::mem::replace(&mut self.phase, Phase::Stopped) {
            Phase::Beating(beating) if needs_lease => {
                beating.resume("the lease expired during standby", &mut self.core, &mut World { now, rng })
            }
            Phase::Hello(hello) if must_rekey => hello.restart(0, &mut self.core, &mut World { now, rng }),
            other => other,
        };
    }
}
