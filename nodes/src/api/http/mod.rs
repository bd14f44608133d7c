//! The HTTP layer: connections, limits, request parsing, pagination and error responses.

pub(super) mod binding;
pub(super) mod clock_times;
pub(super) mod connections;
pub(super) mod cursor;
pub(super) mod extract;
pub(super) mod freshness;
pub(super) mod json_body;
pub(super) mod level_gate;
pub(super) mod limits;
pub(super) mod own_writes;
pub(super) mod refusal;
pub(super) mod serve;
pub(super) mod shares;
pub(super) mod unknown_names;
pub(super) mod unread_body;
