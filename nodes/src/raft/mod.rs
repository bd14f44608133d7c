//! Muster's implementations of the openraft traits.
//!
//! ```text
//!   proposer ──▶ openraft ──▶ log_store ──▶ storage/     (append, fsync, vote)
//!                  │  ▲ └───▶ network ────▶ peers/       (outgoing appends, votes and snapshots)
//!                  │  └────── node/peer_handler          (the same, incoming; `inbound` receives snapshot chunks)
//!                  │  └────── older_disk                 (blocks RPCs after this node's disk was rolled back)
//!                  │  └────── purging                    (purges old entries, except those that a member still needs)
//!                  │  └────── snapshotting               (decides when to take a snapshot)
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

/// This node's Raft.
pub type MusterRaft = openraft::Raft<crate::raft_types::TypeConfig, machine::Machine>;
