//! Types for API version 2: licenses with payments and holds, and the plan catalog. Times are milliseconds since 1970
//! or RFC 3339.

use super::pages::page_query;
use super::{Cursor, PlainCode, Refusal, moment};
use events::ids::{Epoch, LicenseId, LogIndex};
use events::time::Timestamp;
use projector::view::{LicenseDetails, PlanView};
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

page_query! {
    /// Filters for licenses, which are listed in order of creation.
    LicenseDetailsQuery {
        /// The complete customer reference. Case-insensitive.
        customer: String,
        /// The complete reference of the license. Case-insensitive.
        reference: String,
        has_device: bool,
        /// The ID or the label of the device that has the license.
        device: String,
        /// The complete reference of a payment, such as an invoice number. Case-insensitive. It has no index, so follow `next` even
        /// after an empty page.
        payment: String,
        /// The present plan. Case-insensitive.
        plan: String,
        /// A `status` of the term. A license that is paid only for a later period matches `starts_later` instead.
        status: String,
        /// Case-insensitive.
        reseller: String,
        /// Only licenses that end, or ended, at this time or later. The grace period does not count.
        #[serde(deserialize_with = "moment::upper_bound")]
        ends_from: Timestamp,
        /// Only licenses that end, or ended, before this time.
        #[serde(deserialize_with = "moment::upper_bound")]
        ends_before: Timestamp,
        /// Only the latest license of each customer.
        one_per_customer: bool,
        /// Lists the newest license first.
        descending: bool,
        /// The `as_of` of an earlier listing, or 0.
        #[serde(deserialize_with = "moment::given")]
        changed_since: Timestamp,
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LicenseDetailsPage {
    pub licenses: Vec<LicenseDetails>,
    pub next: Option<Cursor>,
    /// With `changed_since`: its value for the next listing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub as_of: Option<Timestamp>,
}

/// A license after a change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LicenseChanged {
    /// The log index of this request.
    pub index: LogIndex,
    /// True if the requested state already existed, so nothing was changed.
    pub duplicate: bool,
    pub license: LicenseDetails,
    /// A code that the node generated. Only a retry with the same `Idempotency-Key` returns it again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub code: Option<PlainCode>,
    /// A consequence that the caller may not expect.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warning: Option<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct CreateLicense {
    /// Your ID of the subscription. The same reference always gives the same license.
    #[schema(min_length = 1, max_length = 64)]
    pub reference: String,
    /// Your ID of the customer.
    #[schema(min_length = 1, max_length = 64)]
    pub customer: String,
    /// A plan in the catalog.
    pub plan: String,
    /// A device ID or a label.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub device: Option<String>,
    /// Defaults to `direct`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reseller: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(min_length = 1, max_length = 200)]
    pub by: Option<String>,
    #[schema(min_length = 1, max_length = 200)]
    pub reason: String,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ImportLicenses {
    #[schema(min_items = 1, max_items = 1000)]
    pub licenses: Vec<ImportedLicense>,
    /// Defaults to `direct`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reseller: Option<String>,
    /// Change nothing, and return the result that each row would have by itself.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub validate_only: bool,
    /// Change plans and holds even if the rows seem to be older than those of an earlier import.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub allow_older: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(min_length = 1, max_length = 200)]
    pub by: Option<String>,
    #[schema(min_length = 1, max_length = 200)]
    pub reason: String,
}

/// A license is identified by `reference`, or else by `customer` and `device`, or else by `customer` and `position`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ImportedLicense {
    pub customer: String,
    pub plan: String,
    /// One of this, `endless` and `unpaid` is required.
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "moment::plausible")]
    pub paid_until: Option<Timestamp>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub endless: bool,
    /// The subscription has no paid time.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub unpaid: bool,
    /// A device ID or a label.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub device: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reference: Option<String>,
    /// Counts a customer's rows that have neither `reference` nor `device`, from 0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub position: Option<u32>,
    /// If false, a new license gets its time and the hold `unpaid`. If true, that hold is lifted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub enabled: Option<bool>,
}

/// The result of each row, in request order. A rejected row does not affect the others.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LicenseResults {
    /// The log index of this request.
    pub index: LogIndex,
    pub rows: Vec<LicenseResult>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LicenseResult {
    /// Null if the row was rejected.
    pub license: Option<LicenseId>,
    pub duplicate: bool,
    pub refused: Option<Refusal>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warning: Option<String>,
}

/// Exactly one of `until`, `endless` and `credit_seconds` is required.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct RecordPayment {
    /// Your ID of the payment, such as an invoice number. It is case-sensitive, and makes the request idempotent.
    #[schema(min_length = 1, max_length = 64)]
    pub reference: String,
    /// The start of a period. Defaults to now.
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "moment::plausible")]
    pub starts: Option<Timestamp>,
    /// The end of a period.
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "moment::plausible")]
    pub until: Option<Timestamp>,
    /// A period without an end.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub endless: bool,
    /// Time that is used only while no period covers the license.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub credit_seconds: Option<u64>,
    /// The plan of a period, from the catalog.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub plan: Option<String>,
    /// The period is granted without a payment. It names no plan, and no grace period follows it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub goodwill: bool,
    /// The period is a trial of its `plan`. No grace period follows it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub trial: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(min_length = 1, max_length = 200)]
    pub by: Option<String>,
    #[schema(min_length = 1, max_length = 200)]
    pub reason: String,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct RecordPayments {
    #[schema(min_items = 1, max_items = 1000)]
    pub payments: Vec<PaymentRow>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(min_length = 1, max_length = 200)]
    pub by: Option<String>,
    #[schema(min_length = 1, max_length = 200)]
    pub reason: String,
}

