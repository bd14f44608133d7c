//! The ledgers and customers of licenses, and the plan catalog.

use super::State;
use super::cached_digest::EncodeError;
use super::ledger::legacy::LedgerLevel;
use super::ledger::{Entry, Ledger};
use super::level::Since;
use super::names::Names;
use super::pages::Pages;
use events::ids::LogIndex;
use events::time::Timestamp;
use events::vocabulary::license::Plan;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

pub const CATALOG_PLANS_MAX: usize = 1_000;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Billing {
    /// By license number.
    pub accounts: Pages<Account>,
    /// By license number.
    pub customers: Names,
    /// By [`catalog_key`].
    pub catalog: BTreeMap<String, CatalogPlan>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Account {
    /// The packed ledger. It is empty until a license that a code created is first changed.
    pub ledger: Box<[u8]>,
    /// The latest change that has no stored `LicenseChange`.
    pub changed: LogIndex,
    /// The time of its earliest timer, or zero.
    pub timer: Timestamp,
    /// The `LicenseCreated` entry that attached its device, or zero.
    pub attached: LogIndex,
    /// Its code was issued while it had no device, and has not been entered yet.
    pub code_attaches: bool,
    /// Its customer was erased, so its ledger stores digests in place of references.
    pub is_erased: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct CatalogPlan {
    pub plan: Plan,
    pub index: LogIndex,
    /// What an undo restores.
    pub previous: Option<Plan>,
    #[serde(with = "Since::<14>")]
    pub grace: Grace,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Grace {
    pub seconds: u32,
    pub index: LogIndex,
    /// What an undo restores.
    pub previous_seconds: u32,
}

/// Ignores only ASCII case, because Unicode tables may differ between members.
pub(crate) fn catalog_key(name: &str) -> String {
    name.trim().to_ascii_lowercase()
}

pub(crate) fn same_entitlements(one: &[String], other: &[String]) -> bool {
    BTreeSet::from_iter(one) == BTreeSet::from_iter(other)
}

impl Billing {
    /// Empty while nothing is stored, as before feature level 13.
    pub(crate) fn digest(&self) -> Result<Vec<u8>, EncodeError> {
        if *self == Billing::default() {
            return Ok(Vec::new());
        }
        postcard::to_vec(&(self.accounts.digest()?, self.customers.digest()?, &self.catalog))
    }
}

impl State {
    pub(crate) fn account(&self, license: u32) -> Option<&Account> {
        self.additions.billing.accounts.get(license)
    }

    pub(crate) fn change_account(&mut self, license: u32, change: impl FnOnce(&mut Account)) {
        let accounts = &mut self.additions.billing.accounts;
        while accounts.len() <= license as usize {
            accounts.push(Account::default());
        }
        if let Some(account) = accounts.get_mut(license) {
            change(account);
        }
    }

    pub(crate) fn stored_ledger(&self, license: u32) -> Option<Ledger> {
        Ledger::unpack(&self.account(license)?.ledger, LedgerLevel::of_state(self))
    }

    pub(crate) fn new_ledger(&self, entries: impl IntoIterator<Item = Entry>) -> Ledger {
        Ledger { entries: entries.into_iter().collect(), level: LedgerLevel::of_state(self) }
    }

    pub(crate) fn grace_seconds(&self, plan: &str) -> u32 {
        self.additions.billing.catalog.get(&catalog_key(plan)).map_or(0, |defined| defined.grace.seconds)
    }

    pub(crate) fn catalog_plan(&self, name: &str) -> Option<&Plan> {
        Some(&self.additions.billing.catalog.get(&catalog_key(name))?.plan)
    }
}
