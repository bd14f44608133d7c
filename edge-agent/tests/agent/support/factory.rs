//! An in-memory factory: one lot, one station, and the terminals that it provisioned.

use super::rng::SeededRng;
use edge_agent::machine::{BootCheck, HardwareSource, boot_check};
use events::identity::fingerprint::{Component, ComponentPolicy, Fingerprint};
use events::identity::in_memory_factory::InMemoryFactory;
use events::identity::key::DeviceSeed;
use events::time::Timestamp;
use events::vocabulary::shared::ComponentKind;

pub struct Factory(pub InMemoryFactory);

/// A provisioned terminal: its OTP record and its hardware.
#[derive(Clone)]
pub struct Unit {
    pub record: Vec<u8>,
    pub components: Vec<Component>,
    pub seed: DeviceSeed,
}

pub fn component(kind: ComponentKind, value: &str) -> Component {
    Component::new(kind, value.as_bytes()).unwrap()
}

impl Factory {
    pub fn new(rng: &mut SeededRng) -> Self {
        let optional = vec![ComponentKind::MacAddress, ComponentKind::BoardSerial, ComponentKind::EmmcCid];
        let policy = ComponentPolicy::new(vec![ComponentKind::SocSerial], optional, 2).unwrap();
        let until = Timestamp::from_millis(u64::MAX);
        Factory(InMemoryFactory::new(rng, "box-1", policy, 1000, until).unwrap())
    }

    pub fn burn(&self, unit: u32, rng: &mut SeededRng) -> Unit {
        let components = vec![
            component(ComponentKind::SocSerial, &format!("soc-{unit}")),
            component(ComponentKind::MacAddress, &format!("02:00:00:00:00:{unit:02x}")),
            component(ComponentKind::BoardSerial, &format!("board-{unit}")),
            component(ComponentKind::EmmcCid, &format!("emmc-{unit}")),
        ];
        let seed = DeviceSeed::generate(rng);
        let fingerprint = Fingerprint::new(components.clone()).unwrap();
        let record = self.0.seal(unit, [7; 16], &seed, &fingerprint).unwrap();
        Unit { record: record.as_bytes().to_vec(), components, seed }
    }

    /// The boot check of a terminal whose `unread` parts could not be read.
    pub fn check_without(&self, unit: &Unit, unread: &[HardwareSource]) -> BootCheck {
        let record = (!unread.contains(&HardwareSource::Record)).then_some(&unit.record[..]);
        let is_read = |found: &&Component| !unread.contains(&HardwareSource::Component(found.kind()));
        let components = unit.components.iter().filter(is_read).cloned().collect();
        boot_check(record, &self.0.firmware, None, components)
            .with_unread(unread.to_vec(), &self.0.firmware.policy)
    }

    pub fn check(&self, unit: &Unit) -> BootCheck {
        boot_check(Some(&unit.record), &self.0.firmware, None, unit.components.clone())
    }
}
