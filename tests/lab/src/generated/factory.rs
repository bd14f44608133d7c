//! Generates factory and sales events, deterministically from the seed and the unit number.

use super::LogPlan;
use super::writer::LogWriter;
use anyhow::Result;
use events::ids::{
    ClusterId, CodeBatchId, CodeDigest, DeviceId, Generation, LotId, RecordDigest, SourceId, StationId,
};
use events::limits::CODES_PER_EVENT_MAX;
use events::time::Timestamp;
use events::vocabulary::license::Plan;
use events::vocabulary::provisioning::ComponentDigest;
use events::vocabulary::shared::{ComponentKind, Wrapped};
use events::vocabulary::{
    ClusterCreated, CodesIssued, DeviceProvisioned, Event, LotCreated, StationCertified,
};
use ops_simulation::Chance;
use sha2::{Digest, Sha384};

/// Units per lot. One station provisions each lot.
pub(crate) const LOT_UNITS: u32 = 50_000;
/// Manifest entries per batch.
const IMPORTED_AT_ONCE: u32 = 512;
/// Terminals per NATS user.
const SOURCE_UNITS: u32 = 1000;

const COMPONENTS: [ComponentKind; 4] =
    [ComponentKind::SocSerial, ComponentKind::EmmcCid, ComponentKind::MacAddress, ComponentKind::BoardSerial];

/// Lots, their stations, and a code for each unit.
pub(super) fn create_lots_and_codes(
    writer: &mut LogWriter,
    plan: &LogPlan,
    go_on: &mut dyn FnMut() -> Result<()>,
) -> Result<()> {
    for number in 0..plan.devices.div_ceil(LOT_UNITS) {
        writer.pass(1000);
        writer.commit_events(lot_and_station(plan, number))?;
    }
    for first in (0..plan.devices).step_by(CODES_PER_EVENT_MAX) {
        let end = plan.devices.min(first + CODES_PER_EVENT_MAX as u32);
        writer.pass(1000);
        writer.commit_events([codes(plan, first..end).into()])?;
        go_on()?;
    }
    Ok(())
}

pub(crate) fn cluster(plan: &LogPlan) -> ClusterCreated {
    let cluster = Chance::new(plan.seed).bytes();
    let heartbeat_millis = plan.interval_seconds * 1000;
    ClusterCreated { cluster: ClusterId::from_bytes(cluster), generation: Generation(1), heartbeat_millis }
}

/// A code for each of these units.
pub(crate) fn codes(plan: &LogPlan, units: impl IntoIterator<Item = u32>) -> CodesIssued {
    let license = Plan {
        name: "basic".to_owned(),
        entitlements: vec!["tv".to_owned()],
        term_seconds: 2 * 365 * 86_400,
        lease_seconds: 72 * 3600,
    };
    CodesIssued {
        batch: CodeBatchId::from_bytes([1; 8]),
        plan: license,
        reseller: "corner-shop".to_owned(),
        codes: units.into_iter().map(|unit| code(plan, unit)).collect(),
    }
}

/// Imports all units, in the order of their numbers: a unit's number is its slot.
pub(super) fn import(
    writer: &mut LogWriter,
    plan: &LogPlan,
    go_on: &mut dyn FnMut(u32) -> Result<()>,
) -> Result<()> {
    for first in (0..plan.devices).step_by(IMPORTED_AT_ONCE as usize) {
        let end = plan.devices.min(first + IMPORTED_AT_ONCE);
        writer.pass(200);
        let burned_at = writer.now();
        writer.commit_events((first..end).map(|unit| provisioned(plan, unit, burned_at).into()))?;
        go_on(0)?;
    }
    Ok(())
}

/// The device ID, derived from its public key.
pub(super) fn device(plan: &LogPlan, unit: u32) -> DeviceId {
    device_of(&public_key(&mut of_unit(plan, unit)))
}

pub(crate) fn code(plan: &LogPlan, unit: u32) -> CodeDigest {
    CodeDigest::from_bytes(Chance::new(plan.seed ^ 0xc0de_0000_0000_0000 ^ u64::from(unit)).bytes())
}

/// More terminals are in the first region than in the others.
const REGIONS: [&str; 6] = ["eu", "us", "eu", "ap", "eu", "us"];

/// The terminal's usual NATS user, or a different one if `away` is set.
pub(super) fn source(plan: &LogPlan, unit: u32, away: bool) -> Result<SourceId> {
    let sources = plan.devices.div_ceil(SOURCE_UNITS);
    let number = (unit / SOURCE_UNITS + u32::from(away)) % sources.max(2);
    let region = REGIONS[number as usize % REGIONS.len()];
    Ok(format!("{region}.shop-{number:05}").parse()?)
}

pub(crate) fn wrapped(chance: &mut Chance) -> Wrapped {
    Wrapped { key: 1, salt: chance.bytes(), sealed: chance.bytes::<{ 48 + 16 }>().to_vec() }
}

pub(crate) fn lot_and_station(plan: &LogPlan, number: u32) -> [Event; 2] {
    let mut chance = Chance::new(plan.seed ^ 0x107_0000_0000_0000 ^ u64::from(number));
    let public_key = public_key(&mut chance);
    let certificate = chance.bytes::<160>().to_vec();
    let lot = LotCreated {
        lot: lot(number),
        sku: "box-1".to_owned(),
        required: COMPONENTS[..2].to_vec(),
        optional: COMPONENTS[2..].to_vec(),
        threshold: 1,
        tamper_key: wrapped(&mut chance),
    };
    let station = StationCertified {
        station: station(number),
        lot: lot.lot,
        public_key,
        quota: LOT_UNITS,
        until: plan.begin.plus_millis(365 * 86_400_000),
        certificate,
    };
    [lot.into(), station.into()]
}

fn lot(number: u32) -> LotId {
    LotId::from_bytes((1 + number).to_be_bytes())
}

fn station(number: u32) -> StationId {
    StationId::from_bytes((0x5100_0000 + number).to_be_bytes())
}

pub(crate) fn provisioned(plan: &LogPlan, unit: u32, burned_at: Timestamp) -> DeviceProvisioned {
    let mut chance = of_unit(plan, unit);
    let public_key = public_key(&mut chance);
    let (nats_key, record) = (chance.bytes(), chance.bytes());
    let components = COMPONENTS.map(|kind| ComponentDigest { kind, digest: chance.bytes() }).to_vec();
    DeviceProvisioned {
        device: device_of(&public_key),
        lot: lot(unit / LOT_UNITS),
        station: station(unit / LOT_UNITS),
        unit,
        public_key,
        pre_shared_key: wrapped(&mut chance),
        nats_key,
        components,
        record: RecordDigest::from_bytes(record),
        burned_at,
    }
}

fn of_unit(plan: &LogPlan, unit: u32) -> Chance {
    Chance::new(plan.seed.rotate_left(32) ^ u64::from(unit).wrapping_mul(0xd605_1c24_9b0d_9b4f))
}

/// Has the form of an uncompressed point, but is probably not on the curve. Only a signature check would notice.
fn public_key(chance: &mut Chance) -> Vec<u8> {
    let mut key = vec![4; 97];
    chance.fill(&mut key[1..]);
    key
}

fn device_of(public_key: &[u8]) -> DeviceId {
    let digest: [u8; 48] = Sha384::digest(public_key).into();
    let mut id = [0; DeviceId::BYTES];
    id.copy_from_slice(&digest[..DeviceId::BYTES]);
    DeviceId::from_bytes(id)
}
