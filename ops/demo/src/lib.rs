//! A local cluster with simulated terminals, for the demo, tests and benchmarks. Each module imports only those listed
//! above it.
//!
//! ```text
//!   wait, children, ports, programs    timeouts and processes
//!   factory.rs    provisions a lot at an offline station
//!   cluster/      a local nats-server and nodes, and checks on their logs
//!   agents.rs     `muster-agent` processes
//!   fleet/        many terminals in one process, with the agent's own code      muster dev fleet
//!   service/      an authorizer process, a demo service behind it, and players
//!   attacker/     the scripted terminal of the demo's attacks
//!   dev/          all of muster on this machine, live or as a scripted run      muster dev
//! ```

#![warn(clippy::print_stderr, reason = "`output::say` does not panic on a full disk")]

pub mod agents;
pub mod attacker;
pub mod children;
pub mod cluster;
pub mod dev;
pub mod factory;
pub mod fleet;
pub mod ports;
pub mod programs;
pub mod service;
pub mod wait;
