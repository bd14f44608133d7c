//! Endpoints for codes, sales and licenses.

pub(super) mod batches;
pub(super) mod codes;
pub(super) mod generated_codes;
pub(super) mod licenses;
pub(super) mod sales;
pub(super) mod subscriptions;
