//! States of other times and under other rules: snapshots, digests, and folds that get notes instead of a log.

pub(crate) mod digest;
pub(crate) mod fleet;
pub(crate) mod frozen;
pub mod invariants;
mod plausibility;
pub(crate) mod snapshot;
mod trial;
