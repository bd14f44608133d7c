//! Tests that commands start at the last replay snapshot before their range, and produce the same output as from the
//! first entry.

use crate::archive::{history, retire};
use crate::author::Author;
use crate::evidence::{rewrite, signed};
use crate::story::{Fleet, fleet, provisioned};
use crate::{Ran, muster, muster_json, path};
use events::batch::{split_stamp, stamped};
use events::log::record::EntryBody;
use serde_json::{Value, json};
use std::path::{Path, PathBuf};

/// Runs a command, whose words are separated by spaces, on the author's log.
fn run(author: &Author, command: &str) -> Ran {
    let flags = author.flags();
    let words = command.split(' ').chain(flags.iter().map(String::as_str)).chain(["--json"]);
    muster(&words.collect::<Vec<_>>())
}

/// The lines of a command's output, without the performance measurements.
#[track_caller]
fn answer(author: &Author, command: &str) -> Vec<Value> {
    let ran = run(author, command);
    assert!(ran.code == 0 && !ran.stderr.contains("warning"), "{command}: {}{}", ran.stdout, ran.stderr);
    let mut lines: Vec<Value> = ran.stdout.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    for line in lines.iter_mut().filter(|line| line.get("seconds").is_some()) {
        let results = ["applied", "stamp", "digest", "counts", "since", "story", "uncommitted"];
        line.as_object_mut().unwrap().retain(|name, _| results.contains(&name.as_str()));
    }
    lines
}

/// Pins a replay snapshot before each of these entries, and returns the files of all snapshots.
fn pin(author: &Author, before: impl IntoIterator<Item = u64>) -> Vec<PathBuf> {
    let flags: String = before.into_iter().map(|index| format!(" --before {index}")).collect();
    let report = answer(author, &format!("log index{flags}")).remove(0);
    let points = report["starting_points"].as_array().unwrap();
    points.iter().map(|point| point["file"].as_str().unwrap().into()).collect()
}

/// Every command that reads a range of the log, starting at `since`.
fn commands(since: &str, last: u64, dir: &Path) -> Vec<String> {
    let (settings, device) = (dir.join("other.toml"), provisioned(2).device);
    std::fs::write(&settings, "restrict_clones = false\n").unwrap();
    vec![
        format!("log cat --from {since}"),
        format!("replay at {since}"),
        format!("replay at {since} --device {device}"),
        format!("replay --until {since}"),
        format!("replay --since {since}"),
        format!("replay --since {since} --device {device}"),
        format!("replay export --since {since}"),
        format!("replay export --since {since} --table heartbeats"),
        format!("replay export --until {since} --table flags"),
        "replay export --table devices".to_owned(),
        format!("replay diff {since} {last}"),
        format!("replay diff default {} --since {since}", path(&settings)),
        format!("replay what-if --since {since} --from-state"),
    ]
}

#[test]
fn every_command_gives_the_same_result_from_a_replay_snapshot_as_from_the_first_entry() {
    let dir = tempfile::tempdir().unwrap();
    let Fleet { author, quiet, ordered, .. } = fleet(dir.path());
    let moments = [(quiet - 3).to_string(), "2025-10-10".to_owned(), ordered.to_string()];
    let commands: Vec<_> = moments.iter().flat_map(|it| commands(it, author.index(), dir.path())).collect();
    let from_first: Vec<_> = commands.iter().map(|command| answer(&author, command)).collect();
    pin(&author, 3..=author.index());
    for (command, expected) in commands.iter().zip(from_first) {
        assert_eq!(answer(&author, command), expected, "{command}");
    }
    let started_after = |more| {
        let ran = run(&author, &format!("replay --until {ordered}{more}"));
        serde_json::from_str::<Value>(&ran.stdout).unwrap()["started_after"].clone()
    };
    assert_eq!([started_after(""), started_after(" --from-first-entry")], [json!(ordered), Value::Null]);
}

