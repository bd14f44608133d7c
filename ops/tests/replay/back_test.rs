//! Tests back-testing of rules and policies from the command line, and the signal cache that speeds up later runs.

use crate::author::Author;
use crate::story::{self, Fleet, fleet};
use crate::what_if::replayed;
use crate::{muster, muster_json, path};
use serde_json::{Value, json};
use std::path::{Path, PathBuf};

const REPLAY: &str = "[scenario.replay]\nstatus = \"stable\"\non = \"replayed\"\ngroup_by = \"source\"\ncapacity = 3\n\
                      leak_every = \"1h\"\nraises = \"replay\"\nsays = \"{source} repeats {count} messages\"\n";
const NOTIFY: &str = "[policy.clone]\nwhen = { flag = \"clone\" }\nladder = [{ notify = true }]\n";

fn file(dir: &Path, name: &str, text: &str) -> PathBuf {
    let file = dir.join(name);
    std::fs::write(&file, text).unwrap();
    file
}

fn what_if(author: &Author, more: &[&str]) -> Value {
    let flags = author.flags();
    let flags: Vec<&str> = flags.iter().map(String::as_str).collect();
    muster_json(&[&["replay", "what-if"], &flags[..], more].concat())
}

#[test]
fn with_a_policy_that_only_notifies_people_the_clone_would_not_have_been_restricted() {
    let dir = tempfile::tempdir().unwrap();
    let Fleet { author, cloned, ordered, .. } = fleet(dir.path());
    let policy = file(dir.path(), "policies.toml", NOTIFY);
    let said = what_if(&author, &["--policy", path(&policy)]);
    let reactions = &said["reactions"];
    assert_eq!(
        reactions["steps"]["restrict"],
        json!({ "was": 1, "would": 0, "more": 0, "fewer": 1 }),
        "{said}"
    );
    assert_eq!(reactions["steps"]["notify"], json!({ "was": 0, "would": 1, "more": 1, "fewer": 0 }));
    assert_eq!(reactions["paying"]["fewer"], 1);
    let spared = &reactions["fewer"][0];
    assert_eq!((&spared["device"], &spared["index"]), (&cloned.id.to_string().into(), &ordered.into()));
    assert_eq!(
        (&said["gained_count"], &said["lost_count"]),
        (&0.into(), &0.into()),
        "findings stay as they were"
    );

    let [data, folder, keyring, key] = &author.flags();
    let checked = muster(&["policy", "check", path(&policy), data, folder, keyring, key]);
    assert_eq!(checked.code, 0, "{}", checked.stderr);
    assert!(checked.stdout.contains("notify") && checked.stdout.contains("restrict"), "{}", checked.stdout);
    assert!(checked.stdout.contains("cannot be determined from a log"), "{}", checked.stdout);
}

