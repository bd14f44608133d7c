//! Checks that the state machine and the timekeeper are pure: they receive time and randomness as arguments, and do no I/O.

use std::path::{Path, PathBuf};

/// Names that only the I/O layer may use.
const FORBIDDEN: [&str; 12] = [
    "std::time",
    "Instant::",
    "SystemTime",
    "std::fs",
    "std::net",
    "std::env",
    "std::thread",
    "std::io",
    "getrandom",
    "tokio",
    "async_nats",
    "HashMap",
];

fn sources(folder: &Path) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    entries.flat_map(|path| if path.is_dir() { sources(&path) } else { vec![path] }).collect()
}

/// The lines of `text`, excluding its tests, that use a forbidden name.
fn offences(text: &str) -> Vec<String> {
    let code = text.split("[cfg(test)]").next().unwrap_or_default();
    let touches = |line: &&str| FORBIDDEN.iter().any(|word| line.contains(word));
    code.lines()
        .filter(|line| !line.trim_start().starts_with("//"))
        .filter(touches)
        .map(str::to_owned)
        .collect()
}

#[test]
fn the_state_machine_source_uses_no_clock_file_socket_or_entropy() {
    let files = sources(&Path::new(env!("CARGO_MANIFEST_DIR")).join("src/machine"));
    assert!(files.len() > 10);
    for file in files {
        let found = offences(&std::fs::read_to_string(&file).unwrap());
        assert!(found.is_empty(), "{}: {found:?}", file.display());
    }
}

#[test]
fn the_timekeeper_reads_no_clock() {
    let source = include_str!("../../src/platform/timekeeper.rs");
    assert_eq!(offences(source), [""; 0]);
    assert!(!source.contains("super::") && !source.contains("platform::"), "those modules read clocks");
}

#[test]
fn the_purity_check_detects_a_clock() {
    assert_eq!(offences("let now = std::time::Instant::now();").len(), 1);
    assert!(offences("// std::time is for the shell").is_empty());
}
