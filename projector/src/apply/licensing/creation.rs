//! Licenses that exist from their sale or import, and their customers.
//!
//! Such a license has a placeholder code whose digest is its ID. No code text has that digest.

use super::codes::NAME_BYTES_MAX;
use super::legacy;
use crate::apply::clones::holder::Terminal;
use crate::apply::outcome::{Decline, Outcome};
use crate::apply::projector::Projector;
use crate::apply::step::Step;
use crate::apply::working_state::WorkingState;
use crate::rules::signal::LicenseChangeKind;
use crate::state::billing::catalog_key;
use crate::state::handle::DeviceHandle;
use crate::state::index::Index;
use crate::state::ledger::{Fact, Ledger, Origin, PeriodTerms, is_import};
use crate::state::license::{Code, CodeBatch, CodeStatus, License, NO_DEVICE, code_of};
use crate::vocabulary::{CodeKind, LicenseMove, LicenseOperation, LicenseState};
use events::ids::{CodeBatchId, LicenseId};
use events::limits::NAMING_CHARS_MAX;
use events::vocabulary::billing::{End, derived_license_id};
use events::vocabulary::license::Plan;
use events::vocabulary::{CustomerSet, LicenseCreated};
use sha2::{Digest, Sha256};

/// What a `LicenseCreated` event will do.
pub(crate) struct Creation {
    pub existing: Option<u32>,
    plan: Plan,
    /// The ledger, if it gets a payment.
    ledger: Option<Ledger>,
    pub attaches: Option<DeviceHandle>,
}

impl WorkingState {
    pub(crate) fn creation(&self, event: &LicenseCreated) -> Result<Creation, Outcome> {
        if !fits(&event.customer) || !fits(&event.reference) || event.reseller.len() > NAME_BYTES_MAX {
            return Err(Outcome::Declined(Decline::Malformed));
        }
        let plan = self.catalog_plan(&event.plan).ok_or(Outcome::Declined(Decline::UnknownPlan))?.clone();
        let existing = self.license_by_id(&event.license);
        if existing.is_none() && self.code_at(&code_of(&event.license)).is_some() {
            return Err(Outcome::Declined(Decline::CodeConflict));
        }
        let customer = existing
            .filter(|at| !self.is_undone_import(*at))
            .and_then(|at| self.additions.billing.customers.get(at));
        if customer.is_some_and(|customer| !customer.eq_ignore_ascii_case(&event.customer)) {
            return Err(Outcome::Declined(Decline::CustomerConflict));
        }
        let handle = event
            .device
            .map(|device| self.handle_of(&device).ok_or(Outcome::Declined(Decline::UnknownDevice)));
        let attaches = handle.transpose()?.filter(|_| existing.is_none_or(|at| self.awaits_first_device(at)));
        let displaces = attaches.and_then(|handle| self.lapsed_predecessor(handle, event));
        attaches.filter(|_| displaces.is_none()).map(|handle| self.may_attach(handle)).transpose()?;
        // The device's present customer may only be late with a payment.
        let has_expired = event.paid_until.is_some_and(|end| end <= End::At(self.stamp));
        if has_expired && attaches.is_some_and(|handle| self.license_at(handle).is_some()) {
            return Err(Outcome::Declined(Decline::DeviceLicensed));
        }
        let ledger = self.opening_payment(existing, event)?;
        if existing.is_some() && attaches.is_none() && ledger.is_none() {
            return Err(Outcome::Duplicate);
        }
        Ok(Creation { existing, plan, ledger, attaches })
    }

    /// The device's license, if only its grace period keeps it from making way for a paid one of the same customer.
    fn lapsed_predecessor(&self, handle: DeviceHandle, event: &LicenseCreated) -> Option<u32> {
        let at = self.record(handle).license?;
        let license = self.licenses.get(at).filter(|it| it.state == LicenseState::Active)?;
        let paid =
            self.license_by_id(&event.license).and_then(|new| self.ledger(new).status(self.stamp).ends);
        let is_own = self
            .additions
            .billing
            .customers
            .get(at)
            .is_some_and(|it| it.eq_ignore_ascii_case(&event.customer));
        (is_own
            && (license.expires..license.grace_until).contains(&self.stamp)
            && event.paid_until.max(paid) > Some(End::At(license.grace_until))
            && self.may_take(handle) == Err(Outcome::Declined(Decline::DeviceLicensed))
            && !self.awaits_paid_period(handle))
        .then_some(at)
    }

