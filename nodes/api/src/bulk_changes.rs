//! Types for bulk changes: writes that affect many terminals.

use super::Cursor;
use super::pages::page_query;
use events::ids::LogIndex;
use projector::view::{BulkChangeStatus, BulkChangeView};
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

/// A query parameter or body field that every write accepts. It reports what the write would affect, without applying
/// it.
pub const DRY_RUN: &str = "dry_run";

page_query! {
    /// Filters for bulk changes, which are listed newest first.
    BulkChangeQuery {
        standing: BulkChangeStatus,
        /// Only pending changes, and changes from the last day that can be undone.
        current: bool,
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = LargeChangePage)]
pub struct BulkChangePage {
    pub large_changes: Vec<BulkChangeView>,
    pub next: Option<Cursor>,
}

/// Who confirms, rejects or undoes a bulk change, and why.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = LargeChangeDecision)]
pub struct BulkChangeDecision {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(min_length = 1, max_length = 200)]
    pub by: Option<String>,
    #[schema(min_length = 1, max_length = 200)]
    pub reason: String,
}

/// The `reason` of the refusal with which a node pauses a large undo. Repeating the request continues it.
pub const UNDO_UNFINISHED: &str = "undo_unfinished";

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = LargeChangeDone)]
pub struct BulkChangeDone {
    pub index: LogIndex,
    /// True if this was already done, so nothing was changed.
    pub duplicate: bool,
    pub large_change: BulkChangeView,
    /// How many parts of the change the current state no longer allowed, and why the first was rejected.
    pub warning: Option<String>,
    /// The `reason` of that first rejection, as in an error response.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rejection_reason: Option<String>,
    /// For an undo: the devices and licenses that were not reverted, each with the reason.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub left_alone: Vec<String>,
}
