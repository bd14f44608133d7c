//! The feature level that a member needs to read an event. A member halts at an unknown event kind, and also at a known
//! event that names an unknown hardware component or has an unknown variant.

use super::billing::{LedgerChange, PlanSelection};
use super::shared::ComponentKind;
use super::{Event, LedgerChanged, PlanSelected};

impl Event {
    /// The lowest feature level with which a member can read this event.
    #[must_use]
    pub fn level(&self) -> u16 {
        self.level_with(ComponentKind::level)
    }

    /// Like [`Event::level`], but takes the feature level of each component from `level_of`.
    #[must_use]
    pub fn level_with(&self, level_of: impl Fn(ComponentKind) -> u16) -> u16 {
        let components = match self {
            Event::LotCreated(lot) => [&lot.required[..], &lot.optional[..]].concat(),
            Event::DeviceProvisioned(unit) => unit.components.iter().map(|digest| digest.kind).collect(),
            Event::DeviceActivated(activated) => activated.mismatched.clone(),
            Event::LedgerChanged(LedgerChanged {
                change:
                    LedgerChange::RecordPeriod(_)
                    | LedgerChange::LiftOneHold { .. }
                    | LedgerChange::CancelAtPeriodEnd,
                ..
            })
            | Event::PlanSelected(PlanSelected {
                selection: PlanSelection::TemporaryAddOns { .. }, ..
            }) => return 14,
            // `tests/formats/golden.rs` checks that no other event names a component.
            _ => Vec::new(),
        };
        components.into_iter().map(level_of).fold(self.level_of_kind(), u16::max)
    }
}

impl ComponentKind {
    /// The feature level that introduced this component. A new component gets the next unreleased level.
    #[must_use]
    pub const fn level(self) -> u16 {
        match self {
            ComponentKind::SocSerial
            | ComponentKind::EmmcCid
            | ComponentKind::MacAddress
            | ComponentKind::BoardSerial
            | ComponentKind::TpmEndorsement
            | ComponentKind::RadioSerial
            | ComponentKind::PanelSerial
            | ComponentKind::VendorDefined => 9,
        }
    }
}
