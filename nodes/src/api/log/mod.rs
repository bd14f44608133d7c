//! Endpoints that stream, list and prove the changes in the log.

pub(super) mod evidence;
pub(super) mod history;
pub(super) mod live;
pub(super) mod past_events;
