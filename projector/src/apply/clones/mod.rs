//! Identities that several terminals use, and the challenges that find the owner.

pub(super) mod challenge;
pub(crate) mod claimants;
mod code_entry;
mod confirmed_owner;
pub(super) mod decision;
mod dismissal;
pub(crate) mod holder;
mod homes;
mod legacy;
pub(crate) mod ownership;
mod review;
mod ruling;
pub(super) mod usage_challenge;
pub(super) mod without_code;
