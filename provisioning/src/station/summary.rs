//! A snapshot of a prefix of the journal, stored in a file beside it. Every command opens the journal, and the summary
//! saves it from parsing the lines of ten thousand units again.
//!
//! Invariants:
//! - A summary is valid only while the journal begins with the bytes from which it was made. A damaged journal is
//!   therefore still detected, and deleting the summary only costs time.
//! - A summary is made only while no unit is unfinished. It omits the manifest entries, which an export reads from the
//!   journal.

use super::ledger::{Ledger, Unit, UnitState};
use super::step::{Bytes, PlannedUnit, Tag, UnitNumber, VoidReason};
use events::ids::{DeviceId, LotId, RecordDigest, StationId};
use events::time::Timestamp;

const FIRST_LINE: &[u8] = b"muster station journal summary v1\n";

pub(super) struct Summary {
    /// The number of bytes from the journal's beginning that it covers.
    pub bytes: usize,
    pub lines: u64,
    pub ledger: Ledger,
}

impl Summary {
    /// The summary of `journal` as text; none while a unit is unfinished.
    pub fn encode(journal: &[u8], lines: u64, ledger: &Ledger) -> Option<Vec<u8>> {
        let (station, lot) = ledger.owner()?;
        let mut text = FIRST_LINE.to_vec();
        text.extend((journal.len() as u64).to_le_bytes());
        text.extend(crc32c::crc32c(journal).to_le_bytes());
        text.extend(lines.to_le_bytes());
        text.extend(station.as_bytes());
        text.extend(lot.as_bytes());
        text.extend(ledger.latest().as_millis().to_le_bytes());
        text.extend((ledger.manifests().len() as u32).to_le_bytes());
        text.extend(ledger.manifests().values().flat_map(|manifest| manifest.at.as_millis().to_le_bytes()));
        for unit in ledger.units().values() {
            text.push(state_number(unit.state)?);
            text.extend(unit.at.as_millis().to_le_bytes());
            text.extend(unit.manifest.unwrap_or(0).to_le_bytes());
            text.extend(unit.planned.device.as_bytes());
            text.extend(unit.planned.record.as_bytes());
            text.extend(unit.planned.hardware.0);
        }
        text.extend(crc32c::crc32c(&text).to_le_bytes());
        Some(text)
    }

    /// The summary in `text`; none if it is damaged, or was made from another journal.
    pub fn decode(text: &[u8], journal: &[u8]) -> Option<Self> {
        let (text, checksum) = text.split_last_chunk()?;
        if crc32c::crc32c(text) != u32::from_le_bytes(*checksum) {
            return None;
        }
        let mut rest = text.strip_prefix(FIRST_LINE)?;
        let bytes = usize::try_from(u64::from_le_bytes(take(&mut rest)?)).ok()?;
        let checksum = u32::from_le_bytes(take(&mut rest)?);
        if crc32c::crc32c(journal.get(..bytes)?) != checksum {
            return None;
        }
        let lines = u64::from_le_bytes(take(&mut rest)?);
        let owner = (StationId::from_bytes(take(&mut rest)?), LotId::from_bytes(take(&mut rest)?));
        let last = time(&mut rest)?;
        let manifests = u32::from_le_bytes(take(&mut rest)?);
        let manifests = (0..manifests).map(|_| time(&mut rest)).collect::<Option<Vec<_>>>()?;
        let mut units = Vec::new();
        while !rest.is_empty() {
            units.push(unit(&mut rest, units.len() as UnitNumber + 1)?);
        }
        Some(Summary { bytes, lines, ledger: Ledger::of_finished(owner, last, &manifests, units) })
    }
}

fn unit(rest: &mut &[u8], number: UnitNumber) -> Option<Unit> {
    let [state] = take(rest)?;
    let (state, at) = (state_of(state)?, time(rest)?);
    let manifest = u32::from_le_bytes(take(rest)?);
    let planned = PlannedUnit {
        unit: number,
        device: DeviceId::from_bytes(take(rest)?),
        record: RecordDigest::from_bytes(take(rest)?),
        fuses: None,
        hardware: Tag(take(rest)?),
        entry: Bytes(Vec::new()),
    };
    Some(Unit { state, planned, at, manifest: Some(manifest).filter(|number| *number > 0) })
}

fn time(rest: &mut &[u8]) -> Option<Timestamp> {
    take(rest).map(|millis| Timestamp::from_millis(u64::from_le_bytes(millis)))
}

