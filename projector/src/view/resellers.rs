//! What a reseller's token may read and write, and its quotas.

use crate::apply::licensing::reseller::Scope;
use crate::apply::outcome::Decline;
use crate::apply::projector::Projector;
use crate::state::billing::catalog_key;
use events::ids::{CodeDigest, DeviceId};
use events::time::DAY_MILLIS;
use events::vocabulary::Event;
use serde::{Deserialize, Serialize};

/// The license days of one plan that a reseller's tokens may grant.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct QuotaView {
    pub plan: String,
    /// The sum of all top-ups.
    pub granted_days: i64,
    /// Rounded down. It is negative if staff have lowered the quota, or restored codes beyond it.
    pub left_days: i64,
}

impl Projector {
    /// Whether this reseller has sold the code, or the license that has the code's ID.
    #[must_use]
    pub fn is_sold_by(&self, reseller: &str, code: &CodeDigest) -> bool {
        Scope { state: &self.state, reseller }.owns(code)
    }

    /// False if the device has another reseller's license.
    #[must_use]
    pub fn is_available_to(&self, reseller: &str, device: &DeviceId) -> bool {
        Scope { state: &self.state, reseller }.may_use(device)
    }

    /// Why this reseller's token may not write the event now.
    #[must_use]
    pub fn decline_for(&self, reseller: &str, event: &Event) -> Option<Decline> {
        Scope { state: &self.state, reseller }.admit(event).err()
    }

    /// Whether the reseller has a token, and so chooses its own references.
    #[must_use]
    pub fn has_own_token(&self, reseller: &str) -> bool {
        let mut names = self.api_tokens().values().filter_map(|token| token.reseller.as_deref());
        names.any(|name| catalog_key(name) == catalog_key(reseller))
    }

    pub fn resellers_with_quotas(&self) -> impl Iterator<Item = &String> {
        self.state.additions.quotas.keys()
    }

    /// Empty if the reseller has no limit.
    #[must_use]
    pub fn quotas(&self, reseller: &str) -> Vec<QuotaView> {
        let quotas = self.state.quotas_of(reseller).into_iter().flatten();
        Vec::from_iter(quotas.map(|(key, quota)| QuotaView {
            plan: self.state.catalog_plan(key).map_or(key, |plan| &plan.name).clone(),
            granted_days: quota.granted_days,
            left_days: quota.left_millis().div_euclid(DAY_MILLIS.into()).try_into().unwrap_or(i64::MIN),
        }))
    }
}
