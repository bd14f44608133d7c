//! Faults are played on real processes. Each must be named, with its next step, wherever people look; then all is clear again.

mod access;
mod certificates;
mod disks;
mod nats;
pub(crate) mod observer;
mod rules;
mod wrong_times;
