//! Pages of lists, and their filters. A page holds at most 1000 items; a cursor continues the query that gave it, and
//! no other. A page may be short although there are more: `next` alone says whether there are.

use super::moment;
use events::ids::{CodeBatchId, DeviceId, FlagId, LogIndex, LotId, RegionName, SourceId};
use events::time::Timestamp;
use events::vocabulary::shared::{FlagKind, Legitimacy, OperationKind};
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

/// The query of a list: a page of it, and conditions that must all hold if they are given.
macro_rules! page_query {
    ($(#[$($doc:tt)*])* $name:ident { $($(#[$($about:tt)*])* $field:ident: $type:ident,)* }) => {
        $(#[$($doc)*])*
        #[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, IntoParams)]
        #[serde(deny_unknown_fields, default)]
        #[into_params(parameter_in = Query)]
        pub struct $name {
            /// `next` of the page before.
            #[serde(skip_serializing_if = "Option::is_none")]
            pub after: Option<Cursor>,
            /// Items of a page, 1 to 1000; 100 if left out.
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

pub(super) use page_query;

page_query! {
    /// Which devices: all conditions that are given must hold.
    DeviceQuery {
        legitimacy: Legitimacy,
        lot: LotId,
        /// The source that spoke last for the device: `<region>.<source>`, or the name alone for all regions.
        source: SourceId,
        /// An open flag of this kind on the device.
        flag: FlagKind,
        /// The state of the license that the device has.
        license: LicenseState,
        /// Devices that spoke before and missed more than three heartbeats; `false` for the others.
        silent: bool,
        /// Devices whose activation a restore has lost, and that need their code again.
        activation_lost: bool,
        /// The region that the device spoke in last.
        region: RegionName,
        /// Devices with this whole label, in any case.
        label: String,
        /// Devices whose license has this whole reference, in any case.
        reference: String,
        /// Devices that run this version.
        firmware: u32,
        /// Devices that were heard, and run a lower version.
        firmware_below: u32,
        /// As `service.may_play`.
        may_play: bool,
        /// Only what changed at this time or later: `as_of` of the last reading, or 0 for the first one.
        #[serde(deserialize_with = "moment::given")]
        changed_since: Timestamp,
        /// `imported` if left out.
        order: DeviceOrder,
        /// The other way round.
        descending: bool,
        /// As `service.reason`.
        reason: String,
        hardware_key: HardwareKeyFilter,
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
    /// Which flags. The latest first.
    FlagQuery {
        /// `true`: only flags that nobody closed; `false`: only closed ones, but all for a client without `User-Agent`;
        /// all if left out.
        open: bool,
        kind: FlagKind,
        /// Flags on this device.
        device: DeviceId,
        /// Flags on this source: `<region>.<source>`, or the name alone for all regions.
        source: SourceId,
        /// Flags that this scenario raised.
        scenario: String,
        /// Flags that were raised, confirmed or closed at this log index or later.
        since_index: LogIndex,
        /// Flags that were raised, confirmed or closed at this time or later, in milliseconds since 1970 or RFC 3339.
        #[serde(deserialize_with = "moment::given")]
        since: Timestamp,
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
    /// Which licenses.
    LicenseQuery {
        state: LicenseState,
        reseller: String,
        /// The license of this device.
        device: DeviceId,
        /// Licenses of codes of this issue.
        batch: CodeBatchId,
        /// Licenses with this whole reference of a customer or an order, in any case.
        reference: String,
        /// Licenses that end before this time, in milliseconds since 1970 or RFC 3339; none that are without end.
        #[serde(deserialize_with = "moment::upper_bound")]
        ends_before: Timestamp,
        /// Licenses that were cancelled and not renewed since, ended or not; `false` for the others.
        cancelled: bool,
        /// Only what changed at this time or later: `as_of` of the last reading, or 0 for the first one.
        #[serde(deserialize_with = "moment::given")]
        changed_since: Timestamp,
        /// `created` if left out. By `expires`, those without end come last.
        order: LicenseOrder,
        /// The other way round.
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
    /// Which orders. The latest first.
    OperationQuery {
        /// `true`: only orders that are not settled; `false`: only settled ones, but all for a client without
        /// `User-Agent`; all if left out.
        open: bool,
        kind: OperationKind,
        /// Orders for this device.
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