    fn opening_payment(
        &self,
        existing: Option<u32>,
        event: &LicenseCreated,
    ) -> Result<Option<Ledger>, Outcome> {
        let Some(until) = event.paid_until else { return Ok(None) };
        let mut ledger = existing.map_or_else(|| self.new_ledger([]), |at| self.ledger(at));
        let reference = format!("import-{}", until.to_expiry().as_millis() / 1_000);
        // Repeating an import closes the gap that undoing an earlier one has left.
        let may_add = !legacy::imports_whole_periods(self)
            && ledger.facts().all(|fact| fact.refund_reference().is_none() && !fact.replaces_payments());
        if ledger.payment(&reference).is_some() && !may_add {
            return Ok(None);
        }
        let starts = self.period_start(None, until)?;
        let periods =
            legacy::imported_periods(self, starts, until).unwrap_or_else(|| ledger.uncovered(starts, until));
        let subscription = existing.and_then(|at| self.new_subscription(at, event));
        let is_known = |(_, plan): (_, &Plan)| {
            until <= End::At(self.stamp) || ledger.has_subscription(&plan.name, until)
        };
        if periods.is_empty() && subscription.is_none_or(is_known) {
            return Ok(None);
        }
        match subscription {
            Some((former, plan)) => {
                let (plan, starts) = match periods.first() {
                    _ if plan.entitlements.iter().any(|it| !former.entitlements.contains(it)) => {
                        (plan, starts)
                    }
                    Some((unpaid_from, _)) => (plan, *unpaid_from),
                    None => (former, starts),
                };
                let terms = PeriodTerms { plan: Some(plan.name.clone()), is_goodwill: false };
                self.add_entry(&mut ledger, Origin::Stated, Fact::Period { reference, starts, until, terms });
                if ledger.cancellation().is_some() {
                    self.add_entry(&mut ledger, Origin::Stated, Fact::Cancellation { ends: None });
                }
            }
            None => {
                for (starts, until) in periods {
                    self.add_entry(
                        &mut ledger,
                        Origin::Stated,
                        Fact::period(reference.clone(), starts, until),
                    );
                }
            }
        }
        match existing {
            Some(at) => self.admit_ledger(at, ledger, false).map(Some),
            None => Ok(Some(ledger)),
        }
    }

    /// The former plan and the new one, if a row continues the license of an earlier subscription.
    pub(crate) fn new_subscription(&self, at: u32, event: &LicenseCreated) -> Option<(&Plan, &Plan)> {
        let license = self.licenses.get(at).filter(|_| !legacy::isolates_imports(self))?;
        self.additions.billing.customers.get(at)?;
        let is_same = event.reference.is_empty()
            || self.references.get(license.code) == Some(&event.reference)
            || event.license == derived_license_id(&format!("reference\n{}", event.reference));
        self.plan_of(license).zip(self.catalog_plan(&event.plan)).filter(|_| !is_same)
    }

    /// A repeated event must not reattach a terminal that its customer has sold since.
    fn awaits_first_device(&self, at: u32) -> bool {
        let last_move =
            self.changes_of(at).rfind(|change| matches!(change.what, LicenseMove::Transferred { .. }));
        self.licenses.get(at).is_some_and(|license| license.slot == NO_DEVICE)
            && last_move.is_none_or(|change| change.undoes.is_some())
    }

    /// A corrected import may give such a license another customer and plan.
    pub(crate) fn is_undone_import(&self, at: u32) -> bool {
        self.changes_of(at).next_back().is_some_and(|change| change.undoes.is_some())
            && self.ledger(at).entries.is_empty()
            && !self.is_on_its_device(at)
    }

    /// A hold on such a license takes nothing from anybody.
    pub(crate) fn awaits_corrected_import(&self, at: u32) -> bool {
        !legacy::isolates_imports(self) && self.is_undone_import(at) && !self.has_code(at)
    }

    /// Whether a code was ever issued for the license.
    pub(crate) fn has_code(&self, at: u32) -> bool {
        self.licenses.get(at).is_some_and(|license| {
            self.batch_of(license).is_none_or(|batch| batch.kind != CodeKind::Direct)
                || self.code_in_use(at) != Some(license.code)
        })
    }
}

impl Projector {
    /// Whether the license does not exist, or has belonged to nobody since its import was undone.
    #[must_use]
    pub fn is_first_import(&self, license: &LicenseId) -> bool {
        self.state.license_by_id(license).is_none_or(|at| self.state.awaits_corrected_import(at))
    }

    /// Directs an imported row that would be refused to the license that it continues. Either support has changed that
    /// license's customer, or the customer has subscribed again while it is still paid.
    #[must_use]
    pub fn continued_import(&self, mut row: LicenseCreated) -> LicenseCreated {
        let state = &self.state;
        let on_device = row.device.and_then(|device| state.record(state.handle_of(&device)?).license);
        let known = state.license_by_id(&row.license);
        let Some(at) = known.or(on_device).filter(|_| !legacy::isolates_imports(state)) else {
            return row;
        };
        let Some(customer) = state.additions.billing.customers.get(at) else { return row };
        let is_refused = |decline| state.creation(&row).err() == Some(Outcome::Declined(decline));
        if !customer.eq_ignore_ascii_case(&row.customer) {
            // Two billing systems may use the same reference.
            if (row.reference.is_empty() || known == on_device) && is_refused(Decline::CustomerConflict) {
                row.customer = customer.to_owned();
            }
        } else if known.is_none()
            && !row.reference.is_empty()
            && row.paid_until > Some(End::At(state.stamp))
            && is_refused(Decline::DeviceLicensed)
        {
            row.license = state.id_of_license(at).unwrap_or(row.license);
        }
        row
    }
}

