//! Bundles, installed into directories that stand for hosts. `tests/outside/production` covers systemd.

mod server;
mod update;

use crate::support::{CommandOutput, muster, muster_json, ports_of_a_small_cluster, ran};
use ops_demo::children::{Child, spawn};
use ops_present::dirs::copy_dir;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::{MetadataExt as _, symlink};
use std::path::{Path, PathBuf};
use std::process::Command;

/// Two names for this machine. Their nodes get different ports through `cluster extend`.
const FIRST: &str = "127.0.0.1";
const SECOND: &str = "localhost";

struct Site(tempfile::TempDir);

impl Site {
    fn new() -> Site {
        let (site, [nats, peers, api]) = (Site(tempfile::tempdir().unwrap()), ports_of_a_small_cluster());
        site.json(&format!(
            "cluster init --dir cluster --auth-callout --host {FIRST} --nats-host {FIRST}:{nats} --peers-port {peers} \
             --api-port {api} --authorizer {FIRST} --console {FIRST}"
        ));
        symlink("/bin/true", site.path("systemctl")).unwrap();
        site
    }

    fn path(&self, path: impl AsRef<Path>) -> PathBuf {
        self.0.path().join(path)
    }

    fn json(&self, line: &str) -> Value {
        muster_json(self.0.path(), &Vec::from_iter(line.split(' ')))
    }

    fn code(&self, line: &str) -> i32 {
        muster(self.0.path(), &Vec::from_iter(line.split(' '))).code
    }

    /// A host with the package's users, nftables and nats-server.
    fn host(&self, name: &str) {
        let (root, own) = (self.path(name), self.0.path().metadata().unwrap());
        ["etc", "usr/local/bin", "usr/sbin"]
            .iter()
            .for_each(|dir| fs::create_dir_all(root.join(dir)).unwrap());
        let users = ["", "-nats", "-console", "-authorizer"]
            .map(|user| format!("muster{user}:x:{}:{}:::\n", own.uid(), own.gid()));
        fs::write(root.join("etc/passwd"), users.concat()).unwrap();
        fs::write(root.join("usr/local/bin/nats-server"), "").unwrap();
        fs::write(root.join("usr/sbin/nft"), "").unwrap();
    }

    fn install(&self, bundle: impl AsRef<Path>, host: &str, flags: &[&str]) -> CommandOutput {
        let mut command = Command::new(tests::muster());
        command.args(["cluster", "install", "--json", "--root", host]).arg(bundle.as_ref()).args(flags);
        ran(command.current_dir(self.0.path()).env("PATH", self.0.path()).output().unwrap())
    }

    /// Installs a new host, and starts its node.
    fn start(&self, bundle_of: &str, host: &str, node: u64) -> Child {
        self.host(host);
        assert_eq!(self.install(bundle(bundle_of), host, &[]).code, 0);
        let mut command = Command::new(tests::muster());
        command
            .args(["node", "--await-bootstrap", "--config"])
            .arg(self.path(format!("{host}/var/lib/muster/nodes/{node}/node.toml")));
        spawn(host, command, &self.path(format!("{host}.log"))).unwrap()
    }

    fn start_nats(&self, host: &str) -> Child {
        let mut command = Command::new(tests::nats_server());
        command.args(["--config", "server.conf"]).current_dir(self.path(host).join("etc/muster-nats"));
        spawn("nats", command, &self.path("nats.log")).unwrap()
    }
}

fn bundle(host: &str) -> String {
    format!("cluster/bundles/{host}.bundle")
}

fn files_below(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let paths = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    paths
        .flat_map(|path| {
            if path.is_dir() { files_below(&path) } else { [(path.clone(), fs::read(path).unwrap())].into() }
        })
        .collect()
}

