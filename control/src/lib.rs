//! Building blocks for commands. The commands themselves are in `ops`, and `testbed` uses the same blocks to drive a
//! cluster.
//!
//! ```text
//!   listing.rs, views/, top.rs, uploads.rs    a running cluster, through `nodes_client`
//!   offline.rs                                read-only access to a node's log
//!   cluster/, nats/                           the files of a new cluster and of its NATS servers
//!   exit_code.rs, output.rs, times.rs         exit codes, text and JSON output, time parsing
//! ```

#![warn(clippy::print_stderr, reason = "`stderr::say` does not panic on a full disk")]

pub mod cluster;
pub mod components;
pub mod config;
pub mod dirs;
pub mod enrollment;
pub mod exit_code;
pub mod listing;
pub mod nats;
pub mod offline;
pub mod output;
pub mod stop;
pub mod times;
pub mod top;
pub mod unfinished;
pub mod uploads;
pub mod views;

/// The allocator of `muster` and of the benchmarks, configured in `.cargo/config.toml`. It is defined here because
/// every allocation runs through the defining crate, and a release build does not optimize `ops`.
#[cfg(feature = "jemalloc")]
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;
