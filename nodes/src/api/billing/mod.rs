//! API version 2: licenses with payments and holds, and the plan catalog.

mod commit;
pub(super) mod creation;
pub(super) mod details;
pub(super) mod devices;
mod import_row;
pub(super) mod ledger;
pub(super) mod plans;
pub(super) mod quotas;
