//! Serializes the state as a versioned, deterministic and checksummed snapshot.
//!
//! ```text
//! snapshot = "MUSTSNAP" ‖ level u16 LE ‖ SHA-256 of the body ‖ body
//! body     = postcard(State)
//! ```
//!
//! A snapshot has the feature level that is in force in its state, so a release and its successor can read each other's
//! snapshots until the log raises the level. A snapshot with a level outside [`LEVELS`] is never used. Its state was
//! computed by different rules, so a node that continued from it would permanently diverge from one that replayed the
//! whole log.

use super::invariants::{Violation, check_indexed};
use crate::apply::projector::Projector;
use crate::apply::retention;
use crate::apply::working_state::WorkingState;
use crate::parallel::{DoAll, one_by_one};
use crate::state::State;
use crate::state::index::Index;
use crate::state::level::{LEVELS, VERSION, in_snapshot_of};
use sha2::{Digest, Sha256};
use std::sync::atomic::{AtomicBool, Ordering};

const MAGIC: &[u8; 8] = b"MUSTSNAP";

/// The bytes at the beginning of a snapshot that contain its level.
pub const LEVEL_BYTES: usize = 8 + 2;

const HEADER: usize = LEVEL_BYTES + 32;

/// Spare capacity of the returned buffer, in bytes, so that a caller can append to a snapshot without copying it.
const SPARE_BYTES: usize = 4096;

/// Why the bytes are not a valid snapshot.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SnapshotError {
    #[error("not a snapshot of a projector")]
    NotASnapshot,
    #[error(
        "the snapshot has feature level {0}, whose rules differ from those of level {VERSION}: the state must be rebuilt from the log"
    )]
    OtherLevel(u16),
    #[error("the snapshot's body does not match its checksum")]
    Damaged,
    #[error("malformed snapshot: {0}")]
    Malformed(String),
    #[error("the snapshot is inconsistent: {0}")]
    Inconsistent(#[from] Violation),
}

impl Projector {
    /// The whole state; equal states give equal bytes.
    #[must_use]
    pub fn to_snapshot(&self) -> Vec<u8> {
        encode(&self.state)
    }

    /// Reads a snapshot back; refuses what [`Projector::to_snapshot`] could not have written.
    pub fn from_snapshot(bytes: &[u8]) -> Result<Projector, SnapshotError> {
        Projector::from_snapshot_with(bytes, &one_by_one)
    }

    /// Like [`Projector::from_snapshot`], on all cores that `do_all` has.
    pub fn from_snapshot_with(bytes: &[u8], do_all: DoAll<'_>) -> Result<Projector, SnapshotError> {
        let Parts { level, checksum, body } = Parts::of(bytes)?;
        let (damaged, mut state) = (AtomicBool::new(false), Err(SnapshotError::Damaged));
        do_all(vec![
            Box::new(|| damaged.store(Sha256::digest(body).as_slice() != checksum, Ordering::Relaxed)),
            Box::new(|| {
                // If another core found damage already, the rest is not read.
                if !damaged.load(Ordering::Relaxed) {
                    state = decode(level, body);
                }
            }),
        ]);
        if damaged.into_inner() {
            return Err(SnapshotError::Damaged);
        }
        Projector::restore(state?, do_all)
    }

    /// Like [`Projector::from_snapshot_with`], but skips the checksum. The caller must have authenticated all bytes.
    pub fn from_authenticated_snapshot(bytes: &[u8], do_all: DoAll<'_>) -> Result<Projector, SnapshotError> {
        let Parts { level, body, .. } = Parts::of(bytes)?;
        Projector::restore(decode(level, body)?, do_all)
    }

    fn restore(stored: State, do_all: DoAll<'_>) -> Result<Projector, SnapshotError> {
        let mut state = WorkingState { index: Index::of(&stored, do_all), stored, ..WorkingState::default() };
        check_indexed(&state, do_all)?;
        retention::legacy::infer_unstored_erasures(&mut state);
        Ok(Projector { state })
    }
}

