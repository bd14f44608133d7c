//! The operations of API version 1, which know a single end date.
//!
//! From feature level 14, `adapter` maps each request to ledger entries, and `report` describes the result in the terms of
//! version 1. `legacy` and `translation` replay older logs. The other modules have what all levels share.

mod adapter;
mod cancel;
mod legacy;
mod opening;
mod pause;
mod report;
pub(crate) mod request;
mod top_up;
mod translation;
pub(crate) mod undo;
