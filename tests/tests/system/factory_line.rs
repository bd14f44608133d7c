//! Tests the manual, offline factory workflow: keys, lot, station, provisioning, verification and export.

mod faults;

use crate::support::{muster, muster_json};
use std::path::Path;

/// A factory with one lot and one equipped station; returns the lot's folder.
fn factory(dir: &Path) -> String {
    factory_with_quota(dir, "2")
}

fn factory_with_quota(dir: &Path, quota: &str) -> String {
    muster_json(dir, &["cluster", "init", "--dir", "c", "--nats", "nats://127.0.0.1:4222"]);
    muster_json(dir, &["keys", "create", "--dir", "factory"]);
    let create = ["lot", "create", "--factory", "factory", "--sku", "STB-7"];
    let hardware = ["--require", "soc-serial", "--optional", "mac-address,emmc-cid", "--threshold", "1"];
    let lot = muster_json(dir, &[&create[..], &hardware[..]].concat());
    let firmware = lot["firmware"].as_str().unwrap().to_owned();
    let lot = Path::new(&firmware).parent().unwrap().display().to_string();
    muster_json(dir, &["station", "create", "--dir", "station"]);
    let certify =
        ["station", "certify", "--factory", "factory", "--lot", &lot, "--station", "station/station.pub"];
    muster_json(dir, &[&certify[..], &["--quota", quota, "--until", "2099-12-31"]].concat());
    let cluster = "c/cluster.public.json";
    muster_json(
        dir,
        &["station", "equip", "--dir", "station", "--firmware", &firmware, "--cluster", cluster],
    );
    lot
}

fn hardware(dir: &Path, serial: &str) {
    std::fs::write(dir.join("soc"), serial).unwrap();
    std::fs::write(dir.join("mac"), format!("mac of {serial}")).unwrap();
    std::fs::write(dir.join("emmc"), format!("emmc of {serial}")).unwrap();
}

fn terminal<'a>(verb: &'a str, otp: &'a str) -> Vec<&'a str> {
    let components =
        ["--component", "soc-serial=soc", "--component", "mac-address=mac", "--component", "emmc-cid=emmc"];
    [&["station", verb, "--dir", "station", "--otp", otp][..], &components[..]].concat()
}

#[test]
fn a_unit_is_provisioned_once_verified_and_exported_offline() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    factory(dir);
    hardware(dir, "0001");
    let burned = muster_json(dir, &terminal("burn", "otp-1"));
    assert!(burned["device"].as_str().unwrap().starts_with("dev_"), "{burned}");

    let again = muster(dir, &terminal("burn", "otp-1"));
    assert_eq!(again.code, 1, "{}", again.stdout);
    assert!(again.stderr.contains("cannot be provisioned again"), "{}", again.stderr);

    let verified = muster_json(dir, &terminal("verify", "otp-1"));
    assert_eq!((&verified["device"], &verified["passes"]), (&burned["device"], &true.into()));
    let exported = muster_json(dir, &["station", "export", "--dir", "station", "--out", "manifest"]);
    assert_eq!(exported["units"], 1);
    assert!(std::fs::read_to_string(dir.join("manifest")).unwrap().starts_with("muster manifest v1"));
}

#[test]
fn a_record_fails_on_another_board_but_passes_with_one_replaced_part() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    factory(dir);
    hardware(dir, "0001");
    muster_json(dir, &terminal("burn", "otp-1"));

    std::fs::write(dir.join("mac"), "a replaced network card").unwrap();
    let replaced = muster_json(dir, &terminal("verify", "otp-1"));
    assert_eq!((&replaced["passes"], &replaced["mismatched"][0]), (&true.into(), &"mac-address".into()));

    std::fs::write(dir.join("emmc"), "and another disk").unwrap();
    assert_eq!(muster(dir, &terminal("verify", "otp-1")).code, 5);
    hardware(dir, "0002");
    let other = muster(dir, &terminal("verify", "otp-1"));
    assert_eq!(other.code, 5, "{}", other.stdout);
}

