//! Sets device labels and code references.

use crate::apply::outcome::{Decline, Outcome};
use crate::apply::step::Step;
use crate::state::handle::DeviceHandle;
use crate::state::license::CodeStatus;
use events::limits::{CODES_PER_EVENT_MAX, LABELS_PER_EVENT_MAX, NAMING_CHARS_MAX};
use events::vocabulary::{ReferenceSet, UnitsLabelled};

impl Step<'_> {
    pub(crate) fn units_labelled(&mut self, event: &UnitsLabelled) -> Outcome {
        let labels = &event.labels;
        if labels.len() > LABELS_PER_EVENT_MAX || !labels.iter().all(|unit| fits(&unit.label)) {
            return Outcome::Declined(Decline::Malformed);
        }
        let handles: Option<Vec<_>> = labels.iter().map(|unit| self.state.handle_of(&unit.device)).collect();
        let Some(handles) = handles else { return Outcome::Declined(Decline::UnknownDevice) };
        outcome_of(handles.into_iter().zip(labels).map(|(handle, unit)| self.label(handle, &unit.label)))
    }

    pub(crate) fn reference_set(&mut self, event: &ReferenceSet) -> Outcome {
        if event.codes.len() > CODES_PER_EVENT_MAX || !fits(&event.reference) {
            return Outcome::Declined(Decline::Malformed);
        }
        let codes: Option<Vec<_>> = event.codes.iter().map(|code| self.state.code_at(code)).collect();
        let Some(codes) = codes else { return Outcome::Declined(Decline::UnknownCode) };
        // A license keeps the reference of the code that created it, even if a different code activates it now.
        outcome_of(codes.into_iter().map(|code| self.refer(self.state.code_sold(code), &event.reference)))
    }

    /// Sets a device's label. Returns false if it is unchanged.
    fn label(&mut self, handle: DeviceHandle, label: &str) -> bool {
        let is_new = self.state.index.labels.rename(&mut self.state.stored.labels, handle.slot(), label);
        if is_new {
            self.device_changed(handle);
        }
        is_new
    }

    /// Sets a code's reference. Returns false if it is unchanged.
    pub(crate) fn refer(&mut self, code: u32, reference: &str) -> bool {
        let is_new = self.state.index.references.rename(&mut self.state.stored.references, code, reference);
        let status = self.state.codes.get(code).map(|code| code.status);
        if is_new && let Some(CodeStatus::Used(at) | CodeStatus::Replaced(at)) = status {
            self.license_changed(at);
        }
        is_new
    }
}

fn fits(text: &str) -> bool {
    text.chars().count() <= NAMING_CHARS_MAX
}

fn outcome_of(changed: impl Iterator<Item = bool>) -> Outcome {
    if changed.filter(|is_new| *is_new).count() > 0 { Outcome::Accepted } else { Outcome::Duplicate }
}
