//! Snapshots, digests, invariant checks, and back-tests, which run a projector on notes instead of the log.

pub(crate) mod digest;
pub(crate) mod fleet;
pub(crate) mod frozen;
pub mod invariants;
mod legacy;
mod plausibility;
pub(crate) mod snapshot;
mod trial;
