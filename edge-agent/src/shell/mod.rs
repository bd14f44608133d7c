//! The thin shell: the agent's I/O, with one file per kind.
//!
//! ```text
//!   run.rs, activate.rs ──▶ agent.rs ──┬─▶ machine/    what to do
//!                                      ├─▶ storage.rs  saves the state
//!                                      ├─▶ bus.rs ──▶ nats/             NATS
//!                                      ├─▶ trust/      trust bundles
//!                                      └─▶ boot.rs ──▶ hardware.rs      OTP and components
//! ```

pub mod activate;
pub mod agent;
pub mod announcer;
mod apps;
pub mod boot;
pub mod bus;
pub mod callout_login;
pub mod config;
pub mod control;
pub mod folder_origin;
pub mod hardware;
mod key_signer;
pub mod lock;
pub(crate) mod lot_file;
pub(crate) mod nats;
pub mod owner;
pub mod run;
pub mod spans;
mod storage;
mod storage_reporter;
pub mod supervisor;
mod token_requests;
pub mod traceparent;
pub(crate) mod trust;
mod wildcard;
