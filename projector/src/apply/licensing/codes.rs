//! Activation codes: issued, replaced, voided and restored.

use super::legacy;
use crate::apply::changes::Change;
use crate::apply::outcome::{Decline, Outcome};
use crate::apply::step::Step;
use crate::apply::working_state::WorkingState;
use crate::state::billing::catalog_key;
use crate::state::license::{Code, CodeBatch, CodeStatus, license_id};
use crate::state::subscription::VoidedCode;
use crate::text::clip;
use crate::vocabulary::CodeKind;
use events::limits::CODES_PER_EVENT_MAX;
use events::vocabulary::license::Plan;
use events::vocabulary::{CodeReplaced, CodeRestored, CodeVoided, CodesIssued};

pub(super) const NAME_BYTES_MAX: usize = 64;
const ENTITLEMENTS_MAX: usize = 32;

impl WorkingState {
    /// The catalog's plan of this name, or else that of the latest codes that have it with entitlements.
    pub(crate) fn known_plan(&self, name: &str) -> Option<&Plan> {
        let sold =
            |is_top_up| self.code_batches.get(*self.index.sold_plans.get(&(catalog_key(name), is_top_up))?);
        self.catalog_plan(name).or_else(|| Some(&sold(false).or_else(|| sold(true))?.plan))
    }

    /// The plan whose entitlements codes get if they name none.
    fn plan_for_codes(&self, event: &CodesIssued) -> Option<&Plan> {
        if legacy::takes_plans_only_from_catalog(self) {
            return self.catalog_plan(&event.plan.name);
        }
        // A retry must match its first attempt, whatever was sold in between.
        let batch = self.index.code_batches.get(&event.batch).and_then(|at| self.code_batches.get(*at));
        batch.map(|batch| &batch.plan).or_else(|| self.known_plan(&event.plan.name))
    }

    /// Whether a void code can be restored, and the code that then becomes void in its place.
    pub(crate) fn restoration(&self, at: u32) -> Result<Option<u32>, Outcome> {
        let status = |code: u32| self.codes.get(code).map(|code| code.status);
        let record =
            self.index.voided.get(&at).and_then(|record| self.additions.code_history.voided.get(*record));
        match (status(at), record.filter(|record| record.is_restorable)) {
            (Some(CodeStatus::Unused), _) => Err(Outcome::Duplicate),
            (Some(CodeStatus::Void), Some(record)) => match record.replaced_by.map(status) {
                None | Some(Some(CodeStatus::Unused)) => Ok(record.replaced_by),
                Some(Some(CodeStatus::Void)) => Err(Outcome::Declined(Decline::NothingToUndo)),
                Some(_) => Err(Outcome::Declined(Decline::CodeUsed)),
            },
            (Some(CodeStatus::Void | CodeStatus::Replaced(_)), _) => {
                Err(Outcome::Declined(Decline::NothingToUndo))
            }
            _ => Err(Outcome::Declined(Decline::CodeUsed)),
        }
    }
}

