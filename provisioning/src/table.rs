//! Reads CSV files that users and spreadsheets saved, and writes cells that spreadsheets do not interpret as formulas.
//!
//! Columns are found by their names, in any order and in upper or lower case; cells are separated by commas,
//! semicolons or tabs. A title above the header, empty lines, and other columns are ignored. Lines are counted as in
//! an editor. An error never quotes a cell, which may contain a secret.
//!
//! A list of devices needs no header: see [`read_devices`]. Nor does a list of serial numbers: see [`read_boards`].

mod boards;
mod devices;

pub use boards::{BoardList, BoardListError, ListedBoard, read_boards};
pub use devices::{Devices, read_devices};

use events::ids::IdError;
use events::text::{bare, is_blank, trim};
use std::borrow::Cow;
use std::io::{Read as _, Take};
use zeroize::Zeroizing;

/// Without a BOM, spreadsheets read UTF-8 in the system code page. Other programs may treat it as part of the first
/// column's name.
pub const BYTE_ORDER_MARK: &[u8] = "\u{feff}".as_bytes();

const SEPARATORS: [u8; 4] = *b",;\t|";
/// The header must be one of the first lines.
const HEAD_LINES_MAX: usize = 20;
const HEAD_BYTES_MAX: usize = 128 * 1024;
/// A record's cells take many times the memory of its text.
const RECORD_BYTES_MAX: usize = 64 * 1024;
/// The maximum number of rows that are held in memory before they are validated.
const UNCHECKED_ROWS_MAX: usize = 2_200_000;

/// One line of a table.
pub struct Row {
    /// The line's number, from 1, as in an editor.
    pub line: usize,
    cells: Vec<Zeroizing<String>>,
}

/// An error from parsing a table.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TableError {
    #[error(
        "no line has the columns {}: the first line must contain {} (separated by commas, semicolons or tabs)",
        quoted(.columns), .columns.join(",")
    )]
    NoHead { columns: Vec<String> },
    #[error("line {line}: the column `{column}` appears twice")]
    Twice { line: usize, column: String },
    #[error("line {line} has fewer cells than the header")]
    Short { line: usize },
    #[error("line {line} has more cells than the header: put quotes around a cell that contains a separator")]
    Long { line: usize },
    #[error("line {line}: a quoted cell has no closing quotation mark")]
    OpenQuote { line: usize },
    #[error("line {line} is longer than {} KiB", RECORD_BYTES_MAX >> 10)]
    Oversized { line: usize },
    #[error("it has more than {UNCHECKED_ROWS_MAX} rows")]
    TooManyRows,
    #[error("line {line} cannot be read")]
    Unreadable { line: usize },
    #[error("line {line}: {why}")]
    Id { line: usize, why: IdError },
    #[error("line {line}: expected a device ID (dev_…), or a header with the column `device` above the IDs")]
    NoId { line: usize },
    #[error("line {line}: expected exactly one device ID (dev_…) in the column `device`")]
    NoIdInColumn { line: usize },
    #[error(
        "line {line} contains several devices: write one ID per line, or add a header that names the \
         correct column `device` (separated by commas, semicolons or tabs)"
    )]
    SeveralIds { line: usize },
}

fn quoted(columns: &[String]) -> String {
    columns.iter().map(|column| format!("`{column}`")).collect::<Vec<_>>().join(", ")
}

impl Row {
    /// The cell of the requested column with this index.
    #[must_use]
    pub fn cell(&self, column: usize) -> &str {
        self.cells.get(column).map_or("", |cell| cell.as_str())
    }

    /// The cell as a single line, because the log stores only single-line text. Line breaks and tabs become spaces.
    #[must_use]
    pub fn one_line(&self, column: usize) -> String {
        self.cell(column).replace(['\n', '\t'], " ")
    }
}

/// Where the requested columns are.
struct Header {
    separator: u8,
    line: usize,
    /// For each requested column, its index among the cells.
    places: Vec<usize>,
    width: usize,
}

