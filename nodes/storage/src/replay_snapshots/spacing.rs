//! Computes the spacing of replay snapshots ("points"). Distances are in bytes of log, relative to the size of one
//! point.
//!
//! ```text
//!   first entry                                                                                 end
//!   |               ·             ·           ·         ·       ·     ·    ·   ·  ·   ····|
//!                   └─ gap = 192 sizes × √(age / length of the log) ─────────────────┘   └─ recent: gap = 1 size
//! ```
//!
//! A point is removed if its neighbors are at most one gap apart. Two consecutive intervals are therefore always longer
//! than a gap, and the points that are not recent take at most 4 / 192 = 2.1 % of the log's size. The gap at a given
//! position only grows as the log grows, so a removed point is never needed again.

use super::PointFile;
use events::ids::LogIndex;

/// The gap at the first entry, as a multiple of a point's size.
const OLDEST_GAP: f64 = 192.0;
/// A point is recent up to this age, as a multiple of a point's size.
const RECENT_AGE: u64 = 4;
/// Smaller states are treated as this size, since so little log replays almost instantly.
const SIZE_MIN: u64 = 1024 * 1024;
/// The minimum log size of an entry excluding its items, and of a heartbeat, in bytes.
const ENTRY_BYTES_MIN: u64 = 128;
const HEARTBEAT_BYTES_MIN: u64 = 20;

/// A lower bound on the log's size up to an entry, in bytes. It is derived from the state, so no segment is needed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Position(pub(super) u64);

/// The spacing in a log of a certain length.
#[derive(Clone, Copy, Debug)]
pub struct Spacing {
    end: Position,
}

impl Position {
    /// No point is created automatically below this position.
    pub const FIRST: Position = Position(SIZE_MIN);

    #[must_use]
    pub fn of(index: LogIndex, heartbeats: u64) -> Self {
        Position(index * ENTRY_BYTES_MIN + heartbeats * HEARTBEAT_BYTES_MIN)
    }

    #[must_use]
    pub fn doubled(self) -> Self {
        Position(self.0 * 2)
    }

    fn since(self, earlier: Position) -> u64 {
        self.0.saturating_sub(earlier.0)
    }
}

impl Spacing {
    /// Estimates the spacing for a log that ends at `through`, assuming that the entries after `index` resemble the
    /// earlier ones.
    #[must_use]
    pub fn estimated(position: Position, index: LogIndex, through: LogIndex) -> Self {
        let end = position.0 as f64 * (through as f64 + 1.0) / (index as f64 + 1.0);
        Spacing { end: Position(end as u64) }
    }

    /// Estimated from the newest of these points.
    #[must_use]
    pub fn of(points: &[PointFile], through: LogIndex) -> Option<Self> {
        points.last().map(|newest| Spacing::estimated(newest.name.position, newest.name.index, through))
    }

    /// Whether a point of `size` bytes is due at `position`, if the last one is at `previous`.
    #[must_use]
    pub fn is_due(self, previous: Position, position: Position, size: u64) -> bool {
        position.since(previous) >= self.gap(position, size)
    }

    /// Whether a point is due after the newest one.
    #[must_use]
    pub fn is_due_at_end(self, newest: &PointFile) -> bool {
        self.is_due(newest.name.position, self.end, newest.bytes)
    }

    /// Whether a point is missing between `previous` and `next`: one is due half a gap before `next`.
    #[must_use]
    pub fn lacks(self, previous: Position, next: &PointFile, counts_recent: bool) -> bool {
        let (size, position) = (next.bytes.max(SIZE_MIN), next.name.position);
        let before_next = position.0.saturating_sub(self.gap(position, size) / 2);
        let latest =
            if counts_recent { self.end.0 } else { self.end.0.saturating_sub(RECENT_AGE * size + 1) };
        self.is_due(previous, Position(before_next.min(latest)), size)
    }

    /// Splits points into those to keep and those to remove. The newest one is always kept.
    pub(super) fn thin(self, points: Vec<PointFile>) -> (Vec<PointFile>, Vec<PointFile>) {
        let (mut kept, mut surplus) = (Vec::<PointFile>::new(), Vec::new());
        let mut points = points.into_iter().peekable();
        while let Some(point) = points.next() {
            let previous = kept.last().map_or(Position(0), |kept| kept.name.position);
            let gap = self.gap(point.name.position, point.bytes);
            let is_close = points.peek().is_some_and(|next| next.name.position.since(previous) <= gap);
            if is_close && !point.name.is_pinned { surplus.push(point) } else { kept.push(point) }
        }
        (kept, surplus)
    }

    pub(super) fn is_recent(self, point: &PointFile) -> bool {
        self.end.since(point.name.position) <= RECENT_AGE * point.bytes.max(SIZE_MIN)
    }

    fn gap(self, position: Position, size: u64) -> u64 {
        let (age, size) = (self.end.since(position), size.max(SIZE_MIN));
        if age <= RECENT_AGE * size {
            return size;
        }
        size.max((OLDEST_GAP * size as f64 * (age as f64 / self.end.0 as f64).sqrt()) as u64)
    }
}

#[cfg(test)]
mod tests {
    use super::super::PointName;
    use super::*;
    use events::time::Timestamp;

    /// The state of 10,000 devices, and the log that they write in a day.
    const SIZE: u64 = 7_700_000;
    const DAY: u64 = 10_000 * 1_440 * HEARTBEAT_BYTES_MIN;

    /// The points of a node that wrote one whenever it was due, and thinned them.
    fn after(days: u64) -> (Vec<PointFile>, Spacing) {
        let (mut points, mut spacing) = (Vec::new(), Spacing { end: Position(0) });
        for position in (SIZE..days * DAY).step_by(SIZE as usize + 1).map(Position) {
            let name = PointName { index: position.0, stamp: Timestamp::ZERO, position, is_pinned: false };
            points.push(PointFile { name, path: "".into(), bytes: SIZE });
            spacing = Spacing { end: position };
            points = spacing.thin(points).0;
        }
        (points, spacing)
    }

    #[test]
    fn a_year_of_replay_snapshots_takes_under_two_percent_and_newer_ones_are_denser() {
        let (points, spacing) = after(365);
        assert!(points.len() as u64 * SIZE < 365 * DAY / 50, "{} points", points.len());
        let detour = |age: u64| {
            let moment = Position(spacing.end.0 - age);
            let before = points.iter().map(|point| point.name.position).rfind(|at| *at <= moment);
            moment.since(before.unwrap_or_default())
        };
        assert!(detour(DAY / 24) <= SIZE + 1);
        assert!(detour(DAY) < DAY / 3);
        assert!((1..365).all(|days| detour(days * DAY) < 6 * DAY));
    }

    #[test]
    fn lost_replay_snapshots_are_rebuilt_but_thinned_ones_are_not() {
        let holes = |points: &[PointFile], spacing: Spacing| {
            let previous = std::iter::once(Position(0)).chain(points.iter().map(|point| point.name.position));
            previous.zip(points).filter(|(previous, next)| spacing.lacks(*previous, next, false)).count()
        };
        for days in [1, 7, 30, 100] {
            let (points, spacing) = after(days);
            assert_eq!(holes(&points, spacing), 0, "after {days} days");
        }
        let (mut points, spacing) = after(100);
        points.drain(5..8);
        assert_eq!(holes(&points, spacing), 1);
    }
}