#[test]
fn an_installation_has_no_offline_secret_and_a_second_one_overwrites_nothing() {
    let site = Site::new();
    site.host("a");
    let (files, install) = (|| files_below(&site.path("a")), |flags| site.install(bundle(FIRST), "a", flags));
    let field = |output: CommandOutput, name: &str| {
        serde_json::from_str::<Value>(&output.stdout).unwrap()[name].take()
    };
    let (empty, planned) = (files(), field(install(&["--dry-run"]), "steps"));
    assert_eq!(files(), empty);
    assert_eq!(field(install(&[]), "steps"), planned);
    for secret in ["ca.key", "nats-ca.key", "operator.token", "nodes/1/data/birth.json"] {
        let secret = fs::read(site.path("cluster").join(secret)).unwrap();
        assert!(files().values().all(|contents| *contents != secret));
    }

    let changed = ["keyring.json", "nodes/1/node.key", "nodes/1/node.pem"]
        .map(|file| format!("a/var/lib/muster/{file}"));
    for file in changed.iter().map(|file| site.path(file)) {
        assert_eq!(file.metadata().unwrap().mode() & 0o777, 0o600);
        fs::write(file, "newer").unwrap();
    }
    let before = files();
    fs::remove_file(site.path("a/etc/muster-nats/nats.conf")).unwrap();
    assert_eq!(field(install(&[]), "kept"), json!(changed));
    assert_eq!(files(), before);
    assert_eq!(field(install(&[]), "steps"), json!([]));

    fs::remove_file(site.path(&changed[1])).unwrap();
    assert_eq!(install(&[]).code, 2, "the old key does not match the renewed certificate");
    fs::copy(site.path("cluster/ca.key"), site.path("cluster/nats/home").join("spare.key")).unwrap();
    assert_eq!(site.code("cluster bundle --dir cluster"), 2);
}

