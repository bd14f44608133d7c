//! The `muster` program: the commands of operators, factories and developers, and the development cluster.
//!
//! ```text
//!   muster <noun> <verb> ──▶ cli/<noun>.rs ─┬─▶ api.rs ──HTTPS, token──▶ a running node   (the only way to one)
//!                                           ├─▶ provisioning           the factory's files, offline
//!                                           ├─▶ offline.rs             a node's log, read-only
//!                                           ├─▶ made.rs                generates a log, for measurements
//!                                           └─▶ cluster/               files of a new cluster
//!   muster node ──▶ nodes::node      muster fleet ──▶ fleet/      muster dev ──▶ dev/: all of it on one machine
//!   muster redteam ──▶ redteam/: attacks on such a cluster, to test the detection
//! ```
//!
//! Every command prints text for people, and JSON with `--json`. An error says what to do, and its exit code (see
//! [`exit`]) gives its kind.

#![warn(clippy::print_stderr, reason = "`output::say` does not panic on a full disk")]

pub mod api;
pub mod cli;
pub mod cluster;
pub mod console;
pub mod context;
pub mod dev;
pub mod device_list;
pub mod exit;
pub mod files;
pub mod fleet;
pub mod listing;
pub mod made;
pub mod nats;
pub mod newer;
pub mod ocsf;
pub mod offline;
pub mod output;
pub mod redteam;
pub mod scenarios;
pub mod spent;
mod stop;
pub mod times;
pub mod tls;
pub mod top;
mod unfinished;
pub mod views;

/// The errors of this crate: a chain of causes for people, perhaps with an exit code.
pub type Error = anyhow::Error;
