//! Error responses.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// An error response.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Refusal {
    pub code: RefusalCode,
    /// More specific than `code`, such as `license_ended`. Newer versions may add reasons; older ones omit this field.
    #[serde(default)]
    pub reason: String,
    /// Zero-based positions of the invalid items in the request's list.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub rows: Vec<usize>,
    pub message: String,
    pub what_to_do: String,
    /// With the reason `needs_number`: what the write would affect.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub impact: Option<Box<projector::view::Impact>>,
    /// With the reason `needs_second_person`: the change that is waiting for approval.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub large_change: Option<Box<projector::view::BulkChangeView>>,
    /// With the code `NOT_FOUND`: the node has no such path, perhaps because it runs an older version.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub unknown_route: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub enum RefusalCode {
    /// The token is missing or invalid.
    Unauthorized,
    /// The caller is authenticated, but its role does not permit the request.
    Forbidden,
    /// The request has invalid JSON, an unknown field or a value out of range.
    Malformed,
    /// The request exceeds its size limit.
    Oversized,
    NotFound,
    /// The path does not support this HTTP method.
    MethodNotAllowed,
    /// The request took too long to arrive or to process.
    TimedOut,
    /// The idempotency key was used for another request.
    KeyReused,
    /// The node has too many requests in progress. Retry shortly.
    Busy,
    /// The caller has too many requests in progress. Wait for their responses before sending more.
    ShareTaken,
    /// The request conflicts with the log or with the current state.
    Declined,
    /// The write was definitely not proposed: there is no leader, or the leader cannot timestamp it.
    Unavailable,
    /// The write may have been committed. Retry it to find out.
    Unknown,
}
