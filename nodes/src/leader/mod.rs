//! Who may lead, and what only a leader does.
//!
//! ```text
//!   peers/watch ──reports──▶ clock_guard   may this node stamp? (protocol.md rule 10)
//!                       └──▶ automation    do all nodes hold the same state? else automation stops
//!                       └──▶ serving       can this node commit what it takes in?
//!                       └──▶ levels        which events do all members know?
//!   raft metrics ──────────▶ duties        tick when idle, order what the fold wants, name the cluster once
//!   raft/tree ─────────────▶ checkpoint_signer        sign the head of the log: at an interval, and when asked
//!   configured regions ────▶ home          hand over to where the leader should be
//!                      └──▶ succession    ask for votes in turn when the leader falls silent
//!   free disk space ───────▶ room          hand over to a member that has room
//!   decided members ───────▶ membership    bring raft's own membership to what people decided
//!   keyring ───────────────▶ rewrap        wrap secrets again under a newer key
//! ```

pub mod after_restore;
pub mod automation;
pub mod checkpoint_signer;
pub mod distance;
pub mod duties;
pub mod founding;
pub mod home;
mod lag;
pub mod levels;
pub mod membership;
pub mod report_monitor;
pub mod rewrap;
pub mod room;
pub mod serving;
pub mod succession;
pub mod transfer;
