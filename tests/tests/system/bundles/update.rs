//! `cluster install --update`, without running services.

use super::{FIRST, SECOND, Site, bundle, files_below};
use crate::support::CommandOutput;
use serde_json::{Value, json};
use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::process::Command;

const REGION: &str = "home";
const NODE: &str = "a/var/lib/muster/nodes/1/node.toml";
const KEYRING: &str = "a/var/lib/muster/keyring.json";

impl Site {
    fn installed() -> Site {
        let site = Site::new();
        site.host("a");
        assert_eq!(site.install(bundle(FIRST), "a", &[]).code, 0);
        site
    }

    fn read(&self, file: &str) -> String {
        fs::read_to_string(self.path(file)).unwrap()
    }

    fn append(&self, file: &str, text: &str) {
        fs::write(self.path(file), fs::read_to_string(self.path(file)).unwrap_or_default() + text).unwrap();
    }

    fn try_update(&self, flags: &[&str]) -> CommandOutput {
        self.json("cluster bundle --dir cluster");
        self.install(bundle(FIRST), "a", &[&["--update"], flags].concat())
    }

    #[track_caller]
    fn update(&self, flags: &[&str]) -> Value {
        let output = self.try_update(flags);
        assert_eq!(output.code, 0, "{}", output.stderr);
        serde_json::from_str::<Value>(&output.stdout).unwrap()["update"].take()
    }
}

#[test]
fn only_the_services_that_need_it_are_reloaded_or_restarted() {
    let site = Site::installed();
    assert_eq!(site.update(&[])["changes"], json!([]));
    for (command, actions) in [
        ("cluster certify --dir cluster --all", json!({"nats": "restart", "console": "restart"})),
        ("cluster certify --dir cluster --nats home --out cluster/nats/home", json!({"nats": "restart"})),
        ("token replace --dir cluster", json!({})),
        ("cluster replace-ca members trust --dir cluster", json!({})),
        ("keys stage --all --force --keyring cluster/keyring.json", json!({})),
        (
            "cluster extend --dir cluster --host localhost",
            json!({"login_rules": "reload", "authorizer": "reload", "console": "restart"}),
        ),
    ] {
        site.json(command);
        let before = files_below(&site.path("a"));
        let planned = site.update(&["--dry-run"]);
        assert!(files_below(&site.path("a")) == before && planned["changes"] != json!([]), "{command}");
        assert_eq!((&planned["actions"], &planned), (&actions, &site.update(&[])), "{command}");
    }
    assert_eq!(site.read("a/etc/muster-authorizer/ca.pem"), site.read("cluster/ca.pem"));
    site.append("cluster/authorizers/127.0.0.1/authorizer.toml", "listen = '127.0.0.1:7699'\n");
    assert_eq!(site.try_update(&[]).code, 4);
    assert_eq!(site.update(&["--allow-outage"])["actions"], json!({"authorizer": "restart"}));
}

#[test]
fn differences_show_settings_but_no_secrets() {
    let site = Site::installed();
    site.append("cluster/backup.env", "\u{feff}export BUCKET = hunter2\r\n");
    site.update(&[]);
    let variables = "a/etc/default/muster-backup";
    assert_eq!(
        (&*site.read(variables), site.path(variables).metadata().unwrap().mode() & 0o777),
        ("BUCKET=hunter2\n", 0o600)
    );
    site.append("cluster/backup.env", "OTHER=hunter2\n");
    site.append(
        "cluster/nodes/1/node.toml",
        "# hunter2\n[raft]\nkeep_entries = 4711\n[[webhooks]]\nurl = 'https://shop.example/hunter2'\n",
    );
    let old = site.read("cluster/nats.password");
    site.json("source rotate --dir cluster");
    let CommandOutput { stdout, stderr, .. } = site.try_update(&[]);
    for output in [stdout, stderr] {
        assert_eq!(
            ["4711", "hunter2", &old, &site.read("cluster/nats.password")].map(|it| output.contains(it)),
            [true, false, false, false]
        );
    }
    fs::remove_file(site.path("cluster/backup.env")).unwrap();
    site.update(&[]);
    assert!(site.path(variables).exists(), "a forgotten file must not end the uploads");
}

