//! Decides whether a reseller's quota covers a write, and changes quotas.
//!
//! Under a quota, codes and payments keep to one plan of the catalog. Otherwise the days of a cheap plan could buy a
//! larger one, because time without a plan continues the plan of its license.

use super::codes::NAME_BYTES_MAX;
use super::legacy;
use super::reseller::{Scope, require};
use crate::apply::outcome::{Decline, Outcome};
use crate::apply::step::Step;
use crate::state::billing::catalog_key;
use crate::state::ledger::Ledger;
use crate::vocabulary::CodeKind;
use events::ids::CodeDigest;
use events::limits::TERM_SECONDS_MAX;
use events::vocabulary::billing::{End, LedgerChange};
use events::vocabulary::{CodesIssued, LedgerChanged, QuotaChanged};

/// The time that a payment takes from a quota. Codes are charged wherever their status changes, because staff void them too.
pub(crate) struct Charge {
    pub plan: String,
    pub millis: i128,
}

impl Scope<'_> {
    fn is_limited(self) -> bool {
        self.state.quotas_of(self.reseller).is_some()
    }

    fn require_left(self, plan: &str, millis: i128) -> Result<(), Decline> {
        let quota = self.state.quotas_of(self.reseller).and_then(|quotas| quotas.get(&catalog_key(plan)));
        require(millis <= quota.map_or(0, |quota| quota.left_millis().max(0)), Decline::QuotaExceeded)
    }

    pub(super) fn check_issue(self, event: &CodesIssued, keeps_to_plan: bool) -> Result<(), Decline> {
        let (state, plan) = (self.state, &event.plan);
        let new = event.codes.iter().filter(|code| state.code_at(code).is_none()).count();
        if new == 0 && !event.codes.is_empty()
            || !self.is_limited() && legacy::trusts_resellers_without_quota(state)
        {
            return Ok(());
        }
        let defined = state.catalog_plan(&plan.name).ok_or(Decline::UnknownPlan)?;
        let is_regular = plan.term_seconds > 0
            && plan.lease_seconds <= defined.lease_seconds
            && plan.entitlements.iter().all(|it| defined.entitlements.contains(it));
        if !self.is_limited() {
            return require(is_regular && plan.term_seconds <= TERM_SECONDS_MAX, Decline::OutsideCatalog);
        }
        let batch = state.index.code_batches.get(&event.batch).and_then(|at| state.code_batches.get(*at));
        let is_charged = batch.is_none_or(|batch| batch.is_charged || batch.reseller != event.reseller);
        require(is_regular && keeps_to_plan && is_charged, Decline::OutsideQuota)?;
        self.require_left(&plan.name, i128::from(plan.term_seconds) * 1_000 * new as i128)
    }

    /// A code that takes the place of its replacement costs nothing.
    pub(super) fn check_restoration(self, code: &CodeDigest) -> Result<(), Decline> {
        let state = self.state;
        let at = state.code_at(code).filter(|at| self.is_limited() && state.restoration(*at) == Ok(None));
        let Some(batch) = at.and_then(|at| state.code_batches.get(state.codes.get(at)?.batch)) else {
            return Ok(());
        };
        require(batch.is_charged, Decline::OutsideQuota)?;
        self.require_left(&batch.plan.name, i128::from(batch.plan.term_seconds) * 1_000)
    }

    /// Whether a payment ends within the longest term. Credit ends after all time that the license has.
    fn keeps_an_end(self, event: &LedgerChanged) -> bool {
        let state = self.state;
        let latest = state.stamp.plus_millis(TERM_SECONDS_MAX * 1_000);
        let end = |ledger: &Ledger| ledger.paid_stretches().last().map_or(0, |time| time.end);
        match &event.change {
            LedgerChange::PayPeriod { until, .. } => *until <= End::At(latest),
            LedgerChange::RecordPeriod(period) => period.until <= End::At(latest),
            LedgerChange::AddCredit { .. } if let Some(at) = state.license_by_id(&event.license) => {
                state.ledger_after(at, event).ok().is_none_or(|after| end(&after) <= latest.as_millis())
            }
            _ => true,
        }
    }

    /// A payment costs all the service that it adds: its own time, a gap that it bridges, and a new grace period.
    pub(super) fn charge_of(self, event: &LedgerChanged) -> Result<Option<Charge>, Decline> {
        let state = self.state;
        if !self.is_limited() {
            let may_pay = legacy::trusts_resellers_without_quota(state) || self.keeps_an_end(event);
            return require(may_pay, Decline::OutsideCatalog).map(|()| None);
        }
        let at = state.license_by_id(&event.license);
        let plan = at.and_then(|at| state.plan_of(state.licenses.get(at)?));
        let (Some(at), Some(plan)) = (at, plan) else { return Ok(None) };
        let Ok(after) = state.ledger_after(at, event) else { return Ok(None) };
        let assumed = after.entries.last().and_then(|entry| state.catalog_plan(entry.assumed_plan.as_ref()?));
        let plan = assumed.unwrap_or(plan);
        let has_plan = |name: &str| catalog_key(name) == catalog_key(&plan.name);
        match &event.change {
            LedgerChange::RedeemCode { code } => {
                let batch = state.code(code).and_then(|code| state.code_batches.get(code.batch));
                let is_for_plan =
                    batch.is_some_and(|it| it.kind == CodeKind::OwnPlanTopUp || has_plan(&it.plan.name));
                return require(is_for_plan, Decline::OutsideQuota).map(|()| None);
            }
            LedgerChange::PayPeriod { until, .. } => require(*until != End::Never, Decline::OutsideQuota)?,
            LedgerChange::RecordPeriod(period) => {
                let is_countable = period.until != End::Never && period.plan.as_deref().is_none_or(has_plan);
                require(is_countable, Decline::OutsideQuota)?;
            }
            LedgerChange::AddCredit { .. } => {}
            _ => return Ok(None),
        }
        let mut before = state.ledger(at);
        state.merge_old_entries(at, &mut before);
        let service = |ledger: &Ledger| ledger.total_service_millis(state.grace_seconds(&plan.name));
        let millis = (service(&after) - service(&before)).max(0);
        self.require_left(&plan.name, millis)?;
        Ok(Some(Charge { plan: plan.name.clone(), millis }))
    }
}

impl Step<'_> {
    pub(crate) fn quota_changed(&mut self, event: &QuotaChanged) -> Outcome {
        let (reseller, plan) = (catalog_key(&event.reseller), catalog_key(&event.plan));
        if !(1..=NAME_BYTES_MAX).contains(&reseller.len()) {
            return Outcome::Declined(Decline::Malformed);
        }
        if self.state.catalog_plan(&plan).is_none() {
            return Outcome::Declined(Decline::UnknownPlan);
        }
        let all = &mut self.state.additions.quotas;
        let Some(days) = event.add_days else {
            let removed = all.get_mut(&reseller).and_then(|quotas| quotas.remove(&plan));
            all.retain(|_, quotas| !quotas.is_empty());
            return removed.map_or(Outcome::Duplicate, |_| Outcome::Accepted);
        };
        let quota = all.entry(reseller).or_default().entry(plan).or_default();
        quota.granted_days = quota.granted_days.saturating_add(days.into());
        Outcome::Accepted
    }
}
