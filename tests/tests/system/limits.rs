//! Tests that oversized input is rejected with an error that states the limit.

use crate::support::muster;
use std::process::Command;

#[test]
fn a_disk_image_or_an_endless_device_in_place_of_a_file_is_refused_with_the_limit() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    std::fs::File::create(dir.join("image")).unwrap().set_len(2 << 30).unwrap();
    assert_eq!(muster(dir, &["cluster", "init", "--dir", "c", "--nats", "nats://127.0.0.1:1"]).code, 0);
    for file in ["image", "/dev/zero"] {
        for (command, limit) in [
            ("device revoke --reason lost --list", 64),
            ("device label --list", 64),
            ("code void --list", 64),
            ("manifest import", 64),
            ("policy check", 16),
            ("node --config", 16),
            ("replay --data c --keyring", 16),
            ("rollout create --reason new --public-key key", 16),
            ("station verify --dir c --otp otp --component=soc-serial=", 16),
        ] {
            let line = format!("--context c/context.json {command} {file}").replace("= ", "=");
            let ran = muster(dir, &line.split(' ').collect::<Vec<_>>());
            assert!(
                ran.code == 2 && ran.stderr.contains(&format!("than {limit} MiB")),
                "{line}: {}",
                ran.stderr
            );
        }
        let mut agent = Command::new(tests::muster().with_file_name("muster-agent"));
        let said = agent.args(["--config", file, "status"]).current_dir(dir).output().unwrap().stderr;
        assert!(String::from_utf8_lossy(&said).contains("than 16 MiB"), "{}", String::from_utf8_lossy(&said));
    }
}

#[test]
fn a_new_cluster_limits_the_plan_changes_of_shops() {
    let dir = tempfile::tempdir().unwrap();
    assert_eq!(
        muster(dir.path(), &["cluster", "init", "--dir", "c", "--nats", "nats://127.0.0.1:1"]).code,
        0
    );
    let config: toml::Table =
        std::fs::read_to_string(dir.path().join("c/nodes/1/node.toml")).unwrap().parse().unwrap();
    assert_eq!(config["api"]["second_person_for_plans"].as_bool(), Some(true));
}