#[test]
fn an_edited_or_unknown_file_needs_a_choice() {
    let site = Site::installed();
    site.append(NODE, "# edited\n");
    assert_eq!(site.try_update(&[]).code, 4);
    for flags in [&["--replace", "all", "--keep", "node.toml"][..], &[]] {
        assert_eq!(site.update(flags)["kept"], json!([NODE]));
    }
    for _ in 0..2 {
        site.append("cluster/nodes/1/node.toml", "# newer\n");
        assert_eq!(site.try_update(&[]).code, 4);
        site.update(&["--replace", &NODE[1..]]);
        assert_eq!(site.read(NODE), site.read("cluster/nodes/1/node.toml"));
        // Version 0.3.0 keeps no record.
        fs::remove_file(site.path("a/var/lib/muster-host.json")).unwrap();
    }
}

#[test]
fn an_older_bundle_needs_consent_and_never_undoes_a_rotation() {
    let site = Site::installed();
    let go_back = |command: &str| {
        fs::copy(site.path(bundle(FIRST)), site.path("old")).unwrap();
        site.json(&format!("{command} --context cluster/context.json"));
        site.update(&[]);
        [&["--update"][..], &["--update", "--allow-older", "--replace", "all"]]
            .map(|flags| site.install("old", "a", flags).code)
    };
    assert_eq!(go_back("token replace --dir cluster"), [4, 0]);
    for command in [
        "keys stage --all --force",
        "keys promote --all --force",
        "source rotate --dir cluster",
        "keys retire --purpose ticket --key 1 --force",
    ] {
        assert_eq!(go_back(command), [4, 4], "{command}");
        assert_eq!(site.read(KEYRING), site.read("cluster/keyring.json"));
    }

    fs::rename(site.path("cluster/keyring.json"), site.path("cluster/sealed")).unwrap();
    let descriptor = json!({"file": "sealed", "decrypt": ["/bin/cat"], "encrypt": ["/bin/cat"]}).to_string();
    nodes_client::files::write_secret(&site.path("cluster/keyring.json"), descriptor.as_bytes()).unwrap();
    site.update(&[]);
    assert_eq!(go_back("keys stage --all --force"), [4, 4]);
}

#[test]
fn a_moved_keyring_returns_only_with_the_configuration_that_names_it() {
    let site = Site::installed();
    fs::rename(site.path(KEYRING), site.path("a/var/lib/muster/moved.json")).unwrap();
    fs::write(site.path(NODE), site.read(NODE).replace("keyring.json", "moved.json")).unwrap();
    for (choice, returns) in [("--keep", false), ("--replace", true)] {
        site.update(&[choice, "all"]);
        assert_eq!(site.path(KEYRING).exists(), returns);
    }
}

#[test]
fn an_outdated_directory_needs_consent_even_with_a_higher_serial_number() {
    let site = Site::installed();
    ops_present::dirs::copy_dir(&site.path("cluster"), &site.path("outdated"), |_| false).unwrap();
    site.json("token replace --dir cluster");
    site.update(&[]);
    for serial in 2..5 {
        site.append("outdated/nodes/1/node.toml", "# edited\n");
        let written = site.json("cluster bundle --dir outdated")["bundles"][0].take();
        assert_eq!(written["serial"], serial);
        assert_eq!(site.install(written["file"].as_str().unwrap(), "a", &["--update"]).code, 4);
    }
}

#[test]
fn after_a_kill_at_any_step_a_starting_service_finds_all_old_or_all_new_files() {
    let site = Site::installed();
    let library = site.path("kill_at.so");
    let source = tests::root().join("tests/outside/kill_at.c");
    assert!(
        Command::new("cc")
            .args(["-shared", "-fPIC", "-o"])
            .args([&library, &source])
            .status()
            .unwrap()
            .success()
    );
    let files = || ["a/etc", "a/var/lib/muster"].map(|dir| files_below(&site.path(dir)));
    for step in 1.. {
        site.json("cluster certify --dir cluster --all");
        site.json("cluster bundle --dir cluster");
        let old = files();
        let mut update = Command::new(tests::muster());
        update
            .args(["cluster", "install", "--update", "--root", "a", &bundle(FIRST)])
            .current_dir(site.path(""));
        update.env("PATH", site.path("")).env("LD_PRELOAD", &library).env("KILL_AT", step.to_string());
        if update.output().unwrap().status.success() {
            return assert!(step > 10);
        }
        if step % 3 > 0 {
            assert_eq!(site.code("cluster install --recover --root a"), 0);
        }
        let found = files();
        site.update(&[]);
        assert!(step % 3 == 0 || found == old || found == files(), "step {step}");
        assert_eq!(
            site.read("a/etc/muster-nats/tls.key"),
            site.read(&format!("cluster/nats/{REGION}/tls.key"))
        );
    }
}

