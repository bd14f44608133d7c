//! Durable storage: one ordered, checksummed, encrypted log for all of Raft's persistent state, plus snapshots.
//!
//! ```text
//!   calls ──▶ log.rs ──┬─ view.rs          in-memory positions and recent bodies, updated immediately
//!                      └─ writer.rs        one thread: drain the queue, write, fdatasync, call back
//!                           └─ segment_writer.rs ──▶ disk.rs      writes frames into segments
//!   open  ──▶ recover.rs ──▶ stream.rs     accepts the files, truncates a torn tail, or fails with file and offset
//!        └──▶ outline.rs                   compares segment headers, and finds the first segment to read
//!        └──▶ newest_segment.rs            records the newest segment, to detect the loss of the last file
//!        └──▶ lost_writes.rs               records that a single voter's disk has lost synced entries
//!        └──▶ bootstrap.rs                 requires a bootstrap file to start an empty log
//!        └──▶ unreadable.rs                treats unreadable sectors as damage, and reads the rest
//!        └──▶ repair/                      repairs damage to durable data from peers, before Raft starts
//!        └──▶ scrub.rs ─▶ damage_note.rs   checks in the background what an open skips, and records damage
//!                        └─▶ segment_repair.rs   repairs such a segment in place, with entries from peers
//!   node --check ────▶ inspect.rs          checks whether an open would fail; read-only
//!   replay, verify ──▶ log_reader.rs       reads committed history while the node runs; seeks by index and time
//!   peer repair ─────▶ node_history.rs     serves ranges of history from this node's open log
//!   snapshot install ▶ gaps.rs             tracks the skipped entries; backfill.rs stores those fetched from peers
//!                        └─▶ proven_tree.rs   records how much is verified against a signed checkpoint
//!   proofs ──────────▶ tree_index/         stores the upper hashes of the Merkle tree
//!   old segments ────▶ retention/          copies them to the archive, and removes them if so configured
//!   backup create ───▶ backup/             backs up a running node, and restores it
//!   history queries ─▶ replay_snapshots.rs projector states at past entries, derived from the log
//!   expiry ──────────▶ horizon.rs          the state from which history continues; retention/expiry.rs deletes the rest
//! ```
//!
//! Written data is never overwritten: a segment only grows, a truncation starts a new one, a purge only raises the
//! purge floor, and segments that retention removes remain unchanged in the archive until they expire.
//! The formats are in `events::log`.

#![warn(clippy::print_stderr, reason = "it panics on a full disk")]

pub mod backfill;
pub mod backup;
pub mod bootstrap;
pub mod config;
pub mod damage_note;
pub mod disk;
pub mod disk_space;
pub mod error;
mod files;
pub mod gaps;
mod history;
pub mod history_record;
pub mod horizon;
pub mod inspect;
pub mod key_usage;
pub mod log;
pub mod log_reader;
pub mod lost_writes;
pub mod node_history;
pub mod notes;
pub mod poison;
pub mod repair;
pub mod replay_snapshots;
pub mod retention;
pub mod scrub;
pub mod segment_repair;
pub mod snapshot_file;
pub mod snapshot_on_disk;
pub mod snapshot_repair;
pub mod snapshot_spill;
pub mod theft_record;
pub mod tree_index;
pub mod view;
pub mod writer;

pub mod json_file;
mod newest_segment;
mod outline;
mod proven_tree;
mod recover;
mod salvage;

mod segment_file;
mod segment_writer;
pub mod snapshot_cores;
mod stream;
mod unreadable;

pub use segment_file::segment_number_of;

/// The log's folder within the data directory.
pub const LOG_FOLDER: &str = "log";
/// The file of the webhook cursors within the data directory.
pub const CURSORS_FILE: &str = "webhooks.json";
/// The snapshots' folder within the data directory.
pub const SNAPSHOT_FOLDER: &str = "snapshots";
/// The folder of the recent changes within the data directory. Its files have the snapshot format.
pub const CHANGES_FOLDER: &str = "changes";
/// The folder within the data directory in which back-tests cache signals.
pub const SIGNALS_FOLDER: &str = "signals";
