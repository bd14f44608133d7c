//! One lot and its provisioned units. All worlds share them, because provisioning needs a lot of P-384 arithmetic and
//! does not depend on a world's seed.

use crate::chance::Chance;
use edge_agent::machine::{BootCheck, boot_check};
use events::identity::fingerprint::{Component, ComponentPolicy, Fingerprint};
use events::identity::in_memory_factory::InMemoryFactory;
use events::identity::key::{DeviceKey, DeviceSeed};
use events::identity::otp::OtpRecord;
use events::ids::{DeviceId, Epoch, LotId};
use events::keyring::{Keyring, Purpose};
use events::time::Timestamp;
use events::vocabulary::provisioning::ComponentDigest;
use events::vocabulary::shared::ComponentKind;
use events::vocabulary::{DeviceProvisioned, Event, LotCreated, StationCertified};

const LOT: LotId = InMemoryFactory::LOT;
const SKU: &str = "box-1";
/// Units that the station may sign.
const QUOTA: u32 = 1_000_000;
/// The factory's random number stream. The units use the following stream numbers.
const STREAM: u64 = 1 << 32;

pub(crate) struct Factory(InMemoryFactory);

/// A provisioned unit.
pub(crate) struct Unit {
    pub device: DeviceId,
    /// The result of its boot check.
    pub check: BootCheck,
    number: u32,
    record: OtpRecord,
    seed: DeviceSeed,
    public_key: Vec<u8>,
    burned: Vec<ComponentDigest>,
}

impl Unit {
    pub fn device_key(&self) -> DeviceKey {
        self.seed.device_key()
    }
}

impl Factory {
    #[allow(clippy::expect_used, reason = "the lot is a constant")]
    pub fn new() -> Self {
        let mut chance = Chance::of_stream(0, STREAM);
        let optional = vec![ComponentKind::MacAddress, ComponentKind::BoardSerial, ComponentKind::EmmcCid];
        let policy =
            ComponentPolicy::new(vec![ComponentKind::SocSerial], optional, 2).expect("a good policy");
        let until = Timestamp::from_millis(u64::MAX);
        Factory(InMemoryFactory::new(&mut chance, SKU, policy, QUOTA, until).expect("a valid lot"))
    }

    /// Provisions units 1 to `count`, using all cores.
    pub fn burn(&self, count: u32) -> Vec<Unit> {
        crate::parallel::map(count.into(), |number| self.burn_one(number as u32 + 1), |_| ())
    }

    #[allow(clippy::expect_used, reason = "it has all components that the lot asks for")]
    fn burn_one(&self, number: u32) -> Unit {
        let mut chance = Chance::of_stream(0, STREAM + u64::from(number));
        let seed = DeviceSeed::generate(&mut chance);
        let components = components(number, "emmc");
        let salt = chance.bytes();
        let fingerprint = Fingerprint::new(components.clone()).expect("each kind once");
        let record = self.0.seal(number, salt, &seed, &fingerprint).expect("a whole unit");
        let check = boot_check(Some(record.as_bytes()), &self.0.firmware, None, components);
        let public = check.public_key().expect("its own record opens");
        Unit {
            device: public.device_id(),
            check,
            number,
            record,
            public_key: public.as_bytes().to_vec(),
            burned: fingerprint.digests(&seed),
            seed,
        }
    }

    /// The boot check of a unit whose flash chip was exchanged.
    pub fn check_repaired(&self, unit: &Unit, emmc: &str) -> BootCheck {
        boot_check(Some(unit.record.as_bytes()), &self.0.firmware, None, components(unit.number, emmc))
    }

    /// The events that precede any unit.
    pub fn founded(&self, keyring: &Keyring, chance: &mut Chance) -> Vec<Event> {
        let tamper_key = self.0.firmware.lot_secret.tamper_key(LOT);
        let policy = &self.0.firmware.policy;
        let station = self.0.station.public();
        vec![
            LotCreated {
                lot: LOT,
                sku: SKU.into(),
                required: policy.required().to_vec(),
                optional: policy.optional().to_vec(),
                threshold: policy.threshold(),
                tamper_key: keyring.wrap(
                    chance,
                    Purpose::TamperKey,
                    LOT.as_bytes(),
                    Epoch(0),
                    tamper_key.as_bytes(),
                ),
            }
            .into(),
            StationCertified {
                station: station.station_id(),
                lot: LOT,
                public_key: station.as_bytes().to_vec(),
                quota: QUOTA,
                until: Timestamp::from_millis(u64::MAX),
                certificate: self.0.certificate.encode().to_vec(),
            }
            .into(),
        ]
    }

    /// The event that the importing node proposes.
    pub fn provisioned(&self, unit: &Unit, keyring: &Keyring, at: Timestamp, chance: &mut Chance) -> Event {
        let (pre_shared, subject) = (unit.seed.pre_shared_key(), unit.device.as_bytes());
        DeviceProvisioned {
            device: unit.device,
            lot: LOT,
            station: self.0.station.public().station_id(),
            unit: unit.number,
            public_key: unit.public_key.clone(),
            pre_shared_key: keyring.wrap(
                chance,
                Purpose::PreSharedKey,
                subject,
                Epoch(0),
                pre_shared.as_bytes(),
            ),
            nats_key: unit.seed.nats_public(),
            components: unit.burned.clone(),
            record: unit.record.digest(),
            burned_at: at,
        }
        .into()
    }
}

#[allow(clippy::expect_used, reason = "short texts")]
fn components(unit: u32, emmc: &str) -> Vec<Component> {
    let component = |kind, value: String| Component::new(kind, value.as_bytes()).expect("a short value");
    vec![
        component(ComponentKind::SocSerial, format!("soc-{unit}")),
        component(ComponentKind::MacAddress, format!("02:00:00:00:{:02x}:{:02x}", unit >> 8, unit & 0xff)),
        component(ComponentKind::BoardSerial, format!("board-{unit}")),
        component(ComponentKind::EmmcCid, format!("{emmc}-{unit}")),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_unit_is_deterministic_and_passes_its_boot_check_even_with_another_flash_chip() {
        let factory = Factory::new();
        let units = factory.burn(3);
        assert_eq!(units.iter().map(|unit| unit.number).collect::<Vec<_>>(), [1, 2, 3]);
        assert!(units.iter().all(|unit| unit.check.is_full() && unit.check.device() == Some(unit.device)));
        let repaired = factory.check_repaired(&units[0], "other");
        assert_eq!((repaired.is_full(), repaired.mismatched), (true, vec![ComponentKind::EmmcCid]));
        assert_eq!(Factory::new().burn(1)[0].device, units[0].device);
    }
}
