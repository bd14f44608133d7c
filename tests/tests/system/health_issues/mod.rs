//! Injects faults into real processes. Every monitoring interface must report the health issue with its next step, and
//! clear it afterward.

mod access;
mod certificates;
mod disks;
mod nats;
mod nats_cluster;
pub(crate) mod observer;
mod rules;
mod wrong_times;
