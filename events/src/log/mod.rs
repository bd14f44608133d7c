//! The on-disk formats of the log. The file I/O is in `nodes`.
//!
//! ```text
//!   segment file = header ‖ frame ‖ frame ‖ …        one ordered stream over all segments
//!
//!   segment.rs     the segment header: owner, key, and the log's state at the start of the file
//!   frame.rs       length, checksum and encryption of one record, bound to its position
//!   record.rs      record types: vote, entry, truncation, committed, purge floor, closed
//!   hard_state.rs  the log's state after each record, and which records may follow
//!   keys.rs        key-encryption keys, and the keys derived from them
//!   header.rs      integrity protection for file headers
//!   snapshot.rs    a snapshot of the projector: header and encrypted parts
//!   merkle.rs      RFC 6962 hashes, and the frontier of a growing tree
//!   recent.rs      a frontier that also provides the roots of recent tree sizes
//!   proof.rs       inclusion and consistency proofs
//!   prover.rs      builds such proofs; proof_file.rs writes and verifies them as text
//!   checkpoint.rs  a signed tree head; checkpoint_keys.rs verifies it across key rotations
//!   takeover.rs    the identity of a history, and the statement that it replaces others
//!   leaf.rs        the encoding of a committed entry as a leaf
//! ```
//!
//! Numbers are little endian. All offsets and lengths are in bytes.

pub mod checkpoint;
pub mod checkpoint_keys;
pub mod compact_range;
pub mod frame;
pub mod hard_state;
mod header;
pub mod horizon;
pub mod keys;
pub mod leaf;
pub mod merkle;
pub mod proof;
pub mod proof_file;
pub mod prover;
pub mod recent;
pub mod record;
pub mod segment;
pub mod snapshot;
pub mod takeover;
