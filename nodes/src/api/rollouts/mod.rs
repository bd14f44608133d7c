//! Endpoints for software updates.

pub(super) mod progress;
pub(super) mod updates;
