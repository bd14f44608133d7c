//! The projector's live code reads as the newest feature level. Only `legacy` modules ask which level is in force,
//! and live code reaches them only through such a check. Other crates leave the levels of earlier releases to one gate.

use super::{code, is_for_tests, members, root, shown, sources_of};
use nodes::leader::levels::OLDEST_SERVED;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

const LEVEL_CHECKS: [&str; 4] = ["has_level", "level_in_force", ".raised_level", "features::"];

/// Files in `projector/src` that handle levels as data, and contain no behavior of an earlier level.
const INFRASTRUCTURE: [&str; 4] = [
    // The level in force.
    "state/level.rs",
    // Its public accessors.
    "apply/projector.rs",
    // A snapshot's header states its level.
    "history/snapshot.rs",
    // The levels that signals and rule fields need.
    "rules/signal/kind.rs",
];

fn infrastructure() -> [PathBuf; INFRASTRUCTURE.len()] {
    INFRASTRUCTURE.map(|file| root().join("projector/src").join(file))
}

fn is_legacy(path: &Path) -> bool {
    shown(path).split('/').any(|part| part == "legacy" || part == "legacy.rs")
}

/// Describes each line of the file that checks a level, outside comments and tests.
fn level_checks(path: &Path) -> Vec<String> {
    let text = std::fs::read_to_string(path).unwrap();
    let check_in = |(index, line): (usize, &str)| {
        let statement = line.split_once(" // ").map_or(line, |(statement, _)| statement);
        let check = LEVEL_CHECKS.iter().find(|check| statement.contains(**check))?;
        Some(format!("{}:{} uses {check}", shown(path), index + 1))
    };
    code(&text).filter_map(check_in).collect()
}

#[test]
fn only_legacy_modules_check_feature_levels() {
    let exempt = infrastructure();
    let mut live = sources_of("projector");
    live.retain(|path| !is_for_tests(path) && !is_legacy(path) && !exempt.contains(path));
    let wrong = Vec::from_iter(live.iter().flat_map(|path| level_checks(path)));
    assert!(wrong.is_empty(), "move these checks to the topic's `legacy` module:\n{}", wrong.join("\n"));
}

#[test]
fn every_exempt_file_needs_its_exemption() {
    for path in infrastructure() {
        assert!(!level_checks(&path).is_empty(), "{} checks no level", shown(&path));
    }
}

/// Functions in `legacy` modules that live code calls at every level, because the state still has what old levels stored.
const STORED_DATA: [&str; 3] = ["is_placeholder", "legacy_decision", "may_be_refund"];

/// It also writes the logs of earlier releases.
const SIMULATION: &str = "ops/simulation/";

/// Files outside the projector that may ask about a level up to `OLDEST_SERVED`.
const BEFORE_THE_GATE: [&str; 3] = [
    // The gate.
    "nodes/src/leader/levels.rs",
    // A restored log starts its generation before its level rises.
    "nodes/src/leader/generation.rs",
    SIMULATION,
];

struct Source {
    path: PathBuf,
    /// The lines of code, with their indices.
    lines: Vec<(usize, String)>,
}

struct Function {
    name: String,
    body: String,
}

fn product_sources() -> Vec<Source> {
    let paths = members().filter(|member| !member.starts_with("tests")).flat_map(sources_of);
    let read = |path: PathBuf| {
        let text = std::fs::read_to_string(&path).unwrap();
        Source { lines: code(&text).map(|(index, line)| (index, line.to_owned())).collect(), path }
    };
    paths.filter(|path| !is_for_tests(path)).map(read).collect()
}

fn indent(line: &str) -> usize {
    line.len() - line.trim_start().len()
}

fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|letter: char| !letter.is_alphanumeric() && letter != '_')
}

fn functions(source: &Source) -> impl Iterator<Item = Function> {
    source.lines.iter().enumerate().filter_map(|(at, (_, head))| {
        let name = words(head.split_once("fn ")?.1).next()?.to_owned();
        let end = format!("{}}}", " ".repeat(indent(head)));
        let body =
            source.lines[at + 1..].iter().map(|(_, line)| line.as_str()).take_while(|line| *line != end);
        Some(Function { name, body: Vec::from_iter(body).join("\n") })
    })
}

/// Whether the text calls the function, or passes it by its path.
fn uses(text: &str, name: &str) -> bool {
    text.match_indices(name).any(|(at, _)| {
        let (before, after) = (&text[..at], &text[at + name.len()..]);
        let is_whole = words(before).last() == Some("") && words(after).next() == Some("");
        is_whole && !before.ends_with("fn ") && (after.starts_with('(') || before.ends_with("::"))
    })
}

