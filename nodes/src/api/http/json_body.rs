//! Parses a JSON request body in bounded memory. A parsed value can be a hundred times the size of its text, so values are
//! counted first.

use super::refusal::Refused;
use serde::de::DeserializeOwned;
use serde_json::Value;

/// Both leave room for the largest valid requests: a batch of codes, and a usage report.
const VALUES_MAX: usize = 250_000;
const OBJECTS_MAX: usize = 30_000;
/// Errors quote strings, and handlers copy them for each row. Only a manifest may be longer.
const STRING_BYTES_MAX: usize = 256 * 1024;

/// Some editors and languages put this at the start of a text.
const BYTE_ORDER_MARK: &[u8] = "\u{feff}".as_bytes();

pub(super) fn read<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, Refused> {
    let bytes = bytes.strip_prefix(BYTE_ORDER_MARK).unwrap_or(bytes);
    if let Some((at, excess)) = first_excess(bytes) {
        // An invalid row is the more useful error.
        return Err(match serde_json::from_slice::<T>(&bytes[..at]) {
            Err(error) if !error.is_eof() => unreadable(bytes, &error),
            _ => Refused::malformed(format!("the body has {excess}")).in_rows(last_row(&bytes[..at])),
        });
    }
    serde_json::from_slice(bytes).or_else(|error| {
        // serde's message names the field, what was expected, and line and column.
        read_without_nulls(bytes).ok_or_else(|| unreadable(bytes, &error))
    })
}

/// The offset at which `json` exceeds a limit, and that limit as text.
pub(in crate::api) fn first_excess(json: &[u8]) -> Option<(usize, String)> {
    let mut values = 0;
    let mut objects = 0;
    let mut is_manifest = false;
    let mut bytes = json.iter().enumerate();
    while let Some((at, byte)) = bytes.next() {
        if *byte == b'"' {
            while let Some((end, byte)) = bytes.next().filter(|(_, byte)| **byte != b'"') {
                if end - at > STRING_BYTES_MAX && !is_manifest {
                    return Some((at, format!("a string of more than {} KiB", STRING_BYTES_MAX >> 10)));
                }
                if *byte == b'\\' {
                    bytes.next();
                }
            }
            is_manifest = json[at..]
                .strip_prefix(b"\"manifest\"")
                .is_some_and(|rest| rest.trim_ascii_start().starts_with(b":"));
        } else if matches!(byte, b',' | b'[' | b'{') {
            is_manifest = false;
            values += 1;
            objects += usize::from(*byte == b'{');
            if values > VALUES_MAX || objects > OBJECTS_MAX {
                return Some((at, format!("more than {VALUES_MAX} values or {OBJECTS_MAX} objects")));
            }
        }
    }
    None
}

/// Builds the error for an invalid body. If the error is inside a top-level list field, it identifies the item.
fn unreadable(bytes: &[u8], error: &serde_json::Error) -> Refused {
    let lines_before = bytes.split_inclusive(|byte| *byte == b'\n').take(error.line().saturating_sub(1));
    let end = lines_before.map(<[u8]>::len).sum::<usize>() + error.column().saturating_sub(1);
    Refused::malformed(format!("body: {error}")).in_rows(last_row(bytes.get(..end).unwrap_or(bytes)))
}

/// Returns the index of the item in which `json` ends, if that is inside a top-level list field.
fn last_row(json: &[u8]) -> Option<usize> {
    let (mut depth, mut row, mut is_text, mut bytes) = (0, None, false, json.iter());
    while let Some(byte) = bytes.next() {
        match (byte, is_text) {
            (b'"', _) => is_text = !is_text,
            (b'\\', true) => _ = bytes.next(),
            (b'[' | b'{', false) => {
                depth += 1;
                row = if depth == 2 { (*byte == b'[').then_some(0) } else { row };
            }
            (b']' | b'}', false) => depth -= 1,
            (b',', false) if depth == 2 => row = row.map(|row| row + 1),
            _ => {}
        }
    }
    row.filter(|_| depth >= 2)
}

/// Some generated clients send `null` for every field that was left out.
fn read_without_nulls<T: DeserializeOwned>(bytes: &[u8]) -> Option<T> {
    let mut fields: serde_json::Map<String, Value> = serde_json::from_slice(bytes).ok()?;
    fields.retain(|_, value| !value.is_null());
    // `from_value` would compile a second parser for every request type.
    serde_json::from_slice(&serde_json::to_vec(&fields).ok()?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_byte_order_mark_in_a_body_is_ignored() {
        let body = br#"{"state":"active"}"#;
        let marked = [BYTE_ORDER_MARK, body].concat();
        assert_eq!(read::<Value>(&marked).unwrap(), read::<Value>(body).unwrap());
    }
}
