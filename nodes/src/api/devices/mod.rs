//! Endpoints that import, find, show and label devices.

pub(super) mod device_history;
pub(super) mod factory;
pub(super) mod hardware_keys;
pub(super) mod import;
pub(super) mod listing;
pub(super) mod naming;
pub(super) mod reads;
pub(super) mod removal;
pub(super) mod search;
mod search_hints;
pub(super) mod theft;
