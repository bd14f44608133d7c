//! The vocabulary, formats and cryptography that both ends of every connection share.
//!
//! ```text
//!   bytes from a wire or a disk ──▶ parse ──▶ types that cannot be wrong ──▶ projector, nodes, agent, factory
//!                                     │
//!                  identity/   who a device is: OTP record, fingerprint, device key
//!                  envelope/   how it speaks: ticket, activation, resume, heartbeat, verdict
//!                  license/    what it paid for: activation codes, license tokens
//!                  service.rs  why a device may not play, and what its customer can do
//!                  update/     what is offered: signed updates
//!                  vocabulary/ what happened: one file per family of events
//!                  batch.rs    what one raft entry carries
//!                  text.rs     what people and their programs saved, typed and pasted
//!                  span.rs     spans of time, as people type and read them
//!                  spread.rs   over how long terminals spread their logins after an outage
//!                  armored.rs  keys, certificates, manifests and offers in text files
//!                  json.rs     JSON files, with errors for people
//!                  case_number.rs  what a customer says on the telephone
//!                  log/        how the log lies on disk (formats only; the disk is in `nodes`)
//! ```
//!
//! This crate is pure: it uses no clock, entropy, file or network. Time arrives as a [`time::Timestamp`], randomness
//! as bytes or as an `rand_core::CryptoRng` of the caller.

pub mod armored;
pub mod batch;
pub mod case_notice;
pub mod case_number;
pub mod envelope;
pub mod identity;
pub mod ids;
pub mod json;
pub mod keyring;
pub mod license;
pub mod limits;
pub mod log;
mod reader;
#[cfg(feature = "schema")]
pub mod schema;
mod secret;
pub mod service;
pub mod span;
pub mod spread;
pub mod text;
pub mod time;
pub mod update;
pub mod vocabulary;
