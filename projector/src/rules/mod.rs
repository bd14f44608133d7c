//! Parsers and types for rules, policies and settings. Nothing here depends on the state.

pub(crate) mod field_names;
pub(crate) mod file;
pub mod policy;
pub mod released;
pub(crate) mod rule;
pub mod settings;
pub mod signal;
