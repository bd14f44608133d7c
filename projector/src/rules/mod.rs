//! What people write: scenarios, policies and settings, as text and as values. Nothing here knows the state.

pub(crate) mod file;
pub mod policy;
pub(crate) mod scenario;
pub mod settings;
pub mod signal;
