//! Endpoints for codes, sales and licenses.

pub(super) mod batches;
pub(super) mod codes;
pub(super) mod generated_codes;
pub(super) mod license_list;
pub(super) mod licenses;
pub(super) mod sales;
