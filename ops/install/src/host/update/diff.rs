//! The differences between two versions of a file, without secrets.

use crate::host::layout::settings_in;
use std::collections::BTreeSet;
use std::path::Path;
use toml::Value;

const SECRET_WORDS: [&str; 9] =
    ["pass", "secret", "token", "key", "sha256", "header", "auth", "credential", "seed"];

/// Files of other formats, such as keys and certificates, show no lines.
pub(super) fn differences(path: &Path, old: &[u8], new: &[u8]) -> Vec<String> {
    let is_variables = path.parent().is_some_and(|dir| dir.ends_with("etc/default"));
    let lines = |contents| match path.extension().and_then(|it| it.to_str()) {
        Some("toml") => settings(contents),
        Some("conf" | "nft") => lines(contents),
        _ if is_variables || path.ends_with("context.json") => lines(contents),
        _ => BTreeSet::new(),
    };
    let [old, new] = [old, new].map(lines);
    let changed =
        old.difference(&new).map(|line| ('-', line)).chain(new.difference(&old).map(|line| ('+', line)));
    changed
        .map(|(sign, line)| {
            format!("{sign} {}", hide_secret(line, is_variables).replace(char::is_control, " "))
        })
        .collect()
}

/// Without comments, which may hold a former password.
pub(super) fn lines(contents: &[u8]) -> BTreeSet<String> {
    let text = String::from_utf8_lossy(contents);
    let lines = text.lines().filter_map(|line| line.trim().split(" #").next());
    lines
        .filter(|line| !line.is_empty() && !line.starts_with(['#', ';']) && !line.starts_with("//"))
        .map(str::to_owned)
        .collect()
}

/// One `table.key = value` for each setting of a TOML file.
fn settings(contents: &[u8]) -> BTreeSet<String> {
    fn flatten(name: &str, value: &Value, lines: &mut BTreeSet<String>) {
        match value {
            Value::Table(table) => table.iter().for_each(|(key, value)| {
                flatten(format!("{name}.{key}").trim_start_matches('.'), value, lines)
            }),
            Value::Array(items) if items.iter().any(Value::is_table) => {
                items.iter().for_each(|item| flatten(name, item, lines))
            }
            value => drop(lines.insert(format!("{name} = {value}"))),
        }
    }
    let mut lines = BTreeSet::new();
    flatten("", &Value::Table(settings_in(contents).unwrap_or_default()), &mut lines);
    lines
}

/// A URL can have a secret in its user, path or query, and any variable can be one.
fn hide_secret(line: &str, is_variable: bool) -> String {
    let has_long_url = line
        .split("://")
        .skip(1)
        .any(|rest| rest.split('"').next().is_some_and(|url| url.trim_end_matches('/').contains(['/', '?'])));
    let words = line.to_ascii_lowercase().replace("token_lifetime", "");
    match line.split_once(['=', ':', ' ']) {
        Some(_)
            if !is_variable
                && !has_long_url
                && !line.contains('@')
                && !SECRET_WORDS.iter().any(|word| words.contains(word)) =>
        {
            line.to_owned()
        }
        Some((name, _)) => format!("{name} (hidden)"),
        None => "(hidden)".to_owned(),
    }
}