/// The names of the functions that ask which level is in force, directly or through each other.
fn checks_among(functions: &[Function]) -> BTreeSet<&str> {
    let mut checks = BTreeSet::from(["has_level", "level_in_force"]);
    let mut known = 0;
    while std::mem::replace(&mut known, checks.len()) < checks.len() {
        for Function { name, body } in functions {
            if words(body).any(|word| checks.contains(word) && uses(body, word)) {
                checks.insert(name);
            }
        }
    }
    checks
}

/// The line at `at`, and the line that opens its block.
fn with_condition(lines: &[(usize, String)], at: usize) -> String {
    let line = &lines[at].1;
    let outer = lines[..at].iter().rfind(|(_, it)| !it.trim().is_empty() && indent(it) < indent(line));
    format!("{}\n{line}", outer.map_or("", |(_, outer)| outer))
}

/// Whether the line hands an event that the leader refuses to its handler.
fn dispatches_retired_event(line: &str, retired: &str) -> bool {
    let event = line.trim_start().strip_prefix("Event::").and_then(|rest| words(rest).next());
    event.is_some_and(|event| retired.contains(&format!("\"{event}\"")))
}

#[test]
fn live_code_reaches_legacy_modules_only_through_a_level_check() {
    let (legacy, live): (Vec<_>, Vec<_>) = product_sources().into_iter().partition(|it| is_legacy(&it.path));
    let lines = legacy.iter().flat_map(|source| &source.lines).map(|(_, line)| line.as_str());
    let retired = lines.skip_while(|line| !line.starts_with("const RETIRED"));
    let retired = &String::from_iter(retired.take_while(|line| *line != "];"));
    let old = Vec::from_iter(legacy.iter().flat_map(functions));
    let checks = checks_among(&old);
    let live_names = BTreeSet::from_iter(live.iter().flat_map(functions).map(|function| function.name));
    let unchecked = old.iter().map(|function| function.name.as_str()).filter(|name| !checks.contains(name));
    // A name that live code also defines counts only with its module.
    let spelled =
        |name: &str| if live_names.contains(name) { format!("legacy::{name}") } else { name.to_owned() };
    let unchecked = BTreeMap::from_iter(unchecked.map(|name| (name, spelled(name))));
    let (mut wrong, mut stored) = (Vec::new(), BTreeSet::new());
    for Source { path, lines } in live.iter().filter(|source| !shown(&source.path).starts_with(SIMULATION)) {
        for (at, (index, line)) in lines.iter().enumerate() {
            for name in words(line).filter_map(|word| unchecked.get(word)).filter(|name| uses(line, name)) {
                let is_checked = checks.iter().any(|check| uses(&with_condition(lines, at), check));
                if STORED_DATA.contains(&name.as_str()) {
                    stored.insert(name.as_str());
                } else if !is_checked && !dispatches_retired_event(line, retired) {
                    wrong.push(format!("{}:{} uses {name}", shown(path), index + 1));
                }
            }
        }
    }
    assert!(wrong.is_empty(), "these depend on the code of earlier levels:\n{}", wrong.join("\n"));
    assert_eq!(stored, STORED_DATA.into(), "an exemption is not needed");
}

#[test]
fn outside_the_projector_only_the_gate_checks_the_levels_of_earlier_releases() {
    let features = std::fs::read_to_string(root().join("projector/src/features.rs")).unwrap();
    let feature = |line: &str| {
        let (name, level) = line.strip_prefix("pub const ")?.strip_suffix(';')?.split_once(": u16 = ")?;
        (level.parse::<u16>().unwrap() <= OLDEST_SERVED).then(|| format!("features::{name}"))
    };
    let numbered = (1..=OLDEST_SERVED)
        .flat_map(|level| [format!("has_level({level})"), format!("require(&state, {level},")]);
    let released = Vec::from_iter(features.lines().filter_map(feature).chain(numbered));
    let is_exempt =
        |path: &str| path.starts_with("projector/") || BEFORE_THE_GATE.iter().any(|it| path.starts_with(it));
    let mut wrong = Vec::new();
    for Source { path, lines } in product_sources().iter().filter(|it| !is_exempt(&shown(&it.path))) {
        let checks = lines.iter().filter(|(_, line)| released.iter().any(|check| line.contains(check)));
        wrong.extend(checks.map(|(index, line)| format!("{}:{}: {}", shown(path), index + 1, line.trim())));
    }
    assert!(wrong.is_empty(), "a node serves only from level {OLDEST_SERVED}:\n{}", wrong.join("\n"));
}
