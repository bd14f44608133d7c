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

use super::ApiState;
use super::http::refusal::Refused;
use projector::features;

fn require_level(state: &ApiState) -> Result<(), Refused> {
    super::writes::levels::require(state, features::AUTHORIZERS, "an authorizer")
}
