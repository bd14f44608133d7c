//! Status, health checks and metrics.

pub(super) mod census;
pub(super) mod early_health;
pub(super) mod health;
pub(super) mod health_issues;
pub(super) mod metrics;
pub(super) mod status;
