//! Applies the changes that a restore repeats.
//!
//! The restore may also have lost the subject of a change, such as a device that was imported and then stolen. The change
//! is then deferred, and takes effect in the entry that creates its subject again, so the subject is never usable.

use crate::apply::outcome::Outcome;
use crate::apply::retention::erase;
use crate::apply::step::Step;
use crate::apply::working_state::WorkingState;
use crate::apply::writes::request::RequestStatus;
use crate::state::license::{code_of, license_id};
use crate::state::restore::LostSubject;
use events::vocabulary::description::Subject;
use events::vocabulary::{
    ChangesRepeated, CodeRestored, CodeVoided, Event, LostImportsAllowed, OwnPlanTopUpsIssued,
    TopUpCodesIssued,
};

impl Step<'_> {
    pub(crate) fn changes_repeated(&mut self, event: &ChangesRepeated) -> Outcome {
        let repeats = &mut self.state.additions.repeats;
        if repeats.last_change != event.previous_change {
            self.keyed = RequestStatus::Settled(Outcome::Duplicate);
            return Outcome::Duplicate;
        }
        repeats.last_change = Some(event.last_change);
        self.is_repeating = true;
        Outcome::Accepted
    }

    pub(crate) fn lost_imports_allowed(&mut self, event: LostImportsAllowed) -> Outcome {
        self.state
            .additions
            .repeats
            .lost_imports
            .entry(event.station)
            .or_default()
            .extend(event.lost_devices);
        Outcome::Accepted
    }

    /// Stores a repeated change whose subject does not exist. Returns `None` if the event applies now.
    pub(crate) fn defer(&mut self, event: &Event) -> Option<Outcome> {
        if !self.is_repeating {
            return None;
        }
        let subject = subject_of(event).filter(|subject| !self.state.has_subject(subject))?;
        let encoded = (event.kind(), event.encode().ok()?);
        let deferred = self.state.additions.repeats.deferred.entry(subject).or_default();
        deferred.push(encoded);
        // The log and the deferred changes have text about the subject already.
        if matches!(event, Event::CustomerErased(_)) {
            deferred.iter_mut().for_each(|change| _ = erase_reason(change));
            return None;
        }
        Some(Outcome::Accepted)
    }

    /// Applies the deferred changes of those `subjects` that now exist, as if they followed the entry's `events`.
    pub(crate) fn apply_deferred(&mut self, subjects: Vec<LostSubject>, events: usize) {
        let mut due = Vec::new();
        for subject in subjects {
            if self.state.has_subject(&subject) {
                due.extend(self.state.additions.repeats.deferred.remove(&subject).into_iter().flatten());
            }
        }
        let due = due.into_iter().filter_map(|(kind, bytes)| Event::decode(kind, &bytes).ok());
        for (ordinal, event) in (events..).zip(due) {
            let _nobody_waits_for_it = self.dispatch(u16::try_from(ordinal).unwrap_or(u16::MAX), event);
        }
    }
}

impl WorkingState {
    /// The subjects with deferred changes that these events may create.
    pub(crate) fn returning_subjects(&self, events: &[Event]) -> Vec<LostSubject> {
        let deferred = &self.additions.repeats.deferred;
        if deferred.is_empty() {
            return Vec::new();
        }
        let created_by = |event: &Event| match event {
            Event::DeviceProvisioned(event) => vec![LostSubject::Device(event.device)],
            Event::StationCertified(event) => vec![LostSubject::Station(event.station)],
            Event::ApiTokenCreated(event) => vec![LostSubject::Token(event.token_id.clone())],
            Event::ResellerTokenCreated(event) => vec![LostSubject::Token(event.token.token_id.clone())],
            Event::LicenseCreated(event) => vec![LostSubject::License(event.license)],
            // A code has no text to erase until one of these events follows.
            Event::CustomerSet(event) => vec![LostSubject::License(event.license)],
            Event::ReferenceSet(event) => {
                event.codes.iter().map(|code| LostSubject::License(license_id(code))).collect()
            }
            Event::CodesIssued(issued)
            | Event::TopUpCodesIssued(TopUpCodesIssued { codes: issued, .. })
            | Event::OwnPlanTopUpsIssued(OwnPlanTopUpsIssued { codes: issued }) => {
                issued.codes.iter().map(|code| LostSubject::Code(license_id(code))).collect()
            }
            Event::UpdateCreated(_) | Event::UpdatePlanned(_) | Event::StagedUpdatePlanned(_) => {
                deferred.keys().filter(|it| matches!(it, LostSubject::Rollout(_))).cloned().collect()
            }
            _ => Vec::new(),
        };
        events.iter().flat_map(created_by).collect()
    }

    fn has_subject(&self, subject: &LostSubject) -> bool {
        match subject {
            LostSubject::Token(id) => self.additions.api_tokens.contains_key(id),
            LostSubject::Station(id) => self.stations.contains_key(id),
            LostSubject::Rollout(id) => self.index.rollouts.contains_key(id),
            LostSubject::Device(id) => self.handle_of(id).is_some(),
            LostSubject::Code(id) => self.code_at(&code_of(id)).is_some(),
            LostSubject::License(id) => {
                self.license_by_id(id).is_some()
                    || self.code_at(&code_of(id)).is_some()
                    || self.additions.tenures.contains_key(id)
            }
        }
    }
}

fn erase_reason((kind, bytes): &mut (u16, Vec<u8>)) -> Option<()> {
    let mut event = Event::decode(*kind, bytes).ok()?;
    erase(event.reason_mut()?);
    *bytes = event.encode().ok()?;
    Some(())
}

/// A restore repeats each change with an event that has a single subject.
fn subject_of(event: &Event) -> Option<LostSubject> {
    match event {
        Event::ApiTokenRevoked(event) => Some(LostSubject::Token(event.token_id.clone())),
        Event::StationRevoked(event) => Some(LostSubject::Station(event.station)),
        Event::UpdateAborted(event) => Some(LostSubject::Rollout(event.rollout)),
        Event::CodeVoided(CodeVoided { code, .. }) | Event::CodeRestored(CodeRestored { code, .. }) => {
            Some(LostSubject::Code(license_id(code)))
        }
        // It names a session, which no import brings back.
        Event::OwnerConfirmed(_) => None,
        _ => match event.description().subjects.first()? {
            Subject::Device(device) => Some(LostSubject::Device(*device)),
            Subject::License(license) => Some(LostSubject::License(*license)),
            _ => None,
        },
    }
}
