//! How earlier feature levels handled codes and licenses. The results must never change. The requests of API version 1
//! have a `legacy` module of their own.

mod codes;
mod ledgers;
mod plans;
mod ranking;
mod tokens;
mod upgrade;
mod version_1;

pub(super) use super::prepaid::legacy::{has_single_end_date, with_ledger_entries};
pub(super) use codes::*;
pub(super) use ledgers::*;
pub(crate) use plans::*;
pub(super) use ranking::{
    changes_within_paid_time, chosen_plan, has_outdated_plan, plan_at, plan_due, saved_plan_ends,
};
pub(super) use tokens::*;
pub(crate) use upgrade::upgrade_ledgers;
