//! How many license days each reseller's tokens may grant.

use super::State;
use super::billing::catalog_key;
use events::time::DAY_MILLIS;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// By the [`catalog_key`] of the reseller, and then of the plan. A reseller without an entry has no limit.
pub(crate) type Quotas = BTreeMap<String, BTreeMap<String, Quota>>;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Quota {
    pub granted_days: i64,
    pub used_millis: i128,
}

impl Quota {
    /// Negative if staff have lowered the quota, or restored codes beyond it.
    pub(crate) fn left_millis(self) -> i128 {
        i128::from(self.granted_days) * i128::from(DAY_MILLIS) - self.used_millis
    }
}

impl State {
    pub(crate) fn quotas_of(&self, reseller: &str) -> Option<&BTreeMap<String, Quota>> {
        self.additions.quotas.get(&catalog_key(reseller))
    }

    pub(crate) fn charge_quota(&mut self, reseller: &str, plan: &str, millis: i128) {
        let quotas = self.additions.quotas.get_mut(&catalog_key(reseller));
        if let Some(quota) = quotas.and_then(|quotas| quotas.get_mut(&catalog_key(plan))) {
            quota.used_millis += millis;
        }
    }

    /// Charges this many codes of a batch, if it was issued under a quota. A negative `count` gives their days back.
    pub(crate) fn charge_codes(&mut self, batch: u32, count: i64) {
        if let Some(batch) = self.code_batches.get(batch).filter(|batch| batch.is_charged).cloned() {
            let millis = i128::from(batch.plan.term_seconds) * 1_000 * i128::from(count);
            self.charge_quota(&batch.reseller, &batch.plan.name, millis);
        }
    }
}