struct Parts<'a> {
    level: u16,
    checksum: &'a [u8; 32],
    body: &'a [u8],
}

impl Parts<'_> {
    fn of(bytes: &[u8]) -> Result<Parts<'_>, SnapshotError> {
        let (level, rest) = split_level(bytes).ok_or(SnapshotError::NotASnapshot)?;
        if !LEVELS.contains(&level) {
            return Err(SnapshotError::OtherLevel(level));
        }
        let (checksum, body) = rest.split_first_chunk().ok_or(SnapshotError::Damaged)?;
        Ok(Parts { level, checksum, body })
    }
}

fn decode(level: u16, body: &[u8]) -> Result<State, SnapshotError> {
    let read = in_snapshot_of(level, || postcard::take_from_bytes::<State>(body));
    let wrong = match read {
        Err(error) => format!("{error:?}"),
        Ok((_, left)) if !left.is_empty() => format!("{} bytes follow the state", left.len()),
        Ok((state, _)) if state.level_in_force() != level => format!("its state is not of level {level}"),
        Ok((state, _)) => return Ok(state),
    };
    Err(SnapshotError::Malformed(wrong))
}

/// The feature level of a snapshot's state, read from its first [`LEVEL_BYTES`] bytes, or `None` if they are not a
/// snapshot header.
#[must_use]
pub fn snapshot_level(first_bytes: &[u8]) -> Option<u16> {
    split_level(first_bytes).map(|(level, _)| level)
}

fn split_level(bytes: &[u8]) -> Option<(u16, &[u8])> {
    let (level, rest) = bytes.strip_prefix(MAGIC)?.split_first_chunk::<2>()?;
    Some((u16::from_le_bytes(*level), rest))
}

/// The size is measured first, and the state written once: with a million devices it has hundreds of megabytes, and a
/// growing buffer would need twice the memory.
#[allow(
    clippy::expect_used,
    reason = "postcard fails on maps of unknown length only; the state has none, and a buffer of bytes takes all"
)]
pub(crate) fn encode(state: &State) -> Vec<u8> {
    let level = state.level_in_force();
    let length = in_snapshot_of(level, || postcard::serialized_size(state));
    let length = length.expect("a state has a length");
    let mut snapshot = Vec::with_capacity(HEADER + length + SPARE_BYTES);
    snapshot.extend_from_slice(MAGIC);
    snapshot.extend_from_slice(&level.to_le_bytes());
    snapshot.resize(HEADER, 0);
    in_snapshot_of(level, || postcard::to_extend(state, &mut snapshot)).expect("a state has an encoding");
    let digest = Sha256::digest(&snapshot[HEADER..]);
    snapshot[LEVEL_BYTES..HEADER].copy_from_slice(&digest);
    snapshot
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_snapshot_is_written_into_one_buffer_with_spare_capacity() {
        let snapshot = Projector::new().to_snapshot();
        assert_eq!(snapshot.capacity() - snapshot.len(), SPARE_BYTES);
    }

    #[test]
    fn a_snapshot_of_another_level_is_refused() {
        let fold = Projector::new();
        let mut snapshot = fold.to_snapshot();
        assert_eq!(Projector::from_snapshot(&snapshot), Ok(fold));
        assert_eq!(snapshot_level(&snapshot[..LEVEL_BYTES]), Some(10), "no level was raised");
        snapshot[8..LEVEL_BYTES].copy_from_slice(&VERSION.to_le_bytes());
        std::assert_matches!(Projector::from_snapshot(&snapshot), Err(SnapshotError::Malformed(_)));
        for other in [9, VERSION + 1] {
            snapshot[8..LEVEL_BYTES].copy_from_slice(&other.to_le_bytes());
            assert_eq!(Projector::from_snapshot(&snapshot), Err(SnapshotError::OtherLevel(other)));
            assert_eq!(snapshot_level(&snapshot), Some(other), "whoever holds it can tell why");
        }
        assert_eq!(snapshot_level(b"MUSTSNAP"), None);
    }
}
