//! Software updates.

pub(super) mod progress;
pub(super) mod update;
