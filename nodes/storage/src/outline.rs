//! Compares the segments' headers: finds damaged ones, and the first segment that an open must read.

use super::error::{Corruption, CorruptionKind};
use super::retention::RetiredSegments;
use super::segment_file::segment_path;
use events::log::hard_state::HardState;
use events::log::segment::SegmentHeader;
use std::path::Path;

/// A segment's header and length.
pub(crate) struct Outline {
    pub(crate) header: SegmentHeader,
    pub(crate) length: u64,
}

/// Checks that two adjacent segments belong together, and reports which one is damaged if they do not.
pub(crate) fn check_follows(
    dir: &Path,
    before: Outline,
    outline: Outline,
) -> (Result<Outline, Corruption>, Result<Outline, Corruption>) {
    let corruption = |of: &Outline, offset, what| {
        let path = segment_path(dir, of.header.identity.segment);
        Err(Corruption { path, offset, what })
    };
    let (found, expected) = (before.length, outline.header.previous_length);
    if found != expected {
        let damage = corruption(&before, found.min(expected), CorruptionKind::Length { expected, found });
        return (damage, Ok(outline));
    }
    if before.header.birth != outline.header.birth {
        let damage = corruption(&outline, 0, CorruptionKind::OtherBootstrap);
        return (Ok(before), damage);
    }
    (Ok(before), Ok(outline))
}

/// Checks that the first remaining segment follows the retired ones.
pub(crate) fn check_begins(
    dir: &Path,
    retired: &RetiredSegments,
    outline: Outline,
) -> Result<Outline, Corruption> {
    let SegmentHeader { identity, birth, standing, previous_length, .. } = outline.header;
    let path = segment_path(dir, identity.segment);
    if birth != retired.birth {
        return Err(Corruption { path, offset: 0, what: CorruptionKind::OtherBootstrap });
    }
    if standing != retired.standing() || previous_length != retired.length {
        return Err(Corruption { path, offset: 0, what: CorruptionKind::Standpoint });
    }
    Ok(outline)
}

/// The first segment that must be read when the log is opened: the newest one before which nothing above the purge
/// floor was written. This cannot be determined for a segment with a damaged header.
pub(crate) fn first_needed<T>(found: &[T], standing: impl Fn(&T) -> Option<HardState>) -> usize {
    let floor = found.iter().rev().find_map(&standing).and_then(|newest| newest.floor);
    let begins_below = |standing: HardState| standing.last.map(|last| last.index) <= floor.map(|at| at.index);
    found.iter().rposition(|outline| standing(outline).is_some_and(begins_below)).unwrap_or(0)
}