#[test]
fn a_foreign_truncated_or_forged_bundle_changes_nothing() {
    let (site, other) = (Site::new(), Site::new());
    site.host("a");
    assert_eq!(site.install(bundle(FIRST), "a", &[]).code, 0);
    site.json(&format!("cluster extend --dir cluster --host {SECOND}"));
    site.json("cluster bundle --dir cluster");
    let read = |site: &Site, host| fs::read_to_string(site.path(bundle(host))).unwrap();
    let (before, own) = (files_below(&site.path("a")), read(&site, FIRST));
    let forged =
        ["../../../etc/added", "nodes/1/data/birth.json"].map(|path| own.replace("nats.password", path));
    let injected = own.replace(r#""archive": null"#, r#""archive": "/a\nUser=root""#);
    for text in [read(&other, FIRST), read(&site, SECOND), own[..own.len() / 2].to_owned(), injected]
        .iter()
        .chain(&forged)
    {
        fs::write(site.path("bad"), text).unwrap();
        assert_eq!(site.install("bad", "a", &[]).code, 2);
        assert_eq!(files_below(&site.path("a")), before);
    }
}

#[test]
fn a_node_is_bootstrapped_once_and_only_by_an_admin() {
    let site = Site::new();
    let bootstrap = |dir: &str| format!("cluster bootstrap --dir {dir}");
    let copy = |to| copy_dir(&site.path("cluster"), &site.path(to), |_| false).unwrap();
    let mut first = site.start(FIRST, "a", 1);
    let _nats = site.start_nats("a");
    tests::wait::block_until("the node waits", || {
        site.code("node health --live --config cluster/nodes/1/node.toml") == 0
    });
    copy("stolen");
    fs::write(site.path("stolen/operator.token"), "guessed").unwrap();
    assert_eq!(site.code(&bootstrap("stolen --timeout 1")), 3);
    assert_eq!(site.json(&bootstrap("cluster"))["bootstrapped"], json!([1]));
    assert_eq!(site.json(&bootstrap("cluster"))["bootstrapped"], json!([]));
    site.json("authorizer --check --config a/etc/muster-authorizer/authorizer.toml");
    tokens_work_without_a_restart(&site);

    let [_, peers, api] = ports_of_a_small_cluster();
    site.json(&format!("cluster extend --dir cluster --host {SECOND} --peers-port {peers} --api-port {api}"));
    site.json("cluster bundle --dir cluster");
    copy("outdated");
    let mut second = site.start(SECOND, "b", 2);
    assert_eq!(site.json(&bootstrap("cluster"))["to_add"], json!([2]));
    site.json("member add cluster/nodes/2/node.toml --learner --reason test --context cluster/context.json");
    tests::wait::block_until("the node joins", || {
        site.code("node health --config cluster/nodes/2/node.toml") == 0
    });

    second.kill().unwrap();
    let _second = site.start(SECOND, "b-rebuilt", 2);
    assert_eq!(site.code(&bootstrap("outdated")), 4, "the cluster knows this node");
    first.kill().unwrap();
    assert_eq!(site.code(&bootstrap("outdated --timeout 1")), 3, "the silent node may have a log");
    let _first = site.start(FIRST, "a-rebuilt", 1);
    assert_eq!(site.code(&bootstrap("cluster")), 4, "its bootstrap files are gone");
    assert!(
        !site.path("a-rebuilt/var/lib/muster/nodes/1/data").exists()
            && !site.path("b-rebuilt/var/lib/muster/nodes/2/data").exists()
    );
}

fn tokens_work_without_a_restart(site: &Site) {
    let as_admin = |line: &str| format!("token {line} --reason test --context cluster/context.json");
    let create =
        |out: &str| as_admin(&format!("create --name edge --role authorizer --until 30d --out {out}"));
    let check = |dir: &str| site.code(&format!("authorizer --check --context {dir}/context.json"));
    let old = site.json(&create("old"))["id"].take();
    assert_eq!(site.json(&create("old"))["id"], old, "a second run renews the token");
    assert_eq!(site.code(&create("cluster")), 2, "the operator's context is not overwritten");
    site.json(&create("new"));
    assert_eq!(site.code(&as_admin("revoke edge")), 2, "two tokens have this name");
    site.json(&as_admin(&format!("revoke {}", old.as_str().unwrap())));
    assert_eq!([check("old"), check("new")], [4, 0]);
}

#[test]
fn login_rules_follow_the_server_unless_their_unit_is_masked() {
    let site = Site::new();
    let read = |file: &str| fs::read_to_string(site.path(file)).unwrap();
    let nats = "cluster/nats/home";
    let server = read(&format!("{nats}/server.conf"));
    let port =
        server.lines().find_map(|line| line.strip_prefix("listen: \"127.0.0.1:")?.strip_suffix('"')).unwrap();
    assert!(read(&format!("{nats}/logins.nft")).contains(&format!("dport {{ {port} }}")));
    site.json("source set --dir cluster/nats/home --logins-per-second 1000");
    site.json("source set --dir cluster/nats/home --websocket 0.0.0.0:443");
    site.json(&format!("cluster extend --dir cluster --host {SECOND}"));
    // An earlier release did not write this file.
    fs::remove_file(site.path(format!("{nats}/logins.nft"))).unwrap();
    site.json("cluster bundle --dir cluster");
    site.host("a");
    let install = |flags| {
        let output = site.install(bundle(FIRST), "a", flags);
        assert_eq!(output.code, 0);
        let result: Value = serde_json::from_str(&output.stdout).unwrap();
        (result["warnings"].as_array().unwrap().len(), result["steps"].to_string().contains("logins.service"))
    };
    assert_eq!(install(&[]), (0, false));
    let rules = read("a/etc/muster-nats-logins.nft");
    for part in [&format!("dport {{ 443, {port} }}"), "850/second", "# exempt localhost\n"] {
        assert!(rules.contains(part), "{part}");
    }

    // From here on, no unit counts as enabled.
    fs::remove_file(site.path("systemctl")).unwrap();
    fs::create_dir_all(site.path("a/etc/systemd/system")).unwrap();
    assert_eq!(install(&["--dry-run"]), (0, true));
    symlink("/dev/null", site.path("a/etc/systemd/system/muster-nats-logins.service")).unwrap();
    fs::remove_file(site.path("a/usr/sbin/nft")).unwrap();
    assert_eq!(install(&["--dry-run"]), (0, false));
}

#[test]
fn a_host_without_nftables_is_refused_and_stays_unchanged() {
    let site = Site::new();
    site.host("a");
    fs::remove_file(site.path("a/usr/sbin/nft")).unwrap();
    let before = files_below(&site.path("a"));
    for flags in [&[][..], &["--update"], &["--dry-run"]] {
        assert_eq!(site.install(bundle(FIRST), "a", flags).code, 2, "{flags:?}");
        assert_eq!(files_below(&site.path("a")), before);
    }
    let package = include_str!("../../../../ops/deploy/debian/muster.control");
    assert!(package.lines().any(|line| line.starts_with("Depends:") && line.contains("nftables")));
}
