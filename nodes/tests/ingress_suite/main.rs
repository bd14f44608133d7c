//! Ingress from the bus to the answer: a real projector, real envelopes, a log without raft.

#![allow(clippy::unwrap_used, reason = "a test that cannot go on fails here")]

mod activation;
mod allocations;
mod challenge;
mod explain;
mod fuzz;
mod hardware_key;
mod heartbeat;
mod key_rotation;
mod lacking;
mod lag;
mod membership;
mod nats;
mod neighbours;
mod notices;
mod refusals;
mod resume;
mod spool;
mod tamper;
mod terminal;
mod throughput;
mod trace;
mod update;
mod world;
