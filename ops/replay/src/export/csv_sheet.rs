//! Writes CSV (RFC 4180) with a header; a missing value is an empty field. No cell looks like a formula. For a
//! spreadsheet the text begins with a byte-order mark, and no cell is longer than it allows.

use super::sheet::{Cell, Column, Sheet};
use anyhow::{Context as _, Result};
use provisioning::table::{BYTE_ORDER_MARK, shown};
use serde_json::{Value, json};
use std::io::Write;

/// The longest cell in Excel, in UTF-16 units.
const CELL_LENGTH_MAX: usize = 32_767;

pub(super) struct CsvSheet {
    writer: csv::Writer<Box<dyn Write + Send>>,
    for_spreadsheet: bool,
}

impl CsvSheet {
    pub(super) fn new(
        columns: &'static [Column],
        mut out: Box<dyn Write + Send>,
        for_spreadsheet: bool,
    ) -> Result<Self> {
        if for_spreadsheet {
            out.write_all(BYTE_ORDER_MARK).context("writing the header")?;
        }
        let mut writer = csv::Writer::from_writer(out);
        writer.write_record(columns.iter().map(|column| column.name)).context("writing the header")?;
        Ok(CsvSheet { writer, for_spreadsheet })
    }
}

impl Sheet for CsvSheet {
    fn row(&mut self, cells: Vec<Cell>) -> Result<()> {
        let for_spreadsheet = self.for_spreadsheet;
        let fields = cells.into_iter().map(|cell| match cell {
            Cell::Json(value) if for_spreadsheet => within_a_cell(value),
            Cell::Json(value) => value.to_string(),
            other => shown(&other.into_text().unwrap_or_default()).into_owned(),
        });
        self.writer.write_record(fields).context("writing a row")
    }

    fn finish(mut self: Box<Self>) -> Result<()> {
        self.writer.flush().context("writing the last row")
    }
}

/// Truncates the longest lists in a JSON value until it fits in a cell. A sibling field of each list records the number
/// of omitted items, so that the items keep a single type. The other formats contain complete lists.
fn within_a_cell(mut value: Value) -> String {
    loop {
        let text = value.to_string();
        if text.encode_utf16().count() <= CELL_LENGTH_MAX {
            return text;
        }
        match longest_list(&value) {
            Some((length, place)) if length > 1 => halve(&mut value, &place),
            _ => return json!({ "left_out": text.len() }).to_string(),
        }
    }
}

/// The length and the JSON pointer of the longest list.
fn longest_list(value: &Value) -> Option<(usize, String)> {
    fn walk(value: &Value, place: &str, found: &mut Vec<(usize, String)>) {
        match value {
            // Nested lists are removed with their items.
            Value::Array(list) => found.push((list.len(), place.to_owned())),
            Value::Object(map) => map.iter().for_each(|(name, value)| {
                // JSON Pointer escapes these two characters.
                let name = name.replace('~', "~0").replace('/', "~1");
                walk(value, &format!("{place}/{name}"), found);
            }),
            _ => {}
        }
    }
    let mut found = Vec::new();
    walk(value, "", &mut found);
    found.into_iter().max()
}

fn halve(value: &mut Value, place: &str) {
    let Some(Value::Array(list)) = value.pointer_mut(place) else { return };
    let keep = list.len() / 2;
    let omitted = (list.len() - keep) as u64;
    match place.rsplit_once('/') {
        Some((around, name)) => {
            list.truncate(keep);
            let Some(around) = value.pointer_mut(around) else { return };
            let name = name.replace("~1", "/").replace("~0", "~");
            let count = &mut around[format!("{name}_left_out")];
            *count = (count.as_u64().unwrap_or(0) + omitted).into();
        }
        // A top-level list has no sibling field, so the count becomes its last item. The items of such lists are
        // objects.
        None => {
            let before = list.last().and_then(|last| last.get("left_out")?.as_u64());
            list.truncate(keep);
            // The previous `left_out` item was itself counted as omitted, so subtract one.
            list.push(json!({ "left_out": before.map_or(omitted, |before| before + omitted - 1) }));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cell_too_long_for_spreadsheets_is_truncated_and_says_by_how_much() {
        let codes: Vec<_> = (0..4_000).map(|n| format!("cod_{n:026}")).collect();
        let text = within_a_cell(json!({ "batch": "cba_1", "codes": codes }));
        assert!(text.len() <= CELL_LENGTH_MAX, "{}", text.len());
        let read: Value = serde_json::from_str(&text).unwrap();
        let (kept, left_out) = (read["codes"].as_array().unwrap(), read["codes_left_out"].as_u64().unwrap());
        assert!(!kept.is_empty() && kept.iter().all(Value::is_string));
        assert_eq!((&read["batch"], kept.len() as u64 + left_out), (&"cba_1".into(), 4_000));
        let moves: Vec<_> = (0..4_000).map(|n| json!({ "reason": format!("reason {n}") })).collect();
        let read: Value = serde_json::from_str(&within_a_cell(json!(moves))).unwrap();
        let kept = read.as_array().unwrap();
        let left_out = kept.last().unwrap()["left_out"].as_u64().unwrap();
        assert_eq!(kept.len() as u64 - 1 + left_out, 4_000);
        assert_eq!(within_a_cell(json!({ "codes": ["a"] })), r#"{"codes":["a"]}"#);
        let odd_name = within_a_cell(json!({ "a/b~": vec!["x"; 20_000] }));
        assert!(odd_name.len() <= CELL_LENGTH_MAX && odd_name.contains("\"a/b~_left_out\""), "{odd_name}");
        let one = within_a_cell(json!({ "text": "x".repeat(40_000) }));
        assert!(one.contains("left_out") && one.len() < 100);
    }
}
