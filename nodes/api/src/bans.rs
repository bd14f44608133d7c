//! Types for bans of NATS users (sources).

use super::Cursor;
use super::pages::page_query;
use events::ids::SourceId;
use projector::view::BanView;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct BanSource {
    #[schema(min_length = 1, max_length = 200)]
    pub by: String,
    #[schema(min_length = 1, max_length = 200)]
    pub reason: String,
    /// The ban expires after this many seconds. If omitted, it does not expire.
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "events::span::seconds")]
    #[schema(minimum = 1)]
    pub for_seconds: Option<u64>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct UnbanSource {
    #[schema(min_length = 1, max_length = 200)]
    pub by: String,
    #[schema(min_length = 1, max_length = 200)]
    pub reason: String,
}

page_query! {
    /// Filters for bans, which are listed oldest first.
    BanQuery {
        /// Only the ban on this source: `<region>.<source>`, or the name alone for all regions.
        source: SourceId,
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct BanPage {
    /// Oldest first.
    pub bans: Vec<BanView>,
    pub next: Option<Cursor>,
    /// Set on an empty first page if a filter contains a name that the cluster does not know.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warning: Option<String>,
}
