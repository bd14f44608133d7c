//! Tests a log whose older segments retention has moved to an archive. Given both directories, every history command
//! must produce the same output as it did for the complete log.

use crate::author::Author;
use crate::evidence::signed;
use crate::story::provisioned;
use crate::{muster, muster_json, path};
use nodes_storage::disk::OsDisk;
use nodes_storage::node_history::NodeHistory;
use nodes_storage::retention::{MANIFEST_FILE, Retention};
use nodes_storage::tree_index::{IndexWriter, TreeIndex};
use platform::entropy::OsEntropy;
use serde_json::Value;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// A fleet's history with checkpoints, in several segments. Raft still needs the last segment.
pub(crate) fn history(dir: &Path) -> Author {
    let mut author = signed(dir).fleet.author;
    author.restart_stopped();
    author.purge();
    author.restart();
    author.lead();
    author.stop();
    author
}

/// Archives all eligible segments, as a node with `[retention]` does, and returns the archive directory.
pub(crate) fn retire(author: &Author) -> PathBuf {
    let archive = author.dir.join("archive/node-1");
    let dirs = (author.data().join("log"), archive.clone());
    let keys = author.keyring.segment_keys().unwrap();
    let retention = Retention::new(Arc::new(OsDisk), dirs, (author.keyring.cluster, 1), keys);
    let removable = retention.archive().unwrap().removable;
    assert!(removable.len() >= 2, "several segments go: {removable:?}");
    retention.retire(removable.last().unwrap().segment).unwrap();
    assert!(archive.join(MANIFEST_FILE).exists() && author.data().join("log/retired.json").exists());
    assert!(!author.segment(1).exists());
    archive
}

#[test]
fn replay_explain_prove_and_verify_treat_log_plus_archive_like_the_full_log() {
    let dir = tempfile::tempdir().unwrap();
    let author = history(dir.path());
    let device = provisioned(1).device.to_string();
    let (middle, last) = ((author.index() / 2).to_string(), author.index());
    let ask = |archive: Option<&Path>| -> Vec<Value> {
        let proof = muster_json(&with(&author, archive, &["log", "prove", &middle]));
        let replayed = muster_json(&with(&author, archive, &["replay"]));
        assert_eq!(replayed["digest"], author.digest(last));
        let until = muster_json(&with(&author, archive, &["replay", "--until", &middle]));
        assert_eq!(until["digest"], author.digest(author.index() / 2));
        let verified = muster_json(&with(&author, archive, &["log", "verify"]));
        assert_eq!(verified["ok"], true);
        let explained = muster_json(&with(&author, archive, &["device", "explain", &device]));
        vec![replayed["digest"].clone(), until["digest"].clone(), verified["heads"].clone(), explained, proof]
    };
    let before = ask(None);
    let archive = retire(&author);
    assert_eq!(before, ask(Some(&archive)));
}

#[test]
fn with_the_tree_index_a_proof_needs_only_its_own_old_segment_and_names_it() {
    let dir = tempfile::tempdir().unwrap();
    let author = history(dir.path());
    let index = TreeIndex::new(Arc::new(OsDisk), vec![author.data()], &author.keyring).unwrap();
    let mut log = NodeHistory::new(Arc::new(OsDisk), vec![author.data().join("log")], index.keys.clone());
    let late = (author.index() * 3 / 4).to_string();
    let commands = [&["log", "prove", &late][..], &["log", "prove", &late, "--sign"], &["log", "checkpoint"]];
    let ask = |archive| commands.map(|command| muster_json(&with(&author, archive, command)));
    let from_entry_0 = ask(None);
    let mut writer = IndexWriter::empty(index, Arc::new(OsEntropy));
    writer.extend(&mut log, author.index() + 1, &mut || true).unwrap();
    let archive = retire(&author);
    std::fs::remove_file(archive.join("segment-0000000000000001.log")).unwrap();
    assert_eq!(ask(Some(&archive)), from_entry_0);
    let ran = muster(&with(&author, Some(&archive), &["log", "prove", "1"]));
    assert!(ran.code == 5 && ran.stderr.contains("lacks segment-0000000000000001.log;"), "{}", ran.stderr);
}

