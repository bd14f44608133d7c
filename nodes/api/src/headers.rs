//! Muster's custom HTTP headers.

/// Request header. With the value `current`, the node first makes sure that it has applied every acknowledged write.
pub const READ_HEADER: &str = "muster-read";
/// Response header, set if the state may be stale: the age of that state in seconds.
pub const STATE_AGE_HEADER: &str = "muster-state-age";
/// Write header: the number of affected terminals, codes and units that the client confirms.
pub const CONFIRMED_HEADER: &str = "muster-confirmed";
/// Write header: the write is declined if its subject changed after this log index.
pub const UNCHANGED_SINCE_HEADER: &str = "muster-unchanged-since";
/// Write header: an id that the client sends with all parts of one list, so that they form one bulk change.
pub const LIST_HEADER: &str = "muster-list";
/// The query parameter with which any read waits for a log index.
pub const MIN_INDEX: &str = "min_index";
