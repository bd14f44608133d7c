//! How earlier feature levels handled codes and licenses. The results must never change. The requests of API version 1
//! have a `legacy` module of their own.

mod codes;
mod ledgers;
mod plans;
mod tokens;

pub(super) use super::v1::legacy::{has_single_end_date, with_ledger_entries};
pub(super) use codes::*;
pub(super) use ledgers::*;
pub(crate) use plans::*;
pub(super) use tokens::*;