#[test]
fn a_back_test_from_the_cluster_state_matches_one_from_the_first_entry() {
    let dir = tempfile::tempdir().unwrap();
    let Fleet { author, quiet, .. } = fleet(dir.path());
    let policy = dir.path().join("policies.toml");
    let notify = "[policy.clone]\nwhen = { flag = \"clone\" }\nladder = [{ notify = true }]\n";
    std::fs::write(&policy, notify).unwrap();
    let command = format!("replay what-if --policy {} --since {quiet}", path(&policy));
    let whole = answer(&author, &command);
    assert_eq!(whole[0]["reactions"]["steps"]["restrict"]["fewer"], 1);
    assert_eq!(answer(&author, &format!("{command} --from-state")), whole);
}

#[test]
fn a_damaged_misnamed_or_foreign_replay_snapshot_is_skipped_and_then_removed() {
    let dir = tempfile::tempdir().unwrap();
    let Fleet { author, ordered, .. } = fleet(&dir.path().join("own"));
    let file = pin(&author, [ordered]).remove(0);
    let good = std::fs::read(&file).unwrap();
    let flipped = |at: usize| [&good[..at], &[good[at] ^ 1], &good[at + 1..]].concat();
    let other_point = |mut other: Author| {
        while other.index() < ordered {
            let _ = other.commit(&[], &[]);
        }
        other.stop();
        std::fs::read(pin(&other, [ordered]).remove(0)).unwrap()
    };
    let of_later_entry = pin(&author, [ordered + 2]).remove(1);
    let wrong = [
        flipped(20),
        flipped(good.len() - 1),
        good[..good.len() / 2].to_vec(),
        Vec::new(),
        std::fs::read(of_later_entry).unwrap(),
        // The history that a restore rolled back, and a log with other keys.
        other_point(Author::begin_with(&dir.path().join("before"), author.keyring.clone(), 1)),
        other_point(Author::begin(&dir.path().join("other"))),
    ];
    for (number, bytes) in wrong.iter().enumerate() {
        std::fs::write(&file, bytes).unwrap();
        let ran = run(&author, &format!("replay at {ordered}"));
        assert!(ran.stdout.contains(author.digest(ordered)), "{number}: {}{}", ran.stdout, ran.stderr);
        assert!(ran.stderr.contains(path(&file)), "{number}: {}", ran.stderr);
        let removed = &answer(&author, "log index")[0]["removed"];
        assert!(removed.as_array().unwrap().len() == 1 && !file.exists(), "{number}: {removed}");
    }
}

#[test]
fn a_replay_snapshot_whose_name_claims_an_earlier_time_is_not_used_for_that_time() {
    let dir = tempfile::tempdir().unwrap();
    let Fleet { author, ordered, .. } = fleet(dir.path());
    let commands = commands("2025-10-10", author.index(), dir.path());
    let from_first: Vec<_> = commands.iter().map(|command| answer(&author, command)).collect();
    let file = pin(&author, [ordered]).remove(0);
    std::fs::rename(&file, file.with_file_name(format!("{:020}-1-1.point", ordered - 1))).unwrap();
    assert_eq!(commands.iter().map(|command| answer(&author, command)).collect::<Vec<_>>(), from_first);
}

#[test]
fn no_replay_snapshot_is_built_from_entries_that_a_signed_checkpoint_contradicts() {
    let dir = tempfile::tempdir().unwrap();
    let (author, altered) = (signed(dir.path()).fleet.author, dir.path().join("altered"));
    rewrite(&author, &altered, |entry| {
        if let (5, EntryBody::Batch(payload)) = (entry.at.index, &mut entry.body) {
            let (stamp, batch) = split_stamp(payload).unwrap();
            *payload = stamped(stamp.plus_millis(1), batch).into();
        }
    });
    let [_, _, keyring, file] = &author.flags();
    let ran = muster(&["log", "index", "--before", "9999", "--data", path(&altered), keyring, file]);
    assert!(ran.code == 5 && ran.stderr.contains("do not match the Merkle root"), "{}", ran.stderr);
    assert!(!altered.join("starting-points").exists());
}

