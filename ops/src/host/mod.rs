//! Installs a [bundle](control::cluster::bundle) on a host.
//!
//! `layout` says what the host needs, `plan` compares that with what it has, and `step` makes the changes. Nothing is
//! changed until the whole plan is known to be valid, and no step replaces or deletes a file's contents.

mod layout;
mod plan;
mod step;

pub(crate) use layout::{NODE_DIR, plan_for};
pub(crate) use step::Step;
