//! Software updates.

mod legacy;
pub(super) mod progress;
pub(crate) mod results;
pub(super) mod targets;
pub(super) mod update;