/// The rows of a CSV text (as [`events::text::decode`] gives it), each with the cells of `columns`, in their order.
/// Validate each row as it arrives, so that a large file of something else is refused at once.
pub fn rows<'a>(
    text: &'a str,
    columns: &[&str],
) -> Result<impl Iterator<Item = Result<Row, TableError>> + use<'a>, TableError> {
    let head = find_head(text, columns)?;
    let records = Records::new(text, head.separator);
    Ok(records.filter_map(move |record| record.and_then(|record| head.row(record)).transpose()))
}

/// All [`rows`], for a caller that must compare them to validate them.
pub fn read(text: &str, columns: &[&str]) -> Result<Vec<Row>, TableError> {
    let rows: Vec<_> = rows(text, columns)?.take(UNCHECKED_ROWS_MAX + 1).collect::<Result<_, _>>()?;
    if rows.len() > UNCHECKED_ROWS_MAX { Err(TableError::TooManyRows) } else { Ok(rows) }
}

impl Header {
    fn row(&self, Record { line, text, cells }: Record<'_>) -> Result<Option<Row>, TableError> {
        let has_columns = self.places.iter().all(|place| *place < cells.len());
        if line <= self.line || (is_comment(text) && !has_columns) {
            return Ok(None);
        }
        if !has_columns {
            return Err(TableError::Short { line });
        }
        if cells.iter().skip(self.width).any(|cell| !cell.is_empty()) {
            return Err(TableError::Long { line });
        }
        Ok(Some(Row { line, cells: self.places.iter().map(|place| cells[*place].clone()).collect() }))
    }
}

/// The part of a text in which its header is sought.
fn beginning(text: &str) -> &str {
    &text[..text.floor_char_boundary(HEAD_BYTES_MAX)]
}

/// Whether the header has this optional column.
#[must_use]
pub fn has_column(text: &str, column: &str) -> bool {
    !matches!(find_head(text, &[column]), Err(TableError::NoHead { .. }))
}

/// The cells of the header that has `columns`, each with whether it is one of them.
pub fn header(text: &str, columns: &[&str]) -> Result<Vec<(String, bool)>, TableError> {
    let head = find_head(text, columns)?;
    let record =
        Records::new(beginning(text), head.separator).flatten().find(|record| record.line == head.line);
    let cells = record.into_iter().flat_map(|record| record.cells).enumerate();
    Ok(cells.map(|(at, cell)| (cell.to_string(), head.places.contains(&at))).collect())
}

fn find_head(text: &str, columns: &[&str]) -> Result<Header, TableError> {
    for separator in SEPARATORS {
        for Record { line, cells, .. } in
            Records::new(beginning(text), separator).take(HEAD_LINES_MAX).flatten()
        {
            let names: Vec<_> = cells.iter().map(|cell| name_of(cell)).collect();
            let named = |wanted: &str| names.iter().position(|name| name == wanted);
            let place = |column: &&str| named(column).or_else(|| named(&format!("{column}_id")));
            let Some(places) = columns.iter().map(place).collect::<Option<Vec<_>>>() else { continue };
            return match places.iter().find(|place| names[**place + 1..].contains(&names[**place])) {
                Some(twice) => Err(TableError::Twice { line, column: names[*twice].clone() }),
                None => Ok(Header { separator, line, places, width: names.len() }),
            };
        }
    }
    Err(TableError::NoHead { columns: columns.iter().map(|column| (*column).to_owned()).collect() })
}

/// One CSV record. It spans several lines if a quoted cell contains line breaks.
struct Record<'a> {
    line: usize,
    /// The raw text.
    text: &'a str,
    cells: Vec<Zeroizing<String>>,
}

/// The records of a text, without those whose cells are all empty.
struct Records<'a> {
    text: &'a str,
    separator: u8,
    /// Where in the text the reader began.
    start: usize,
    reader: csv::Reader<Take<&'a [u8]>>,
    lines: LineCounter<'a>,
}

