//! The testcontainers suite: three nodes, NATS and agents, each a container of the images that are shipped, on networks of
//! their own. `./ops/test containers` builds the images and runs it.
//!
//! ```text
//!     terminals ──────┬──── agents; the crowd (in the test's process)
//!                   nats
//!     bus ────────────┴──── node 1, node 2, node 3
//!     peers ─────────────── node 1, node 2, node 3     (what a partition takes away)
//! ```

#![allow(clippy::unwrap_used, reason = "a test that meets an error has failed")]

mod authorizer;
mod bring_up;
mod cleanup;
mod container;
mod engine;
mod faults;
mod kubernetes;
mod network;
mod pod;
mod world;
