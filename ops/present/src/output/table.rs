//! Tables for people. Piped output has one line for each row. On a terminal that is too narrow for that, the columns
//! that do not fit move below their row as `header: value`, so that no value is cut.

use std::fmt::Display;
use std::sync::OnceLock;
use unicode_width::UnicodeWidthStr as _;

const GAP: &str = "  ";
const INDENT: &str = "    ";
/// The last column wraps in place if it gets at least this width.
const WRAPPED_WIDTH_MIN: usize = 32;

static TERMINAL_WIDTH: OnceLock<usize> = OnceLock::new();

/// Makes all tables of this process fit the width of standard output, if that is a terminal.
pub fn fit_tables_to_terminal() {
    // A terminal that does not know its size reports 0.
    if let Ok((columns @ 1.., _)) = ratatui::termion::terminal_size() {
        TERMINAL_WIDTH.get_or_init(|| columns.into());
    }
}

/// One column of a table: its header, and the cell for an item.
pub type Column<T> = (&'static str, fn(&T) -> String);

/// A table with a row for each item.
pub fn table<T>(items: &[T], columns: &[Column<T>]) -> String {
    let mut table = Table::of(columns);
    items.iter().for_each(|item| table.row(columns.iter().map(|(_, cell)| cell(item))));
    table.to_string()
}

/// Left-aligned columns, wide enough for their widest cell.
#[derive(Default)]
pub struct Table {
    head: Vec<String>,
    rows: Vec<Vec<String>>,
    /// The widest cell of each column, including the rows of earlier pages.
    widths: Vec<usize>,
    /// The columns in the header that was printed last.
    printed_head: Option<Vec<usize>>,
}

/// Where the columns go, by their positions in the table.
struct Layout {
    line_width: usize,
    in_row: Vec<usize>,
    below_row: Vec<usize>,
}

impl Table {
    #[must_use]
    pub fn with_head(head: &[&str]) -> Self {
        Table {
            head: head.iter().map(|cell| (*cell).to_owned()).collect(),
            widths: head.iter().map(|cell| cell.width()).collect(),
            ..Table::default()
        }
    }

    pub(crate) fn of<T>(columns: &[Column<T>]) -> Self {
        Table::with_head(&columns.iter().map(|(head, _)| *head).collect::<Vec<_>>())
    }

    pub fn row<I: IntoIterator<Item = String>>(&mut self, cells: I) {
        let row: Vec<_> = cells.into_iter().collect();
        self.widths.resize(self.widths.len().max(row.len()), 0);
        for (width, cell) in self.widths.iter_mut().zip(&row) {
            *width = (*width).max(cell.width());
        }
        self.rows.push(row);
    }

    /// Removes the rows, and returns their lines. The header comes first, unless it has been printed with these columns.
    pub(crate) fn take_page(&mut self) -> String {
        let layout = self.layout(TERMINAL_WIDTH.get().copied());
        let text = self.text(&layout);
        self.rows.clear();
        self.printed_head = Some(layout.in_row);
        text
    }

    /// Keeps each column in the row if it fits beside the earlier ones. The first column always stays.
    fn layout(&self, line_width: Option<usize>) -> Layout {
        let line_width = line_width.unwrap_or(usize::MAX);
        let mut layout = Layout { line_width, in_row: Vec::new(), below_row: Vec::new() };
        let mut used = 0;
        for (column, &width) in self.widths.iter().enumerate() {
            let can_wrap = column + 1 == self.widths.len() && layout.below_row.is_empty();
            let needed = if can_wrap { width.min(WRAPPED_WIDTH_MIN) } else { width };
            if column == 0 || used + needed <= line_width {
                layout.in_row.push(column);
                used += width + GAP.len();
            } else {
                layout.below_row.push(column);
            }
        }
        layout
    }

    fn text(&self, layout: &Layout) -> String {
        let mut text = String::new();
        if !self.head.is_empty() && self.printed_head.as_ref() != Some(&layout.in_row) {
            text += &self.aligned_cells(&self.head, layout);
        }
        for row in &self.rows {
            text += &self.aligned_cells(row, layout);
            text += &self.labeled_cells(row, layout);
        }
        text
    }

    fn aligned_cells(&self, row: &[String], layout: &Layout) -> String {
        let cell = |column: usize| row.get(column).map_or("", String::as_str);
        let Some((&last, others)) = layout.in_row.split_last() else { return "\n".to_owned() };
        let pad = |&column: &usize| {
            let padding = " ".repeat(self.widths[column] - cell(column).width());
            format!("{}{padding}{GAP}", cell(column))
        };
        let start: String = others.iter().map(pad).collect();
        let indent = " ".repeat(start.width());
        let lines = wrap(cell(last), layout.line_width.saturating_sub(indent.len()));
        format!("{}\n", (start + &lines.join(&format!("\n{indent}"))).trim_end())
    }

    /// Leaves out the cells without a value.
    fn labeled_cells(&self, row: &[String], layout: &Layout) -> String {
        let labeled = layout.below_row.iter().filter_map(|&column| {
            let cell = row.get(column).filter(|cell| !matches!(cell.as_str(), "" | "-"))?;
            let head = self.head.get(column).filter(|head| !head.is_empty());
            Some(head.map_or_else(|| cell.clone(), |head| format!("{head}: {cell}")))
        });
        let width = layout.line_width.saturating_sub(INDENT.len());
        let lines = fill(labeled, GAP, width);
        lines.iter().flat_map(|line| wrap(line, width)).map(|line| format!("{INDENT}{line}\n")).collect()
    }
}

impl Display for Table {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.text(&self.layout(TERMINAL_WIDTH.get().copied())))
    }
}

