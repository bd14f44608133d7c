//! The row type and the printer of all benchmark tables.

use std::fmt::Display;

/// Cells with their column names.
#[derive(Default)]
pub struct Row(Vec<(String, String)>);

impl Row {
    pub fn new(column: impl Display, value: impl Display) -> Self {
        Row::default().text(column, value)
    }

    #[must_use]
    pub fn text(mut self, column: impl Display, value: impl Display) -> Self {
        self.0.push((column.to_string(), value.to_string()));
        self
    }

    /// The cell stays empty if the value was not measured.
    #[must_use]
    pub fn number(self, column: impl Display, decimals: usize, value: impl Into<Option<f64>>) -> Self {
        let value = value.into().filter(|value| !value.is_nan());
        self.text(column, value.map(|value| format!("{value:.decimals$}")).unwrap_or_default())
    }
}

/// A Markdown table with the columns of the first row, and a blank line after it. Without rows, it is empty.
pub fn markdown(rows: impl IntoIterator<Item = Row>) -> String {
    let mut text = String::new();
    for Row(cells) in rows {
        let (columns, values): (Vec<_>, Vec<_>) = cells.into_iter().unzip();
        if text.is_empty() {
            text = format!("| {} |\n|{}\n", columns.join(" | "), "---|".repeat(columns.len()));
        }
        text += &format!("| {} |\n", values.join(" | "));
    }
    if text.is_empty() { text } else { text + "\n" }
}