#[test]
fn without_its_archive_a_log_reports_the_missing_entries_and_where_they_may_be() {
    let dir = tempfile::tempdir().unwrap();
    let author = history(dir.path());
    let archive = retire(&author);
    let policies = dir.path().join("policies.toml");
    std::fs::write(&policies, projector::policy::SHIPPED).unwrap();
    let check = ["policy", "check", path(&policies)];
    for command in [&["replay"][..], &["replay", "what-if"], &check] {
        let ran = muster(&with(&author, None, command));
        assert_ne!(ran.code, 0, "{command:?}: {}", ran.stdout);
        assert!(ran.stderr.contains("archive"), "{command:?}: {}{}", ran.stdout, ran.stderr);
    }
    assert!(muster(&with(&author, Some(&archive), &check)).stdout.contains("tested on 2025"));
    let nothing = muster(&with(&author, Some(&archive), &["replay", "what-if", "--until", "2001-01-01"]));
    assert!(nothing.code != 0 && nothing.stderr.contains("nothing was tested"), "{}", nothing.stdout);
}

#[test]
fn a_log_whose_beginning_is_archived_is_not_reported_as_damaged() {
    let dir = tempfile::tempdir().unwrap();
    let author = history(dir.path());
    let archive = retire(&author);
    let verify = |archive, says: &str| {
        let ran = muster(&with(&author, archive, &["log", "verify"]));
        assert!(ran.stdout.contains(says), "{says}: {}{}", ran.stdout, ran.stderr);
        assert_eq!(ran.code != 0, ran.stdout.contains("DAMAGED"), "{}", ran.stdout);
        assert_eq!(ran.code != 0, ran.stdout.contains("repair"), "{}", ran.stdout);
        ran.code
    };
    assert_eq!(verify(None, "are archived. Signed checkpoints"), 0);
    let (oldest, cold) = (archive.join("segment-0000000000000001.log"), dir.path().join("cold"));
    std::fs::rename(oldest, cold).unwrap();
    assert_eq!(verify(Some(&archive), "lacks segment-0000000000000001.log"), 0);
    let files = std::fs::read_dir(author.data().join("log")).unwrap().map(|file| file.unwrap().path());
    let first = files.filter(|file| file.extension().is_some_and(|it| it == "log")).min().unwrap();
    let mut bytes = std::fs::read(&first).unwrap();
    bytes[20] ^= 1;
    std::fs::write(&first, bytes).unwrap();
    assert_ne!(verify(None, "THE LOG IS DAMAGED"), 0);
}

#[test]
fn an_archive_from_a_different_history_than_its_log_is_reported() {
    let dir = tempfile::tempdir().unwrap();
    let author = history(dir.path());
    let archive = retire(&author);
    let mut other = Author::begin_with(&dir.path().join("other"), read_keyring(&author), 1);
    other.restart();
    other.purge();
    other.restart();
    other.lead();
    other.stop();
    retire(&other);
    let ran = muster(&with(&other, Some(&archive), &["log", "verify"]));
    assert!(ran.code == 5 && ran.stdout.starts_with("THE ARCHIVE IS MIXED"), "{}", ran.stdout);
}

fn read_keyring(author: &Author) -> events::keyring::Keyring {
    events::keyring::Keyring::from_json(&author.keyring.to_json()).unwrap()
}

/// A command with the flags for this log and its archive.
fn with<'a>(author: &Author, archive: Option<&'a Path>, command: &[&'a str]) -> Vec<&'a str> {
    let flags = author.flags().map(|flag| &*flag.leak());
    let archive = archive.into_iter().flat_map(|archive| ["--data", path(archive)]);
    command.iter().copied().chain(flags).chain(archive).collect()
}