/// Breaks only at spaces, so that IDs and URLs can be copied.
fn wrap(text: &str, width: usize) -> Vec<String> {
    fill(text.split(' ').map(ToOwned::to_owned), " ", width)
}

/// Puts as many parts on each line as fit, and at least one.
fn fill(parts: impl Iterator<Item = String>, separator: &str, width: usize) -> Vec<String> {
    let mut lines: Vec<String> = Vec::new();
    let mut used = 0;
    for part in parts {
        used += separator.len() + part.width();
        match lines.last_mut() {
            Some(line) if used <= width => line.extend([separator, &part]),
            _ => {
                used = part.width();
                lines.push(part);
            }
        }
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wide_characters_take_two_columns() {
        let mut table = Table::with_head(&["name", "state"]);
        table.row(["東京店".to_owned(), "on".to_owned()]);
        assert_eq!(table.to_string(), "name    state\n東京店  on\n");
    }

    fn text(line_width: Option<usize>, head: &[&str], rows: &[&[&str]]) -> String {
        let mut table = Table::with_head(head);
        rows.iter().for_each(|row| table.row(row.iter().map(|cell| (*cell).to_owned())));
        table.text(&table.layout(line_width))
    }

    #[test]
    fn columns_line_up_and_lines_end_without_blanks() {
        let found = text(None, &["device", "state"], &[&["dev_1", " in  use"], &["dev_2", ""]]);
        assert_eq!(found, "device  state\ndev_1    in  use\ndev_2\n");
    }

    #[test]
    fn columns_that_do_not_fit_move_below_their_row() {
        let rows: &[&[&str]] = &[&["1", "a-long-subject", "7", "one two three four"], &["2", "-", "8", ""]];
        assert_eq!(
            text(Some(17), &["id", "about", "n", "why"], rows),
            "id  n\n1   7\n    about:\n    a-long-subject\n    why: one two\n    three four\n2   8\n"
        );
    }

    #[test]
    fn a_long_last_column_wraps_in_place() {
        let found = text(Some(36), &["id", "event"], &[&["1", "a flag was raised on this device by a rule"]]);
        assert_eq!(found, "id  event\n1   a flag was raised on this device\n    by a rule\n");
    }
}
