//! The operations of API version 1, which know a single end date.
//!
//! `adapter` maps each request to ledger entries, and `report` describes the result in the terms of version 1.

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