impl<'a> Records<'a> {
    fn new(text: &'a str, separator: u8) -> Self {
        Records { text, separator, start: 0, reader: reader(separator, text), lines: LineCounter::new(text) }
    }

    fn offset(&self) -> usize {
        self.text.floor_char_boundary(self.start + self.reader.position().byte() as usize)
    }
}

impl<'a> Iterator for Records<'a> {
    type Item = Result<Record<'a>, TableError>;

    fn next(&mut self) -> Option<Self::Item> {
        let mut record = csv::ByteRecord::new();
        loop {
            let line = self.lines.line_at(self.offset());
            let begin = self.lines.at;
            // The reader skips the empty lines before the record, and is cut off soon after the limit.
            let allowed = begin.saturating_sub(self.offset()) + 2 * RECORD_BYTES_MAX;
            self.reader.get_mut().set_limit(allowed as u64);
            match self.reader.read_byte_record(&mut record) {
                Ok(true) => {}
                Ok(false) => return None,
                Err(_) => return Some(Err(TableError::Unreadable { line })),
            }
            let whole = self.text;
            let text = &whole[begin..self.offset()];
            if let Some((first, _)) = text.trim_end().split_once('\n').filter(|(first, _)| is_comment(first))
            {
                // A quotation mark in a comment does not start a quoted cell.
                self.start = begin + first.len();
                self.reader = reader(self.separator, &whole[self.start..]);
                return Some(Ok(Record { line, text: first, cells: vec![Zeroizing::new(first.to_owned())] }));
            }
            if is_open(text) {
                return Some(Err(TableError::OpenQuote { line }));
            }
            if text.len() > RECORD_BYTES_MAX {
                return Some(Err(TableError::Oversized { line }));
            }
            let cells: Vec<_> = record
                .iter()
                .map(|cell| Zeroizing::new(plain(trim(&String::from_utf8_lossy(cell))).to_owned()))
                .collect();
            if cells.iter().any(|cell| !cell.is_empty()) {
                return Some(Ok(Record { line, text, cells }));
            }
        }
    }
}

fn reader(separator: u8, text: &str) -> csv::Reader<Take<&[u8]>> {
    csv::ReaderBuilder::new()
        .delimiter(separator)
        .has_headers(false)
        .flexible(true)
        .from_reader(text.as_bytes().take(0))
}

/// Whether a line starts with `#` and a space. `#4711` may be a cell.
fn is_comment(line: &str) -> bool {
    let rest = trim(line).strip_prefix('#').map(|rest| rest.trim_start_matches('#'));
    rest.is_some_and(|rest| rest.chars().next().is_none_or(is_blank))
}

/// Normalizes a column name: `Term seconds` becomes `term_seconds`.
#[must_use]
pub fn name_of(cell: &str) -> String {
    bare(cell).to_lowercase().replace([' ', '-'], "_")
}

/// Whether a record has an unclosed quoted cell, and so contains further lines.
fn is_open(record: &str) -> bool {
    let record = record.trim();
    record.contains('\n') && record.matches('"').count() % 2 == 1
}

struct LineCounter<'a> {
    text: &'a str,
    at: usize,
    line: usize,
}

impl<'a> LineCounter<'a> {
    fn new(text: &'a str) -> Self {
        LineCounter { text, at: 0, line: 1 }
    }

    /// The line of the first record at or after `begin`, without empty lines before it. `begin` must not decrease
    /// between calls.
    fn line_at(&mut self, begin: usize) -> usize {
        let bytes = self.text.as_bytes();
        while let Some(byte) = bytes.get(self.at).filter(|byte| self.at < begin || **byte == b'\n') {
            self.line += usize::from(*byte == b'\n');
            self.at += 1;
        }
        self.line
    }
}

/// Escapes a cell against formula injection: text that looks like a formula gets a leading apostrophe, which [`read`]
/// removes again.
#[must_use]
pub fn shown(text: &str) -> Cow<'_, str> {
    if is_formula(text) { Cow::Owned(format!("'{text}")) } else { Cow::Borrowed(text) }
}

