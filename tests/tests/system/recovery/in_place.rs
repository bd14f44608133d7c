//! What a restore in place keeps: the members, and the security changes that the operator selects.

use super::site::{Shared, Site, sell};
use events::log::frame::Frame;
use events::log::segment::{HEADER_BYTES, SealedHeader};
use nodes_api::MembershipStatus;
use serde_json::{Value, json};
use std::fs;
use tests::wait::until;

impl Site {
    pub(super) fn lose_data(&mut self) {
        self.cut_power();
        self.data().split(' ').for_each(|data| fs::remove_dir_all(self.path(data)).unwrap());
    }

    pub(super) fn roll_back(&self, node: u64, options: &str) -> String {
        format!("backup restore --config {} --from backups {options}", self.config(node))
    }

    /// Damages the end of a data directory's log, until nothing records the commit of this entry.
    pub(super) fn damage_record_of_commit(&self, data: &str, index: u64) {
        let files = fs::read_dir(self.path(data).join(nodes_storage::LOG_FOLDER)).unwrap();
        let segment =
            files.map(|file| file.unwrap().path()).max_by_key(|it| nodes_storage::segment_number_of(it));
        let stat = format!("log stat --data {data} --keyring cluster/keyring.json");
        while self.json(&stat)["last"].as_u64() >= Some(index) {
            damage_last_frame(segment.as_ref().unwrap());
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_grown_cluster_keeps_its_members_and_status_ignores_a_removed_one() {
    let (_shared, mut site) = Shared::start(1, &tests::programs()).await;
    site.json(&site.backup("backups"));
    for _ in 0..2 {
        site.add_member().await;
    }
    // First from a backup that predates the growth, and then from one of the restored cluster.
    for aside in ["data.old", "../lost"] {
        let last = site.applied().await;
        site.until("the commit is recorded", |all| all.iter().all(|it| it.applied > last + 1)).await;
        site.cut_power();
        for node in 1..=3 {
            let data = site.path(&format!("cluster/nodes/{node}/data"));
            let old = data.with_file_name(format!("{aside}-{node}"));
            fs::rename(&data, &old).unwrap();
            let also = if aside == "data.old" { format!("--also {}", old.display()) } else { String::new() };
            let report = site.json(&site.roll_back(node, &format!("--until latest {also}")));
            assert_eq!(report["voters"], json!([1, 2, 3]));
        }
        site.start().await;
        site.sell("restored").await;
        site.json(&site.backup("backups"));
    }
    for status in site.until("it responds", |_| true).await {
        assert_eq!(
            Vec::from_iter(status.members.iter().map(|it| it.standing)),
            [Some(MembershipStatus::Voter); 3]
        );
    }

    site.json("member remove 1 --reason test");
    let shown = || {
        let status: Value = serde_json::from_str(&site.run("status --json").stdout).unwrap();
        Vec::from_iter(status["nodes"].as_array().unwrap().iter().map(|it| it["status"]["node"].as_u64()))
    };
    until("status leaves it out", || (shown() == [Some(2), Some(3)]).then_some(())).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rollback_exports_net_effects_and_repeats_only_the_selected_changes() {
    let (shared, mut site) = Shared::start(3, &tests::programs()).await;
    let devices = Vec::from_iter(shared.staged.stage.devices().map(|it| it.to_string()));
    let [leaked, innocent] = ["leaked", "innocent"].map(|name| {
        let token = site
            .json(&format!("token create --name {name} --role admin --until 9d --reason test --out {name}"));
        token["id"].as_str().unwrap().to_owned()
    });
    site.json(&format!("device mark-stolen {} --reason test", devices[4]));
    let point = site.json(&format!("device revoke {} --yes --reason test", devices[2]))["index"].take();
    site.json(&format!("device label {} K-1", devices[3]));
    site.json("customer erase K-1 --yes");
    for line in [
        format!("token revoke {innocent} --context leaked/context.json"),
        format!("token revoke {leaked}"),
        format!("device revoke {} --yes", devices[0]),
        format!("device revoke {} --yes", devices[1]),
        format!("device reinstate {} --yes", devices[1]),
        format!("device reinstate {} --yes", devices[2]),
        format!("device mark-found {}", devices[4]),
        "retention hold court".to_owned(),
        "retention hold brief".to_owned(),
        "retention hold --release brief --yes".to_owned(),
    ] {
        site.json(&format!("{line} --reason test"));
    }
    let last = site.applied().await;
    site.until("the log has recorded their commit", |all| all[0].applied > last + 1).await;
    site.json(&site.backup("backups"));
    site.lose_data();

    let report = site.json(&site.roll_back(1, &format!("--until {point} --dry-run --export undone")));
    let author = |id: &str| {
        report["undone"].as_array().unwrap().iter().find(|it| it["id"] == id)?["author"]
            .as_str()?
            .split(',')
            .next()
    };
    assert_eq!(
        [&innocent, &leaked, "court", "brief"].map(author),
        [Some("leaked"), Some("operator"), Some("operator"), Some("operator")]
    );
    let [found, revoke, reinstate, erase] = ["mark-found", "revoke", "reinstate", "erase"]
        .map(|name| fs::read_to_string(site.path(&format!("undone/{name}.txt"))).unwrap());
    assert_eq!([found.trim(), revoke.trim(), reinstate.trim()], [&devices[4], &devices[0], &devices[2]]);
    assert_eq!(site.run(&site.roll_back(1, &format!("--until {point} --repeat unknown"))).code, 2);
    for node in 1..=3 {
        site.json(&site.roll_back(node, &format!("--until {point} --repeat {leaked},court")));
    }

    let is_accepted = |site: &Site, name| {
        site.run(&format!("status --json --context {name}/context.json")).stdout.contains("\"applied\"")
    };
    site.boot_node(1);
    until("a waiting node serves reads", || is_accepted(&site, "innocent").then_some(())).await;
    assert!(!is_accepted(&site, "leaked"));
    site.start().await;
    assert_eq!(["leaked", "innocent"].map(|name| is_accepted(&site, name)), [false, true]);
    assert!(site.json("retention status")["holds"]["court"].is_object());
    assert!(site.json("audit").to_string().contains("court"));
    site.json("device revoke --list undone/revoke.txt --yes --reason again");
    site.json(&format!("customer erase {} --yes", erase.lines().next().unwrap()));
    site.json("retention hold --release court --yes --reason closed");
    site.cut_power();
    site.start().await;
    assert_eq!(site.json("retention status")["holds"], json!({}), "it is logged only once");
}

/// Zeroes the last intact frame of a segment.
fn damage_last_frame(segment: &std::path::Path) {
    let mut bytes = fs::read(segment).unwrap();
    let identity = SealedHeader::parse(&bytes).unwrap().claims().identity;
    let end_of = |start: &u32| Some(Frame::read(&identity, *start, &bytes[*start as usize..]).ok()?.end());
    let boundaries = Vec::from_iter(std::iter::successors(Some(HEADER_BYTES as u32), end_of));
    bytes[boundaries[boundaries.len() - 2] as usize..].fill(0);
    fs::write(segment, bytes).unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_single_node_keeps_an_acknowledged_write_whose_record_of_the_commit_is_damaged() {
    let (_shared, mut site) = Shared::start(1, &tests::programs()).await;
    site.json(&site.backup("backups"));
    let sold = sell(&site.api(), "late").await.unwrap();
    site.until("the commit is recorded", |all| all[0].applied > sold + 1).await;
    site.cut_power();
    let old = site.path("damaged");
    fs::rename(site.path(&site.data()), &old).unwrap();
    site.damage_record_of_commit("damaged", sold);

    site.restore("--from backups --also damaged");
    site.start().await;
    assert!(site.has_sale("late"));
}