/// The fields are those of `RecordPayment`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct PaymentRow {
    pub license: LicenseId,
    pub reference: String,
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "moment::plausible")]
    pub starts: Option<Timestamp>,
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "moment::plausible")]
    pub until: Option<Timestamp>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub endless: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub credit_seconds: Option<u64>,
    /// The plan of a period, from the catalog.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub plan: Option<String>,
    /// The period is granted without a payment. It names no plan, and no grace period follows it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub goodwill: bool,
    /// The period is a trial of its `plan`. No grace period follows it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub trial: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct RefundPayment {
    /// The reference of the payment, which may arrive later.
    pub reference: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(min_length = 1, max_length = 200)]
    pub by: Option<String>,
    #[schema(min_length = 1, max_length = 200)]
    pub reason: String,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct PlaceHold {
    /// `unpaid`, `pause` or `fraud`.
    pub name: String,
    /// Your ID of the cause, such as an invoice number. Once a hold with a reference is lifted, it is not placed again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reference: Option<String>,
    /// Defaults to now.
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "moment::plausible")]
    pub starts: Option<Timestamp>,
    /// Required for a pause.
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "moment::plausible")]
    pub until: Option<Timestamp>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(min_length = 1, max_length = 200)]
    pub by: Option<String>,
    #[schema(min_length = 1, max_length = 200)]
    pub reason: String,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct LiftHold {
    /// `unpaid`, `pause`, `fraud` or `suspension`.
    pub name: String,
    /// Lift only the hold that has this `index`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub index: Option<LogIndex>,
    /// Lift only the hold with this reference, which may arrive later.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reference: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(min_length = 1, max_length = 200)]
    pub by: Option<String>,
    #[schema(min_length = 1, max_length = 200)]
    pub reason: String,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct SetCancellation {
    /// If omitted or in the past, the license ends now.
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "moment::plausible")]
    pub ends: Option<Timestamp>,
    /// Instead of `ends`: the license ends with its paid time, including later pauses and credit, and has no grace period.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub at_period_end: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(min_length = 1, max_length = 200)]
    pub by: Option<String>,
    #[schema(min_length = 1, max_length = 200)]
    pub reason: String,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct SelectPlan {
    pub plan: String,
    /// Defaults to now.
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "moment::plausible")]
    pub starts: Option<Timestamp>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(min_length = 1, max_length = 200)]
    pub by: Option<String>,
    #[schema(min_length = 1, max_length = 200)]
    pub reason: String,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct SetAddOns {
    /// All entitlements that the license has in addition to those of its plan. Temporary add-ons that it omits stay.
    pub add_ons: Vec<String>,
    /// Give `add_ons` at least until this time, and keep all others. A time in the past ends them if they are temporary.
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "moment::plausible")]
    pub until: Option<Timestamp>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(min_length = 1, max_length = 200)]
    pub by: Option<String>,
    #[schema(min_length = 1, max_length = 200)]
    pub reason: String,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct AssignDevice {
    /// A device ID or a label.
    pub device: String,
    /// If that device has a license, it moves to this license's present device.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub swap: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(min_length = 1, max_length = 200)]
    pub by: Option<String>,
    #[schema(min_length = 1, max_length = 200)]
    pub reason: String,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct DetachDevice {
    /// Generate a code that attaches the license to the terminal at which it is entered.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub issue_code: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(min_length = 1, max_length = 200)]
    pub by: Option<String>,
    #[schema(min_length = 1, max_length = 200)]
    pub reason: String,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct SetCustomer {
    /// Omit it to erase the customer reference.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub customer: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub by: Option<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct DefinePlan {
    #[schema(min_length = 1, max_length = 64)]
    pub name: String,
    pub entitlements: Vec<String>,
    /// The lifetime of the license tokens of new licenses. Defaults to the present value, or to 72 hours.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lease_seconds: Option<u32>,
    /// How long service continues after a paid period has run out, at most 30 days. Defaults to the present value, or to 3 days.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub grace_seconds: Option<u32>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(min_length = 1, max_length = 200)]
    pub by: Option<String>,
    #[schema(min_length = 1, max_length = 200)]
    pub reason: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PlanCatalog {
    pub plans: Vec<PlanView>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ConfirmOwner {
    /// The epoch of the customer's terminal. Required if several terminals use the identity.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub epoch: Option<Epoch>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(min_length = 1, max_length = 200)]
    pub by: Option<String>,
    #[schema(min_length = 1, max_length = 200)]
    pub reason: String,
}
