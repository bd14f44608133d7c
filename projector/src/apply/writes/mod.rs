//! API writes: idempotency, the audit log, and approval of bulk changes.

mod api_token;
pub(super) mod audit;
mod billing_impact;
pub(super) mod bulk_change;
pub(crate) mod held_terms;
pub(super) mod impact;
pub(super) mod legacy;
pub(super) mod request;
pub(super) mod subjects;
mod token_suspension;
