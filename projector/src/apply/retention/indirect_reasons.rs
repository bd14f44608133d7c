//! Erases the reasons that concern a customer through a code, a flag, a case, an exemption or a pending write.

use super::erasure::{ERASED, erase, erase_reasons_of_case};
use crate::apply::working_state::WorkingState;
use crate::state::audit::AuditRecord;
use crate::state::license::CodeStatus;
use crate::state::pages::Pages;
use crate::vocabulary::subject::FlagSubject;
use events::case_number::CaseNumber;
use events::ids::LogIndex;
use events::vocabulary::Event;
use events::vocabulary::description::Subject;
use std::collections::BTreeSet;

/// The audit records that an erasure covers, although they do not name its subjects.
#[derive(Default)]
struct ErasedWrites {
    entries: BTreeSet<LogIndex>,
    bulk_changes: BTreeSet<LogIndex>,
    /// The reasons of pending writes. Only the first part of such a write has a known index.
    pending_reasons: BTreeSet<Box<str>>,
    /// The record of a restored code does not say which one it is, only that it is later than this.
    first_undone_void: Option<LogIndex>,
}

impl WorkingState {
    /// Covers all erasures so far, so that it also completes those of earlier feature levels.
    pub(super) fn erase_indirect_reasons(&mut self) {
        if self.erasures().last == 0 {
            return;
        }
        self.erase_case_reasons();
        let mut writes = self.erased_voids();
        writes.bulk_changes = self.erase_bulk_changes();
        let records = self.additions.audit.logins.values().flat_map(|login| login.latest_first(|_| false));
        let pending = records.filter(|record| writes.bulk_changes.contains(&record.index));
        writes.pending_reasons = pending.map(|record| record.reason.clone()).collect();
        let mut audit = std::mem::take(&mut self.additions.audit);
        audit.logins.values_mut().for_each(|login| login.replace(|it| self.erased_record(it, &writes)));
        self.additions.audit = audit;
    }

    fn erase_case_reasons(&mut self) {
        let erased = self.cases.numbered().filter(|(at, case)| {
            let opened = self.flags.get(case.flag).map(|flag| flag.raised);
            let index = case.decided.as_ref().map(|decision| decision.index).or(opened);
            index.is_some_and(|index| self.is_subject_erased(Subject::Case(*at), index))
        });
        for at in Vec::from_iter(erased.map(|(at, _)| at)) {
            self.cases.get_mut(at).into_iter().for_each(erase_reasons_of_case);
        }
    }

    fn erased_voids(&self) -> ErasedWrites {
        let mut writes = ErasedWrites::default();
        for (number, void) in self.additions.code_history.voided.numbered() {
            let codes = void.replaced_by.into_iter().chain([void.code]);
            let mut codes = codes.filter_map(|at| self.code_digest_at(at));
            if codes.any(|code| self.is_erased(&FlagSubject::Code(code), void.index)) {
                writes.entries.insert(void.index);
                let is_void = self.codes.get(void.code).is_some_and(|code| code.status == CodeStatus::Void);
                if !is_void || self.index.voided.get(&void.code) != Some(&number) {
                    writes.first_undone_void.get_or_insert(void.index);
                }
            }
        }
        writes
    }

    /// An approval would log the text of pending events again. Returns the IDs of all erased bulk changes.
    fn erase_bulk_changes(&mut self) -> BTreeSet<LogIndex> {
        let mut changes = std::mem::take(&mut self.additions.large_changes.all);
        for change in &mut changes {
            let mut events = change.held_events();
            self.conceal_events(change.id, &mut events);
            let encoded = events.iter().map(|event| Some((event.kind(), event.encode().ok()?)));
            let Some(encoded) = encoded.collect::<Option<Vec<_>>>() else { continue };
            if !change.held.iter().eq(&encoded) {
                change.held = Pages::default();
                for event in encoded {
                    change.held.push(event);
                }
                let signatures =
                    [&mut change.asked].into_iter().chain(&mut change.confirmed).chain(&mut change.ended);
                signatures.for_each(|signature| erase(&mut signature.reason));
            }
        }
        let erased = changes.iter().filter(|change| change.asked.reason == ERASED).map(|it| it.id).collect();
        self.additions.large_changes.all = changes;
        erased
    }

    /// The record without its erased text, if it has any.
    fn erased_record(&self, record: &AuditRecord, writes: &ErasedWrites) -> Option<AuditRecord> {
        let has_reason = !["", ERASED].contains(&&*record.reason);
        if record.index > self.erasures().last || !has_reason || !self.is_record_erased(record, writes) {
            return None;
        }
        let mut about = record.about.to_string();
        self.conceal_customer(&mut about, record.index);
        Some(AuditRecord { about: about.into(), reason: ERASED.into(), ..record.clone() })
    }

    fn is_record_erased(&self, record: &AuditRecord, writes: &ErasedWrites) -> bool {
        let AuditRecord { index, about, .. } = record;
        let is_erased = |subject| self.is_subject_erased(subject, *index);
        let id = about.split([' ', ':']).next().unwrap_or_default();
        let is_about_erased = match Event::name_of(record.kind).unwrap_or_default() {
            "SubjectAllowed" | "AllowanceEnded" => about.parse().is_ok_and(|it| self.is_erased(&it, *index)),
            "CaseDecided" | "StepApproved" | "StepRejected" => {
                id.parse().is_ok_and(|case: CaseNumber| is_erased(Subject::Case(case.at())))
            }
            "LargeChangeConfirmed" | "LargeChangeRejected" | "LargeChangeUndone" => {
                id.parse().is_ok_and(|change| writes.bulk_changes.contains(&change))
            }
            "WriteGuarded" => writes.pending_reasons.contains(&record.reason),
            "CodeRestored" => writes.first_undone_void.is_some_and(|void| void < *index),
            _ => id
                .parse()
                .map(Subject::License)
                .or_else(|_| id.parse().map(Subject::Flag))
                .is_ok_and(is_erased),
        };
        is_about_erased || writes.entries.contains(index)
    }
}
