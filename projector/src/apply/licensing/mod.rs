//! Codes and licenses.

pub(crate) mod assignment;
mod catalog;
mod codes;
mod creation;
mod grace;
mod holds;
mod lease_floor;
mod ledger_changes;
mod ledger_status;
pub(crate) mod legacy;
mod license;
pub(super) mod license_edit;
mod payments;
mod period_plan;
mod plan;
mod plan_choice;
pub(crate) mod prepaid;
mod quota;
mod recall;
pub(crate) mod reseller;
pub(crate) mod timeline;
pub(crate) mod trial;
