//! The messages between terminals and the cluster. They are never logged: nodes turn them into [`events`].
//!
//! ```text
//!   envelope/       ticket, activation, resume, heartbeat and verdict
//!   update/         signed update offers
//!   trust_bundle.rs new keys, endpoints and CAs for terminals
//! ```
//!
//! This crate is pure, like `events`.

pub mod envelope;
pub mod trust_bundle;
pub mod update;
