//! Generates the reference tables of the manual from the code.
//!
//! A page marks a table with the line `<!-- generated: KIND ARGUMENTS -->`. Run this test with `MUSTER_WRITE_GOLDEN=1`
//! to update the tables.

mod limits;
mod metrics;
mod roles;
mod settings;
mod signals;
mod source;

use std::collections::BTreeMap;
use std::fmt::Display;

/// A header, followed by the rows.
type Table = Vec<Vec<String>>;

/// Takes the arguments of all markers of one kind, and returns a table for each. Panics if the code has an item that no
/// table would show.
type Generator = fn(&[&str]) -> Vec<Table>;

const GENERATORS: [(&str, Generator); 5] = [
    ("limits", limits::tables),
    ("metrics", metrics::tables),
    ("roles", roles::tables),
    ("settings", settings::tables),
    ("signals", signals::tables),
];

fn row<const N: usize>(cells: [&str; N]) -> Vec<String> {
    cells.map(str::to_owned).to_vec()
}

fn code_list(names: impl IntoIterator<Item: Display>) -> String {
    Vec::from_iter(names.into_iter().map(|name| format!("`{name}`"))).join(", ")
}

/// A row for each name. Names that need no description share the last row.
fn meanings(header: &str, names: &[impl Display], descriptions: &BTreeMap<String, String>) -> Table {
    let (plain, described): (Vec<_>, Vec<_>) =
        names.iter().map(ToString::to_string).partition(|name| descriptions[name].is_empty());
    let mut table = vec![row([header, "Meaning"])];
    table.extend(described.iter().map(|name| row([&format!("`{name}`"), &descriptions[name]])));
    if !plain.is_empty() {
        table.push(row([&code_list(plain), ""]));
    }
    table
}

fn marker(line: &str) -> Option<(&str, &str)> {
    let words = line.strip_prefix("<!-- generated: ")?.strip_suffix(" -->")?;
    Some(words.split_once(' ').unwrap_or((words, "")))
}

fn markdown(table: &Table) -> String {
    let mut lines: Vec<_> =
        table.iter().map(|cells| format!("| {} |\n", cells.join(" | ")).replace("  |", " |")).collect();
    lines.insert(1, format!("{}|\n", "|---".repeat(table[0].len())));
    lines.concat()
}

fn with_tables(page: &str, tables: &BTreeMap<(&str, &str), Table>) -> String {
    let (mut lines, mut text) = (page.lines().peekable(), String::new());
    while let Some(line) = lines.next() {
        text += &format!("{line}\n");
        if let Some(marker) = marker(line) {
            while lines.next_if(|line| line.starts_with('|')).is_some() {}
            text += &markdown(tables.get(&marker).unwrap_or_else(|| panic!("no generator for {line}")));
        }
    }
    text
}

#[test]
fn generated_tables_are_current() {
    let pages: BTreeMap<_, _> = std::fs::read_dir(tests::root().join("docs/reference"))
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .map(|path| (path.clone(), std::fs::read_to_string(path).unwrap()))
        .collect();
    let mut tables = BTreeMap::new();
    for (kind, generate) in GENERATORS {
        let markers = pages.values().flat_map(|page| page.lines()).filter_map(marker);
        let arguments: Vec<_> = markers.filter(|it| it.0 == kind).map(|it| it.1).collect();
        tables.extend(arguments.iter().map(|it| (kind, *it)).zip(generate(&arguments)));
    }
    for (path, page) in &pages {
        let generated = with_tables(page, &tables);
        if generated != *page {
            let may_write = std::env::var_os("MUSTER_WRITE_GOLDEN").is_some();
            assert!(may_write, "{} is outdated: run this test with MUSTER_WRITE_GOLDEN=1", path.display());
            std::fs::write(path, generated).unwrap();
        }
    }
}