impl Step<'_> {
    pub(crate) fn license_created(&mut self, event: &LicenseCreated) -> Outcome {
        let Creation { existing, plan, ledger, attaches } = match self.state.creation(event) {
            Ok(creation) => creation,
            Err(outcome) => return outcome,
        };
        let at = existing.unwrap_or_else(|| self.add_license(event, &plan));
        let (earlier_signals, mut imports_time) = (self.license_signals.len(), false);
        let outcome = self.edit_any_license((&event.license, &event.by, &event.reason), |step, edit| {
            if step.state.is_undone_import(at) {
                step.set_customer(at, &event.customer);
                if let Some(former) =
                    step.state.plan_of(&edit.license).filter(|former| former.name != plan.name)
                {
                    step.set_plan(edit, Plan { lease_seconds: former.lease_seconds, ..plan }, &[], step.now);
                }
            }
            if let Some(ledger) = ledger {
                let is_unbilled = ledger.facts().filter_map(Fact::payment_reference).all(is_import);
                step.store_ledger(edit, ledger, Some(LicenseOperation::Paid));
                imports_time = is_unbilled;
            }
            if let Some(handle) = attaches {
                step.displace_license(handle);
                step.attach_first(at, Terminal::primary(handle));
                step.state.change_account(at, |account| account.attached = step.index);
            }
            Ok(())
        });
        if imports_time {
            self.signal_payment_as_import(earlier_signals);
        }
        outcome
    }

    pub(crate) fn customer_set(&mut self, event: &CustomerSet) -> Outcome {
        let license = self.state.license_by_id(&event.license);
        let had_customer = license.is_some_and(|at| self.state.additions.billing.customers.get(at).is_some());
        match license {
            None => Outcome::Declined(Decline::UnknownLicense),
            Some(_) if !fits(&event.customer) => Outcome::Declined(Decline::Malformed),
            Some(at) if self.set_customer(at, &event.customer) => {
                if let Some(handle) = self.state.attached_handle(at).filter(|_| had_customer) {
                    self.forget_homes(handle);
                }
                self.signal_license(at, LicenseChangeKind::CustomerChanged);
                Outcome::Accepted
            }
            Some(_) => Outcome::Duplicate,
        }
    }

    fn set_customer(&mut self, at: u32, customer: &str) -> bool {
        let former = self.state.customer_of(at);
        let customers = &mut self.state.stored.additions.billing.customers;
        let is_new = self.state.index.customers.rename(customers, at, customer);
        if is_new {
            former.into_iter().for_each(|former| self.end_tenure(at, former));
            self.note_unstored_change(at);
        }
        is_new
    }

    fn add_license(&mut self, event: &LicenseCreated, plan: &Plan) -> u32 {
        let batch = self.direct_batch(plan, &event.reseller);
        let at = u32::try_from(self.state.licenses.len()).unwrap_or(u32::MAX);
        let code = self.state.codes.push(Code {
            digest: code_of(&event.license),
            batch,
            status: CodeStatus::Used(at),
        });
        self.state.index.add_code(&self.state.stored, code);
        if let Some(batch) = self.state.code_batches.get_mut(batch) {
            batch.issued += 1;
            batch.used += 1;
        }
        let state = LicenseState::Expired;
        self.state.licenses.push(License {
            state,
            expires: self.now,
            ..License::new(code, NO_DEVICE, self.index, self.now)
        });
        Index::recount(&mut self.state.index.licenses, None, state);
        self.state.change_account(at, |account| account.ledger = Ledger::default().pack());
        self.refer(code, &event.reference);
        self.set_customer(at, &event.customer);
        self.signal_license(at, LicenseChangeKind::Created);
        at
    }

    /// All licenses with the same plan, lease and reseller share a batch.
    fn direct_batch(&mut self, plan: &Plan, reseller: &str) -> u32 {
        let mut digest =
            Sha256::digest(format!("{}\n{}\n{reseller}", catalog_key(&plan.name), plan.lease_seconds));
        loop {
            let batch = CodeBatchId::from_bytes(std::array::from_fn(|at| digest[at]));
            let kind = CodeKind::Direct;
            match self.state.index.code_batches.get(&batch) {
                Some(&at) if self.state.code_batches.get(at).is_some_and(|known| known.kind == kind) => {
                    return at;
                }
                // Sellers can choose the IDs of their batches.
                Some(_) => digest = Sha256::digest(digest),
                None => {
                    let reseller = reseller.to_owned();
                    let at = self.state.code_batches.push(CodeBatch {
                        batch,
                        plan: plan.clone(),
                        reseller,
                        issued: 0,
                        used: 0,
                        void: 0,
                        kind,
                        is_charged: false,
                        issued_at: None,
                    });
                    self.state.index.code_batches.insert(batch, at);
                    return at;
                }
            }
        }
    }
}

fn fits(text: &str) -> bool {
    text.chars().count() <= NAMING_CHARS_MAX
}
