//! The endpoints that authorizers call.

mod cdn_evidence;
mod client_addresses;
pub(super) mod feed;
pub(super) mod keys;
mod log_budget;
pub(super) mod presence;
pub(super) mod usage;

pub(super) use client_addresses::ClientAddresses;
pub(super) use log_budget::LogBudgets;
