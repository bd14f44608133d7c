//! A command's output: one JSON document with `--json`, otherwise human-readable text.

mod table;

pub use table::{Column, Table, fit_tables_to_terminal, table};

use anyhow::{Context, Result};
use fileio::log_output;
use serde::Serialize;
use std::fmt::Display;
use std::io::{IsTerminal as _, Write as _};

/// The output format.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Format {
    Human,
    Json,
}

impl Format {
    /// Prints `value` as one line of JSON, or as the text that `human` makes.
    pub fn print<T: Serialize>(self, value: &T, human: impl FnOnce(&T) -> String) -> Result<()> {
        let text = match self {
            Format::Json => serde_json::to_string(value).context("encoding the answer")?,
            Format::Human => human(value),
        };
        line(text.trim_end())
    }
}

/// The name of a code in the documentation and in JSON, such as `NO_ROOM`.
#[must_use]
pub fn name_of(code: &impl Serialize) -> String {
    let name = serde_json::to_value(code).ok();
    name.and_then(|name| name.as_str().map(ToOwned::to_owned)).unwrap_or_default()
}

/// A number with separators between its thousands.
#[must_use]
pub fn thousands(count: impl TryInto<u64>) -> String {
    let digits = count.try_into().unwrap_or(u64::MAX).to_string();
    let mut text = String::new();
    for (at, digit) in digits.chars().enumerate() {
        if at > 0 && (digits.len() - at).is_multiple_of(3) {
            text.push(',');
        }
        text.push(digit);
    }
    text
}

/// Formats a count such as `1 device` or `1,200 devices`. `noun` is the singular form.
#[must_use]
pub fn counted(count: impl TryInto<u64>, noun: &str) -> String {
    let count = thousands(count);
    format!("{count} {noun}{}", if count == "1" { "" } else { "s" })
}

/// A number of bytes, such as `3 kB` or `12.5 MB`.
#[must_use]
pub fn size(bytes: u64) -> String {
    match bytes {
        ..1_000_000 => format!("{} kB", bytes.div_ceil(1_000)),
        _ => format!("{:.1} MB", bytes as f64 / 1e6),
    }
}

/// The items with `separator` between them.
pub fn joined(items: impl IntoIterator<Item: Display>, separator: &str) -> String {
    items.into_iter().map(|item| item.to_string()).collect::<Vec<_>>().join(separator)
}

/// The cell of a table for a value that may be missing.
pub fn or_dash(value: Option<impl Display>) -> String {
    value.map_or_else(|| "-".to_owned(), |value| value.to_string())
}

/// A path or another argument of a printed command, so that it can be pasted into a shell.
pub fn shell_word(word: impl AsRef<std::ffi::OsStr>) -> String {
    let word = word.as_ref().to_string_lossy();
    let is_plain = |sign: char| sign.is_alphanumeric() || "-_./:=@".contains(sign);
    match !word.is_empty() && word.chars().all(is_plain) {
        true => word.into_owned(),
        false => format!("'{}'", word.replace('\'', r"'\''")),
    }
}

/// Formats ascending line numbers: `line 7`, `lines 2-501, 600`.
#[must_use]
pub fn lines_in_words(lines: &[usize]) -> String {
    let runs = lines.chunk_by(|one, next| one + 1 == *next).map(|run| match run {
        [first, .., last] => format!("{first}-{last}"),
        _ => run[0].to_string(),
    });
    format!("{} {}", if lines.len() == 1 { "line" } else { "lines" }, joined(runs, ", "))
}

/// Prints one line to stdout. A closed pipe ends the command without an error, as `| head` expects.
pub fn line(text: &str) -> Result<()> {
    part(&format!("{text}\n"))
}

/// As [`line`], without a line feed.
pub fn part(text: &str) -> Result<()> {
    // A server must not wait for the reader.
    if log_output::is_started() {
        return (&log_output::STDOUT).write_all(text.as_bytes()).context("writing to stdout");
    }
    let mut out = std::io::stdout().lock();
    match out.write_all(text.as_bytes()).and_then(|()| out.flush()) {
        Err(error) if error.kind() == std::io::ErrorKind::BrokenPipe => std::process::exit(0),
        other => other.context("writing to stdout"),
    }
}

/// Prompts the user for confirmation. Without a TTY there is no prompt, and the answer is yes.
pub fn agrees(question: &str) -> Result<bool> {
    if !std::io::stdin().is_terminal() {
        return Ok(true);
    }
    let mut out = std::io::stderr();
    out.write_all(format!("{question} [y/N] ").as_bytes())?;
    out.flush()?;
    let mut answer = String::new();
    std::io::stdin().read_line(&mut answer)?;
    Ok(matches!(answer.trim().to_lowercase().as_str(), "y" | "yes"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_count_of_one_uses_the_singular() {
        assert_eq!([1, 0, 1_200].map(|count| counted(count, "lot")), ["1 lot", "0 lots", "1,200 lots"]);
    }
}
