//! The `muster` program: the commands of operators, factories and developers, and the console.
//!
//! ```text
//!   muster <noun> <verb> ──▶ cli/commands/<noun>.rs ─┬─▶ ops_present    a running cluster's API, and output
//!                                                    ├─▶ ops_replay     a log on disk
//!                                                    ├─▶ ops_install    the files of a cluster, and its hosts
//!                                                    ├─▶ provisioning   the factory's files, offline
//!                                                    ├─▶ nodes          muster node
//!                                                    ├─▶ ops_console    muster console
//!                                                    └─▶ ops_demo       muster dev
//! ```
//!
//! Every command prints text for people, and JSON with `--json`. An error says what to do, and its exit code (see
//! [`nodes_client::exit`]) gives its kind.

#![warn(clippy::print_stderr, reason = "`output::say` does not panic on a full disk")]

pub mod cli;
