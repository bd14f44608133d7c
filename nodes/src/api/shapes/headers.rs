//! Names of the headers that muster adds to HTTP. Nodes of earlier versions ignore them.

/// Of a request, with the value `current`: the node first makes sure that it knows every change that was confirmed.
pub const READ_HEADER: &str = "muster-read";
/// Of an answer whose state may lack changes: the age of that state in seconds.
pub const STATE_AGE_HEADER: &str = "muster-state-age";
/// Of a write: how many terminals, codes and units its sender knows that it hits.
pub const CONFIRMED_HEADER: &str = "muster-confirmed";
/// Of a write: it is declined if its subject was changed after this log index.
pub const UNCHANGED_SINCE_HEADER: &str = "muster-unchanged-since";
/// Of a write: an id that the client gives to all parts of one list, so that they are one bulk change.
pub const LIST_HEADER: &str = "muster-list";
