//! Detects that this node restarted from an older copy of its disk, such as a virtual machine snapshot.
//!
//! Such a log is intact, so only the other members can detect the rollback. The node has forgotten votes and
//! acknowledgements, any of which may have completed a majority. A *sighting* is the term and log position that one
//! member has observed on another member's disk.
//!
//! ```text
//!   Unchecked ── no sighting is ahead of this disk ──▶ Current ◀── has an entry of a later term ──┐
//!       └── a sighting is ahead ──▶ Waits ── every voter reported its term and last entry ──▶ CatchesUp
//! ```
//!
//! | File | Purpose |
//! |---|---|
//! | `sightings.rs` | Persists this node's sightings of the other members |
//! | `guard.rs` | Holds the state, and decides which Raft RPCs it allows |
//! | `histories.rs` | Compares committed entries with the other members |
//! | `task.rs` | Exchanges sightings every second, and drives the state from `Waits` to `Current` |
//!
//! Invariants:
//! - A sighting covers only synced and committed data, which neither a crash nor a truncation can remove from a disk.
//! - Two members exchange sightings and compare their histories before any Raft RPC passes between them.
//! - The node rejoins in a term above that of every voter. It therefore neither votes twice in a term nor helps a
//!   leader that it voted out, and a leader of any version forgets what the node had acknowledged.
//! - Until it has caught up, it votes only for a log that is as long as the longest among all voters.

mod guard;
mod histories;
mod sightings;
mod task;

pub use guard::{DiskGuard, DiskState, GuardedTransport};
pub use sightings::SIGHTINGS_FILE;
pub use task::DiskTask;
