//! A keyring from an encrypted file, a command, a systemd credential or a pipe.

use super::keyring_reload::{assert_refused, key_status, until_refused};
use super::site::{Shared, reports};
use nodes_api::health_issues::KEYRING_REFUSED;
use serde_json::{Value, json};
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::Command;
use tests::wait::until;

#[track_caller]
fn shell(dir: &Path, script: &str) {
    let ran = Command::new("sh")
        .args(["-ec", script])
        .env("MUSTER", tests::muster())
        .current_dir(dir)
        .output()
        .unwrap();
    assert!(ran.status.success(), "{script}: {}", String::from_utf8_lossy(&ran.stderr));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_rotates_and_recovers_with_a_keyring_under_age() {
    if Command::new("age").arg("--version").output().is_err() {
        return testkit::skip("age is not installed");
    }
    let (shared, mut site) = Shared::start(1, &tests::programs()).await;
    let root = shared.staged.dir.path();
    let dir = &root.join("cluster");
    let plain: Value = serde_json::from_slice(&fs::read(dir.join("keyring.json")).unwrap()).unwrap();
    shell(dir, "age-keygen -o ../id; age-keygen -o ../other; age -e -i ../id -o keyring.age keyring.json");
    let describe = |recipient: &str| {
        let (decrypt, encrypt) = (["age", "-d", "-i", "../id"], ["age", "-e", "-i", recipient]);
        let descriptor = json!({"file": "keyring.age", "decrypt": decrypt, "encrypt": encrypt});
        fs::write(dir.join("keyring.json"), format!("\u{feff}{descriptor}\r\n")).unwrap();
    };
    describe("../other");
    let before = fs::read(dir.join("keyring.age")).unwrap();
    assert_refused(&site, "keys stage --all", 1, "cannot read the output of `encrypt`");
    assert!(fs::read(dir.join("keyring.age")).unwrap() == before);
    describe("../id");
    site.json("keys stage --all");
    site.json("keys promote --all");
    until("the node follows", || (key_status(&site, "segment", 2)["active_on"] == json!([1])).then_some(()))
        .await;

    shell(root, "mv id away");
    site.nodes.process(1).unwrap().signal(libc::SIGHUP);
    until_refused(&mut site, "`age` failed").await;
    site.until_heartbeats().await;
    shell(root, "mv away id");
    site.nodes.process(1).unwrap().signal(libc::SIGHUP);
    site.until("the issue ends", |all| !reports(&all[0], &KEYRING_REFUSED)).await;

    site.json(&site.backup("backups"));
    site.cut_power();
    site.json(&format!("replay --data {}", site.data()));
    let mut new = site.replacement("new", 1).await;
    new.restore("--from backups");
    new.start().await;
    shell(root, &format!("! grep -rl {} . >&2", plain["code_key"]));
}

#[tokio::test(flavor = "multi_thread")]
async fn pipes_credentials_and_commands_are_read_and_bad_descriptors_are_refused() {
    let (shared, mut site) = Shared::start(1, &tests::programs()).await;
    let dir = &shared.staged.dir.path().join("cluster");
    let keyring = dir.join("keyring.json");
    site.cut_power();
    shell(dir, "cp keyring.json plain");
    let check = format!("node --check --config {}", site.config(1));
    for (descriptor, cause) in [
        (json!({"command": ["sleep", "60"], "timeout_seconds": 1}), "within 1 s"),
        (json!({"command": ["sh", "-c", "cat plain; exit 3"]}), "exit status: 3"),
        (json!({"command": ["true"]}), "wrote nothing"),
        (json!({"command": ["yes"]}), "larger than"),
        (json!({"command": ["./unlock"]}), "absolute path"),
        (json!({"command": [], "file": "plain"}), "expected either"),
        (json!({"file": "absent", "decrypt": ["cat"]}), "absent"),
        (json!({"credential": "plain"}), "CREDENTIALS_DIRECTORY"),
    ] {
        fs::write(&keyring, descriptor.to_string()).unwrap();
        assert_refused(&site, &check, 2, cause);
    }
    shell(
        dir,
        r#"CREDENTIALS_DIRECTORY=$PWD "$MUSTER" backup create --config nodes/1/node.toml --to ../backups"#,
    );

    fs::write(&keyring, json!({"command": ["sh", "-c", "touch ran; cat plain"]}).to_string()).unwrap();
    fs::set_permissions(&keyring, fs::Permissions::from_mode(0o664)).unwrap();
    assert_refused(&site, &check, 2, "chmod");
    fs::set_permissions(&keyring, fs::Permissions::from_mode(0o644)).unwrap();
    assert!(!dir.join("ran").exists());
    site.json(&check);
    assert_refused(&site, "keys stage --purpose device", 2, "read-only");

    shell(dir, "rm -r keyring.json nodes/1/data; mkfifo keyring.json");
    let write_once = || {
        let (pipe, text) = (keyring.clone(), fs::read(dir.join("plain")).unwrap());
        std::thread::spawn(move || fs::write(pipe, text).unwrap());
    };
    write_once();
    site.restore("--from backups");
    write_once();
    site.start().await;
}

#[test]
fn root_reads_the_descriptor_of_another_user_with_only_that_users_rights() {
    if !rustix::process::geteuid().is_root() {
        return testkit::skip("changing the user needs root");
    }
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    let descriptor = json!({"file": "plain", "decrypt": ["sh", "-c", "id -u >ran; cat"], "encrypt": ["cat"]});
    fs::write(dir.join("keyring.json"), descriptor.to_string()).unwrap();
    shell(
        dir,
        r#""$MUSTER" cluster init --dir c --nats-host localhost; cp c/keyring.json plain; chmod 600 plain keyring.json; chown 1 . keyring.json"#,
    );
    let code = |line: &str| {
        crate::support::muster(dir, &Vec::from_iter(line.split(' ').chain(["--keyring", "keyring.json"])))
            .code
    };
    assert_eq!((code("keys public --out public"), dir.join("ran").exists()), (2, false));
    shell(dir, "chown 1 plain");
    assert_eq!([code("keys public --out public"), code("keys stage --purpose device")], [0, 2]);
    assert_eq!(fs::read_to_string(dir.join("ran")).unwrap(), "1\n");
}
