//! Maintains the audit log: records each write that changed something under its caller's name. Logins are revoked by
//! the same name.

use super::legacy;
use crate::apply::outcome::{Decline, Outcome};
use crate::apply::step::Step;
use crate::apply::working_state::WorkingState;
use crate::state::audit::AuditRecord;
use events::ids::{DeviceId, LicenseId};
use events::vocabulary::description::{Audit, Description};
use events::vocabulary::{AccountNamed, Event, LoginRestored, LoginRevoked, WriteAttributed};
use std::collections::BTreeSet;

/// A write before it is applied: its caller, and what each event would change.
pub(crate) struct AttributedWrite {
    pub caller: WriteAttributed,
    events: Vec<Option<Summary>>,
    /// A restore repeats unrelated changes in one batch, and each gets its own record.
    is_restore: bool,
}

struct Summary {
    kind: u16,
    is_guard: bool,
    about: String,
    reason: String,
    devices: Vec<DeviceId>,
    licenses: Vec<u32>,
    /// The license that the event would create.
    new_license: Option<LicenseId>,
}

impl AttributedWrite {
    /// Returns `None` for a batch that is not an API write.
    pub(crate) fn of(state: &WorkingState, events: &[Event]) -> Option<Self> {
        let (Event::WriteAttributed(caller), events) = events.split_last()? else { return None };
        if legacy::keeps_no_audit_log(state) {
            return None;
        }
        let summary = |event: &Event| {
            let Description { subjects, reason, audit, .. } = event.description();
            let (about, reason, subjects) = match audit {
                Audit::Omitted => return None,
                Audit::Kind => (String::new(), None, Vec::new()),
                Audit::Devices => (String::new(), None, subjects),
                Audit::Full { about } => (about, reason, subjects),
            };
            Some(Summary {
                kind: event.kind(),
                is_guard: matches!(event, Event::WriteGuarded(_)),
                about,
                reason: reason.unwrap_or_default().to_owned(),
                devices: state.resolve_devices(&subjects),
                licenses: subjects.iter().filter_map(|subject| state.resolve_license(*subject)).collect(),
                new_license: new_license(state, event),
            })
        };
        Some(Self {
            caller: caller.clone(),
            events: events.iter().map(summary).collect(),
            is_restore: matches!(events.first(), Some(Event::ChangesRepeated(_)))
                || matches!(events.last(), Some(Event::ClusterCreated(_)))
                    && !legacy::audits_restore_as_one_change(state),
        })
    }
}

fn new_license(state: &WorkingState, event: &Event) -> Option<LicenseId> {
    let Event::LicenseCreated(event) = event else { return None };
    state.license_by_id(&event.license).is_none().then_some(event.license)
}

impl Step<'_> {
    /// Omits rejected and duplicate events, which changed nothing. A write that waits for a second approver is recorded
    /// as pending.
    pub(crate) fn record_write(&mut self, write: AttributedWrite, outcomes: &[Outcome]) {
        let changed = |summary: &Summary, outcome: &Outcome| match summary.is_guard {
            true => *outcome == Outcome::Declined(Decline::NeedsSecondPerson),
            false => {
                matches!(outcome, Outcome::Accepted | Outcome::Imported { .. } | Outcome::Ordered { .. })
            }
        };
        let events = write.events.into_iter().zip(outcomes);
        let done = Vec::from_iter(
            events.filter_map(|(summary, outcome)| summary.filter(|summary| changed(summary, outcome))),
        );
        match write.is_restore {
            true => done.into_iter().for_each(|change| self.add_record(write.caller.clone(), vec![change])),
            false => self.add_record(write.caller, done),
        }
    }

    fn add_record(&mut self, caller: WriteAttributed, done: Vec<Summary>) {
        let devices: BTreeSet<_> = done.iter().flat_map(|summary| &summary.devices).copied().collect();
        let changed = BTreeSet::from_iter(done.iter().flat_map(|summary| &summary.licenses)).len();
        let created = BTreeSet::from_iter(done.iter().filter_map(|summary| summary.new_license)).len();
        let licenses = legacy::audited_licenses(self.state, changed).unwrap_or(changed + created);
        let Some(Summary { kind, about, reason, .. }) = done.into_iter().next() else { return };
        let WriteAttributed { name, role, is_person } = caller;
        self.state.additions.audit.login_mut(&name).add(AuditRecord {
            index: self.index,
            stamp: self.now,
            role: role.into(),
            is_person,
            kind,
            about: about.into(),
            reason: reason.into(),
            devices: devices.into_iter().collect(),
            licenses: u32::try_from(licenses).unwrap_or(u32::MAX),
        });
    }

    pub(crate) fn login_revoked(&mut self, event: &LoginRevoked) -> Outcome {
        self.suspend_tokens_of_login(&event.name);
        self.set_revoked(&event.name, true)
    }

    pub(crate) fn login_restored(&mut self, event: &LoginRestored) -> Outcome {
        self.set_revoked(&event.name, false)
    }

    pub(crate) fn account_named(&mut self, AccountNamed { account, name }: &AccountNamed) -> Outcome {
        match self.state.additions.accounts.add(account, name) {
            true => Outcome::Accepted,
            false => Outcome::Duplicate,
        }
    }

    fn set_revoked(&mut self, name: &str, is_revoked: bool) -> Outcome {
        let was_revoked = self.state.additions.audit.login(name).is_some_and(|login| login.is_revoked);
        if was_revoked == is_revoked {
            return Outcome::Duplicate;
        }
        let login = self.state.additions.audit.login_mut(name);
        login.is_revoked = is_revoked;
        if is_revoked {
            login.last_revoked = self.index;
        }
        Outcome::Accepted
    }
}
