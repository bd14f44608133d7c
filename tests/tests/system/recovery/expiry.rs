//! docs/operate/retention.md with real processes.

use super::flip_bit;
use super::site::{Shared, Site};
use events::ids::{LogIndex, NodeId};
use nodes_api::health_issues::{EXPIRY_BLOCKED, EXPIRY_SCHEDULED};
use nodes_storage::disk::OsDisk;
use nodes_storage::log_reader::History;
use nodes_storage::replay_snapshots::ReplaySnapshots;
use nodes_storage::retention::ARCHIVE_ID_FILE;
use ops_replay::{open_log, read_keyring};
use ops_simulation::Chance;
use platform::entropy::OsEntropy;
use serde_json::Value;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tests::wait::until;

/// Lets a node's history expire within seconds.
pub fn allow_quick_expiry(config: &str) -> String {
    config.replace("[limits]\n", "[limits]\nhistory_age_min_ms = 1000\nexpiry_delay_ms = 5000\n")
}

/// A cluster that archives its segments soon after a snapshot.
pub async fn with_archive(nodes: u64) -> (Shared, Site) {
    let (shared, mut site) = Shared::start(nodes, &tests::programs()).await;
    site.cut_power();
    let archive =
        "\n[raft]\nkeep_entries = 5\n\n[retention]\narchive_directory = \"archive\"\ncheck_seconds = 1\n";
    site.edit_configs(|text| allow_quick_expiry(text) + archive);
    site.start().await;
    // A node creates its archive in the background, when it first stores hashes there.
    for node in site.ids() {
        let archive = site.path(&format!("cluster/nodes/{node}/archive/node-{node}"));
        until("an archive", || archive.join(ARCHIVE_ID_FILE).exists().then_some(())).await;
    }
    (shared, site)
}

impl Site {
    /// The options that read one node's history.
    pub fn history(&self, node: NodeId) -> String {
        format!("--data {0}/nodes/{node}/data {0}/nodes/{node}/archive/node-{node}", self.name)
    }

    pub fn digest(&self, history: &str, index: LogIndex) -> Option<Value> {
        let ran = self.run(&format!("replay --json --until {index} {history}"));
        serde_json::from_str::<Value>(&ran.stdout).ok()?.get("digest").cloned()
    }

    pub async fn applied(&mut self) -> LogIndex {
        self.until("it responds", |_| true).await.iter().map(|it| it.applied).max().unwrap()
    }

    fn horizon(&self) -> Option<LogIndex> {
        self.json("retention status")["horizon"]["index"].as_u64()
    }

    pub async fn expire_through(&mut self, index: LogIndex) {
        self.json("retention set 3s --yes --reason test");
        until("the horizon to advance", || self.horizon().filter(|horizon| *horizon >= index)).await;
    }

    /// Returns the last horizon, once every node has deleted up to it.
    pub async fn stop_expiry(&mut self) -> LogIndex {
        self.json("retention set 1d --reason test");
        let horizon = self.horizon();
        self.until("all have deleted", |all| all.iter().all(|it| it.deleted_through == horizon)).await;
        horizon.unwrap()
    }

    #[track_caller]
    fn assert_expired(&self, line: &str) {
        let ran = self.run(line);
        let output = ran.stdout + &ran.stderr;
        assert!(
            ran.code != 0 && output.contains("expired") && !output.contains("DAMAGED"),
            "{line}: {output}"
        );
    }

    /// The files and directories below `dir` that have this text, as they are or decrypted.
    pub fn places_with(&self, dir: &Path, text: &str) -> Vec<PathBuf> {
        let keyring = read_keyring(&self.path("cluster/keyring.json")).unwrap();
        let (cluster, keys) = (keyring.cluster, keyring.segment_keys().unwrap());
        let has = |bytes: &[u8]| bytes.windows(text.len()).any(|it| it == text.as_bytes());
        let points = ReplaySnapshots::new(
            (Arc::new(OsDisk), Arc::new(OsEntropy)),
            (dir, &[]),
            (cluster, keys.clone()),
            0,
        );
        let entries =
            open_log(dir, &keyring).into_iter().flatten().filter_map(|history| match history.unwrap() {
                History::Entry(it) => has(it.entry.body.bytes()).then(|| it.file.to_path_buf()),
                History::Gap { .. } => None,
            });
        let mut found = Vec::from_iter(entries);
        let snapshots = nodes_storage::snapshot_file::examine(Arc::new(OsDisk), dir, cluster, keys).unwrap();
        found.extend(snapshots.into_iter().filter_map(|(path, it)| has(&it.unwrap().state).then_some(path)));
        for path in files(dir) {
            if path.is_dir() {
                found.extend(self.places_with(&path, text));
            } else if has(&fs::read(&path).unwrap_or_default()) {
                found.push(path);
            }
        }
        let horizons =
            files(&dir.join("horizon")).into_iter().filter_map(|it| it.file_stem()?.to_str()?.parse().ok());
        let states = horizons.map(|index| points.horizons().open(dir, index).unwrap());
        let states =
            states.chain(points.list(LogIndex::MAX).into_iter().map(|it| points.open(&it).unwrap().file));
        found.extend(
            states.filter(|it| has(&it.piece(0, it.total() as usize).unwrap())).map(|_| dir.to_owned()),
        );
        found
    }
}