#[test]
fn a_station_keeps_accepting_a_component_format_that_it_used_before_and_refuses_another() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    factory_with_quota(dir, "9");
    let run = |verb: &str, unit: &str, mac: &str, more: &[&str]| {
        hardware(dir, unit);
        std::fs::write(dir.join("mac"), mac).unwrap();
        muster(dir, &[&terminal(verb, unit)[..], more].concat())
    };
    let burn = |unit: &str, mac: &str| run("burn", unit, mac, &[]);
    assert_eq!(burn("1", "02:00:5E:10:00:01").code, 2, "a new station");
    assert_eq!(burn("1", "02:00:5e:10:00:01").code, 0);
    assert_eq!(burn("2", "02:00:5E:10:00:02").code, 2, "a station that burned small letters");

    // Simulate a station directory from an earlier version, which lacks this file.
    _ = std::fs::remove_file(dir.join("station/spellings"));
    assert_eq!(burn("2", "\u{feff}02:00:5E:10:00:02").code, 2);
    assert_eq!(burn("2", "02:00:50:10:00:02").code, 0, "it has no letter");
    assert_eq!(burn("3", "02:00:5E:10:00:03").code, 2, "nothing shows that the station has used capitals");
    assert_eq!(run("burn", "3", "02:00:5E:10:00:03", &["--raw-components"]).code, 0);
    let next = burn("4", "02:00:5E:10:00:04");
    assert_eq!((next.code, next.stderr.as_str()), (0, ""));
    assert_eq!(burn("5", "02-00-5E-10-00-05").code, 2);
    assert_eq!(run("burn", "5", "02-00-5E-10-00-05", &["--raw-components"]).code, 0);
    assert_eq!(burn("6", "02-00-5E-10-00-06").code, 0);

    std::fs::remove_file(dir.join("station/spellings")).unwrap();
    let verified = run("verify", "3", "02:00:5E:10:00:03", &[]);
    assert_eq!((verified.code, verified.stderr.as_str()), (0, ""));
    let differs = run("verify", "1", "02:00:5E:10:00:01", &[]);
    assert!(differs.code == 0 && differs.stderr.contains("in lowercase"), "{}", differs.stderr);
}

#[test]
fn a_station_provisions_no_more_than_its_quota() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    factory(dir);
    for (serial, otp) in [("0001", "otp-1"), ("0002", "otp-2")] {
        hardware(dir, serial);
        muster_json(dir, &terminal("burn", otp));
    }
    hardware(dir, "0003");
    let third = muster(dir, &terminal("burn", "otp-3"));
    assert_eq!(third.code, 1);
    assert!(third.stderr.contains("quota of 2 units"), "{}", third.stderr);
}

/// Creates a board's files, and returns the arguments that provision or verify it through `shell`.
fn on_board<'a>(dir: &Path, verb: &'a str, shell: &'a str) -> Vec<&'a str> {
    let board = dir.join("board");
    if !board.exists() {
        std::fs::create_dir_all(board.join("ocotp0")).unwrap();
        hardware(&board, "0001");
        std::fs::write(board.join("ocotp0/nvmem"), [0; 1024]).unwrap();
    }
    let place =
        ["station", verb, "--dir", "station", "--board", shell, "--nvmem", "ocotp*", "--offset", "512"];
    [&place[..], &terminal(verb, "")[6..]].concat()
}

#[test]
fn a_board_is_provisioned_through_its_shell_and_a_disconnect_after_the_write_loses_no_unit() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    factory(dir);
    let burn = |shell| muster(dir, &[&on_board(dir, "burn", shell)[..], &["--burn-permanently"]].concat());
    let fuses = || std::fs::read(dir.join("board/ocotp0/nvmem")).unwrap();
    assert_eq!(muster(dir, &on_board(dir, "burn", "cd board; sh")).code, 1, "without consent");
    assert_eq!(fuses(), [0; 1024]);

    let cut =
        burn(r#"cd board; while read -r line; do eval "$line"; case $line in *seek=*) exit; esac; done"#);
    assert!(cut.code == 1 && cut.stderr.contains("connection was closed"), "{}", cut.stderr);
    let burned = fuses();
    assert_eq!(muster(dir, &on_board(dir, "verify", "cd board; sh")).code, 5, "the unit is unfinished");
    assert!(burned[512] == 1 && burned[..512].iter().chain(&burned[752..]).all(|byte| *byte == 0));
    let again = burn("cd board; sh");
    assert!(again.stdout.contains("unit 1 is") && again.stdout.contains("interruption"), "{}", again.stderr);
    assert_eq!(fuses(), burned);
    assert_eq!(muster_json(dir, &on_board(dir, "verify", "cd board; sh"))["passes"], true);
    assert_eq!(muster_json(dir, &["station", "export", "--dir", "station", "--out", "manifest"])["units"], 1);
}

#[test]
fn a_board_is_sent_its_own_secret_and_record_and_no_other_bytes() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    factory(dir);
    let seed = ["--record", "record", "--burn-permanently"];
    muster_json(dir, &[&on_board(dir, "burn", "tee sent | (cd board; sh)")[..], &seed].concat());
    let sent = std::fs::read_to_string(dir.join("sent")).unwrap();
    let bytes: Vec<_> =
        sent.split('\\').filter_map(|rest| u8::from_str_radix(rest.get(..3)?, 8).ok()).collect();
    let read = |file: &str| std::fs::read(dir.join("board").join(file)).unwrap();
    // The first eight bytes only test the board's commands.
    assert_eq!(bytes[8..], [&read("record")[..], &read("ocotp0/nvmem")[512..544]].concat());
    assert!(sent.split(|letter: char| !letter.is_alphanumeric()).all(|word| word.len() < 16), "{sent}");
}

