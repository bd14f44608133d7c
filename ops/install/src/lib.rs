//! Creates the files of a cluster, and installs them.
//!
//! ```text
//!   nats/         the configuration and users of a NATS server
//!   cluster/      the cluster directory, and each host's bundle     muster cluster init, bundle
//!   host/         installs a bundle on this host                    muster cluster install
//!   enrollment/   adds a terminal through a shell                   muster device add
//! ```

#![warn(clippy::print_stderr, reason = "`stderr::say` does not panic on a full disk")]

pub mod cluster;
pub mod config;
pub mod enrollment;
pub mod host;
pub mod nats;
