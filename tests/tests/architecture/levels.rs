//! The projector's live code reads as the newest feature level. Only `legacy` modules ask which level is in force.

use super::{code, is_for_tests, root, shown, sources_of};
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
