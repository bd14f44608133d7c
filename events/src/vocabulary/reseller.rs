//! Tokens that belong to one reseller, and resellers' quotas.

use super::ApiTokenCreated;
use rkyv::{Archive, Deserialize, Serialize};

/// Creates or renews a token that reaches only this reseller's codes and licenses.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct ResellerTokenCreated {
    #[serde(flatten)]
    pub token: ApiTokenCreated,
    pub reseller: String,
}

/// The later events of the batch come from this reseller's token. Its quota pays for the time that they grant.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct WriteScoped {
    pub reseller: String,
}

/// Changes how many license days of one plan a reseller's tokens may grant.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct QuotaChanged {
    pub reseller: String,
    /// The name of a plan in the catalog.
    pub plan: String,
    /// May be negative. `None` removes the quota.
    pub add_days: Option<i32>,
    pub by: String,
    pub reason: String,
}
