//! Checks that this version interprets a log as the released version did: the same event outcomes, flags, commands and
//! device states. The interpretation of a log must never change.
//!
//! The tables in each `judged` directory were exported by the version that wrote the log. Later versions may add
//! information, but not change any.

use crate::{muster, path};
use serde_json::Value;
use std::path::Path;

fn rows(text: &str) -> Vec<Value> {
    text.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

#[test]
fn a_log_without_adopted_policies_is_evaluated_as_in_the_released_version() {
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/replay/golden/0.1-level-9");
    is_judged_so(&dir.join("data"), &dir.join("keyring.json"), &dir.join("judged"), as_released);
}

#[test]
fn attacks_on_each_recorded_release_are_evaluated_as_in_that_release() {
    let releases = Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/released");
    let releases = releases.read_dir().unwrap().map(|entry| entry.unwrap().path());
    let releases: Vec<_> = releases.filter(|dir| dir.join("judged").exists()).collect();
    assert!(!releases.is_empty());
    for dir in releases {
        let cluster = dir.join("files/cluster");
        let (data, keyring) = (cluster.join("nodes/1/data"), cluster.join("keyring.json"));
        is_judged_so(&data, &keyring, &dir.join("judged"), Value::clone);
    }
}

/// Exports each table that is in `judged`, and compares the two.
fn is_judged_so(data: &Path, keyring: &Path, judged: &Path, as_then: fn(&Value) -> Value) {
    for file in judged.read_dir().unwrap().map(|entry| entry.unwrap().path()) {
        let table = file.file_stem().unwrap().to_str().unwrap();
        let (data, keyring) = (path(data), path(keyring));
        let ran = muster(&["replay", "export", "--data", data, "--keyring", keyring, "--table", table]);
        assert_eq!(ran.code, 0, "{}", ran.stderr);
        let (pinned, mut said) = (rows(&std::fs::read_to_string(&file).unwrap()), rows(&ran.stdout));
        // Releases up to 0.4.0 left out the licenses without a device.
        if table == "licenses" && pinned.iter().all(|row| row["device"].is_string()) {
            said.retain(|row| row["device"].is_string());
        }
        // Releases up to 0.4.0 named a flag in two other columns.
        for row in said.iter_mut().filter(|_| table == "flags") {
            row["kind"] = row["raises"].as_str().unwrap_or("code_reuse").into();
            row["subject"] = subject_text(row).into();
        }
        assert!(!pinned.is_empty() && pinned.len() == said.len(), "{table}: {} rows", said.len());
        for (pinned, said) in pinned.iter().zip(&said) {
            for (field, value) in pinned.as_object().unwrap() {
                assert_eq!(as_then(&said[field]), *value, "{table}, `{field}` of {said}");
            }
        }
    }
}

/// The subject in a row of the flags table, such as `lot lot_040g208`.
pub(crate) fn subject_text(flag: &Value) -> String {
    ["type", "id"].map(|field| flag["about"][field].as_str().unwrap()).join(" ")
}

/// Converts a field's value to the format of release `be4b88a`, in which two names in the event data each had two
/// types.
fn as_released(value: &Value) -> Value {
    let mut value = value.clone();
    for (now, then) in [("from_device", "from"), ("mismatched_bits", "mismatched")] {
        if let Some(kept) = value.as_object_mut().and_then(|fields| fields.remove(now)) {
            value[then] = kept;
        }
    }
    value
}
