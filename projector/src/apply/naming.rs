//! Labels and references.

use super::outcome::{Decline, Outcome};
use super::step::Step;
use crate::state::names::Names;
use events::limits::{CODES_PER_EVENT_MAX, LABELS_PER_EVENT_MAX, NAMING_CHARS_MAX};
use events::vocabulary::{ReferenceSet, UnitsLabelled};

impl Step<'_> {
    pub(crate) fn units_labelled(&mut self, event: &UnitsLabelled) -> Outcome {
        let labels = &event.labels;
        if labels.len() > LABELS_PER_EVENT_MAX || !labels.iter().all(|unit| fits(&unit.label)) {
            return Outcome::Declined(Decline::Malformed);
        }
        let slots: Option<Vec<_>> = labels.iter().map(|unit| self.state.slot_of(&unit.device)).collect();
        let Some(slots) = slots else { return Outcome::Declined(Decline::UnknownDevice) };
        let named = slots.into_iter().zip(labels.iter().map(|unit| unit.label.as_str()));
        name_all(&mut self.state.labels, named)
    }

    pub(crate) fn reference_set(&mut self, event: &ReferenceSet) -> Outcome {
        if event.codes.len() > CODES_PER_EVENT_MAX || !fits(&event.reference) {
            return Outcome::Declined(Decline::Malformed);
        }
        let codes: Option<Vec<_>> = event.codes.iter().map(|code| self.state.code_at(code)).collect();
        let Some(codes) = codes else { return Outcome::Declined(Decline::UnknownCode) };
        // A license keeps the reference of the code that created it, whatever code opens it now.
        let sold = codes.into_iter().map(|code| self.state.code_sold(code));
        let sold: Vec<_> = sold.map(|code| (code, event.reference.as_str())).collect();
        name_all(&mut self.state.references, sold)
    }
}

fn fits(text: &str) -> bool {
    text.chars().count() <= NAMING_CHARS_MAX
}

/// The caller checked that all are known.
fn name_all<'a>(names: &mut Names, named: impl IntoIterator<Item = (u32, &'a str)>) -> Outcome {
    let changed = named.into_iter().fold(false, |changed, (at, text)| names.set(at, text) | changed);
    if changed { Outcome::Accepted } else { Outcome::Duplicate }
}
