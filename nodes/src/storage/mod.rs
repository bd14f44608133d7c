//! The disk: one ordered, checksummed, encrypted stream for all that raft must not forget, and snapshots.
//!
//! ```text
//!   calls ──▶ log.rs ──┬─ view.rs          positions and recent bodies, at once
//!                      └─ writer.rs        one thread: take all that is queued, write, fdatasync, call back
//!                           └─ segment_writer.rs ──▶ disk.rs      frames into segments
//!   open  ──▶ recover.rs ──▶ stream.rs     believe, cut a torn tail, or refuse by file and offset
//!        └──▶ outline.rs                   headers held against each other: from where on to read
//!        └──▶ newest_segment.rs                    which segment was begun last: so the loss of the last file is seen
//!        └──▶ birth.rs                     an empty log begins with a birth file, or not at all
//!        └──▶ unreadable.rs                what the device does not give back is damage there, and the rest is read
//!        └──▶ repair/                      damage below what was durable: made good from peers before raft starts
//!        └──▶ scrub.rs ─▶ damage_note.rs      what an open does not read is checked beside it; damage is kept in mind, and
//!                        └─▶ segment_repair.rs       such a segment is mended in its place, with entries of peers
//!   node --check ────▶ inspect.rs          whether an open would refuse the folder; changes nothing
//!   replay, verify ──▶ log_reader.rs       committed history, read-only, beside a running node; it seeks by index and time
//!   a peer repairs ──▶ node_history.rs          ranges of it, from the log that this node has open
//!   a snapshot came ─▶ gaps.rs             what the log lacks since; backfill.rs keeps what peers gave for it
//!                        └─▶ proven_tree.rs     how much of it a signed checkpoint vouched for
//!   a proof ─────────▶ tree_index/         the upper hashes of the Merkle tree
//!   a segment is old ▶ retention/          copied to the archive, and removed where an operator said so
//!   cluster backup ──▶ backup/             copies all of it beside a running node, and puts it back
//!   the past is read ▶ starting_points.rs  states of the fold at past entries, derived from the log
//! ```
//!
//! Written data is never overwritten: a segment only grows, a truncation begins a new one, a purge moves a floor, and
//! segments that retention removes are unchanged in the archive. The formats are in `events::log`.

pub mod backfill;
pub mod backup;
pub mod birth;
pub mod damage_note;
pub mod disk;
pub mod disk_space;
pub mod error;
mod files;
pub mod gaps;
mod history;
pub mod inspect;
pub mod log;
pub mod log_reader;
pub mod node_history;
pub mod notes;
pub mod poison;
pub mod repair;
pub mod retention;
pub mod scrub;
pub mod segment_repair;
pub mod snapshot_file;
pub mod snapshot_on_disk;
pub mod snapshot_spill;
pub mod starting_points;
pub mod tree_index;
pub mod view;
pub mod writer;

pub(crate) mod json_file;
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
