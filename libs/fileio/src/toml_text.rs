//! Parses a user-written TOML configuration. An error gives the line, column and field. It does not quote the line,
//! which may contain a password.

use events::text::toml_mistake;
use serde::de::DeserializeOwned;

/// The location and cause of a parse error. Lines and columns count from 1.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TomlError {
    pub line: usize,
    pub column: usize,
    /// The dotted path of the field or table on that line, such as `raft.heartbeat_ms`.
    pub field: Option<String>,
    pub why: String,
}

pub fn parse<T: DeserializeOwned>(text: &str) -> Result<T, TomlError> {
    toml::from_str(text).map_err(|error| TomlError::new(text, &error))
}

/// The line number of a field. Falls back to the line of its table, and then to 1.
pub fn line_of(text: &str, field: &str) -> usize {
    let mut table_line = 1;
    for (number, (table, line)) in (1..).zip(lines_in_tables(text)) {
        if table_of(line).is_some() && field.starts_with(table) {
            table_line = number;
        }
        if key_of(line).is_some_and(|key| dotted(table, key) == field) {
            return number;
        }
    }
    table_line
}

impl TomlError {
    fn new(text: &str, error: &toml::de::Error) -> Self {
        let before = &text[..text.floor_char_boundary(error.span().map_or(0, |span| span.start))];
        let line = before.matches('\n').count() + 1;
        let column = before.chars().rev().take_while(|letter| *letter != '\n').count() + 1;
        let (table, written) = lines_in_tables(text).nth(line - 1).unwrap_or_default();
        // A missing top-level field is reported at the start of the text, where an unrelated field may be defined.
        let is_whole_text = before.is_empty() && error.message().starts_with("missing field");
        let field = key_of(written).map(|key| dotted(table, key));
        let field = field.or_else(|| table_of(written).map(str::to_owned)).filter(|_| !is_whole_text);
        let why = toml_mistake(written).unwrap_or_else(|| in_plain_words(error.message().trim()));
        TomlError { line, column, field, why }
    }
}

impl std::fmt::Display for TomlError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let TomlError { line, column, field, why } = self;
        let is_named = |field: &str| why.contains(&format!("{}`", field.rsplit('.').next().unwrap_or(field)));
        match field {
            Some(field) if !is_named(field) => {
                write!(f, "line {line}, column {column}: field `{field}`: {why}")
            }
            _ => write!(f, "line {line}, column {column}: {why}"),
        }
    }
}

impl std::error::Error for TomlError {}

fn in_plain_words(message: &str) -> String {
    match message.rsplit_once(", expected ") {
        Some((got, "u8" | "u16" | "u32" | "u64" | "usize")) if got.starts_with("invalid type") => {
            format!("{got}, expected a whole number such as 12, without quotes")
        }
        Some((got, "u8" | "u16" | "u32" | "u64" | "usize")) if got.contains("integer `-") => {
            format!("{got}, expected a whole number that is not negative")
        }
        _ if message == "duplicate key" => "it is set twice; remove one of them".to_owned(),
        _ => message.replace('\n', "; "),
    }
}

/// Each line, with the table that it is in.
fn lines_in_tables(text: &str) -> impl Iterator<Item = (&str, &str)> {
    text.lines().scan("", |table, line| {
        *table = table_of(line).unwrap_or(table);
        Some((*table, line))
    })
}

/// The table that a line opens, if it opens one.
fn table_of(line: &str) -> Option<&str> {
    let name = line.trim().strip_prefix('[')?.trim_start_matches('[').split(']').next()?.trim();
    // Its last key may be a path.
    let parent =
        name.split_once(".\"/").or_else(|| name.split_once(".'/")).map_or(name, |(parent, _)| parent);
    bare_name(parent).map(|_| name)
}

fn key_of(line: &str) -> Option<&str> {
    bare_name(line.split_once('=')?.0)
}

/// Errors quote a text only if it looks like a name, because it may be a misplaced secret.
fn bare_name(text: &str) -> Option<&str> {
    let is_bare = |byte: u8| byte.is_ascii_alphanumeric() || b"_-.".contains(&byte);
    Some(text.trim()).filter(|name| !name.is_empty() && name.bytes().all(is_bare))
}

fn dotted(table: &str, key: &str) -> String {
    if table.is_empty() { key.to_owned() } else { format!("{table}.{key}") }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeMap;

    const TEXT: &str = "node = 1\n\n[raft]\n# heartbeat_ms = 9\nheartbeat_ms = 5\n[[members]]\nid = 1\n";

    #[derive(Debug, serde::Deserialize)]
    struct Config {
        node: u32,
        raft: BTreeMap<String, u64>,
        members: Vec<BTreeMap<String, u16>>,
    }

    #[test]
    fn a_valid_text_is_parsed() {
        let config: Config = parse(TEXT).unwrap();
        assert_eq!((config.node, config.raft["heartbeat_ms"], config.members[0]["id"]), (1, 5, 1));
    }

    #[test]
    fn an_error_gives_the_position_without_quoting_the_line() {
        for (right, wrong, place, why) in [
            ("= 5", "= \"5\"", "line 5, column 16: field `raft.heartbeat_ms`: ", "whole number such as 12"),
            ("= 5", "= -5", "line 5, column 16: field `raft.heartbeat_ms`: ", "not negative"),
            ("= 5", "=\u{a0}5", "line 5, ", "U+00A0"),
            ("= 5", "= \u{201c}5\u{201d}", "line 5, ", "U+201C"),
            ("node = 1", "```toml\nnode = 1", "line 1, ", "code fence"),
            ("id = 1", "id = 1;", "line 7, ", "field `members.id`: lines in this file must not end with `;`"),
            ("id = 1", "id = 1\nid = 2", "line 8, column 1: field `members.id`: ", "set twice"),
            ("node = 1", "token = 1", "line 1, column 1: missing field", "`node`"),
            ("node = 1", "token \"hunter=2\"", "line 1, ", "expected"),
            ("node = 1", "[\"hunter\"", "line 1, ", "expected"),
        ] {
            let said = parse::<Config>(&TEXT.replace(right, wrong)).unwrap_err().to_string();
            assert!(said.starts_with(place) && said.contains(why) && !said.contains("hunter"), "{said}");
        }
    }

    #[test]
    fn a_field_is_found_by_its_path() {
        assert_eq!(line_of(TEXT, "node"), 1);
        assert_eq!(line_of(TEXT, "raft.heartbeat_ms"), 5);
        assert_eq!(line_of(TEXT, "raft.election_ms_min"), 3, "a field that is not written is its table's");
    }
}
