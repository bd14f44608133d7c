//! Leader eligibility and placement, and the tasks that only the leader runs.
//!
//! ```text
//!   peers/watch ──reports──▶ clock_guard   may this node timestamp entries? (protocol.md rule 10)
//!                       └──▶ automation    do all nodes have the same state? If not, automation stops
//!                       └──▶ serving       can this node commit the messages that it accepts?
//!                       └──▶ levels        which feature levels do all members support?
//!   Raft metrics ──────────▶ duties        tick when idle, issue the projector's commands, name the cluster once
//!   applied_tree ──────────▶ checkpoint_signer   sign the head of the log, periodically and on request
//!   configured regions ────▶ home          transfer leadership to the preferred region
//!                      └──▶ succession    stand for election in a fixed order when the leader fails
//!   free disk space ───────▶ room          transfer leadership to a member with enough disk space
//!   requested members ─────▶ membership    reconcile Raft's membership with operators' requests
//!   keyring ───────────────▶ rewrap        rewrap secrets under a newer key
//! ```

pub mod after_restore;
pub mod automation;
pub mod checkpoint_signer;
pub mod distance;
pub mod duties;
pub mod founding;
pub mod generation;
pub mod home;
mod lag;
pub mod levels;
pub mod membership;
mod repeat;
pub mod report_monitor;
pub mod rewrap;
pub mod room;
pub mod serving;
mod shipped;
pub mod succession;
pub mod transfer;
