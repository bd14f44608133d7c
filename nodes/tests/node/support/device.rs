//! The events of one device's life, as the nodes that admitted them would propose them.

use super::members::lot;
use events::identity::hardware_key::SoftwareKey;
use events::identity::key::{DeviceSeed, PublicKey};
use events::ids::{CodeBatchId, CodeDigest, DeviceId, Epoch, RecordDigest, StationId};
use events::time::Timestamp;
use events::vocabulary::challenge::{abilities, extensions};
use events::vocabulary::license::Plan;
use events::vocabulary::shared::Wrapped;
use events::vocabulary::{
    AbilitiesSeen, CodesIssued, DeviceActivated, DeviceProvisioned, Event, HardwareKeyProven,
    HeartbeatObserved, SessionResumed, StationCertified,
};
use platform::entropy::{EntropyRng, OsEntropy};
use sha2::{Digest as _, Sha384};
use testkit::sample;

const STATION: StationId = StationId::from_bytes([2; 4]);
const CODE: CodeDigest = CodeDigest::from_bytes([3; 16]);

pub struct Device {
    public_key: PublicKey,
    /// The license term of its plan; 0 means unlimited.
    term_seconds: u64,
}

fn wrapped() -> Wrapped {
    Wrapped { key: 1, salt: [0; 16], sealed: vec![0; 64] }
}

impl Device {
    pub fn new() -> Self {
        let public_key = DeviceSeed::generate(&mut EntropyRng(&OsEntropy)).device_key().public();
        Device { public_key, term_seconds: 0 }
    }

    pub fn for_a_year() -> Self {
        Device { term_seconds: 365 * 86_400, ..Device::new() }
    }

    pub fn id(&self) -> DeviceId {
        self.public_key.device_id()
    }

    /// The events that provision, sell and activate the device.
    pub fn life(&self) -> Vec<Event> {
        vec![
            super::members::lot_created(1),
            certified(STATION, 10),
            self.provisioned(),
            self.issued(),
            self.activated(),
        ]
    }

    /// Like `life`, followed by two heartbeats with the same sequence number and different content.
    pub fn life_of_a_clone(&self) -> Vec<Event> {
        let mut life = self.life();
        life.extend([self.heartbeat(0xaaaa), self.heartbeat(0xbbbb)]);
        life
    }

    /// Resumes from the first session, and sends a heartbeat in the new one.
    pub fn resume(&self) -> [Event; 2] {
        let resumed = sample::resume(self.id(), "shop-1".parse().unwrap());
        let Event::HeartbeatObserved(first) = self.heartbeat(0xcccc) else { unreachable!() };
        [resumed.into(), HeartbeatObserved { epoch: Epoch(2), ..first }.into()]
    }

    fn provisioned(&self) -> Event {
        DeviceProvisioned {
            device: self.id(),
            lot: lot(1),
            station: STATION,
            unit: 1,
            public_key: self.public_key.as_bytes().to_vec(),
            pre_shared_key: wrapped(),
            nats_key: [0; 32],
            components: vec![],
            record: RecordDigest::from_bytes([4; 16]),
            burned_at: Timestamp::from_millis(1_000),
        }
        .into()
    }

    fn issued(&self) -> Event {
        let term_seconds = self.term_seconds;
        CodesIssued {
            batch: CodeBatchId::from_bytes([1; 8]),
            plan: Plan { name: "basic".into(), entitlements: vec![], term_seconds, lease_seconds: 3600 },
            reseller: "corner shop".into(),
            codes: vec![CODE],
        }
        .into()
    }

    fn activated(&self) -> Event {
        DeviceActivated { code: Some(CODE), ..sample::activation(self.id(), "shop-1".parse().unwrap()) }
            .into()
    }

    fn heartbeat(&self, digest: u32) -> Event {
        HeartbeatObserved { digest, ..sample::heartbeat(self.id(), "shop-1".parse().unwrap()) }.into()
    }
}

/// Devices that nobody activated, and the events that provision them. Their keys are no points of the curve, which
/// would take long to make.
pub fn burned(count: u32) -> (Vec<DeviceId>, Vec<Event>) {
    let station = StationId::from_bytes([9; 4]);
    let device = |unit: u32| {
        let public_key = [&unit.to_le_bytes()[..], &[4; 93]].concat();
        let device = DeviceId::from_bytes(Sha384::digest(&public_key)[..16].try_into().unwrap());
        let record = RecordDigest::from_bytes(*device.as_bytes());
        let event = DeviceProvisioned {
            device,
            lot: lot(1),
            station,
            unit,
            public_key,
            pre_shared_key: wrapped(),
            nats_key: [0; 32],
            components: vec![],
            record,
            burned_at: Timestamp::from_millis(1_000),
        };
        (device, Event::from(event))
    };
    let (devices, mut events): (Vec<_>, Vec<_>) = (1..=count).map(device).unzip();
    events.insert(0, certified(station, count));
    (devices, events)
}

fn certified(station: StationId, quota: u32) -> Event {
    StationCertified {
        station,
        lot: lot(1),
        public_key: vec![4; 97],
        quota,
        until: Timestamp::from_millis(4_000_000_000_000),
        certificate: vec![],
    }
    .into()
}

/// The events that sell and activate devices from [`burned`].
pub fn activations(devices: &[DeviceId]) -> Vec<Event> {
    let model = Device::new();
    let (Event::CodesIssued(issued), Event::DeviceActivated(activated)) = (model.issued(), model.activated())
    else {
        unreachable!()
    };
    let code = |device: &DeviceId| CodeDigest::from_bytes(*device.as_bytes());
    let issued = CodesIssued {
        batch: CodeBatchId::from_bytes([2; 8]),
        codes: devices.iter().map(code).collect(),
        ..issued
    };
    let activate = |device: &DeviceId| {
        DeviceActivated { device: *device, code: Some(code(device)), ..activated.clone() }.into()
    };
    std::iter::once(issued.into()).chain(devices.iter().map(activate)).collect()
}

/// The first heartbeats after [`activations`], through this NATS user.
pub fn heartbeats(devices: &[DeviceId], source: &str) -> Vec<Event> {
    let Event::HeartbeatObserved(model) = Device::new().heartbeat(1) else { unreachable!() };
    let heartbeat = |device: &DeviceId| {
        HeartbeatObserved { device: *device, source: source.parse().unwrap(), ..model.clone() }.into()
    };
    devices.iter().map(heartbeat).collect()
}

/// A resume after [`activations`], by an agent that has a hardware key and answers challenges.
pub fn resume_with_key(device: DeviceId) -> [Event; 4] {
    let [Event::SessionResumed(resumed), Event::HeartbeatObserved(first)] = Device::new().resume() else {
        unreachable!()
    };
    let boot = resumed.boot;
    let abilities = abilities::ANSWERS_CHALLENGES | (extensions::SIGNED_IN_HARDWARE as u8) << 4;
    [
        HardwareKeyProven { device, boot, key: SoftwareKey::from_seed(device.as_bytes()).public() }.into(),
        AbilitiesSeen { device, boot, abilities, signed_ticket: false }.into(),
        SessionResumed { device, ..resumed }.into(),
        HeartbeatObserved { device, ..first }.into(),
    ]
}
