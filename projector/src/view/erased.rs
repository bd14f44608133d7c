//! Removes erased text from history before it is shown. Every output of past events, changes, states and back-tests
//! passes through here.
//!
//! `self` is always the state at the end of the log, which knows all erasures. Nothing here is replayed or hashed, so
//! digests and outcomes are those of the stored log.

use super::api_types::FlagView;
use super::back_test::BackTestReport;
use crate::apply::changes::{Change, LicenseMoveView};
use crate::apply::projector::Projector;
use crate::apply::retention::{ERASED, erase, erase_unlogged, is_network_fact};
use crate::state::erasures::Owner;
use crate::vocabulary::subject::FlagSubject;
use events::batch::{access, split_stamp};
use events::ids::{CustomerDigest, LogIndex};
use events::vocabulary::{CustomerErased, Event, Tick};
use std::borrow::Cow;
use std::collections::BTreeMap;

impl Projector {
    /// The index of the last erasure, or zero. Later entries have no erased text.
    #[must_use]
    pub fn last_erasure(&self) -> LogIndex {
        self.state.erasures().last
    }

    /// Removes the erased text from the events of the entry at `index`.
    pub fn conceal_events(&self, index: LogIndex, events: &mut [Event]) {
        self.state.conceal_events(index, events);
    }

    /// The events in the payload of the entry at `index` that have erased text, without that text, by their ordinal.
    #[must_use]
    pub fn erased_events(&self, index: LogIndex, payload: &[u8]) -> BTreeMap<usize, Event> {
        let batch = split_stamp(payload).and_then(|(_, batch)| access(batch));
        let Some(batch) = batch.ok().filter(|_| index <= self.last_erasure()) else { return BTreeMap::new() };
        // An event that cannot be decoded is not shown.
        let stored = Vec::from_iter(batch.decode_events().map(|it| it.unwrap_or_else(|_| Tick {}.into())));
        let mut shown = stored.clone();
        self.conceal_events(index, &mut shown);
        shown.into_iter().enumerate().filter(|(ordinal, event)| *event != stored[*ordinal]).collect()
    }

    /// A past state of this log without the text that was erased since. Its digest is not that of the log.
    #[must_use]
    pub fn shown_state<'a>(&self, past: &'a Projector) -> Cow<'a, Projector> {
        let key = self.retention().reference_key;
        let Some(key) = key.filter(|_| past.applied() < self.last_erasure()) else {
            return Cow::Borrowed(past);
        };
        let mut erasure =
            CustomerErased { licenses: Vec::new(), devices: Vec::new(), key, by: String::new() };
        for owner in self.state.erasures().after(past.applied()) {
            match owner {
                Owner::License(license) => erasure.licenses.push(license),
                Owner::Device(device) => erasure.devices.push(device),
                Owner::Customer(_) => {}
            }
        }
        let mut shown = past.clone();
        erase_unlogged(&mut shown.state, past.applied(), &erasure);
        shown.state.additions.last_changes = past.state.additions.last_changes.clone();
        Cow::Owned(shown)
    }

    /// Applies the erasure of a later entry that no replay can reach. Afterwards, the state is only good for concealing
    /// what precedes the entries that it has missed.
    pub fn danger_erase(&mut self, index: LogIndex, erasure: &CustomerErased) {
        erase_unlogged(&mut self.state, index, erasure);
    }

    /// A change of the entry at `index`, as it is sent now. Stored changes have no reference, so this adds the present one.
    #[must_use]
    pub fn shown_change(&self, index: LogIndex, change: &Change) -> Change {
        let mut change = change.clone();
        if let Change::License { license, reference, .. }
        | Change::LicenseActivated { license, reference, .. }
        | Change::Code { code: license, reference, .. }
        | Change::LicenseMoved(LicenseMoveView { license, reference, .. }) = &mut change
        {
            *reference = self.reference(license).map(ToOwned::to_owned);
        }
        if index <= self.last_erasure() {
            self.conceal_change(index, &mut change);
        }
        change
    }

    /// Removes erased customers and networks from the report of a back-test.
    #[must_use]
    pub fn shown_back_test(&self, mut report: BackTestReport) -> BackTestReport {
        report.gained.iter_mut().for_each(|flag| self.conceal_flag(flag));
        report.lost.iter_mut().for_each(|it| self.conceal_subject(it.index, &mut it.subject));
        // A tally does not say when it counted, so any erasure since the start of the test covers it.
        let start = self.state.additions.log_times.last_until(report.from).max(1);
        for tally in report.rules.iter_mut().map(|hits| &mut hits.counted) {
            if let Some(subject) = &mut tally.about {
                self.conceal_subject(start, subject);
            }
        }
        report
    }

    fn conceal_change(&self, index: LogIndex, change: &mut Change) {
        let is_erased = |subject: &FlagSubject| self.state.is_erased(subject, index);
        match change {
            Change::LicenseMoved(LicenseMoveView { license, reason, .. })
            | Change::Code { code: license, reason, .. }
                if is_erased(&FlagSubject::License(*license)) =>
            {
                erase(reason);
            }
            Change::Notified { device, reason, .. } if is_erased(&FlagSubject::Device(*device)) => {
                erase(reason)
            }
            Change::CaseDecided { subject, reason, .. } if is_erased(subject) => erase(reason),
            Change::CaseOpened { subject, terminals, .. }
            | Change::ApprovalAsked { subject, terminals, .. }
                if is_erased(subject) =>
            {
                terminals.iter_mut().for_each(|it| (it.network, it.asn, it.country) = (None, None, None));
            }
            _ => {}
        }
        if let Change::FlagRaised { subject, .. }
        | Change::FlagCleared { subject, .. }
        | Change::FlagNotified { subject, .. }
        | Change::CaseOpened { subject, .. }
        | Change::CaseDecided { subject, .. }
        | Change::CaseEnded { subject, .. }
        | Change::ApprovalAsked { subject, .. }
        | Change::OperationHeld { subject, .. }
        | Change::OperationSimulated { subject, .. } = change
        {
            self.conceal_subject(index, subject);
        }
    }

    fn conceal_subject(&self, index: LogIndex, subject: &mut FlagSubject) {
        if matches!(subject, FlagSubject::Customer(_)) && self.state.is_erased(subject, index) {
            *subject = FlagSubject::Customer(CustomerDigest::from_bytes([0; CustomerDigest::BYTES]));
        }
    }

    /// Removes what an erasure removes from a stored flag.
    fn conceal_flag(&self, flag: &mut FlagView) {
        let is_erased = self.state.is_erased(&flag.subject, flag.raised);
        let is_network =
            matches!(flag.subject, FlagSubject::Address(_) | FlagSubject::Country(_) | FlagSubject::Asn(_));
        self.conceal_subject(flag.raised, &mut flag.subject);
        let Some(found) = &mut flag.found else { return };
        for member in &mut found.members {
            let device = member.who.parse().ok().filter(|_| is_network).map(FlagSubject::Device);
            let subject = device.or_else(|| member.who.parse().ok().map(FlagSubject::Customer));
            if subject.is_some_and(|it| self.state.is_erased(&it, member.index))
                || (is_erased && is_network_fact(&member.who))
            {
                found.says = found.says.replace(&member.who, ERASED);
                found.observations.retain(|it| it.index != member.index);
                member.who = ERASED.to_owned();
            }
        }
        if is_erased {
            found.observations.iter_mut().for_each(|it| (it.country, it.asn) = (None, None));
        }
    }
}
