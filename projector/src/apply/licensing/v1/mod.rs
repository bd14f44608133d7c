//! The operations of API version 1, which calculate with a single end date.
//!
//! Before feature level 13, that date is all that a license has. From that level on, `translation` records each
//! operation in the ledger, in such a way that the ledger yields the operation's documented result.

mod cancel;
mod opening;
mod pause;
mod top_up;
mod translation;
pub(crate) mod undo;