pub fn files(dir: &Path) -> Vec<PathBuf> {
    let mut paths = Vec::from_iter(fs::read_dir(dir).into_iter().flatten().map(|it| it.unwrap().path()));
    paths.sort();
    paths
}

pub fn segments(dir: &Path) -> Vec<PathBuf> {
    files(dir).into_iter().filter(|it| it.extension() == Some("log".as_ref())).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn after_an_expiry_every_job_works_from_the_horizon() {
    let (_shared, mut site) = with_archive(3).await;
    site.sell("early").await;
    site.json("log checkpoint --out old.checkpoint");
    site.json("log prove 5 --out old.proof");
    assert_eq!(site.run("retention set 3s --reason test").code, 2);
    site.json("retention hold court --reason test");
    site.json("retention set 3s --yes --reason test");
    site.until("it is announced", |all| all.iter().any(|it| super::site::reports(it, &EXPIRY_SCHEDULED)))
        .await;
    tokio::time::sleep(Duration::from_secs(8)).await;
    assert_eq!(site.horizon(), None);

    // Hard links keep every segment of node 1, so that they form a complete log.
    let link_segments = |site: &Site| {
        fs::create_dir_all(site.path("full")).unwrap();
        for file in segments(&site.path("cluster/nodes/1/data/log")) {
            let _unless_linked = fs::hard_link(&file, site.path("full").join(file.file_name().unwrap()));
        }
    };
    link_segments(&site);
    site.json("retention hold --release court --yes --reason test");
    until("an expiry", || {
        link_segments(&site);
        site.horizon()
    })
    .await;
    let horizon = site.stop_expiry().await;
    site.sell("kept").await;
    let point = site.applied().await;
    site.sell("late").await;
    site.until_heartbeats().await;
    link_segments(&site);
    let digest = site.digest("--data full", point);
    assert!(digest.is_some() && !site.path("cluster/nodes/1/data/log/segment-0000000000000001.log").exists());

    site.nodes.kill(2).unwrap();
    flip_bit(&segments(&site.path("cluster/nodes/2/data/log"))[0], 8 * 700);
    site.nodes.kill(3).unwrap();
    fs::remove_dir_all(site.path("cluster/nodes/3/data/snapshots")).unwrap();
    for dir in ["data", "archive/node-3"] {
        flip_bit(&site.path(&format!("cluster/nodes/3/{dir}/horizon/{horizon:020}.snap")), 8 * 900);
    }
    for node in [2, 3] {
        assert_eq!(site.run(&format!("log verify {}", site.history(node))).code, 5);
    }
    site.start().await;
    site.add_member().await;
    site.json("log checkpoint --out new.checkpoint");
    for history in site.ids().into_iter().map(|node| site.history(node)) {
        let verify = format!("log verify --checkpoint new.checkpoint {history}");
        until(&verify, || (site.run(&verify).code == 0).then_some(())).await;
        assert_eq!(site.json(&verify)["expired_through"], horizon);
        assert_eq!(site.digest(&format!("--from-first-entry {history}"), point), digest);
        site.json(&format!("log prove {} --out kept.proof {history}", horizon + 1));
        site.json("log check kept.proof --key cluster/cluster.public.json");
    }

    let history = site.history(1);
    site.json("log check old.proof --key cluster/cluster.public.json");
    site.json(&format!("log prove {} --out kept.proof", horizon + 1));
    assert!(
        site.json(&format!("replay what-if --rules shipped {history}"))["through"].as_u64() > Some(point)
    );
    site.json("rule adopt --shipped --dry-run --reason test");
    site.assert_expired("log prove 5");
    for line in
        ["replay at 5", "replay export --since 5", "log prove 5", "log verify --checkpoint old.checkpoint"]
    {
        site.assert_expired(&format!("{line} {history}"));
    }

    site.json(&site.backup("backups"));
    site.cut_power();
    let mut restored = site.replacement("restored", 1).await;
    let restore = format!("backup restore --config {} --from backups --until", restored.config(5));
    restored.assert_expired(&format!("{restore} 5"));
    restored.json(&format!("{restore} {point}"));
    restored.start().await;
    restored.until_all_report(&EXPIRY_BLOCKED).await;
    assert_eq!(["early", "kept", "late"].map(|sale| restored.has_sale(sale)), [true, true, false]);
    assert_eq!(restored.digest("--data restored/nodes/5/data", point), digest);
    restored.json("log verify --data restored/nodes/5/data");

    fs::remove_file(&segments(&site.path("cluster/nodes/1/data/log"))[0]).unwrap();
    assert_eq!(site.run("log verify --data cluster/nodes/1/data").code, 5);
    fs::remove_dir_all(site.path("cluster/nodes/3/data/horizon")).unwrap();
    assert_eq!(site.run("log verify --data cluster/nodes/3/data").code, 5);
}

#[tokio::test(flavor = "multi_thread")]
async fn erased_text_leaves_every_file_although_nodes_are_killed_or_away() {
    const NAME: &str = "Private-Name";
    let (shared, mut site) = with_archive(3).await;
    let device = shared.staged.stage.devices().last().unwrap();
    site.json(&format!("device label {device} {NAME}"));
    site.json(&format!("device notify {device} --reason {NAME}-called"));
    site.until_heartbeats().await;
    let labeled = site.applied().await;
    let points = site.json(&format!("log index --before {} {}", labeled - 1, site.history(1)));
    let pinned = site.path(points["starting_points"][0]["file"].as_str().unwrap());
    site.json(&site.backup("old-backups"));
    site.json("keys stage --purpose segment");
    site.json("keys promote --purpose segment");
    let retire = "keys retire --purpose segment --key 1 --backups";
    assert_eq!(site.run(&format!("{retire} cluster/nodes/1/archive")).code, 5);
    site.until_heartbeats().await;

    site.nodes.kill(3).unwrap();
    let erased = site.json(&format!("customer erase {NAME} --yes"))["index"].as_u64().unwrap();
    assert_eq!(site.run(&format!("find {NAME}")).code, 5);
    assert!(!site.places_with(&site.path("cluster/nodes/3"), NAME).is_empty());
    site.expire_through(erased).await;
    let mut chance = Chance::new(1);
    for round in 0..6 {
        site.boot();
        site.sell(&format!("sale-{round}")).await;
        tokio::time::sleep(Duration::from_millis(chance.index(3_000) as u64)).await;
        site.nodes.kill(1 + chance.index(3) as NodeId).unwrap();
    }
    site.start().await;
    site.stop_expiry().await;
    assert!((0..6).all(|round| site.has_sale(&format!("sale-{round}"))));
    site.json("log checkpoint");
    for verify in site.ids().into_iter().map(|node| format!("log verify --cluster {}", site.history(node))) {
        until(&verify, || (site.run(&verify).code == 0).then_some(())).await;
    }
    site.json(&site.backup("backups"));
    for dir in ["cluster/nodes", "backups"] {
        assert_eq!(site.places_with(&site.path(dir), NAME), [] as [PathBuf; 0]);
    }
    assert!(!pinned.exists());

    assert_eq!(site.run(&format!("{retire} backups old-backups")).code, 5);
    let unnamed = site.run(&format!("{retire} backups"));
    assert!(unnamed.code == 5 && unnamed.stderr.contains("old-backups"), "{}", unnamed.stderr);
    std::fs::rename(site.path("old-backups"), site.path("moved")).unwrap();
    assert_eq!(site.run(&format!("{retire} backups moved")).code, 5);
    std::fs::create_dir(site.path("unmounted")).unwrap();
    assert_eq!(site.run(&format!("{retire} backups unmounted")).code, 5);
    site.json(&format!("{retire} backups"));
    site.cut_power();
    site.start().await;
    site.json(&format!("log verify {}", site.history(3)));
    assert_eq!(site.json("flag list"), serde_json::json!([]));
}
