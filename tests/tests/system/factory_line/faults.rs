//! Tests a station that is restored from a backup, and one whose clock was wrong.

use super::{factory_with_quota, hardware, terminal};
use crate::recovery::site::faketime;
use crate::support::{muster, muster_json, ran};
use serde_json::Value;
use std::path::Path;
use std::process::Command;

fn shell(dir: &Path, script: &str) {
    assert!(
        Command::new("sh").args(["-ec", script]).current_dir(dir).status().unwrap().success(),
        "{script}"
    );
}

/// Connects the board with this serial number, which is also the name of its OTP file.
fn on<'a>(dir: &Path, verb: &'a str, board: &'a str) -> Vec<&'a str> {
    hardware(dir, board);
    terminal(verb, board)
}

fn export(file: &str) -> [&str; 6] {
    ["station", "export", "--dir", "station", "--out", file]
}

/// Certifies the station, and equips it for the cluster with this public file.
fn certify(dir: &Path, lot: &str, quota: &str, cluster: &str) {
    let certify =
        ["station", "certify", "--factory", "factory", "--lot", lot, "--station", "station/station.pub"];
    muster_json(dir, &[&certify[..], &["--quota", quota, "--until", "30d"]].concat());
    muster_json(dir, &["station", "equip", "--dir", "station", "--firmware", lot, "--cluster", cluster]);
}

/// Follows "Restore or move a station" in the factory guide, after the line has already continued from the backup.
#[tokio::test(flavor = "multi_thread")]
async fn a_station_that_is_restored_from_a_backup_wastes_no_board() {
    let staged = tests::staged_on(1, &tests::programs(), 10).await;
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    let lot = factory_with_quota(dir, "4");
    let cluster = staged.stage.dir.join("cluster/cluster.public.json").display().to_string();
    shell(dir, "rm station/cluster.public.json");
    certify(dir, &lot, "4", &cluster);
    let context = staged.stage.context_file.display().to_string();
    let import = |file: &str| {
        let trust = ["--factory-key", "factory/factory.pub", "--context", &context, "--json"];
        let imported = muster(dir, &[&["manifest", "import", file][..], &trust].concat());
        let report: Value = serde_json::from_str(&imported.stdout).expect(&imported.stderr);
        let refused = report["refused"].as_array().unwrap().len() as u64;
        assert_eq!(imported.code == 0, refused == 0, "{}", imported.stderr);
        let counts = [report["imported"].as_u64().unwrap(), report["duplicate"].as_u64().unwrap(), refused];
        (counts, report["warning"].is_string())
    };
    let ship = |file: &str| {
        muster_json(dir, &export(file));
        import(file)
    };
    let burn = |board: &str| muster_json(dir, &on(dir, "burn", board));

    let first = burn("in-backup");
    shell(dir, "cp -a station backup");
    let exported = burn("exported");
    assert_eq!(ship("1.bin"), ([2, 0, 0], false));
    let unexported = burn("unexported");
    shell(dir, "rm -r station; cp -a backup station");

    let next = burn("next");
    assert_eq!((&next["unit"], &next["recovered"]), (&exported["unit"], &false.into()));
    assert_eq!(ship("2.bin"), ([1, 1, 0], true));

    // A record is recovered only with the components that it was bound to.
    assert_eq!(muster(dir, &on(dir, "verify", "unexported")).code, 5);
    std::fs::write(dir.join("mac"), "another network card").unwrap();
    assert_eq!(muster(dir, &terminal("burn", "unexported")).code, 1);
    for (board, original) in [("unexported", &unexported), ("exported", &exported)] {
        let memory = std::fs::read(dir.join(board)).unwrap();
        let again = burn(board);
        assert_eq!((&again["device"], &again["recovered"]), (&original["device"], &true.into()));
        assert_eq!(std::fs::read(dir.join(board)).unwrap(), memory);
        assert_eq!(muster_json(dir, &on(dir, "verify", board))["unit"], again["unit"]);
    }
    assert_eq!(ship("3.bin").0, [1, 1, 0]);

    // The same backup, a second time: the station no longer knows that its quota is used.
    shell(dir, "cp backup/journal station/journal");
    let extra = burn("extra");
    assert_eq!(ship("4.bin").0, [0, 1, 1]);
    certify(dir, &lot, "5", &cluster);
    muster_json(dir, &[&export("5.bin")[..], &["--manifest", "1"]].concat());
    assert_eq!(import("5.bin").0, [1, 1, 0]);
    assert_eq!(import("1.bin").0, [0, 2, 0], "a manifest with the older certificate");

    for unit in [first, exported, unexported, next, extra] {
        muster_json(dir, &["device", "show", unit["device"].as_str().unwrap(), "--context", &context]);
    }
}

