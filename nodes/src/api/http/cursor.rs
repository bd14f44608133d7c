//! Opaque pagination cursors. A cursor encodes a position, and is valid only for the query that produced it.
//!
//! ```text
//! cursor = base64url(position ‖ first 8 bytes of SHA-256("muster cursor v1\0" ‖ query ‖ position))
//! position = u64 BE, or a name in lists that are ordered by name, or a `ListPosition`
//! ```
//!
//! A cursor needs no secret, since a forged one only reads what the caller may read anyway. The digest detects a cursor
//! from another query or from before a restore, which would silently skip items.

use super::refusal::Refused;
use crate::api::ApiState;
use crate::feed::LastRestore;
use data_encoding::BASE64URL_NOPAD;
use events::time::Timestamp;
use nodes_api::Cursor;
use sha2::{Digest, Sha256};

/// The default and maximum page sizes.
pub(in crate::api) const PAGE: usize = 100;
pub(in crate::api) const PAGE_MAX: usize = 1_000;

/// A request for one page.
#[derive(Debug)]
pub(in crate::api) struct PageRequest<P = u64> {
    pub(in crate::api) limit: usize,
    /// The position of the first item to examine.
    pub(in crate::api) from: P,
    query: String,
}

impl PageRequest {
    /// `query` identifies the list and its filters, excluding the cursor and limit.
    pub(in crate::api) fn new(
        state: &ApiState,
        query: String,
        after: Option<&Cursor>,
        limit: Option<usize>,
    ) -> Result<Self, Refused> {
        PageRequest::read(in_history(state, query), after, limit, number)
    }

    /// The item numbers to examine, from the start of the page.
    pub(in crate::api) fn numbers(&self) -> std::ops::RangeFrom<u32> {
        u32::try_from(self.from).unwrap_or(u32::MAX)..
    }

    /// The cursor of the page that begins at `position`.
    pub(in crate::api) fn next(&self, position: u64) -> Cursor {
        cursor(&self.query, &position.to_be_bytes())
    }
}

impl PageRequest<String> {
    /// As [`PageRequest::new`], for a list that is ordered by names.
    pub(in crate::api) fn by_name(
        state: &ApiState,
        query: String,
        after: Option<&Cursor>,
        limit: Option<usize>,
    ) -> Result<Self, Refused> {
        PageRequest::read(in_history(state, query), after, limit, name)
    }

    /// The cursor of the page that begins with `name`.
    pub(in crate::api) fn next(&self, name: &str) -> Cursor {
        cursor(&self.query, name.as_bytes())
    }
}

/// A position in a list that has several sort orders.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::api) struct ListPosition {
    /// The sort key and the item's number.
    pub(in crate::api) rank: (u64, u32),
    /// The log time of the oldest state that an earlier page was read from; zero if the client did not ask for it.
    pub(in crate::api) as_of: Timestamp,
}

impl PageRequest<ListPosition> {
    /// Like [`PageRequest::new`], for a list that has several sort orders.
    pub(in crate::api) fn ordered(
        state: &ApiState,
        query: String,
        after: Option<&Cursor>,
        limit: Option<usize>,
    ) -> Result<Self, Refused> {
        PageRequest::read(in_history(state, query), after, limit, place)
    }

    /// A position that is only a number uses the older encoding, because an older node may receive the next request.
    pub(in crate::api) fn next(&self, ListPosition { rank: (key, at), as_of }: ListPosition) -> Cursor {
        let parts = [at.into(), key, as_of.as_millis()];
        let parts = if parts[1..] == [0, 0] { &parts[..1] } else { &parts[..] };
        cursor(&self.query, &parts.iter().flat_map(|part| part.to_be_bytes()).collect::<Vec<_>>())
    }
}

fn place(position: &[u8]) -> Option<ListPosition> {
    let parts: Vec<u64> = position.chunks(8).map(number).collect::<Option<_>>()?;
    let (at, key, as_of) = match parts[..] {
        [at] => (at, 0, 0),
        [at, key, as_of] => (at, key, as_of),
        _ => return None,
    };
    Some(ListPosition { rank: (key, u32::try_from(at).ok()?), as_of: Timestamp::from_millis(as_of) })
}

impl<P: Default> PageRequest<P> {
    fn read(
        query: String,
        after: Option<&Cursor>,
        limit: Option<usize>,
        position: impl Fn(&[u8]) -> Option<P>,
    ) -> Result<Self, Refused> {
        let limit = page_limit(limit)?;
        let from = match after {
            None => P::default(),
            Some(cursor) => position_of(&query, cursor).as_deref().and_then(position).ok_or_else(|| {
                Refused::malformed(
                    "query: `after` is not a cursor for this query; pass `next` from the previous page, \
                     unchanged. After a cluster restore, start from the first page",
                )
            })?,
        };
        Ok(PageRequest { limit, from, query })
    }
}

/// Validates the request's limit, and returns the page size.
pub(in crate::api) fn page_limit(limit: Option<usize>) -> Result<usize, Refused> {
    match limit.unwrap_or(PAGE) {
        limit @ 1..=PAGE_MAX => Ok(limit),
        got => Err(Refused::malformed(format!("query: `limit` is {got}, expected 1 to {PAGE_MAX}"))),
    }
}

fn number(position: &[u8]) -> Option<u64> {
    position.try_into().ok().map(u64::from_be_bytes)
}

fn name(position: &[u8]) -> Option<String> {
    String::from_utf8(position.to_vec()).ok()
}

/// After a restore, the same positions refer to different items, so earlier cursors must not match the query.
fn in_history(state: &ApiState, query: String) -> String {
    match state.read(LastRestore::of).recent() {
        Some(restored_at) => format!("{query} restored {restored_at}"),
        None => query,
    }
}

fn cursor(query: &str, position: &[u8]) -> Cursor {
    Cursor(BASE64URL_NOPAD.encode(&[position, &binding(query, position)].concat()))
}

/// Returns `None` if the cursor does not belong to this query.
fn position_of(query: &str, cursor: &Cursor) -> Option<Vec<u8>> {
    let bytes = BASE64URL_NOPAD.decode(cursor.0.as_bytes()).ok()?;
    let (position, bound) = bytes.split_last_chunk::<8>()?;
    (*bound == binding(query, position)).then(|| position.to_vec())
}

fn binding(query: &str, position: &[u8]) -> [u8; 8] {
    let mut hash = Sha256::new();
    hash.update(b"muster cursor v1\0");
    hash.update(query);
    hash.update(position);
    let digest = hash.finalize();
    std::array::from_fn(|at| digest[at])
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ask(query: &str, after: Option<&Cursor>) -> Result<PageRequest, Refused> {
        PageRequest::read(query.to_owned(), after, Some(10), number)
    }

    #[test]
    fn a_cursor_is_valid_only_for_its_own_query() {
        let next = ask("devices", None).unwrap().next(41);
        assert_eq!(ask("devices", Some(&next)).unwrap().from, 41);
        assert!(ask("devices lot_1", Some(&next)).is_err());
        let by_name = |after| PageRequest::read("groups".to_owned(), after, None, name);
        let next = by_name(None).unwrap().next("lab");
        assert_eq!(by_name(Some(&next)).unwrap().from, "lab");
        assert!(ask("groups", Some(&next)).is_err(), "a name is no number");
    }

    #[test]
    fn a_changed_or_invented_cursor_is_refused() {
        for text in ["", "AAAA", "not base64!", "AAAAAAAAACkAAAAAAAAAAA"] {
            assert!(ask("devices", Some(&Cursor(text.to_owned()))).is_err(), "{text}");
        }
    }
}
