//! openraft, and muster's implementations of its traits.
//!
//! ```text
//!   proposer ──▶ openraft ──▶ log_store ──▶ storage/        (append, fsync, vote)
//!                  │  ▲ └───▶ network ────▶ peers/          (append entries, votes, snapshots out)
//!                  │  └────── node/peer_handler          (the same, in; inbound: snapshots piece by piece)
//!                  │  └────── older_disk                 (holds calls back while this node's disk is older than it was)
//!                  │  └────── purging                    (removes the log's oldest entries, none that a member waits for)
//!                  │  └────── snapshotting               (decides when a snapshot is made)
//!                  └────────▶ machine ────▶ shared_projector (committed entries, snapshots)
//!                                    └────▶ applied_tree     (their Merkle tree, compared with checkpoints)
//! ```

pub mod inbound;
pub mod leadership;
pub mod log_store;
pub mod machine;
pub mod network;
pub mod older_disk;
pub mod purging;
pub mod refused_snapshot;
pub mod settings;
pub mod snapshot;
pub mod snapshot_bytes;
pub mod snapshotting;

/// This node's raft.
pub type MusterRaft = openraft::Raft<crate::raft_types::TypeConfig, machine::Machine>;
