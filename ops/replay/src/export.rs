//! Exports events and state as tables, for other programs.
//!
//! ```text
//!   replay ──▶ rows.rs (the rows of each table) ──▶ sheet.rs ──┬─ jsonl_sheet.rs: JSON Lines
//!                                                              ├─ csv_sheet.rs: CSV
//!                                                              └─ parquet_sheet.rs: Parquet
//! ```
//!
//! Output files are written atomically: the data goes to a temporary file, which is renamed at the end.

mod csv_sheet;
mod data;
mod jsonl_sheet;
#[cfg(test)]
mod one_type;
mod outcome;
mod parquet_sheet;
mod rows;
mod sheet;
mod whole_file;

pub use rows::{Filter, Table};
pub use sheet::FileFormat;

use super::replay::Replay;
use anyhow::Result;
use ops_present::moment::{Moment, Span};
use sheet::Sheet;
use std::io::Write;
use std::path::Path;
use whole_file::WholeFile;

/// What to export.
pub struct Export<'a> {
    pub table: Table,
    pub format: FileFormat,
    /// CSV with a byte-order mark, and with no cell longer than a spreadsheet allows.
    pub for_spreadsheet: bool,
    pub filter: Filter,
    pub until: Moment,
    /// Called before each entry. An error ends the export, and no file is left.
    pub go_on: &'a mut dyn FnMut(&Replay) -> Result<()>,
}

impl Table {
    /// The range of the log that the table needs. State tables take all their rows from the final state.
    #[must_use]
    pub fn needs(self, asked: Span) -> Span {
        match self {
            Table::Events | Table::Heartbeats => asked,
            Table::Devices | Table::Flags | Table::Operations | Table::Licenses => Span::at(asked.until),
        }
    }
}

impl Export<'_> {
    /// Writes to a file, which appears only when it is complete. Returns the number of rows.
    pub fn to_file(self, replay: &mut Replay, path: &Path) -> Result<u64> {
        let file = WholeFile::beside(path)?;
        let rows = self.to_writer(replay, Box::new(file.writer()?))?;
        file.appear()?;
        Ok(rows)
    }

    /// Writes to any writer. Returns the number of rows.
    pub fn to_writer(self, replay: &mut Replay, out: Box<dyn Write + Send>) -> Result<u64> {
        let Export { table, format, for_spreadsheet, filter, until, go_on } = self;
        let mut sheet: Box<dyn Sheet> = match format {
            FileFormat::Jsonl => Box::new(jsonl_sheet::JsonlSheet::new(table.columns(), out)),
            FileFormat::Csv => Box::new(csv_sheet::CsvSheet::new(table.columns(), out, for_spreadsheet)?),
            FileFormat::Parquet => Box::new(parquet_sheet::ParquetSheet::new(table.columns(), out)?),
        };
        let mut count = 0;
        let mut put = |row| {
            count += 1;
            sheet.row(row)
        };
        rows::write(table, replay, &filter, until, go_on, &mut put)?;
        replay.check_reached(until)?;
        sheet.finish()?;
        Ok(count)
    }
}
