//! What plays terminals, attackers and history, for demonstrations, tests and measurements. Each module imports only
//! those above it.
//!
//! ```text
//!   wait, children, ports, programs    time limits and processes
//!   factory.rs    an offline station burns a lot
//!   cluster/      a nats-server and nodes on this machine, and what their logs hold
//!   agents.rs     `muster-agent` processes
//!   fleet/        many terminals in one process, with the agent's own code      muster fleet
//!   service/      an authorizer process, a demo service behind it, and players
//!   attacker/     the steps of which all attacks are made
//!   generated/    a log without a cluster                                       muster log make
//!   redteam/      the suite of attacks, which tests the detection               muster redteam
//!   dev/          all of muster on this machine, and its scene                  muster dev
//! ```

#![warn(clippy::print_stderr, reason = "`output::say` does not panic on a full disk")]

pub mod agents;
pub mod attacker;
pub mod children;
pub mod cluster;
pub mod dev;
pub mod factory;
pub mod fleet;
pub mod generated;
pub mod ports;
pub mod programs;
pub mod redteam;
pub mod service;
pub mod wait;

pub use simulation::Chance;