#[test]
fn stored_signals_give_the_same_result_as_the_log_in_every_case() {
    let dir = tempfile::tempdir().unwrap();
    let Fleet { mut author, mut honest, .. } = fleet(dir.path());
    let (rule_file, policy) =
        (file(dir.path(), "rules.toml", REPLAY), file(dir.path(), "policies.toml", NOTIFY));
    let rules = ["--rules", path(&rule_file), "--policy", path(&policy)];
    let kept = dir.path().join("kept");
    let by_log = |author: &Author, more: &[&str]| what_if(author, &[&rules[..], more].concat());
    let by_kept = |author: &Author, more: &[&str]| {
        what_if(author, &[&rules[..], &["--signals", path(&kept)], more].concat())
    };
    let files = || {
        let entries = std::fs::read_dir(&kept).unwrap().map(|entry| entry.unwrap().path());
        let mut files: Vec<_> = entries.filter(|path| path.is_file()).collect();
        files.sort();
        files
    };
    let first = by_log(&author, &[]);
    assert_eq!(by_kept(&author, &[]), first, "made");
    let log = std::fs::read_dir(author.data().join("log")).unwrap().map(|entry| entry.unwrap().file_name());
    let segments = log.filter(|name| name.to_str().unwrap().starts_with("segment-")).count();
    assert_eq!(files().len(), segments, "one for each segment: {:?}", files());
    let written = || {
        files().iter().map(|file| std::fs::metadata(file).unwrap().modified().unwrap()).collect::<Vec<_>>()
    };
    let before = written();
    assert_eq!(by_kept(&author, &[]), first, "read");
    assert_eq!(written(), before, "and nothing was made again");

    let middle = (author.index() / 2).to_string();
    // For an index inside a segment, the signal cache knows only the time at which that segment ends.
    let without_end = |mut report: Value| {
        let end = report.as_object_mut().unwrap().remove("until").unwrap();
        (report, end.as_u64().unwrap())
    };
    let until = ["--until", middle.as_str()];
    let (kept_until, log_until) =
        (without_end(by_kept(&author, &until)), without_end(by_log(&author, &until)));
    assert_eq!(kept_until.0, log_until.0);
    assert!(kept_until.1 >= log_until.1);
    assert_eq!(by_kept(&author, &["--since", &middle]), by_log(&author, &["--since", &middle]));
    let beyond = muster(
        &[
            &["replay", "what-if"],
            &author.flags().each_ref().map(String::as_str)[..],
            &["--until", "99999", "--signals", path(&kept)],
        ]
        .concat(),
    );
    assert!(beyond.code == 5 && beyond.stderr.contains("no entry 99999"), "{}", beyond.stderr);

    for harm in 0..3 {
        let file = files()[harm].clone();
        let mut bytes = std::fs::read(&file).unwrap();
        match harm {
            0 => std::fs::remove_file(&file).unwrap(),
            1 => std::fs::write(&file, &bytes[..bytes.len() / 2]).unwrap(),
            _ => {
                let last = bytes.len() - 1;
                bytes[last] ^= 1;
                std::fs::write(&file, bytes).unwrap();
            }
        }
        assert_eq!(by_kept(&author, &[]), first, "harm {harm}");
        assert_eq!(files().len(), segments, "made anew after harm {harm}");
    }

    // The node resumes writing.
    author.restart_stopped();
    honest.beat_as_event(&mut author);
    replayed(&mut author, 9);
    let _ = story::running(&mut author, 3);
    author.stop();
    let grown = by_log(&author, &[]);
    assert_eq!(grown["gained_count"], 1, "{grown}");
    assert_eq!(by_kept(&author, &[]), grown);
    assert_eq!(by_kept(&author, &["--fresh"]), grown);
}

#[test]
fn invalid_rules_are_refused_with_file_and_line_before_the_log_is_read() {
    let dir = tempfile::tempdir().unwrap();
    let nowhere = dir.path().join("nowhere");
    let empty = dir.path().join("empty");
    std::fs::create_dir(&empty).unwrap();
    let unknown = file(dir.path(), "unknown.toml", &REPLAY.replace("capacity", "capacitance"));
    let policy = file(dir.path(), "all.toml", &NOTIFY.replace("\"clone\"", "[]"));
    let none = file(dir.path(), "none.toml", "# nothing yet\n");
    for (option, path_of, words) in [
        ("--rules", &unknown, "unknown.toml:5: `capacitance`"),
        ("--rules", &empty, "has no rule"),
        ("--rules", &nowhere, "nowhere"),
        ("--rules", &policy, "all.toml:1: `policy` is unknown here"),
        ("--policy", &policy, "all.toml:2: an empty list"),
        ("--policy", &none, "has no policy"),
        ("--policy", &unknown, "unknown.toml:1: `scenario` is unknown here"),
    ] {
        let ran = muster(&["replay", "what-if", option, path(path_of), "--data", path(&nowhere)]);
        assert!(ran.code == 2 && ran.stderr.contains(words), "{option} {words}: {} {}", ran.code, ran.stderr);
    }
}
