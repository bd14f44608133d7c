//! Types for codes sold under a reference, and for multi-row writes.

use super::pages::page_query;
use super::{CodeFate, Cursor, FoundDevice, PlainCode, Refusal, VoidCode};
use events::ids::{CodeBatchId, LicenseId, LogIndex};
use events::time::Timestamp;
use events::vocabulary::license::Plan;
use projector::view::{CodeBatchView, LicenseView, QuotaView, ResellerView};
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

/// The maximum number of rows per request.
pub const ROWS_MAX: usize = 1_000;

page_query! {
    /// Selects codes, which are listed in the order in which they were issued.
    SaleQuery {
        /// The complete order or customer reference. Case-insensitive.
        #[param(required = true)]
        reference: String,
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SalePage {
    pub codes: Vec<SoldCode>,
    pub next: Option<Cursor>,
    /// Set on an empty first page if the cluster does not know this reference.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warning: Option<String>,
}

page_query! {
    /// Filters for code batches.
    BatchQuery {
        /// The reseller's complete name. Case-insensitive.
        reseller: String,
        /// Lists the newest batch first.
        descending: bool,
    }
}

/// A batch, and a page of its codes in the order in which they were issued.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct BatchPage {
    pub batch: CodeBatchView,
    pub codes: Vec<SoldCode>,
    pub next: Option<Cursor>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ResellerPage {
    /// In the order of their first batch.
    pub resellers: Vec<ResellerView>,
    pub next: Option<Cursor>,
}

/// Exactly one of `add_days` and `remove` is required.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ChangeQuota {
    pub reseller: String,
    /// A plan in the catalog.
    pub plan: String,
    /// A negative number takes days away.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub add_days: Option<i32>,
    /// A reseller without any quota has no limit.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub remove: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(min_length = 1, max_length = 200)]
    pub by: Option<String>,
    #[schema(min_length = 1, max_length = 200)]
    pub reason: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct QuotaDone {
    /// The log index of this request, as in `Done`.
    pub index: LogIndex,
    /// True for a retry, and for the removal of a quota that does not exist.
    pub duplicate: bool,
    /// All quotas of the reseller.
    pub quotas: Vec<QuotaView>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warning: Option<String>,
}

/// A code's record, without the code itself.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SoldCode {
    /// The id of the license that it created, or will create.
    pub license: LicenseId,
    pub fate: CodeFate,
    pub batch: CodeBatchId,
    /// Its position in the batch, from 1.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub serial: Option<u32>,
    pub plan: Plan,
    pub reseller: String,
    /// Left out for codes from before feature level 15.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub issued_at: Option<Timestamp>,
    /// Left out for a top-up whose payment has been merged.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub used_at: Option<Timestamp>,
    pub redeemed: Option<LicenseView>,
    /// For a code that was used as a top-up: the license that it extended.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub extended: Option<LicenseId>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reference: Option<String>,
    /// The device in `redeemed`, if it still has that license.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub device: Option<FoundDevice>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct VoidSale {
    /// The complete reference. Case-insensitive.
    #[schema(min_length = 1, max_length = 64)]
    pub reference: String,
    /// Has no effect.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub use_ledger: bool,
    /// Only this reseller's order. Resellers that have their own tokens can use the same reference.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reseller: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(min_length = 1, max_length = 200)]
    pub by: Option<String>,
    #[schema(min_length = 1, max_length = 200)]
    pub reason: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SaleDone {
    /// The log index of this request, as in `Done`.
    pub index: LogIndex,
    /// True if the requested state already existed, so nothing was changed.
    pub duplicate: bool,
    /// The number of unredeemed codes that are now void.
    pub codes: u32,
    /// The number of licenses that have now ended, excluding those that were converted to a code before.
    pub licenses: u32,
    /// How many of `codes` were top-ups whose time this request removed from a license.
    #[serde(default)]
    #[schema(required = false)]
    pub top_ups: u32,
    /// Describes paid time from other orders that ended with these licenses.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warning: Option<String>,
}

/// Replaces a code whose card was lost before it was redeemed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ReplaceCode {
    /// The lost code's `license`, as returned by `GET /v1/sales`.
    pub license: LicenseId,
    /// The new code. If omitted, the node generates one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub code: Option<PlainCode>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(min_length = 1, max_length = 200)]
    pub by: Option<String>,
    #[schema(min_length = 1, max_length = 200)]
    pub reason: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct CodeReplacement {
    /// The log index of this request, as in `Done`.
    pub index: LogIndex,
    /// True if the requested state already existed, so nothing was changed.
    pub duplicate: bool,
    /// The id of the license that the new code will create.
    pub license: LicenseId,
    /// The new code, if the node generated it. It can be retrieved later only by retrying with the same `Idempotency-Key`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub code: Option<PlainCode>,
}

#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct VoidCodes {
    #[schema(min_items = 1, max_items = 1000)]
    pub codes: Vec<VoidCode>,
}

/// The result for each row of a list. A rejected row does not affect the others.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RowsDone {
    /// The log index of this request, as in `Done`.
    pub index: LogIndex,
    /// In request order.
    pub rows: Vec<RowDone>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RowDone {
    /// True if the requested state already existed, so nothing was changed.
    pub duplicate: bool,
    pub refused: Option<Refusal>,
    /// As in `LicenseDone`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warning: Option<String>,
}
