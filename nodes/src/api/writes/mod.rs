//! The path of every write: options, feature levels, approval of bulk changes, and the proposal.

pub(super) mod bulk_changes;
pub(super) mod levels;
pub(super) mod rows;
pub(super) mod unknown_items;
pub(super) mod write;
pub(super) mod write_guard;
pub(super) mod write_request;
