//! Finds out whether this node came back with an older copy of its disk, such as the snapshot of a virtual machine.
//!
//! Such a log is intact, so only the other members can tell. The node has forgotten votes and acknowledgements, and one of
//! them may have made a majority.
//!
//! ```text
//!   Unchecked ── nobody saw more on this disk ──▶ Current ◀── has an entry of a later term ──┐
//!       └── a member saw more ──▶ Waits ── every voter named its term and its last entry ──▶ CatchesUp
//! ```
//!
//! | file | job |
//! |---|---|
//! | `sightings.rs` | what this node saw on the disks of the others, kept over restarts |
//! | `guard.rs` | the state, and which of raft's calls pass in it |
//! | `task.rs` | exchanges sightings each second, and leads from `Waits` to `Current` |
//!
//! Invariants:
//! - A sighting names only what was synced and committed. No crash and no truncation takes that from a disk.
//! - Two members exchange their sightings before one of raft's calls passes between them.
//! - The node returns in a term above that of every voter. So it neither votes twice in a term, nor helps a leader that it
//!   voted out, and a leader of any version forgets what the node had acknowledged.
//! - Until it has caught up it votes only for a log that is as long as the longest of all voters.

mod guard;
mod sightings;
mod task;

pub use guard::{DiskGuard, DiskState, GuardedTransport};
pub use sightings::SIGHTINGS_FILE;
pub use task::DiskTask;