fn plain(cell: &str) -> &str {
    // People write `="0012"` so that a spreadsheet does not convert it to a number.
    let kept = cell.strip_prefix("=\"").and_then(|rest| rest.strip_suffix('"'));
    kept.or_else(|| cell.strip_prefix('\'').filter(|text| is_formula(text))).unwrap_or(cell)
}

fn is_formula(text: &str) -> bool {
    text.trim_start_matches('\'').starts_with(['=', '+', '-', '@', '\t', '\r', '＝', '＋', '－', '＠'])
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn rows(text: &str) -> Vec<(usize, String, String)> {
        let rows = read(text, &["code", "reason"]).unwrap();
        rows.iter().map(|row| (row.line, row.cell(0).to_owned(), row.cell(1).to_owned())).collect()
    }

    fn refused(text: &str) -> String {
        read(text, &["code", "reason"]).err().unwrap().to_string()
    }

    #[test]
    fn a_table_is_read_however_a_spreadsheet_saved_it() {
        for text in [
            "code,reason\nA1,lost\n",
            "Code;Reason\nA1;lost",
            "CODE\tREASON\nA1\tlost\n",
            "reason,code\nlost,A1\n",
            "\"code\",\"reason\"\n\"A1\",\"lost\"\n",
            "code , reason,\n A1 ,lost,\n",
            "\u{201c}code\u{201d},\u{201c}reason\u{201d}\nA1,lost\n",
            "code,note,reason\n\"=\"\"A1\"\"\",,lost\n",
        ] {
            assert_eq!(rows(text), [(2, "A1".to_owned(), "lost".to_owned())], "{text}");
        }
        assert_eq!(rows("code,reason\n# lost,\"in May\nA1,lost\n#B2,\"#7\"\n").len(), 2);
        let titled = "sep=;\nCodes to void;\n\ncode;reason\n;\nA1;lost\n\n\n";
        assert_eq!(rows(titled), [(6, "A1".to_owned(), "lost".to_owned())]);
    }

    #[test]
    fn lines_are_counted_as_an_editor_counts_them() {
        let text = "code,reason\n\n\nA1,lost\nB2,\"lost\nagain\"\n\nC3,typo\n";
        let lines: Vec<_> = rows(text).iter().map(|row| row.0).collect();
        assert_eq!(lines, [4, 5, 8]);
        assert!(refused("code,reason\n\n\"A\n1\",x\n\nA1\n").starts_with("line 6 has fewer cells"));
    }

    #[test]
    fn an_invalid_table_is_rejected_with_its_line_and_without_quoting_its_cells() {
        assert!(refused("SECRET,lost\n").contains("`code`, `reason`"));
        assert!(refused("code,reason,code\nSECRET,lost,x\n").starts_with("line 1: the column `code`"));
        assert!(refused("code,reason\nSECRET,lost, again\n").starts_with("line 2 has more cells"));
        assert!(refused("code,reason\nA1,\"lost\nSECRET,lost\n").starts_with("line 2: a quoted cell"));
        let swallowed = refused("code,reason\nA1,\"lost\nB2,\"stolen\"\nC3,lost\n");
        assert!(swallowed.starts_with("line 2: a quoted cell"), "{swallowed}");
        assert!(!refused("SECRET,lost\n").contains("SECRET"));
    }

    proptest! {
        #[test]
        fn a_cell_that_looks_like_a_formula_is_written_as_text_and_round_trips(text in "['=+@-]{0,3}[a-z(]{1,5}") {
            let cell = shown(&text);
            prop_assert!(!cell.starts_with(['=', '+', '-', '@']));
            prop_assert_eq!(plain(&cell), &text);
        }

        #[test]
        fn no_text_panics_the_reader(text in "[aä#,; \"\n\u{feff}]{0,30}") {
            let _ = read_devices(&format!("a,device\n{text}"));
            let _ = read_devices(&text);
            let _ = read(&format!("code,reason\n{text}"), &["code", "reason"]);
            let _ = read(&text, &["a"]);
        }
    }
}
