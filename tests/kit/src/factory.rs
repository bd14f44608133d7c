//! A lot, its units and codes, for a projector. Their keys are not real.

use crate::sample::wrapped;
use events::ids::{CodeDigest, DeviceId, LotId, RecordDigest, StationId};
use events::time::Timestamp;
use events::vocabulary::shared::ComponentKind;
use events::vocabulary::{DeviceProvisioned, LotCreated, StationCertified};
use sha2::{Digest as _, Sha384};

pub const LOT: LotId = LotId::from_bytes([1; 4]);
pub const STATION: StationId = StationId::from_bytes([2; 4]);

#[must_use]
pub fn lot(lot: LotId) -> LotCreated {
    LotCreated {
        lot,
        sku: "box-1".into(),
        required: vec![ComponentKind::SocSerial],
        optional: vec![ComponentKind::MacAddress, ComponentKind::EmmcCid],
        threshold: 1,
        tamper_key: wrapped(1),
    }
}

#[must_use]
pub fn station(station: StationId, quota: u32) -> StationCertified {
    StationCertified {
        station,
        lot: LOT,
        public_key: vec![4; 97],
        quota,
        until: Timestamp::from_millis(2_000_000_000_000),
        certificate: vec![1, 2, 3],
    }
}

#[must_use]
pub fn code(n: u32) -> CodeDigest {
    let mut bytes = [0xcd; 16];
    bytes[..4].copy_from_slice(&n.to_le_bytes());
    CodeDigest::from_bytes(bytes)
}

#[must_use]
pub fn public_key(unit: u32) -> Vec<u8> {
    let mut key = vec![4; 97];
    key[1..5].copy_from_slice(&unit.to_le_bytes());
    key
}

#[must_use]
pub fn device_id(unit: u32) -> DeviceId {
    let digest = Sha384::digest(public_key(unit));
    DeviceId::from_bytes(digest[..16].try_into().unwrap())
}

#[must_use]
pub fn record_digest(unit: u32) -> RecordDigest {
    let mut bytes = [0x4e; 16];
    bytes[..4].copy_from_slice(&unit.to_le_bytes());
    RecordDigest::from_bytes(bytes)
}

/// The manifest entry of a unit of [`STATION`].
#[must_use]
pub fn device(unit: u32) -> DeviceProvisioned {
    DeviceProvisioned {
        device: device_id(unit),
        lot: LOT,
        station: STATION,
        unit,
        public_key: public_key(unit),
        pre_shared_key: wrapped(unit),
        nats_key: [unit as u8; 32],
        components: Vec::new(),
        record: record_digest(unit),
        burned_at: Timestamp::from_millis(1_790_000_000_000),
    }
}
