//! Endpoints that administer the cluster.

pub(super) mod cluster;
pub(super) mod heartbeat_interval;
pub(super) mod members;
pub(super) mod retention;
pub(super) mod takeover;
pub(super) mod trust;