#[test]
fn commands_work_without_cold_segments_or_name_the_one_that_they_need() {
    let dir = tempfile::tempdir().unwrap();
    let author = history(dir.path());
    let (late, last) = (author.index() - 3, author.index());
    let commands = commands(&late.to_string(), last, dir.path());
    let from_first: Vec<_> = commands.iter().map(|command| answer(&author, command)).collect();
    pin(&author, [4, late]);
    let archive = retire(&author);
    for segment in 1..=3 {
        let file = format!("segment-{segment:016}.log");
        std::fs::rename(archive.join(&file), dir.path().join(file)).unwrap();
    }
    let with_archive = |command: &str| format!("{command} --data {}", path(&archive));
    for (command, expected) in commands.iter().zip(from_first).skip(1) {
        assert_eq!(answer(&author, &with_archive(command)), expected, "{command}");
    }
    for (command, files) in [
        ("replay at 5", "lacks segment-0000000000000001.log; "),
        ("replay export --since 5", "lacks segment-0000000000000001.log and the 2 segments after it"),
        ("replay", "lacks segment-0000000000000001.log and the 2 segments after it"),
    ] {
        let ran = run(&author, &with_archive(command));
        assert!(ran.code == 5 && ran.stdout.contains(files), "{command}: {}", ran.stdout);
    }
}

#[test]
fn verify_since_a_checkpoint_reads_only_what_is_new_and_refuses_another_history() {
    let dir = tempfile::tempdir().unwrap();
    let Fleet { mut author, mut honest, .. } = fleet(dir.path());
    let (file, other) = (dir.path().join("checkpoint"), dir.path().join("other"));
    let (head, key) = (author.head(), author.keyring.checkpoint_key().clone());
    std::fs::write(&file, head.sign(&key)).unwrap();
    std::fs::write(&other, events::log::checkpoint::Checkpoint { root: [1; 32], ..head }.sign(&key)).unwrap();
    author.restart_stopped();
    honest.beat_as_event(&mut author);
    author.checkpoint();
    author.stop();
    let whole = answer(&author, "log verify").remove(0);
    let command = format!("log verify --since {}", path(&file));
    for before in [head.size - 1, head.size] {
        pin(&author, [before, author.index()]);
        let new = answer(&author, &command).remove(0);
        assert_eq!((&new["checked_from"], &new["tree"]), (&json!(before), &whole["tree"]));
        assert_eq!(new["heads"].as_array().unwrap().len(), 2, "the given one, and the one in the log");
        assert_eq!(run(&author, &format!("log verify --since {}", path(&other))).code, 5);
    }
    std::fs::write(author.segment(1), b"damaged").unwrap();
    assert_eq!([run(&author, &command).code, run(&author, "log verify").code], [0, 5]);
    let mut bytes = std::fs::read(author.segment(5)).unwrap();
    bytes[250] ^= 1;
    std::fs::write(author.segment(5), bytes).unwrap();
    assert_eq!(run(&author, &command).code, 5);
}

#[test]
fn a_long_log_gets_its_replay_snapshots_once_and_again_if_they_are_lost() {
    let dir = tempfile::tempdir().unwrap();
    let out = dir.path().join("fleet");
    muster_json(&["make-log", "--devices", "50", "--heartbeats", "300000", "--out", path(&out)]);
    let keyring = format!("{}.keyring.json", path(&out));
    let with =
        |words: &[&str]| muster_json(&[words, &["--data", path(&out), "--keyring", &keyring]].concat());
    std::fs::remove_dir_all(out.join("tree")).unwrap();
    let first = with(&["log", "index"]);
    assert!(out.join("tree").read_dir().unwrap().count() > 0, "the hashes for proofs are made too");
    let points = first["starting_points"].as_array().unwrap();
    assert!((3..=5).contains(&points.len()), "{first}");
    assert_eq!(with(&["log", "index"]), first);
    let last = (points[points.len() - 1]["index"].as_u64().unwrap() + 1).to_string();
    assert_eq!(with(&["replay", "at", &last]), with(&["replay", "at", &last, "--from-first-entry"]));
    std::fs::write(points[1]["file"].as_str().unwrap(), b"damaged").unwrap();
    let again = with(&["log", "index"]);
    let made = again["starting_points"].as_array().unwrap();
    assert_eq!((again["removed"].as_array().unwrap().len(), made.len()), (1, points.len()));
    assert_eq!((&made[0], &made[2..]), (&points[0], &points[2..]), "the new one lies in the same gap");
}
