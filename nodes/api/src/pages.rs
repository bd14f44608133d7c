//! Paginated lists and their filters. A page has at most 1000 items, and a cursor is valid only for the query that
//! returned it. A short page does not mean the end of the list; only `next` indicates whether more items follow.

use super::moment;
use events::ids::{CodeBatchId, DeviceId, FlagId, LogIndex, LotId, RegionName, SourceId};
use events::time::Timestamp;
use events::vocabulary::shared::{Legitimacy, OperationKind};
use projector::view::{
    CodeBatchView, DeviceSummary, FlagView, LicenseState, LicenseView, LotView, OperationView, SourceView,
    StationView,
};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use utoipa::{IntoParams, ToSchema};

/// An opaque cursor that marks the start of the next page.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(transparent)]
pub struct Cursor(pub String);

/// Defines the query type of a list: pagination parameters, and optional filters that must all match.
macro_rules! page_query {
    ($(#[$($doc:tt)*])* $name:ident { $($(#[$($about:tt)*])* $field:ident: $type:ident,)* }) => {
        $(#[$($doc)*])*
        #[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, IntoParams)]
        #[serde(deny_unknown_fields, default)]
        #[into_params(parameter_in = Query)]
        pub struct $name {
            /// The `next` cursor from the previous page.
            #[serde(skip_serializing_if = "Option::is_none")]
            pub after: Option<Cursor>,
            /// Items per page, from 1 to 1000. Defaults to 100.
            #[serde(skip_serializing_if = "Option::is_none")]
            #[param(minimum = 1, maximum = 1000)]
            pub limit: Option<usize>,
            $(
                $(#[$($about)*])*
                #[serde(skip_serializing_if = "Option::is_none")]
                pub $field: Option<$type>,
            )*
        }
    };
}

pub(crate) use page_query;

page_query! {
    /// Filters for devices. All given filters must match.
    DeviceQuery {
        legitimacy: Legitimacy,
        lot: LotId,
        /// The source that the device last used: `<region>.<source>`, or the name alone for all regions.
        source: SourceId,
        /// The state of the device's license.
        license: LicenseState,
        /// `true` for previously seen devices that missed more than three heartbeats; `false` for the others.
        silent: bool,
        /// Devices whose activation was lost in a restore, and that need their code again.
        activation_lost: bool,
        /// The region in which the device was last seen.
        region: RegionName,
        /// Only devices with exactly this label. Case-insensitive.
        label: String,
        /// Only devices whose license has exactly this reference. Case-insensitive.
        reference: String,
        /// Devices that run this version.
        firmware: u32,
        /// Only previously seen devices that run a lower version.
        firmware_below: u32,
        /// Filters by `service.may_play`.
        may_play: bool,
        /// Only devices that changed at or after this time. Pass `as_of` from the previous poll, or 0 for the first
        /// poll.
        #[serde(deserialize_with = "moment::given")]
        changed_since: Timestamp,
        /// The sort order. Defaults to `imported`.
        order: DeviceOrder,
        /// Reverses the sort order.
        descending: bool,
        /// Filters by `service.reason`.
        reason: String,
        hardware_key: HardwareKeyFilter,
        /// Only these devices: their IDs, separated by commas. Unknown devices are omitted.
        ids: String,
        /// Also returns `total`. The node then reads the whole fleet.
        with_total: bool,
        /// Only devices with an open flag that has this `rule_name`.
        rule: String,
    }
}

/// Selects devices by their hardware key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum HardwareKeyFilter {
    /// The device has not proven a key.
    None,
    /// The device has proven a key, but is not bound to it.
    Proven,
    Bound,
    /// The device is bound, and was rejected after its last heartbeat: either its chip has failed, or it is
    /// off and has a clone.
    Refused,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum DeviceOrder {
    Imported,
    Changed,
    LastHeard,
    Firmware,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DevicePage {
    pub devices: Vec<DeviceSummary>,
    /// With `with_total`: the number of devices that match the filters, on all pages.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub total: Option<u32>,
    /// Pass this as `after` to get the next page.
    pub next: Option<Cursor>,
    /// With `changed_since`: pass the last page's value as `changed_since` in the next poll, so that no change is missed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub as_of: Option<Timestamp>,
    /// Set on an empty first page if a filter contains a name that the cluster does not know.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warning: Option<String>,
}

page_query! {
    /// Filters for flags, which are listed newest first.
    FlagQuery {
        /// `true` for open flags and `false` for closed ones; all flags if omitted.
        open: bool,
        /// Flags on this device.
        device: DeviceId,
        /// Flags on this source: `<region>.<source>`, or the name alone for all regions.
        source: SourceId,
        /// Omits what is in the flag groups of these rules, which are separated by commas.
        except_groups: String,
        /// Flags that were raised, confirmed or closed at this log index or later.
        since_index: LogIndex,
        /// Flags that were raised, confirmed or closed at this time or later, in milliseconds since 1970 or RFC 3339.
        #[serde(deserialize_with = "moment::given")]
        since: Timestamp,
        /// Flags with this `rule_name`.
        rule: String,
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct FlagPage {
    /// Newest first.
    pub flags: Vec<FlagView>,
    /// For each reviewed flag: true if it was confirmed, false if it was a false positive. Unreviewed flags are omitted.
    #[serde(default)]
    pub right: BTreeMap<FlagId, bool>,
    /// The log index up to which the flags' outcomes are known to this node.
    #[serde(default)]
    pub through: Option<LogIndex>,
    pub next: Option<Cursor>,
    /// Set on an empty first page if a filter contains a name that the cluster does not know.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warning: Option<String>,
}

page_query! {
    /// Filters for licenses.
    LicenseQuery {
        state: LicenseState,
        reseller: String,
        /// The license of this device.
        device: DeviceId,
        /// Only licenses created by codes from this batch.
        batch: CodeBatchId,
        /// Only licenses with exactly this customer or order reference. Case-insensitive.
        reference: String,
        /// Only licenses that end before this time, in milliseconds since 1970 or RFC 3339. Excludes licenses that
        /// never expire.
        #[serde(deserialize_with = "moment::upper_bound")]
        ends_before: Timestamp,
        /// `true` for licenses that were cancelled and not renewed since, whether or not they have ended; `false` for
        /// the others.
        cancelled: bool,
        /// `false` omits the licenses that have no device. Defaults to `true`.
        include_unassigned: bool,
        /// Only licenses that changed at or after this time. Pass `as_of` from the previous poll, or 0 for the first
        /// poll.
        #[serde(deserialize_with = "moment::given")]
        changed_since: Timestamp,
        /// The sort order. Defaults to `created`. With `expires`, licenses that never expire come last.
        order: LicenseOrder,
        /// Reverses the sort order.
        descending: bool,
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum LicenseOrder {
    Created,
    Changed,
    Expires,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LicensePage {
    pub licenses: Vec<LicenseView>,
    pub next: Option<Cursor>,
    /// With `changed_since`: pass the last page's value as `changed_since` in the next poll, so that no change is missed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub as_of: Option<Timestamp>,
    /// Set on an empty first page if a filter contains a name that the cluster does not know.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warning: Option<String>,
}

page_query! {
    /// Filters for commands, which are listed newest first.
    OperationQuery {
        /// `true` for pending commands and `false` for completed ones; all commands if omitted.
        open: bool,
        kind: OperationKind,
        /// Only commands for this device.
        device: DeviceId,
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct OperationPage {
    /// Newest first.
    pub operations: Vec<OperationView>,
    pub next: Option<Cursor>,
    /// Set on an empty first page if a filter contains a name that the cluster does not know.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warning: Option<String>,
}

page_query! {
    /// A page of a list that has no filters.
    PageQuery {}
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct SourcePage {
    /// In the order in which they were first seen.
    pub sources: Vec<SourceView>,
    pub next: Option<Cursor>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct CodePage {
    /// In the order in which they were issued.
    pub batches: Vec<CodeBatchView>,
    pub next: Option<Cursor>,
    /// Set on an empty first page if a filter contains a name that the cluster does not know.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warning: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LotPage {
    /// Sorted by id.
    pub lots: Vec<LotView>,
    /// All stations of these lots.
    pub stations: Vec<StationView>,
    pub next: Option<Cursor>,
}
