//! One member of the control plane: consensus and every wire.
//!
//! ```text
//!   NATS ──▶ ingress/ ──batch──▶ proposer ──┬─ this node leads ──▶ raft/ ──▶ storage/   (fsync on a majority)
//!     ▲      admit, batch          ▲        └─ another leads ──▶ peers/ ──▶ its proposer
//!     │                            │                                │ committed
//!     │                        api/, leader/                        ▼
//!     └── egress/ ◀── outcomes ◀────────────────────────────── shared_projector   (the fold, on every node)
//! ```
//!
//! Modules import in one direction: each stands on those above it (`tests/tests/architecture/` checks it).
//!
//! | module | what it is |
//! |---|---|
//! | [`clock`], [`entropy`] | the only doors to time and randomness |
//! | [`reloadable`] | values from files that are renewed while the node runs |
//! | [`crypto_engine`] | the P-384 arithmetic of nodes |
//! | [`tls`] | certificates and keys, for every TLS of a node |
//! | [`feed`] | what changed, for those who watch live |
//! | [`config`] | the node's TOML file, parsed once into types that cannot be wrong |
//! | [`troubles`] | the one list of what can be wrong |
//! | [`storage`] | the disk: one ordered, checksummed log; the only fsync |
//! | [`telemetry`] | logs, traces, measures |
//! | [`clock_guard`] | whether this node's clock may stamp the log |
//! | [`applied_tree`] | the Merkle tree of the applied entries |
//! | [`shared_projector`] | the projector, shared by who reads it |
//! | [`peers`] | the wire between members: gRPC over mutual TLS, refused by identity first |
//! | [`raft_types`], [`raft_format`], [`raft`] | openraft: types, their serialized form, log, state machine, network |
//! | [`history`] | this node's log, read again for what its state does not contain |
//! | [`proposer`] | the one way into the log: stamp and propose, or forward to who leads |
//! | [`leader`] | what only a leader does: tick, order what the projector wants, watch clocks and digests |
//! | [`webhooks`] | sends what changed to other systems |
//! | [`bus`], [`egress`], [`ingress`] | NATS: messages in, verdicts and directives out |
//! | [`gate`] | who may connect to NATS |
//! | [`api`] | operators' HTTPS |
//! | [`node`] | starts the parts of one node in order, and stops them in the reverse |

#![warn(clippy::print_stderr, reason = "it panics on a full disk, and the exit code says nothing")]

pub use dial::USER_AGENT;

pub mod api;
pub mod applied_tree;
pub mod bus;
pub mod certificate_ends;
pub mod clock;
pub mod clock_guard;
pub mod config;
mod connection_limiter;
pub mod crypto_engine;
mod dial;
pub mod egress;
pub mod entropy;
pub mod feed;
pub mod gate;
pub mod history;
pub mod ingress;
pub mod leader;
pub mod node;
pub mod peers;
pub mod proposer;
pub mod raft;
pub mod raft_format;
pub mod raft_types;
mod rare_log;
pub mod reloadable;
pub mod shared_projector;
pub mod storage;
pub mod telemetry;
pub mod tls;
pub mod troubles;
pub mod webhooks;