#[test]
fn sold_boards_get_one_record_each_from_a_list_and_an_invalid_list_gets_none() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    factory_with_quota(dir, "3");
    let cid = |board: u8| format!("{board:032x}");
    let row = |board: u8| format!("a00{board};02-00-5E-10-00-0{board};{}\r\n", cid(board));
    let records = |boards: &[u8], more: &str, out: &str| {
        let rows: String = boards.iter().copied().map(row).collect();
        std::fs::write(dir.join("sold.csv"), format!("\u{feff}Serial number;MAC;CID\r\n{rows}{more}"))
            .unwrap();
        muster(dir, &["station", "records", "--dir", "station", "--list", "sold.csv", "--out", out])
    };
    let rounded = records(&[1], &row(2).replace("a002", "4,2E+15"), "records");
    assert!(rounded.code == 2 && rounded.stderr.contains("line 3, soc-serial"), "{}", rounded.stderr);
    assert!(records(&[1, 2, 3, 4], "", "records").stderr.contains("only 3 remain in the station's quota"));
    assert!(!dir.join("records").exists());

    assert!(records(&[1, 2], "", "records").stdout.starts_with("2 new records"));
    assert!(records(&[1, 2, 3], "", "records").stdout.starts_with("1 new record"));
    assert!(
        records(&[1, 2], "", "other").stderr.contains("lines 2-3: this station already created the record")
    );

    for (file, value) in [("soc", "a002"), ("mac", "02:00:5e:10:00:02"), ("emmc", &cid(2))] {
        std::fs::write(dir.join(file), format!("{value}\n")).unwrap();
    }
    let own = muster_json(dir, &terminal("verify", "records/a002.record"));
    assert_eq!(own["mismatched"], serde_json::json!([]));
    let index = std::fs::read_to_string(dir.join("records/devices.csv")).unwrap();
    assert!(index.contains(&format!("{},a002,a002.record\n", own["device"].as_str().unwrap())), "{index}");
    assert_eq!(muster(dir, &terminal("verify", "records/a001.record")).code, 5, "another board's");
}

/// Creates a station for this lot and cluster, with one provisioned unit in the manifest `<station>.bin`.
fn burn_one(dir: &Path, station: &str, lot: &str, cluster: &str) {
    let (firmware, public) = (format!("{lot}/lot.firmware.json"), format!("{station}/station.pub"));
    muster_json(dir, &["station", "create", "--dir", station]);
    let certify = ["station", "certify", "--factory", "factory", "--lot", lot, "--station", &public];
    muster_json(dir, &[&certify[..], &["--quota", "2", "--until", "2099-12-31"]].concat());
    muster_json(dir, &["station", "equip", "--dir", station, "--firmware", &firmware, "--cluster", cluster]);
    hardware(dir, station);
    let burn = ["station", "burn", "--dir", station, "--otp", &format!("{station}.otp")];
    let components = terminal("burn", "");
    muster_json(dir, &[&burn[..], &components[6..]].concat());
    muster_json(dir, &["station", "export", "--dir", station, "--out", &format!("{station}.bin")]);
}

#[tokio::test(flavor = "multi_thread")]
async fn one_command_imports_two_station_manifests_and_imports_nothing_if_one_is_invalid() {
    let staged = tests::staged_on(1, &tests::programs(), 10).await;
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    let lot = factory(dir);
    let cluster = staged.stage.dir.join("cluster/cluster.public.json").display().to_string();
    burn_one(dir, "one", &lot, &cluster);
    burn_one(dir, "other", &lot, &cluster);

    let context = staged.stage.context_file.display().to_string();
    let trust = ["--factory-key", "factory/factory.pub", "--context", &context];
    let import = |files: [&str; 2]| muster(dir, &[&["manifest", "import"], &files[..], &trust].concat());
    let wrong = import(["one.bin", "soc"]);
    assert_eq!(wrong.code, 2, "{}", wrong.stderr);
    let both = import(["one.bin", "other.bin"]);
    assert_eq!(both.code, 0, "{}", both.stderr);
    assert_eq!(both.stdout.matches("1 unit of").count(), 2, "{}", both.stdout);
}

#[test]
fn a_station_cannot_be_equipped_with_firmware_of_another_lot() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    factory(dir);
    let other = ["lot", "create", "--factory", "factory", "--sku", "KIOSK-1", "--require", "soc-serial"];
    let other = muster_json(dir, &other);
    let firmware = other["firmware"].as_str().unwrap();
    let cluster = "c/cluster.public.json";
    let refused =
        muster(dir, &["station", "equip", "--dir", "station", "--firmware", firmware, "--cluster", cluster]);
    assert_eq!(refused.code, 1);
    assert!(refused.stderr.contains("certif"), "{}", refused.stderr);
}
