//! One unit in a manifest. The entry is encrypted when the unit is provisioned, so that it can be stored on the station
//! and sent over any channel.
//!
//! ```text
//! sealed:  unit u32 ‖ import key id u32 ‖ encapsulated key 97 ‖ ciphertext ‖ tag 16             little endian
//!          HPKE base mode; info "muster v1 manifest entry" ‖ cluster; associated data lot ‖ station ‖ unit
//! plain:   version u8 = 1 ‖ device public key 97 ‖ pre-shared key 48 ‖ NATS public nkey 32 ‖ record digest 16
//!          ‖ burned at u64 (ms) ‖ count u8 ‖ count × (component kind u8 ‖ digest 8)
//! ```
//!
//! The entry of a unit that is bound to a hardware key has version 2, and ends with that key (65 bytes).

use super::ManifestError;
use crate::identity::fingerprint::Fingerprint;
use crate::identity::hardware_key::HardwareKey;
use crate::identity::key::{DeviceSeed, PreSharedKey, PublicKey};
use crate::identity::otp::OtpRecord;
use crate::ids::{ClusterId, DeviceId, LotId, RecordDigest, StationId};
use crate::keyring::engine::P384Engine;
use crate::keyring::hpke::hpke_open_with;
use crate::keyring::{HpkePublicKey, Keyring, hpke_seal};
use crate::limits::COMPONENTS_MAX;
use crate::reader::Reader;
use crate::time::Timestamp;
use crate::vocabulary::provisioning::ComponentDigest;
use crate::vocabulary::shared::ComponentKind;
use rand_core::CryptoRng;
use std::sync::Arc;
use zeroize::Zeroizing;

const VERSION: u8 = 1;
const VERSION_WITH_KEY: u8 = 2;
const INFO: &[u8] = b"muster v1 manifest entry";
const PLAIN_BYTES_MAX: usize = 203 + COMPONENTS_MAX * 9 + HardwareKey::BYTES;
/// Unit and key id, encapsulated key, ciphertext, tag.
pub(super) const SEALED_BYTES_MAX: usize = 8 + 97 + PLAIN_BYTES_MAX + 16;

/// The plaintext of an entry. The device id is derived from the public key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EntryBody {
    pub lot: LotId,
    pub station: StationId,
    pub unit: u32,
    pub public_key: PublicKey,
    pub pre_shared_key: PreSharedKey,
    /// The device's public NATS nkey (Ed25519), raw.
    pub nats_key: [u8; 32],
    /// In canonical order, each kind once.
    pub components: Vec<ComponentDigest>,
    pub record: RecordDigest,
    /// The provisioning time, as claimed by the station.
    pub burned_at: Timestamp,
    /// The key that the unit is bound to.
    pub hardware_key: Option<HardwareKey>,
}

impl EntryBody {
    /// Derives the entry from a unit's seed, hardware and record.
    #[must_use]
    pub fn new(
        seed: &DeviceSeed,
        fingerprint: &Fingerprint,
        record: &OtpRecord,
        burned_at: Timestamp,
    ) -> Self {
        EntryBody {
            lot: record.lot(),
            station: record.station(),
            unit: record.unit(),
            public_key: seed.device_key().public(),
            pre_shared_key: seed.pre_shared_key(),
            nats_key: seed.nats_public(),
            components: fingerprint.digests(seed),
            record: record.digest(),
            burned_at,
            hardware_key: None,
        }
    }

    #[must_use]
    pub fn device(&self) -> DeviceId {
        self.public_key.device_id()
    }

    fn encode(&self) -> Zeroizing<Vec<u8>> {
        let mut plain = Zeroizing::new(Vec::with_capacity(PLAIN_BYTES_MAX));
        plain.push(if self.hardware_key.is_some() { VERSION_WITH_KEY } else { VERSION });
        plain.extend_from_slice(self.public_key.as_bytes());
        plain.extend_from_slice(self.pre_shared_key.as_bytes());
        plain.extend_from_slice(&self.nats_key);
        plain.extend_from_slice(self.record.as_bytes());
        plain.extend_from_slice(&self.burned_at.as_millis().to_le_bytes());
        // At most eight: there are no more kinds, and a fingerprint has each once.
        plain.push(self.components.len() as u8);
        for component in &self.components {
            plain.push(component.kind as u8);
            plain.extend_from_slice(&component.digest);
        }
        plain.extend(self.hardware_key.into_iter().flat_map(HardwareKey::to_bytes));
        plain
    }

