//! What plays terminals, attackers and history, for demonstrations, tests and measurements.
//!
//! ```text
//!   fleet/     many terminals in one process, over real NATS          muster fleet
//!   dev/       a whole cluster on one machine, with a fleet           muster dev
//!   made.rs    generates a log without a cluster                      muster log make
//!   redteam/   attacks on such a cluster, to test the detection       muster redteam
//! ```

#![warn(clippy::print_stderr, reason = "`output::say` does not panic on a full disk")]

pub mod agents;
pub mod attacker;
pub mod chance;
pub mod children;
pub mod cluster;
pub mod dev;
pub mod factory;
pub mod fleet;
pub mod generated;
pub mod load;
pub mod ports;
pub mod programs;
pub mod redteam;
