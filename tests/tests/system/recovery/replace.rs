//! `muster backup replace`, from the files that docs/operate/backup.md lists.

use crate::support::{muster, muster_json};
use nodes::node::check_before_restore;
use nodes_client::context::Context;
use ops_install::config::read_node_config;
use ops_present::dirs::copy_dir;
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use serde_json::{Value, json};
use std::fs;
use std::path::Path;
use tempfile::TempDir;

const HOSTS: &str = "--host a.example --host b.example --host b.example";

/// Deletes everything in a cluster directory except the files in the guide's table of essential files.
pub(super) fn keep_essential_files(dir: &Path) {
    let guide = fs::read_to_string(tests::root().join("docs/operate/backup.md")).unwrap();
    let table = guide.split_once("essential files:\n\n").unwrap().1.lines();
    let cells = table.map_while(|row| row.split('|').nth(1));
    let (kept, lost) = (dir.with_extension("kept"), dir.with_extension("lost"));
    for name in cells.flat_map(|cell| cell.split('`').skip(1).step_by(2)) {
        let name = name.replace("<n>", "2");
        let (from, to) = (dir.join(&name), kept.join(&name));
        if from.is_dir() {
            copy_dir(&from, &to, |_| false).unwrap();
        } else if from.exists() {
            fs::create_dir_all(to.parent().unwrap()).unwrap();
            fs::copy(from, to).unwrap();
        }
    }
    fs::rename(dir, &lost).unwrap();
    fs::rename(kept, dir).unwrap();
    fs::remove_dir_all(lost).unwrap();
}

fn run(dir: &Path, command: &str) -> Value {
    muster_json(dir, &Vec::from_iter(command.split(' ')))
}

/// A directory with a cluster in `old`.
fn initialized() -> TempDir {
    let dir = tempfile::tempdir().unwrap();
    run(dir.path(), &format!("cluster init --dir old --auth-callout --nats-host n.example {HOSTS}"));
    dir
}

fn edit(file: &Path, change: impl FnOnce(String) -> String) {
    fs::write(file, change(fs::read_to_string(file).unwrap())).unwrap();
}

#[test]
fn the_essential_files_suffice_and_the_same_hosts_keep_their_ports() {
    let dir = initialized();
    let dir = dir.path();
    run(dir, "cluster extend --dir old --host c.example");
    let shared =
        Vec::from_iter(fs::read_dir(dir.join("old")).unwrap().map(|entry| entry.unwrap().file_name()));
    keep_essential_files(&dir.join("old"));
    let done =
        run(dir, &format!("backup replace --dir old --out new {HOSTS} --host c.example --host a.example"));
    assert_eq!(done["certificate_requests"], json!([]));
    for name in shared {
        assert!(dir.join("new").join(&name).exists(), "{name:?} is not listed");
    }
    let apis = Context::load(Some(&dir.join("new/context.json"))).unwrap().apis;
    for (at, (host, offset)) in [("a", 0), ("b", 0), ("b", 1), ("c", 0), ("a", 1)].into_iter().enumerate() {
        let config = read_node_config(&dir.join(format!("new/nodes/{}/node.toml", 5 + at))).unwrap();
        check_before_restore(&config).unwrap();
        assert_eq!(config.own_member().address, format!("{host}.example:{}", 7400 + offset));
        assert_eq!(apis[at], format!("https://{host}.example:{}", 7500 + offset));
    }

    fs::remove_file(dir.join("old/ca.key")).unwrap();
    let refused =
        muster(dir, &["backup", "replace", "--dir", "old", "--out", "other", "--host", "a.example"]);
    assert_eq!(refused.code, 2, "the built-in CA needs its key");
}

#[test]
fn nodes_with_an_external_ca_can_be_restored_once_their_requests_are_signed() {
    let mut params = CertificateParams::default();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.distinguished_name.push(DnType::CommonName, "Example Corp");
    let ca = CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap();
    for (peers, api) in [(true, false), (false, true), (true, true)] {
        let dir = initialized();
        let (dir, old) = (dir.path(), dir.path().join("old"));
        fs::create_dir(old.join("pki")).unwrap();
        fs::write(old.join("pki/root.pem"), ca.pem()).unwrap();
        edit(&old.join("context.json"), |text| text.replace("ca.pem", "pki/root.pem"));
        let template = old.join("nodes/1/node.toml");
        if peers {
            edit(&template, |text| text.replace("/ca.pem", "/pki/root.pem"));
            fs::remove_file(old.join("ca.key")).unwrap();
        }
        if api {
            edit(&template, |text| text.replacen("node.pem", "peers.pem", 1));
        }
        let done = run(dir, "backup replace --dir old --out new --host x.example --host y.example");
        let config = read_node_config(&dir.join("new/nodes/4/node.toml")).unwrap();
        assert!(check_before_restore(&config).is_err());
        let requests = done["certificate_requests"].as_array().unwrap();
        assert_eq!(requests.len(), 2 * (usize::from(peers) + usize::from(api)));
        for request in requests {
            let path = |field: &str| dir.join(request[field].as_str().unwrap());
            assert!(path("request").is_file());
            let key = KeyPair::from_pem(&fs::read_to_string(path("request").with_extension("key")).unwrap())
                .unwrap();
            let names: Vec<String> = serde_json::from_value(request["names"].clone()).unwrap();
            let signed = CertificateParams::new(names).unwrap().signed_by(&key, &ca).unwrap();
            fs::write(path("certificate"), signed.pem()).unwrap();
        }
        check_before_restore(&config).unwrap();
        assert!(Context::load(Some(&dir.join("new/context.json"))).unwrap().ca.is_file());
    }
}