    fn decode(lot: LotId, station: StationId, unit: u32, plain: &[u8]) -> Option<Self> {
        let mut reader = Reader::new(plain);
        let version = reader.u8().ok()?;
        let body = EntryBody {
            lot,
            station,
            unit,
            public_key: PublicKey::from_bytes(reader.slice(97).ok()?).ok()?,
            pre_shared_key: PreSharedKey::from_bytes(reader.array().ok()?),
            nats_key: reader.array().ok()?,
            record: RecordDigest::from_bytes(reader.array().ok()?),
            burned_at: Timestamp::from_millis(reader.u64().ok()?),
            components: decode_components(&mut reader)?,
            hardware_key: match version {
                VERSION => None,
                VERSION_WITH_KEY => Some(HardwareKey::from_bytes(reader.slice(HardwareKey::BYTES).ok()?)?),
                _ => return None,
            },
        };
        reader.end().is_ok().then_some(body)
    }
}

fn decode_components(reader: &mut Reader<'_>) -> Option<Vec<ComponentDigest>> {
    let [count] = reader.array().ok()?;
    let mut components: Vec<ComponentDigest> = Vec::new();
    for _ in 0..count {
        let kind = ComponentKind::from_number(reader.u8().ok()?)?;
        if components.last().is_some_and(|last| last.kind >= kind) {
            return None;
        }
        components.push(ComponentDigest { kind, digest: reader.array().ok()? });
    }
    Some(components)
}

/// Encrypts a unit's entry to the import key of one cluster (protocol.md rule 22). The result can be stored anywhere.
pub fn seal_entry(
    rng: &mut impl CryptoRng,
    cluster: ClusterId,
    import_key: &HpkePublicKey,
    body: &EntryBody,
) -> Result<Vec<u8>, ManifestError> {
    let aad = associated_data(body.lot, body.station, body.unit);
    let sealed = hpke_seal(rng, import_key, &info(cluster), &aad, &body.encode());
    let sealed = sealed.map_err(|_| ManifestError::Seal)?;
    Ok([&body.unit.to_le_bytes()[..], &import_key.id.to_le_bytes(), &sealed].concat())
}

/// Whether an encrypted entry has a hardware key. Even with one component, such an entry is longer than any entry
/// without a key.
pub(super) const fn has_hardware_key(sealed: &[u8]) -> bool {
    const _: () = assert!(9 + HardwareKey::BYTES > COMPONENTS_MAX * 9);
    sealed.len() > SEALED_BYTES_MAX - HardwareKey::BYTES
}

/// The unit number of an encrypted entry.
pub(super) fn unit_of(sealed: &[u8]) -> Option<u32> {
    Reader::new(sealed).u32().ok()
}

pub(super) fn open_entry(
    engine: &Arc<dyn P384Engine>,
    keyring: &Keyring,
    lot: LotId,
    station: StationId,
    sealed: &[u8],
) -> Result<EntryBody, ManifestError> {
    let mut reader = Reader::new(sealed);
    let (Ok(unit), Ok(key)) = (reader.u32(), reader.u32()) else {
        return Err(ManifestError::Malformed("entry"));
    };
    let key = keyring.import_key(key).ok_or(ManifestError::ImportKey(key))?;
    let aad = associated_data(lot, station, unit);
    let plain = hpke_open_with(engine, key, &info(keyring.cluster), &aad, reader.rest())
        .map_err(|_| ManifestError::Entry { unit })?;
    EntryBody::decode(lot, station, unit, &plain).ok_or(ManifestError::Entry { unit })
}

fn info(cluster: ClusterId) -> Vec<u8> {
    [INFO, cluster.as_bytes()].concat()
}

fn associated_data(lot: LotId, station: StationId, unit: u32) -> Vec<u8> {
    [&lot.as_bytes()[..], station.as_bytes(), &unit.to_le_bytes()].concat()
}
