//! Endpoints for detection rules and their flags.

pub(super) mod flags;
pub(super) mod report;
pub(super) mod rule_statistics;
pub(super) mod rules;
pub(in crate::api) mod subjects;
