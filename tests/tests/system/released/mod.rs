//! Backward compatibility tests. `tests/released` contains the stored files of each release, and the interface of the last.
//! docs/internals/releases.md describes how to record them.

mod authorizer;
mod data;
mod licenses;
mod life;
mod names;
mod newer;
mod openapi;
mod paid_time;
pub(crate) mod programs;
mod recorded;
mod rollback;
mod snapshots;
mod stored;

use serde::de::DeserializeOwned;
use std::path::PathBuf;

/// The folders of the releases that have this file or folder.
fn releases_with(name: &str) -> Vec<PathBuf> {
    let all = tests::root().join("tests/released").read_dir().unwrap().map(|entry| entry.unwrap().path());
    let mut found: Vec<_> = all.filter(|release| release.join(name).exists()).collect();
    assert!(!found.is_empty(), "no release has {name}");
    found.sort();
    found
}

/// The folder of one release, for a test that depends on what it contains.
fn release_named(name: &str) -> PathBuf {
    tests::root().join("tests/released").join(name)
}

fn text_of(file: PathBuf) -> String {
    std::fs::read_to_string(&file).unwrap_or_else(|error| panic!("{}: {error}", file.display()))
}

fn lines_of<T: DeserializeOwned>(file: PathBuf) -> Vec<T> {
    text_of(file).lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

/// Fails with a list of all differences from a release, except those that its `changed.txt` lists.
#[track_caller]
fn assert_kept(release: &std::path::Path, mut differences: Vec<String>) {
    let changed = std::fs::read_to_string(release.join("changed.txt")).unwrap_or_default();
    let changed: Vec<_> = changed.lines().filter(|line| !line.is_empty() && !line.starts_with('#')).collect();
    differences.retain(|difference| !changed.iter().any(|line| difference.starts_with(line)));
    assert!(differences.is_empty(), "this breaks {}:\n{}", release.display(), differences.join("\n"));
}
