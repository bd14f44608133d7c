//! Feature levels, which determine how the projector applies entries and what it stores.
//!
//! A field that a level adds has `#[serde(with = "Since::<LEVEL>")]`, and keeps its default until the log raises the
//! feature level. Until then the state is exactly that of the previous release, with the same snapshot and the same
//! digest.

use super::State;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::cell::Cell;
use std::ops::RangeInclusive;

/// The highest level that this version knows.
pub const VERSION: u16 = 16;
/// Logs begin with the rules of this level.
const FIRST: u16 = 10;
/// The levels whose snapshots this version reads and writes.
pub const LEVELS: RangeInclusive<u16> = FIRST..=VERSION;

impl State {
    pub(crate) fn level_in_force(&self) -> u16 {
        self.additions.raised_level.max(FIRST)
    }

    /// The level never falls.
    pub(crate) fn raise_level(&mut self, level: u16) {
        self.additions.raised_level = self.level_in_force().max(level);
    }

    /// Whether the rules of this level are in force. Only `legacy` modules ask, so that other code reads as the
    /// behavior of the newest level.
    pub(crate) fn has_level(&self, level: u16) -> bool {
        level <= self.level_in_force()
    }
}

thread_local! {
    /// The level of the snapshot that is being read or written. Serde cannot pass an argument to derived code.
    static SNAPSHOT_LEVEL: Cell<Option<u16>> = const { Cell::new(None) };
}

/// Runs `code`, which reads or writes a snapshot of this level.
pub(crate) fn in_snapshot_of<T>(level: u16, code: impl FnOnce() -> T) -> T {
    struct Reset(Option<u16>);
    impl Drop for Reset {
        fn drop(&mut self) {
            SNAPSHOT_LEVEL.set(self.0);
        }
    }
    let _also_after_a_panic = Reset(SNAPSHOT_LEVEL.replace(Some(level)));
    code()
}

/// Whether the state is being serialized for its digest, and not for a snapshot.
pub(crate) fn is_digest() -> bool {
    SNAPSHOT_LEVEL.get().is_none()
}

/// A field that snapshots contain from this feature level on. The digest omits the field while it has its default
/// value, so that page digests stay valid when the level is raised.
pub(crate) struct Since<const LEVEL: u16>;

impl<const LEVEL: u16> Since<LEVEL> {
    pub(crate) fn serialize<T, S>(value: &T, serializer: S) -> Result<S::Ok, S::Error>
    where
        T: Serialize + Default + PartialEq,
        S: Serializer,
    {
        let is_set = *value != T::default();
        let is_written = SNAPSHOT_LEVEL.get().map_or(is_set, |level| level >= LEVEL);
        debug_assert!(is_written || !is_set, "a field of level {LEVEL} was set before that level");
        if is_written { value.serialize(serializer) } else { serializer.serialize_unit() }
    }

    pub(crate) fn deserialize<'de, T, D>(deserializer: D) -> Result<T, D::Error>
    where
        T: Deserialize<'de> + Default,
        D: Deserializer<'de>,
    {
        match SNAPSHOT_LEVEL.get() {
            Some(level) if level < LEVEL => Ok(T::default()),
            Some(_) | None => T::deserialize(deserializer),
        }
    }
}
