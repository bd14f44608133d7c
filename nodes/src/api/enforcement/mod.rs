//! Endpoints for policies, cases, commands and bans.

pub(super) mod bans;
pub(super) mod breaker;
pub(super) mod cases;
pub mod commands;
pub(super) mod flag_groups;
pub(super) mod held_steps;
pub(super) mod policies;