#[test]
fn the_services_of_a_host_follow_its_new_name() {
    let site = Site::installed();
    site.append(
        "cluster/authorizers/127.0.0.1/authorizer.toml",
        "[relay]\nupstream = 'http://127.0.0.1:1'\n",
    );
    site.json(&format!("cluster extend --dir cluster --host {SECOND}"));
    site.json(&format!("cluster bundle --dir cluster --authorizer {SECOND}"));
    site.json("cluster extend --dir cluster --replaces 1 --host d.example");
    let bundles = site.json("cluster bundle --dir cluster")["bundles"].take();
    assert_eq!(
        json!([bundles[0]["host"], bundles[0]["services"], bundles[2]]),
        json!(["d.example", ["nats", "node", "authorizer", "console"], null])
    );
    site.host("b");
    assert_eq!(site.install(bundle(SECOND), "b", &["--update"]).code, 0);
    let config = authorizer::Config::load(&site.path("b/etc/muster-authorizer/authorizer.toml")).unwrap();
    assert_eq!(
        Vec::from_iter(config.relay.peers.iter().map(|it| it.host_and_port())),
        ["d.example:7600", "localhost:7600"]
    );
    let context = site.read("b/etc/muster-authorizer/context.json");
    assert!(config.listen.ip().is_unspecified() && context.contains("d.example") && !context.contains(FIRST));
}

#[test]
fn a_new_authorizer_keeps_the_mode_and_settings_of_the_others() {
    let site = Site::new();
    let file = |host: &str| site.path(format!("cluster/authorizers/{host}/authorizer.toml"));
    let settings = fs::read_to_string(file(FIRST)).unwrap().replace("enforce", "shadow");
    fs::write(file(FIRST), settings + "trusted_proxies = ['10.0.0.0/8']\n").unwrap();
    site.json(&format!("cluster bundle --dir cluster --authorizer {SECOND} --upstream http://127.0.0.1:1"));
    let [first, second] = [FIRST, SECOND].map(|host| authorizer::Config::load(&file(host)).unwrap());
    assert_eq!((second.mode, second.trusted_proxies), (first.mode, first.trusted_proxies));
    assert!(second.relay.upstream.is_some());
}

#[test]
fn options_that_an_existing_authorizer_would_ignore_are_refused() {
    let site = Site::new();
    let both = format!("cluster bundle --dir cluster --authorizer {SECOND} --authorizer {FIRST}");
    assert_eq!(site.code(&format!("{both} --shadow")), 2);
    assert_eq!(site.code(&format!("{both} --upstream http://127.0.0.1:1")), 2);
    assert!(!site.path(format!("cluster/authorizers/{SECOND}")).exists());

    let add =
        format!("cluster bundle --dir cluster --authorizer {SECOND} --shadow --upstream http://127.0.0.1:1");
    site.json(&add);
    site.append(format!("cluster/authorizers/{SECOND}/authorizer.toml").as_str(), "grace = '3m'\n");
    site.json(&add);
}

#[test]
fn an_authorizer_that_its_relaying_peers_could_not_reach_is_refused() {
    let site = Site::new();
    site.json(&format!("cluster bundle --dir cluster --authorizer {SECOND} --upstream http://127.0.0.1:1"));
    site.append("cluster/authorizers/127.0.0.1/authorizer.toml", "listen = '[::1]:7699'\n");
    assert_eq!(site.code("cluster bundle --dir cluster"), 2);
}

#[test]
fn the_units_get_a_credential_and_an_archive_that_they_would_not_see() {
    let site = Site::new();
    fs::write(site.path("cluster/keyring.json"), r#"{"credential": "keyring"}"#).unwrap();
    site.append("cluster/nodes/1/node.toml", "[retention]\narchive_directory = '/var/tmp/archive'\n");
    site.host("a");
    fs::create_dir(site.path("a/etc/credstore.encrypted")).unwrap();
    site.append("a/etc/credstore.encrypted/keyring", "");
    site.update(&[]);
    for unit in ["node", "backup"] {
        let text = site.read(&format!("a/etc/systemd/system/muster-{unit}.service.d/10-bundle.conf"));
        assert!(
            text.contains("\nLoadCredentialEncrypted=keyring:")
                && text.contains("\nBindPaths=-/var/tmp/archive\n")
        );
    }
}