/// A command whose clock is ahead by this offset.
fn with_clock(dir: &Path, library: impl AsRef<std::ffi::OsStr>, offset: &str, arguments: &[&str]) -> Command {
    let mut command = Command::new(tests::muster());
    command.args(arguments).current_dir(dir).env_remove("MUSTER_CONTEXT");
    command.env("LD_PRELOAD", library).env("FAKETIME", offset).env("DONT_FAKE_MONOTONIC", "1");
    command
}

fn equip(lot: &str) -> [&str; 8] {
    ["station", "equip", "--dir", "station", "--firmware", lot, "--cluster", "c/cluster.public.json"]
}

#[test]
fn a_station_with_an_expired_certificate_is_equipped_but_not_ready() {
    let Some(library) = faketime() else {
        return testkit::skip("there is no libfaketime, so no clock was set ahead");
    };
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    let lot = factory_with_quota(dir, "9");
    certify(dir, &lot, "9", "c/cluster.public.json");
    shell(dir, "rm station/cluster.public.json");
    let expired = ran(with_clock(dir, &library, "+60d", &equip(&lot)).output().unwrap());
    assert_eq!((expired.code, expired.stdout.contains("ready")), (5, false), "{}", expired.stdout);
    assert!(expired.stderr.contains("expired"), "{}", expired.stderr);
    muster_json(dir, &on(dir, "burn", "one"));
    assert_eq!(muster_json(dir, &equip(&lot))["ready"], true);
}

#[test]
fn a_station_that_has_used_its_quota_is_not_ready() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    let lot = factory_with_quota(dir, "1");
    muster_json(dir, &on(dir, "burn", "one"));
    let used = muster(dir, &[&equip(&lot)[..], &["--json"]].concat());
    let answer: Value = serde_json::from_str(&used.stdout).unwrap();
    assert_eq!((used.code, &answer["ready"]), (5, &false.into()));
    certify(dir, &lot, "2", "c/cluster.public.json");
}

#[test]
fn a_unit_that_was_provisioned_with_a_clock_ahead_does_not_date_later_ones() {
    let Some(library) = faketime() else {
        return testkit::skip("there is no libfaketime, so no clock was set ahead");
    };
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    factory_with_quota(dir, "9");
    assert!(with_clock(dir, &library, "+20d", &on(dir, "burn", "one")).output().unwrap().status.success());
    for (board, warns) in [("two", true), ("three", false)] {
        let before = ops_present::times::now();
        let burned = muster(dir, &[&on(dir, "burn", board)[..], &["--json"]].concat());
        let answer: Value = serde_json::from_str(&burned.stdout).unwrap();
        let at: events::time::Timestamp = serde_json::from_value(answer["at"].clone()).unwrap();
        assert!((before..=ops_present::times::now()).contains(&at), "{at}");
        assert_eq!(burned.stderr.contains("Check the clock"), warns, "{}", burned.stderr);
    }
}

#[test]
fn a_station_continues_after_its_clock_is_corrected_but_not_after_its_certificate_expires() {
    let Some(library) = faketime() else {
        return testkit::skip("there is no libfaketime, so no clock was set ahead");
    };
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    let lot = factory_with_quota(dir, "9");
    certify(dir, &lot, "9", "c/cluster.public.json");
    let after_expiry =
        |arguments: &[&str]| ran(with_clock(dir, &library, "+60d", arguments).output().unwrap()).code;

    // The first command writes the journal's first line, even if it provisions nothing.
    shell(dir, "rm -f station/journal");
    assert_eq!(after_expiry(&on(dir, "burn", "one")), 1);
    muster_json(dir, &on(dir, "burn", "one"));
    assert_eq!(after_expiry(&export("1.bin")), 0);
    assert_eq!(muster_json(dir, &export("again.bin"))["again"], true);
    muster_json(dir, &on(dir, "burn", "two"));
    let exported = muster_json(dir, &export("2.bin"));
    assert_eq!((&exported["units"], &exported["again"]), (&1.into(), &false.into()));

    assert_eq!(after_expiry(&on(dir, "burn", "three")), 1);
    assert!(!dir.join("three").exists());
}
