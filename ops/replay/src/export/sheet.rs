//! A table for output, with typed columns and rows of cells.

use anyhow::Result;
use events::time::Timestamp;

/// The format of a table.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum FileFormat {
    /// One JSON object per line
    Jsonl,
    /// Comma-separated, with a header
    Csv,
    /// Apache Parquet, columnar, compressed with Snappy
    Parquet,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Column {
    pub(super) name: &'static str,
    pub(super) kind: ColumnKind,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ColumnKind {
    /// Unsigned, 64 bits.
    Number,
    Text,
    /// Milliseconds since 1970, UTC; written as RFC 3339 in text formats.
    Time,
    Json,
}

#[derive(Clone, Debug)]
pub(super) enum Cell {
    Null,
    Number(u64),
    Text(String),
    Time(Timestamp),
    Json(serde_json::Value),
}

/// Writes rows. Each has one cell per column, of the column's type.
pub(super) trait Sheet {
    fn row(&mut self, cells: Vec<Cell>) -> Result<()>;

    /// Flushes the remaining output. The table is incomplete until this is called.
    fn finish(self: Box<Self>) -> Result<()>;
}

pub(super) const fn number(name: &'static str) -> Column {
    Column { name, kind: ColumnKind::Number }
}

pub(super) const fn text(name: &'static str) -> Column {
    Column { name, kind: ColumnKind::Text }
}

pub(super) const fn time(name: &'static str) -> Column {
    Column { name, kind: ColumnKind::Time }
}

pub(super) const fn json(name: &'static str) -> Column {
    Column { name, kind: ColumnKind::Json }
}

impl Cell {
    pub(super) fn text(value: impl ToString) -> Cell {
        Cell::Text(value.to_string())
    }

    pub(super) fn maybe(value: Option<impl ToString>) -> Cell {
        value.map_or(Cell::Null, Cell::text)
    }

    /// A time cell. A zero timestamp becomes null.
    pub(super) fn time(value: Timestamp) -> Cell {
        if value == Timestamp::ZERO { Cell::Null } else { Cell::Time(value) }
    }

    /// The cell as text, for formats that have only text; none if it is empty.
    pub(super) fn into_text(self) -> Option<String> {
        match self {
            Cell::Null => None,
            Cell::Number(number) => Some(number.to_string()),
            Cell::Text(text) => Some(text),
            Cell::Time(time) => Some(time.to_string()),
            Cell::Json(value) => Some(value.to_string()),
        }
    }
}
