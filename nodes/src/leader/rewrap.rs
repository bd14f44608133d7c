//! Wraps devices' and lots' secrets again once the keyring has a newer key-encryption key, so that the older one can
//! be destroyed (protocol.md rule 19).
//!
//! Sessions need no rewrapping: each resume wraps its secret under the newest key.

use crate::proposer::{ProposeError, Proposer};
use crate::shared_projector::SharedProjector;
use events::ids::{DeviceId, Epoch, LotId, Slot};
use events::keyring::Purpose;
use events::vocabulary::SecretsRewrapped;
use events::vocabulary::provisioning::{RewrappedDevice, RewrappedLot};
use events::vocabulary::shared::Wrapped;
use platform::entropy::{Entropy, EntropyRng};
use platform::shared_keyring::SharedKeyring;
use std::sync::Arc;
use std::time::Duration;

/// The number of devices examined in one step, during which no entries are applied.
const LOOKED_AT: u32 = 4096;
/// The number of devices rewrapped by one event.
const REWRAPPED_AT_ONCE: usize = 512;
/// The pause between two steps, so that devices are served first.
pub const REST: Duration = Duration::from_millis(100);
/// The pause after a step that failed.
pub const AGAIN_AFTER: Duration = Duration::from_secs(5);
/// The pause after a full pass. A member with the older keyring may since have wrapped another secret under the old
/// key.
pub const FROM_THE_FIRST_AFTER: Duration = Duration::from_mins(10);

pub struct Rewrapper {
    pub keyring: SharedKeyring,
    pub entropy: Arc<dyn Entropy>,
    pub projector: SharedProjector,
    pub proposer: Proposer,
}

/// The secrets to rewrap, and the slot to continue from (`None` at the end).
struct StaleSecrets {
    devices: Vec<(DeviceId, Wrapped)>,
    lots: Vec<(LotId, Wrapped)>,
    next: Option<Slot>,
}

impl Rewrapper {
    /// The number of the active device key. Secrets under a higher one are left alone: this node's keyring is behind.
    #[must_use]
    pub fn active_key(&self) -> Option<u32> {
        self.keyring.current().device_keys.first().map(|key| key.id)
    }

    /// Runs one step starting at `slot`, and returns the first slot of the next step.
    pub async fn step(&self, slot: Slot) -> Result<Option<Slot>, ProposeError> {
        let StaleSecrets { devices, lots, next } = self.find(slot);
        let event = SecretsRewrapped {
            devices: devices.into_iter().filter_map(|(device, old)| self.device(device, &old)).collect(),
            lots: lots.into_iter().filter_map(|(lot, old)| self.lot(lot, &old)).collect(),
        };
        if event != SecretsRewrapped::default() {
            let (devices, lots) = (event.devices.len(), event.lots.len());
            self.proposer.propose_events(&[event.into()]).await?;
            tracing::info!(devices, lots, "re-encrypted secrets with the newest device key");
        }
        Ok(next)
    }

    fn find(&self, slot: Slot) -> StaleSecrets {
        let Some(newest) = self.active_key() else {
            return StaleSecrets { devices: Vec::new(), lots: Vec::new(), next: None };
        };
        self.projector.read(|fold| {
            let mut devices = Vec::new();
            let mut next = slot;
            while devices.len() < REWRAPPED_AT_ONCE && next < slot.saturating_add(LOOKED_AT) {
                let Some(device) = fold.device(next) else { break };
                next += 1;
                if let Some(pre_shared_key) = device.pre_shared_key().filter(|it| it.key < newest) {
                    devices.push((device.id(), pre_shared_key));
                }
            }
            let of_first_step = fold
                .lots()
                .filter(|_| slot == Slot(0))
                .filter_map(|view| fold.lot(&view.lot).map(|lot| (view.lot, lot)));
            let stale = of_first_step.filter(|(_, lot)| lot.tamper_key.key < newest);
            let lots = stale.map(|(id, lot)| (id, lot.tamper_key.clone())).collect();
            StaleSecrets { devices, lots, next: fold.device(next).map(|_| next) }
        })
    }

    fn device(&self, device: DeviceId, old: &Wrapped) -> Option<RewrappedDevice> {
        let pre_shared_key = self.rewrap(Purpose::PreSharedKey, device.as_bytes(), old)?;
        Some(RewrappedDevice { device, pre_shared_key })
    }

    fn lot(&self, lot: LotId, old: &Wrapped) -> Option<RewrappedLot> {
        Some(RewrappedLot { lot, tamper_key: self.rewrap(Purpose::TamperKey, lot.as_bytes(), old)? })
    }

    /// Returns `None` if the secret cannot be decrypted, since writing it again would not help.
    fn rewrap(&self, purpose: Purpose, subject: &[u8], old: &Wrapped) -> Option<Wrapped> {
        match self.keyring.current().unwrap(purpose, subject, Epoch::NONE, old) {
            Ok(secret) => Some(self.keyring.current().wrap(
                &mut EntropyRng(&*self.entropy),
                purpose,
                subject,
                Epoch::NONE,
                &secret,
            )),
            Err(error) => {
                tracing::error!(key = old.key, %error, "cannot decrypt a wrapped secret");
                None
            }
        }
    }
}
