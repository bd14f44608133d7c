//! The `muster` program: the commands of operators, factories and developers, and the console.
//!
//! ```text
//!   muster <noun> <verb> ──▶ cli/<noun>.rs ─┬─▶ control        a running node's API, a log on disk, a new cluster's files
//!                                           ├─▶ provisioning   the factory's files, offline
//!                                           ├─▶ nodes          muster node
//!                                           ├─▶ host/          muster cluster install
//!                                           ├─▶ console/       muster console
//!                                           └─▶ testbed        muster dev, fleet, redteam and log make
//! ```
//!
//! Every command prints text for people, and JSON with `--json`. An error says what to do, and its exit code (see
//! [`nodes_client::exit`]) gives its kind.

#![warn(clippy::print_stderr, reason = "`output::say` does not panic on a full disk")]

pub mod cli;
pub mod console;
pub mod device_list;
#[cfg(test)]
mod fixtures;
mod honest_fleet;
mod host;
pub mod ocsf;
mod rollouts;
pub mod scenarios;
pub mod spent;
