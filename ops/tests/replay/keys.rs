//! Tests that rotating key-encryption keys in the keyring file leaves the log under the old keys unchanged.

use crate::author::Author;
use crate::story::{self, found};
use crate::{muster, muster_json, path};
use events::keyring::Keyring;
use std::os::unix::fs::PermissionsExt as _;

fn numbers(file: &str) -> Vec<(String, u64, String)> {
    let said = muster_json(&["keys", "status", "--keyring", file]);
    let text = |value: &serde_json::Value| value.as_str().unwrap().to_owned();
    let keys = said.as_array().unwrap().iter();
    keys.map(|key| (text(&key["purpose"]), key["key"].as_u64().unwrap(), text(&key["role"]))).collect()
}

#[test]
fn segments_written_before_and_after_a_rotation_are_read_as_one_log() {
    let dir = tempfile::tempdir().unwrap();
    let mut author = Author::begin(dir.path());
    found(&mut author);
    let mut unit = story::running(&mut author, 1);
    let [data, folder, keyring, file] = &author.flags();
    let segment = ["--purpose", "segment"];
    let segment_keys = || Vec::from_iter(numbers(file).into_iter().filter(|key| key.0 == "segment"));
    muster_json(&[&["keys", "stage", keyring, file][..], &segment].concat());
    assert_eq!(
        segment_keys(),
        [("segment".into(), 1, "seals".into()), ("segment".into(), 2, "staged".into())]
    );
    muster_json(&[&["keys", "promote", keyring, file][..], &segment].concat());
    assert_eq!(
        segment_keys(),
        [("segment".into(), 2, "seals".into()), ("segment".into(), 1, "opens".into())]
    );
    let mode = std::fs::metadata(file).unwrap().permissions().mode();
    assert_eq!(mode & 0o777, 0o600, "nobody else reads it");

    author.stop();
    author.keyring = Keyring::from_json(&std::fs::read_to_string(file).unwrap()).unwrap();
    author.restart_stopped();
    unit.beat_as_event(&mut author);
    author.stop();
    let said = muster_json(&["replay", data, folder, keyring, file]);
    assert_eq!(said["digest"], author.digest(author.index()));
    assert_eq!(muster(&["log", "verify", data, folder, keyring, file]).code, 0);
}

#[test]
fn a_key_change_that_would_lose_history_or_lock_out_nodes_is_refused_and_the_file_is_kept() {
    let dir = tempfile::tempdir().unwrap();
    let author = Author::begin(dir.path());
    let [_, _, keyring, file] = &author.flags();
    muster_json(&["keys", "stage", keyring, file, "--purpose", "segment", "--purpose", "session"]);
    muster_json(&["keys", "promote", keyring, file, "--purpose", "segment", "--purpose", "session"]);
    let before = std::fs::read(file).unwrap();
    for (arguments, why) in [
        (&["promote", "--purpose", "device"][..], "no key is staged"),
        (&["promote", "--purpose", "session"], "no key is staged"),
        (&["retire", "--purpose", "segment", "--key", "1"], "history"),
        (&["retire", "--purpose", "session", "--key", "2"], "is active"),
        (&["retire", "--purpose", "session", "--key", "9"], "no key 9"),
        // The second purpose is rejected, so neither is applied.
        (&["promote", "--purpose", "device", "--purpose", "session"], "no key is staged"),
    ] {
        let ran = muster(&[&["keys"][..], arguments, &[keyring, file]].concat());
        assert_eq!(ran.code, 2, "{arguments:?}: {}", ran.stderr);
        assert!(ran.stderr.contains(why), "{arguments:?}: {}", ran.stderr);
        assert_eq!(std::fs::read(file).unwrap(), before, "{arguments:?}");
    }
    let retire = ["keys", "retire", "--purpose", "session", "--key", "1", keyring, file];
    let unasked = muster(&retire);
    assert_ne!(unasked.code, 0, "no node said that nobody speaks under it: {}", unasked.stdout);
    assert_eq!(std::fs::read(file).unwrap(), before);
    muster_json(&[&retire[..], &["--force"]].concat());
    assert!(!numbers(file).contains(&("session".into(), 1, "opens".into())));
    let ran = muster(&["keys", "status", "--keyring", path(&dir.path().join("none.json"))]);
    assert_eq!(ran.code, 2, "{}", ran.stderr);
}
