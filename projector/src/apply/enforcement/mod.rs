//! Policies, cases, commands and bans. `decide` chooses the automated ones.

pub(super) mod approval;
pub(super) mod ban;
pub(super) mod case;
pub(super) mod cool_down;
mod legacy;
pub(super) mod operation;
pub(super) mod reaction;
