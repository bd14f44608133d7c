//! The state of every unit, computed from the journal's lines. This module does no I/O.
//!
//! ```text
//!   planned ──▶ burning ──▶ read back ──▶ burned ──▶ exported in a manifest
//!      │           │            │
//!      └───────────┴────────────┴───────▶ voided
//! ```
//!
//! Invariants:
//! - Units are numbered from 1, and a journal never uses a number again.
//! - At most one unit is unfinished (planned, burning or read back); no other is planned before it is burned or voided.
//! - A unit is in at most one manifest, and only a burned one.

use super::step::{ManifestNumber, PlannedUnit, Step, Tag, UnitNumber, VoidReason};
use events::ids::{LotId, RecordDigest, StationId};
use events::time::Timestamp;
use std::collections::BTreeMap;

/// Why a step cannot follow the ones before it.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum LedgerError {
    #[error("must begin with the station and its lot, exactly once")]
    Opening,
    #[error("plans unit {got}, but unit {expected} is next")]
    UnitNumber { expected: UnitNumber, got: UnitNumber },
    #[error("plans a unit while unit {0} is unfinished")]
    Unfinished(UnitNumber),
    #[error("marks unit {unit} as `{to}` although it is `{from}`")]
    Transition { unit: UnitNumber, from: UnitState, to: UnitState },
    #[error("names unit {0}, which was never planned")]
    UnknownUnit(UnitNumber),
    #[error("is manifest {got}, but manifest {expected} is next")]
    ManifestNumber { expected: ManifestNumber, got: ManifestNumber },
    #[error("exports unit {0}, which is not burned or was exported before")]
    NotExportable(UnitNumber),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UnitState {
    Planned,
    Burning,
    ReadBack,
    Burned,
    Voided(VoidReason),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unit {
    pub state: UnitState,
    pub planned: PlannedUnit,
    /// When it reached this state.
    pub at: Timestamp,
    pub manifest: Option<ManifestNumber>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExportedManifest {
    pub at: Timestamp,
    pub units: Vec<UnitNumber>,
}

/// All units of one station.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Ledger {
    owner: Option<(StationId, LotId)>,
    units: BTreeMap<UnitNumber, Unit>,
    manifests: BTreeMap<ManifestNumber, ExportedManifest>,
    burned: u32,
    unfinished: Option<UnitNumber>,
    /// Provisioned units, indexed by hardware and by record.
    by_hardware: BTreeMap<Tag, UnitNumber>,
    by_record: BTreeMap<RecordDigest, UnitNumber>,
    last: Timestamp,
}

impl Ledger {
    /// A ledger of finished units, in the order of their numbers. `manifests` has the time of each export.
    pub(super) fn of_finished(
        owner: (StationId, LotId),
        last: Timestamp,
        manifests: &[Timestamp],
        units: Vec<Unit>,
    ) -> Self {
        let made =
            (1..).zip(manifests).map(|(number, at)| (number, ExportedManifest { at: *at, units: vec![] }));
        let mut manifests: BTreeMap<ManifestNumber, ExportedManifest> = made.collect();
        for unit in &units {
            if let Some(manifest) = unit.manifest.and_then(|number| manifests.get_mut(&number)) {
                manifest.units.push(unit.planned.unit);
            }
        }
        let burned = || units.iter().filter(|unit| unit.state == UnitState::Burned);
        Ledger {
            owner: Some(owner),
            burned: burned().count() as u32,
            unfinished: None,
            by_hardware: burned().map(|unit| (unit.planned.hardware, unit.planned.unit)).collect(),
            by_record: units.iter().map(|unit| (unit.planned.record, unit.planned.unit)).collect(),
            units: units.into_iter().map(|unit| (unit.planned.unit, unit)).collect(),
            manifests,
            last,
        }
    }

    /// The station and lot of the journal; `None` while it is empty.
    #[must_use]
    pub fn owner(&self) -> Option<(StationId, LotId)> {
        self.owner
    }

    #[must_use]
    pub fn units(&self) -> &BTreeMap<UnitNumber, Unit> {
        &self.units
    }

    #[must_use]
    pub fn manifests(&self) -> &BTreeMap<ManifestNumber, ExportedManifest> {
        &self.manifests
    }

    /// The number of provisioned units.
    #[must_use]
    pub fn burned(&self) -> u32 {
        self.burned
    }

    #[must_use]
    pub fn next_unit(&self) -> UnitNumber {
        self.units.last_key_value().map_or(1, |(last, _)| last.saturating_add(1))
    }

    /// The unit that is neither provisioned nor voided.
    #[must_use]
    pub fn unfinished(&self) -> Option<(UnitNumber, &Unit)> {
        self.unfinished.and_then(|number| self.units.get(&number).map(|unit| (number, unit)))
    }

    /// The unit that was provisioned on a terminal with this hardware.
    #[must_use]
    pub fn burned_on(&self, hardware: &Tag) -> Option<UnitNumber> {
        self.by_hardware.get(hardware).copied()
    }

    /// The unit that was planned with this record, in any state.
    #[must_use]
    pub fn with_record(&self, record: &RecordDigest) -> Option<(UnitNumber, &Unit)> {
        let number = self.by_record.get(record)?;
        self.units.get(number).map(|unit| (*number, unit))
    }

    /// Provisioned units that are not in a manifest yet, in order.
    #[must_use]
    pub fn unexported(&self) -> Vec<UnitNumber> {
        let waiting = |unit: &Unit| unit.state == UnitState::Burned && unit.manifest.is_none();
        self.units.iter().filter(|(_, unit)| waiting(unit)).map(|(&number, _)| number).collect()
    }

    #[must_use]
    pub fn next_manifest(&self) -> ManifestNumber {
        self.manifests.last_key_value().map_or(1, |(last, _)| last.saturating_add(1))
    }

    /// The latest time of any step. It is in the future if the station's clock was ahead.
    #[must_use]
    pub fn latest(&self) -> Timestamp {
        self.last
    }

    /// Whether `step` may come next.
    pub fn check(&self, step: &Step) -> Result<(), LedgerError> {
        if self.owner.is_none() != matches!(step, Step::Opened { .. }) {
            return Err(LedgerError::Opening);
        }
        match step {
            Step::Opened { .. } => Ok(()),
            Step::Planned(planned) => self.check_planned(planned.unit),
            Step::Burning { unit } => self.check_transition(*unit, UnitState::Burning),
            Step::ReadBack { unit } => self.check_transition(*unit, UnitState::ReadBack),
            Step::Burned { unit } => self.check_transition(*unit, UnitState::Burned),
            Step::Voided { unit, reason } => self.check_transition(*unit, UnitState::Voided(*reason)),
            Step::Exported { manifest, units } => self.check_exported(*manifest, units),
        }
    }

    pub fn apply(&mut self, at: Timestamp, step: &Step) -> Result<(), LedgerError> {
        self.check(step)?;
        self.last = self.last.max(at);
        match step {
            Step::Opened { station, lot } => self.owner = Some((*station, *lot)),
            Step::Planned(planned) => self.plan(at, planned),
            Step::Burning { unit } => self.put(*unit, UnitState::Burning, at),
            Step::ReadBack { unit } => self.put(*unit, UnitState::ReadBack, at),
            Step::Burned { unit } => self.finish(*unit, UnitState::Burned, at),
            Step::Voided { unit, reason } => self.finish(*unit, UnitState::Voided(*reason), at),
            Step::Exported { manifest, units } => self.export(at, *manifest, units),
        }
        Ok(())
    }

    fn check_planned(&self, unit: UnitNumber) -> Result<(), LedgerError> {
        if let Some(unfinished) = self.unfinished {
            return Err(LedgerError::Unfinished(unfinished));
        }
        let expected = self.next_unit();
        if unit != expected {
            return Err(LedgerError::UnitNumber { expected, got: unit });
        }
        Ok(())
    }

    fn check_transition(&self, unit: UnitNumber, to: UnitState) -> Result<(), LedgerError> {
        let from = self.units.get(&unit).ok_or(LedgerError::UnknownUnit(unit))?.state;
        let allowed = match to {
            UnitState::Planned => false,
            UnitState::Burning => from == UnitState::Planned,
            UnitState::ReadBack => from == UnitState::Burning,
            UnitState::Burned => from == UnitState::ReadBack,
            UnitState::Voided(_) => {
                matches!(from, UnitState::Planned | UnitState::Burning | UnitState::ReadBack)
            }
        };
        if allowed { Ok(()) } else { Err(LedgerError::Transition { unit, from, to }) }
    }

    fn check_exported(&self, manifest: ManifestNumber, units: &[UnitNumber]) -> Result<(), LedgerError> {
        let expected = self.next_manifest();
        if manifest != expected {
            return Err(LedgerError::ManifestNumber { expected, got: manifest });
        }
        let exportable = |number: &UnitNumber| {
            self.units.get(number).is_some_and(|u| u.state == UnitState::Burned && u.manifest.is_none())
        };
        let twice = units.windows(2).find(|pair| pair[0] >= pair[1]).map(|pair| &pair[1]);
        match units.iter().find(|number| !exportable(number)).or(twice) {
            Some(number) => Err(LedgerError::NotExportable(*number)),
            None => Ok(()),
        }
    }

    fn plan(&mut self, at: Timestamp, planned: &PlannedUnit) {
        let unit = Unit { state: UnitState::Planned, planned: planned.clone(), at, manifest: None };
        self.by_record.insert(planned.record, planned.unit);
        self.units.insert(planned.unit, unit);
        self.unfinished = Some(planned.unit);
    }

    fn put(&mut self, number: UnitNumber, state: UnitState, at: Timestamp) {
        if let Some(unit) = self.units.get_mut(&number) {
            unit.state = state;
            unit.at = at;
        }
    }

    fn finish(&mut self, number: UnitNumber, state: UnitState, at: Timestamp) {
        self.put(number, state, at);
        self.unfinished = None;
        if let (UnitState::Burned, Some(unit)) = (state, self.units.get(&number)) {
            self.burned += 1;
            self.by_hardware.insert(unit.planned.hardware, number);
        }
    }

    fn export(&mut self, at: Timestamp, manifest: ManifestNumber, units: &[UnitNumber]) {
        for number in units {
            if let Some(unit) = self.units.get_mut(number) {
                unit.manifest = Some(manifest);
            }
        }
        self.manifests.insert(manifest, ExportedManifest { at, units: units.to_vec() });
    }
}

impl std::fmt::Display for UnitState {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            UnitState::Planned => f.write_str("planned"),
            UnitState::Burning => f.write_str("burning"),
            UnitState::ReadBack => f.write_str("read back"),
            UnitState::Burned => f.write_str("burned"),
            UnitState::Voided(reason) => write!(f, "voided ({reason})"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::step::tests::planned;
    use super::*;
    use proptest::prelude::*;

    const AT: Timestamp = Timestamp::from_millis(1000);

    fn opened() -> Ledger {
        let mut ledger = Ledger::default();
        let owner = Step::Opened { station: StationId::from_bytes([1; 4]), lot: LotId::from_bytes([2; 4]) };
        ledger.apply(AT, &owner).unwrap();
        ledger
    }

    fn burn(ledger: &mut Ledger, unit: UnitNumber) {
        let steps = [
            Step::Planned(planned(unit)),
            Step::Burning { unit },
            Step::ReadBack { unit },
            Step::Burned { unit },
        ];
        for step in steps {
            ledger.apply(AT, &step).unwrap();
        }
    }

    #[test]
    fn the_number_of_a_voided_unit_is_never_used_again() {
        let mut ledger = opened();
        ledger.apply(AT, &Step::Planned(planned(1))).unwrap();
        ledger.apply(AT, &Step::Voided { unit: 1, reason: VoidReason::Blank }).unwrap();
        let again = ledger.apply(AT, &Step::Planned(planned(1)));
        assert_eq!(again, Err(LedgerError::UnitNumber { expected: 2, got: 1 }));
        burn(&mut ledger, 2);
        assert_eq!((ledger.burned(), ledger.next_unit()), (1, 3));
    }

    #[test]
    fn a_unit_is_exported_once() {
        let mut ledger = opened();
        burn(&mut ledger, 1);
        assert_eq!(ledger.unexported(), vec![1]);
        ledger.apply(AT, &Step::Exported { manifest: 1, units: vec![1] }).unwrap();
        assert!(ledger.unexported().is_empty());
        let again = ledger.apply(AT, &Step::Exported { manifest: 2, units: vec![1] });
        assert_eq!(again, Err(LedgerError::NotExportable(1)));
        burn(&mut ledger, 2);
        let doubled = ledger.apply(AT, &Step::Exported { manifest: 2, units: vec![2, 2] });
        assert_eq!(doubled, Err(LedgerError::NotExportable(2)));
    }

    fn any_step() -> impl Strategy<Value = Step> {
        let unit = 1u32..5;
        prop_oneof![
            unit.clone().prop_map(|unit| Step::Planned(planned(unit))),
            unit.clone().prop_map(|unit| Step::Burning { unit }),
            unit.clone().prop_map(|unit| Step::ReadBack { unit }),
            unit.clone().prop_map(|unit| Step::Burned { unit }),
            unit.clone().prop_map(|unit| Step::Voided { unit, reason: VoidReason::Blank }),
            (1u32..4, prop::collection::vec(unit, 0..3))
                .prop_map(|(manifest, units)| Step::Exported { manifest, units }),
        ]
    }

    proptest! {
        #[test]
        fn no_order_of_steps_breaks_an_invariant(steps in prop::collection::vec(any_step(), 0..60)) {
            let mut ledger = opened();
            for step in steps {
                let before = ledger.clone();
                if ledger.apply(AT, &step).is_err() {
                    prop_assert_eq!(&before, &ledger);
                }
                let states = ledger.units().values().map(|u| u.state);
                let open = states.clone().filter(|s| !matches!(s, UnitState::Burned | UnitState::Voided(_)));
                prop_assert_eq!(open.count(), usize::from(ledger.unfinished().is_some()));
                prop_assert_eq!(states.filter(|s| *s == UnitState::Burned).count(), ledger.burned() as usize);
                prop_assert!(before.next_unit() <= ledger.next_unit());
                for (number, unit) in before.units() {
                    let now = &ledger.units()[number];
                    prop_assert_eq!(&unit.planned, &now.planned);
                    if matches!(unit.state, UnitState::Burned | UnitState::Voided(_)) {
                        prop_assert_eq!(unit.state, now.state);
                    }
                }
            }
        }
    }
}
