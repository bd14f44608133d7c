//! Activations, resumes and heartbeats.

pub(super) mod activation;
pub(super) mod grant;
pub(super) mod heartbeat;
pub(crate) mod judgement;
mod legacy;
pub(super) mod routine;
pub(super) mod session;
pub(super) mod spool;