fn take<const N: usize>(rest: &mut &[u8]) -> Option<[u8; N]> {
    let (first, after) = rest.split_first_chunk()?;
    *rest = after;
    Some(*first)
}

/// None while the unit is unfinished.
const fn state_number(state: UnitState) -> Option<u8> {
    match state {
        UnitState::Planned | UnitState::Burning | UnitState::ReadBack => None,
        UnitState::Burned => Some(0),
        UnitState::Voided(VoidReason::Blank) => Some(1),
        UnitState::Voided(VoidReason::Partial) => Some(2),
        UnitState::Voided(VoidReason::Unsound) => Some(3),
        UnitState::Voided(VoidReason::GivenUp) => Some(4),
    }
}

const fn state_of(number: u8) -> Option<UnitState> {
    Some(match number {
        0 => UnitState::Burned,
        1 => UnitState::Voided(VoidReason::Blank),
        2 => UnitState::Voided(VoidReason::Partial),
        3 => UnitState::Voided(VoidReason::Unsound),
        4 => UnitState::Voided(VoidReason::GivenUp),
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::super::step::Step;
    use super::super::step::tests::planned;
    use super::*;
    use proptest::prelude::*;

    const AT: Timestamp = Timestamp::from_millis(1_795_374_203_042);

    /// Two burned units, of which one is exported, and one void unit.
    fn ledger() -> Ledger {
        let burn = |unit| {
            [
                Step::Planned(planned(unit)),
                Step::Burning { unit },
                Step::ReadBack { unit },
                Step::Burned { unit },
            ]
        };
        let mut steps =
            vec![Step::Opened { station: StationId::from_bytes([1; 4]), lot: LotId::from_bytes([2; 4]) }];
        steps.extend(burn(1));
        steps.push(Step::Exported { manifest: 1, units: vec![1] });
        steps.extend([Step::Planned(planned(2)), Step::Voided { unit: 2, reason: VoidReason::Unsound }]);
        steps.extend(burn(3));
        let mut ledger = Ledger::default();
        steps.iter().for_each(|step| ledger.apply(AT, step).unwrap());
        ledger
    }

    #[test]
    fn a_summary_has_the_same_state_as_the_journal_except_for_the_entries() {
        let text = Summary::encode(b"journal", 9, &ledger()).unwrap();
        let read = Summary::decode(&text, b"journal and more").unwrap();
        assert_eq!((read.bytes, read.lines), (7, 9));
        let (known, expected) = (read.ledger, ledger());
        assert_eq!((known.owner(), known.burned()), (expected.owner(), 2));
        assert_eq!((known.next_unit(), known.next_manifest(), known.unexported()), (4, 2, vec![3]));
        assert_eq!(known.manifests(), expected.manifests());
        assert_eq!(known.burned_on(&planned(3).hardware), Some(3));
        assert_eq!(known.burned_on(&planned(2).hardware), None);
        assert_eq!(
            known.with_record(&planned(2).record).unwrap().1.state,
            UnitState::Voided(VoidReason::Unsound)
        );
        assert_eq!(known.latest(), AT);
    }

    #[test]
    fn no_summary_is_written_while_a_unit_is_unfinished() {
        let mut ledger = ledger();
        ledger.apply(AT, &Step::Planned(planned(4))).unwrap();
        assert!(Summary::encode(b"journal", 9, &ledger).is_none());
    }

    proptest! {
        #[test]
        fn a_changed_byte_in_the_journal_or_summary_invalidates_the_summary(at: prop::sample::Index, bit in 0_u8..8) {
            let (mut journal, mut text) = (b"journal".to_vec(), Summary::encode(b"journal", 9, &ledger()).unwrap());
            match at.index(journal.len() + text.len()) {
                at if at < journal.len() => journal[at] ^= 1 << bit,
                at => text[at - journal.len()] ^= 1 << bit,
            }
            prop_assert!(Summary::decode(&text, &journal).is_none());
        }

        #[test]
        fn no_bytes_panic_the_reader(bytes: Vec<u8>) {
            let sound = [&bytes[..], &crc32c::crc32c(&bytes).to_le_bytes()].concat();
            let headed = [FIRST_LINE, &bytes].concat();
            let headed = [&headed[..], &crc32c::crc32c(&headed).to_le_bytes()].concat();
            for text in [bytes, sound, headed] {
                let _ = Summary::decode(&text, b"journal");
            }
        }
    }
}
