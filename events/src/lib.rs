//! Event types, formats and cryptography, shared by the cluster, the agent and the factory tools.
//!
//! ```text
//!   bytes from network or disk ──▶ parse ──▶ validated types ──▶ projector, nodes, agent, factory
//!
//!   identity/       device identity: OTP record, fingerprint, device key
//!   license/        activation codes and license tokens
//!   service.rs      why a device may not play, and what its customer can do
//!   vocabulary/     event types, one file per family
//!   batch.rs        the payload of a Raft entry
//!   text.rs         tolerant decoding of user-supplied text
//!   span.rs         parsing and formatting of durations
//!   spread.rs       login jitter after an outage
//!   armored.rs      keys, certificates, manifests and offers in text files
//!   json.rs         JSON files, with readable errors
//!   case_number.rs  case numbers that customers quote to support
//!   log/            on-disk formats of the log (the I/O is in `nodes`)
//! ```
//!
//! This crate is pure: it uses no clock, entropy, file or network. The caller passes time as a [`time::Timestamp`], and
//! randomness as bytes or as a `rand_core::CryptoRng`.

pub mod armored;
pub mod batch;
pub mod case_notice;
pub mod case_number;
pub mod identity;
pub mod ids;
pub mod json;
pub mod keyring;
pub mod license;
pub mod limits;
pub mod log;
pub mod reader;
#[cfg(feature = "schema")]
pub mod schema;
pub mod secret;
pub mod service;
pub mod span;
pub mod spread;
pub mod text;
pub mod time;
pub mod vocabulary;
