use super::*;
use crate::state::device::{FactoryData, Record};
use crate::state::device_history::HistoryEvent;
use crate::state::session::{Link, Origin};
use crate::state::timers::Timer;
use events::ids::{BootId, DeviceId, Epoch, Generation, LotId, RecordDigest, Slot, StationId};
use events::time::Timestamp;
use events::vocabulary::provisioning::ComponentDigest;
use events::vocabulary::shared::{ComponentKind, Suite, Wrapped};

fn wrapped() -> Wrapped {
    Wrapped { key: 1, salt: [1; 16], sealed: vec![2; 64] }
}

fn numbered<const N: usize>(number: u32) -> [u8; N] {
    let mut bytes = [7; N];
    bytes[..4].copy_from_slice(&number.wrapping_mul(0x9e37_79b9).to_le_bytes());
    bytes
}

pub(crate) fn record(number: u32) -> Record {
    let component = ComponentDigest { kind: ComponentKind::SocSerial, digest: numbered(number) };
    let factory = FactoryData {
        device: DeviceId::from_bytes(numbered(number)),
        lot: LotId::from_bytes([1; 4]),
        station: StationId::from_bytes([2; 4]),
        unit: number,
        public_key: vec![4; 97].into(),
        pre_shared_key: wrapped().into(),
        nats_key: numbered(number),
        components: vec![component; 4].into(),
        record: RecordDigest::from_bytes(numbered(number)),
        burned_at: Timestamp::from_millis(1),
        imported: 1,
    };
    let mut record = Record::new(factory);
    record.session.current = Some(Link {
        epoch: Epoch(1),
        parent: Epoch(0),
        branch: Epoch(1),
        root: 0,
        ticket: 0,
        origin: Origin::Resume(numbered(number)),
        server_nonce: numbered(number),
        resumption: wrapped().into(),
        suite: Suite::Aes256Gcm,
        generation: Generation(1),
        granted: 1,
        granted_at: Timestamp::from_millis(1),
        boot: BootId::from_bytes(numbered(number)),
        boot_count: 1,
        firmware: 1,
        source: 0,
        lease: 1,
        abilities: 0,
        pins: Default::default(),
    });
    for index in 1..=4 {
        record.story.add_history(index, Timestamp::from_millis(index), HistoryEvent::Imported);
    }
    record
}

/// A fleet of this size, imported and activated, with limited licenses.
fn fleet(devices: u32) -> Projector {
    let mut projector = Projector::new();
    let state = &mut projector.state;
    for number in 0..devices {
        let record = record(number);
        let ends = Timestamp::from_millis(1_000_000 + u64::from(number.wrapping_mul(0x9e37_79b9)));
        state.timers.set(ends, Timer::LicenseExpires, Slot(number));
        let handle = state.add_device(record);
        state.row_mut(handle).generation = Generation::FIRST;
        state.index.add_device(&state.stored.records, handle);
    }
    projector
}

/// Applies routine heartbeats, and sometimes a resume.
fn send_heartbeats(projector: &mut Projector, devices: u32) {
    for number in (0..devices).step_by(3) {
        let number = number.wrapping_mul(0x9e37_79b9) % devices;
        if let Some(row) = projector.state.rows.get_mut(Slot(number)) {
            row.heartbeats += 1;
        }
        if number.is_multiple_of(10)
            && let Some(record) = projector.state.records.get_mut(Slot(number))
        {
            record.license = Some(number);
        }
    }
    projector.state.timers.set(Timestamp::from_millis(5), Timer::LicenseExpires, Slot(1));
    projector.state.applied += 1;
}

#[test]
fn a_frozen_state_does_not_change_while_the_projector_continues() {
    let mut projector = fleet(500);
    let (before, frozen) = (projector.to_snapshot(), projector.freeze());
    send_heartbeats(&mut projector, 500);
    assert!(frozen.to_snapshot() == before, "the copy moved with the fold");
    assert!(projector.to_snapshot() != before, "the fold did go on");
}

#[test]
fn a_late_digest_of_a_frozen_state_is_correct_and_leaves_no_stale_hashes() {
    let (mut projector, mut reference) = (fleet(500), fleet(500));
    let frozen = projector.freeze();
    send_heartbeats(&mut projector, 200);
    assert_eq!(frozen.into_digest(), fleet(500).digest());
    send_heartbeats(&mut reference, 200);
    assert_eq!(projector.digest(), reference.digest());
}
