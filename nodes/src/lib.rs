//! A node of the control plane: Raft consensus and all network interfaces.
//!
//! ```text
//!   NATS ──▶ ingress/ ──batch──▶ proposer ──┬─ this node leads ──▶ raft/ ──▶ nodes_storage (fsync on a majority)
//!     ▲      admit, batch          ▲        └─ another leads ──▶ peers/ ──▶ its proposer
//!     │                            │                                │ committed
//!     │                        api/, leader/                        ▼
//!     └── egress/ ◀── outcomes ◀────────────────────────────── shared_projector   (applied on every node)
//! ```
//!
//! Each module may import only those above it in this table (`tests/tests/architecture/` checks this).
//!
//! | module | purpose |
//! |---|---|
//! | [`supervisor`] | starts long-lived tasks, and stops the node if one fails |
//! | [`tls`] | certificates and keys for all TLS connections |
//! | [`feed`] | state changes, broadcast to live watchers |
//! | [`config`] | the node's TOML file, parsed once into validated types |
//! | [`health_board`] | the health issues that components have detected |
//! | [`authorizers`] | the status of the authorizers, kept in memory |
//! | [`telemetry`] | logs, traces and metrics |
//! | [`clock_guard`] | whether this node's clock may timestamp log entries |
//! | [`applied_tree`] | the Merkle tree of the applied entries |
//! | [`shared_projector`] | the projector, shared among its readers |
//! | [`fence`] | whether this node's history may serve, or a restore has replaced it |
//! | [`peers`] | the transport between members: gRPC over mutual TLS, with identity checked first |
//! | [`raft_types`], [`raft_format`], [`raft`] | openraft: types, their serialized form, log, state machine, network |
//! | [`history`] | rereads this node's log for queries that the state cannot answer |
//! | [`proposer`] | the only path into the log: timestamps and proposes, or forwards to the leader |
//! | [`leader`] | leader-only tasks: ticks, issuing the projector's commands, monitoring clocks and digests |
//! | [`webhooks`] | delivers changes to other systems |
//! | [`bus`], [`egress`], [`ingress`] | NATS: messages in, verdicts and directives out |
//! | [`auth_callout`] | the NATS auth callout |
//! | [`api`] | the HTTPS API for operators |
//! | [`node`] | starts a node's components in order, and stops them in reverse |

#![warn(clippy::print_stderr, reason = "it panics on a full disk, and the exit code says nothing")]

pub mod api;
pub mod applied_tree;
pub mod auth_callout;
pub mod authorizers;
pub mod bus;
pub mod certificate_ends;
pub mod clock_guard;
pub mod config;
mod connection_limiter;
mod dial;
pub mod egress;
pub mod feed;
pub mod fence;
pub mod health_board;
pub mod history;
pub mod ingress;
pub mod leader;
pub mod network_databases;
pub mod node;
pub mod peers;
pub mod proposer;
pub mod raft;
pub mod raft_format;
pub mod raft_types;
mod rare_log;
pub mod shared_projector;
mod state_digests;
pub mod supervisor;
pub mod telemetry;
pub mod tls;
pub mod webhooks;