impl Step<'_> {
    /// Idempotent for each code. A conflict changes nothing.
    pub(crate) fn codes_issued(&mut self, mut event: CodesIssued, kind: CodeKind) -> Outcome {
        if event.plan.entitlements.is_empty()
            && kind.is_sold()
            && let Some(defined) = self.state.plan_for_codes(&event)
        {
            event.plan.entitlements.clone_from(&defined.entitlements);
        }
        if !is_well_formed(&event) {
            return Outcome::Declined(Decline::Malformed);
        }
        let known = self.state.index.code_batches.get(&event.batch).copied();
        if let Some(batch) = known.and_then(|at| self.state.code_batches.get(at))
            && (batch.plan != event.plan || batch.reseller != event.reseller || batch.kind != kind)
        {
            return Outcome::Declined(Decline::CodeConflict);
        }
        let issued_in = |digest| self.state.code(digest).map(|code| code.batch);
        if event.codes.iter().filter_map(issued_in).any(|batch| Some(batch) != known) {
            return Outcome::Declined(Decline::CodeConflict);
        }
        let at = known.unwrap_or_else(|| self.open_batch(&event, kind));
        let mut added = 0;
        for digest in event.codes {
            if self.state.code_at(&digest).is_none() {
                let code = self.state.codes.push(Code { digest, batch: at, status: CodeStatus::Unused });
                self.state.index.add_code(&self.state.stored, code);
                added += 1;
            }
        }
        if added == 0 && known.is_some() {
            return Outcome::Duplicate;
        }
        if let Some(batch) = self.state.code_batches.get_mut(at) {
            batch.issued += added;
        }
        self.state.charge_codes(at, added.into());
        Outcome::Accepted
    }

    fn open_batch(&mut self, event: &CodesIssued, kind: CodeKind) -> u32 {
        let batch = CodeBatch {
            batch: event.batch,
            plan: event.plan.clone(),
            reseller: event.reseller.clone(),
            issued: 0,
            used: 0,
            void: 0,
            kind,
            issued_at: (!legacy::omits_issue_times(self.state)).then_some(self.now),
            is_charged: self.reseller.as_ref().is_some_and(|it| self.state.quotas_of(it).is_some()),
        };
        let at = self.state.code_batches.push(batch);
        self.state.index.add_code_batch(&self.state.stored, at);
        at
    }

    pub(crate) fn code_voided(&mut self, event: &CodeVoided) -> Outcome {
        self.state
            .code_at(&event.code)
            .map_or(Outcome::Declined(Decline::UnknownCode), |at| self.void(at, None, &event.reason))
    }

    pub(crate) fn code_replaced(&mut self, event: &CodeReplaced) -> Outcome {
        let old = self.state.code_at(&event.code).and_then(|at| Some((at, *self.state.codes.get(at)?)));
        let Some((at, Code { batch, status, .. })) = old else {
            return Outcome::Declined(Decline::UnknownCode);
        };
        match (status, self.state.code(&event.new)) {
            (CodeStatus::Unused, None) => {}
            (CodeStatus::Unused, Some(_)) if event.new == event.code => return Outcome::Duplicate,
            (CodeStatus::Void, Some(new)) if new.batch == batch && new.status != CodeStatus::Void => {
                return Outcome::Duplicate;
            }
            (CodeStatus::Unused, Some(_)) => return Outcome::Declined(Decline::CodeConflict),
            (CodeStatus::Void, _) => return Outcome::Declined(Decline::CodeVoid),
            (CodeStatus::Used(_) | CodeStatus::Replaced(_) | CodeStatus::ToppedUp(_), _) => {
                return Outcome::Declined(Decline::CodeUsed);
            }
        }
        let new = self.state.codes.push(Code { digest: event.new, batch, status: CodeStatus::Unused });
        self.state.index.add_code(&self.state.stored, new);
        if let Some(batch) = self.state.code_batches.get_mut(batch) {
            batch.issued += 1;
        }
        self.state.charge_codes(batch, 1);
        let reference = self.state.references.get(at).unwrap_or_default().to_owned();
        self.refer(new, &reference);
        self.void(at, Some(new), &event.reason)
    }

    pub(crate) fn code_restored(&mut self, event: &CodeRestored) -> Outcome {
        let Some(at) = self.state.code_at(&event.code) else {
            return Outcome::Declined(Decline::UnknownCode);
        };
        match self.state.restoration(at) {
            Ok(replacement) => {
                replacement.into_iter().for_each(|code| self.void_for_good(code, &event.reason))
            }
            Err(outcome) => return outcome,
        }
        self.set_code_status(at, CodeStatus::Unused);
        self.report_code(at, None, &event.reason);
        Outcome::Accepted
    }

    pub(crate) fn void(&mut self, at: u32, replaced_by: Option<u32>, reason: &str) -> Outcome {
        match self.state.codes.get(at).map(|code| code.status) {
            None => Outcome::Declined(Decline::UnknownCode),
            Some(CodeStatus::Void | CodeStatus::Replaced(_)) => Outcome::Duplicate,
            Some(CodeStatus::Used(_) | CodeStatus::ToppedUp(_)) => Outcome::Declined(Decline::CodeUsed),
            Some(CodeStatus::Unused) => {
                self.record_void(
                    VoidedCode { index: self.index, code: at, replaced_by, is_restorable: true },
                    reason,
                );
                Outcome::Accepted
            }
        }
    }

    /// Permanently voids a code whose value was moved elsewhere.
    pub(crate) fn void_for_good(&mut self, code: u32, reason: &str) {
        self.record_void(
            VoidedCode { index: self.index, code, replaced_by: None, is_restorable: false },
            reason,
        );
    }

    fn record_void(&mut self, voided: VoidedCode, reason: &str) {
        self.set_code_status(voided.code, CodeStatus::Void);
        if legacy::omits_code_history(self.state) {
            return;
        }
        let record = self.state.additions.code_history.voided.push(voided);
        self.state.index.voided.insert(voided.code, record);
        self.report_code(voided.code, voided.replaced_by, reason);
    }

    /// Also updates the counts of the code's batch, and its reseller's quota.
    pub(crate) fn set_code_status(&mut self, at: u32, to: CodeStatus) {
        let Some(code) = self.state.codes.existing_mut(at) else { return };
        let (from, batch) = (std::mem::replace(&mut code.status, to), code.batch);
        match (from, to) {
            (CodeStatus::Unused, CodeStatus::Void) => self.state.charge_codes(batch, -1),
            (CodeStatus::Void, CodeStatus::Unused) => self.state.charge_codes(batch, 1),
            _ => {}
        }
        let Some(batch) = self.state.code_batches.existing_mut(batch) else { return };
        for (status, step) in [(from, -1), (to, 1)] {
            let count = match status {
                CodeStatus::Unused => continue,
                CodeStatus::Void => &mut batch.void,
                CodeStatus::Used(_) | CodeStatus::Replaced(_) | CodeStatus::ToppedUp(_) => &mut batch.used,
            };
            *count = count.saturating_add_signed(step);
        }
    }

    pub(crate) fn report_code(&mut self, at: u32, replaced_by: Option<u32>, reason: &str) {
        let Some(&Code { digest, batch, status }) = self.state.codes.existing(at) else { return };
        let Some(batch) = self.state.code_batches.existing(batch) else { return };
        self.changed(Change::Code {
            code: license_id(&digest),
            batch: batch.batch,
            reseller: batch.reseller.clone(),
            is_void: status == CodeStatus::Void,
            replaced_by: replaced_by
                .and_then(|code| self.state.code_digest_at(code))
                .map(|code| license_id(&code)),
            reason: clip(reason),
            reference: None,
        });
    }
}

fn is_well_formed(event: &CodesIssued) -> bool {
    event.codes.len() <= CODES_PER_EVENT_MAX
        && event.reseller.len() <= NAME_BYTES_MAX
        && is_valid_plan(&event.plan)
}

pub(crate) fn is_valid_plan(Plan { name, entitlements, lease_seconds, .. }: &Plan) -> bool {
    name.len() <= NAME_BYTES_MAX
        && entitlements.len() <= ENTITLEMENTS_MAX
        && entitlements.iter().all(|entitlement| entitlement.len() <= NAME_BYTES_MAX)
        && *lease_seconds > 0
}
