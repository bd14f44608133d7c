//! The log and the snapshots on a disk in memory that fails, and on real files.

#![allow(clippy::unwrap_used, reason = "a test: a panic is the failure")]

mod backfill;
mod backup;
mod birth;
mod crash;
mod damage;
mod disbelief;
mod faults;
mod history;
mod kill;
mod notes;
mod recovery;
mod repair;
mod retention;
mod scrub;
mod snapshot_refused;
mod snapshots;
mod suite;
mod support;
mod tree_index;
