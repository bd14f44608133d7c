//! The changes of a license that also change a code: a top-up at the terminal, a voided order, and a conversion.
//!
//! `adapter` maps each request to ledger entries, and `report` describes the result by the license's end date.

mod adapter;
mod cancel;
pub(crate) mod legacy;
mod opening;
mod pause;
mod report;
pub(crate) mod request;
mod suspension;
mod top_up;
pub(crate) mod undo;
