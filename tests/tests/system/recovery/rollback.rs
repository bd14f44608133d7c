//! A rollback lists the security changes that it undoes, and the whole cluster repeats the selected ones.

use super::site::{Shared, Site};
use nodes_api::health_issues::RESTORE_WAITS;
use serde_json::{Value, json};
use std::fs;
use tests::wait::until;

const NAME: &str = "Private-Name";

impl Site {
    fn create_token(&self, name: &str) -> String {
        let token = self.json(&token_creation(name));
        token["id"].as_str().unwrap().to_owned()
    }

    fn accepts(&self, token: &str) -> bool {
        self.run(&format!("status --json --context {token}/context.json")).stdout.contains("\"applied\"")
    }

    fn legitimacy(&self, device: &str) -> Value {
        self.json(&format!("device show {device}"))["summary"]["legitimacy"].take()
    }

    /// Cuts the power. Only this node's disk survives, under the name `aside`.
    fn keep_only_disk_of(&mut self, node: u64, aside: &str) {
        self.cut_power();
        let data = self.path(&format!("cluster/nodes/{node}/data"));
        fs::rename(&data, data.with_file_name(aside)).unwrap();
        fs::create_dir(data).unwrap();
        self.lose_data();
    }

    async fn until_all_have_applied(&mut self) {
        let statuses = self.until("it responds", |_| true).await;
        let last = statuses.iter().map(|it| it.applied).max().unwrap();
        self.until("all have the last write", |all| all.iter().all(|it| it.applied >= last)).await;
    }
}

fn token_creation(name: &str) -> String {
    format!("token create --name {name} --role admin --until 9d --reason test --out {name}")
}

/// The kinds of the listed changes of one ID, each with its entry.
fn listed<'a>(report: &'a Value, id: &str) -> Vec<(&'a str, u64)> {
    let changes = report["undone"].as_array().unwrap().iter().filter(|it| it["id"] == id);
    changes.map(|it| (it["kind"].as_str().unwrap(), it["origin"]["index"].as_u64().unwrap())).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn one_surviving_disk_keeps_revocations_and_erasures_for_all_nodes_and_through_a_second_rollback() {
    let (shared, mut site) = Shared::start(3, &tests::programs()).await;
    let devices = Vec::from_iter(shared.staged.stage.devices().map(|it| it.to_string()));
    let [stolen, erased, revoked, owned, ..] = &devices[..] else { panic!("too few devices") };
    let leaked = site.create_token("leaked");
    let point = site.json(&format!("device label {erased} {NAME}"))["index"].take();
    site.until_all_have_applied().await;
    site.json(&site.backup("backups"));
    let late = site.create_token("late");
    for line in [
        format!("device revoke {revoked} --yes --reason test"),
        format!("device reinstate {revoked} --yes --reason thief --context leaked/context.json"),
        format!("token revoke {leaked} --reason test"),
        format!("token revoke {late} --reason test"),
        format!("device mark-stolen {stolen} --reason test"),
        format!("device confirm-owner {owned} --reason receipt"),
        format!("device revoke {erased} --yes --reason {NAME}-left"),
        format!("customer erase {NAME} --yes"),
        "retention hold court --reason case".to_owned(),
    ] {
        site.json(&line);
    }
    // The last write may lack the record of its commit.
    site.until_all_have_applied().await;
    site.keep_only_disk_of(3, "data.old");

    let until_point = format!("--until {point}");
    let refused = site.run(&site.roll_back(3, &until_point));
    assert_eq!(refused.code, 2, "{}", refused.stderr);
    assert!(refused.stderr.contains(stolen) && !refused.stderr.contains(NAME), "{}", refused.stderr);
    assert!(!site.path("cluster/nodes/3/data").exists());
    let report = site.json(&site.roll_back(3, &format!("{until_point} --dry-run")));
    assert!(!report.to_string().contains(NAME), "{report}");
    let [("device_revocation", revocation), ("device_reinstatement", _)] = listed(&report, revoked)[..]
    else {
        panic!("{report}")
    };
    let [("device_revocation", _), ("erasure", _)] = listed(&report, erased)[..] else { panic!("{report}") };
    let selection = format!("{revocation},{leaked},{late},{stolen},{owned},{erased},court");
    site.json(&site.roll_back(3, &format!("{until_point} --repeat {selection}")));
    let note = fs::read_to_string(site.path("cluster/nodes/3/data/restored.json")).unwrap();
    assert!(note.contains(owned) && !note.contains("receipt"), "{note}");
    for node in [1, 2] {
        assert_eq!(site.json(&site.roll_back(node, &until_point))["undone"], json!([]));
        site.boot_node(node);
    }
    until("the wait", || site.run("status").stdout.contains(RESTORE_WAITS.code).then_some(())).await;
    assert!(!site.accepts("leaked"));
    assert!(!site.run(&format!("device show {erased}")).stdout.contains(NAME));

    for round in 1..=2 {
        site.start().await;
        site.sell(&format!("round-{round}")).await;
        site.until_all_have_applied().await;
        assert!(!site.accepts("leaked"));
        assert_eq!(
            [stolen, revoked, erased].map(|device| site.legitimacy(device)),
            [(); 3].map(|()| json!("revoked"))
        );
        assert_ne!(site.run(&format!("device reinstate {stolen} --yes --reason test")).code, 0);
        assert!(!site.json(&format!("device show {erased}")).to_string().contains(NAME));
        assert!(site.json("retention status")["holds"]["court"].is_object());
        assert_eq!(site.json("audit").to_string().matches("\"receipt\"").count(), 1);
        if round == 1 {
            site.keep_only_disk_of(1, "data.second");
            fs::remove_dir_all(site.path("cluster/nodes/3/data.old")).unwrap();
            for node in 1..=3 {
                site.json(&site.roll_back(node, &format!("{until_point} --generation 1 --repeat all")));
            }
        }
    }
    assert_ne!(site.run(&token_creation("late")).code, 0);
    assert!(!site.accepts("late"));
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes_with_contradicting_selections_wait_until_one_is_restored_again() {
    let (_shared, mut site) = Shared::start(3, &tests::programs()).await;
    let leaked = site.create_token("leaked");
    site.until_all_have_applied().await;
    let point = site.applied().await;
    site.json(&format!("token revoke {leaked} --reason test"));
    site.until_all_have_applied().await;
    site.json(&site.backup("backups"));
    site.lose_data();
    for (node, selection) in [(1, "none"), (2, "none"), (3, "all")] {
        site.json(&site.roll_back(node, &format!("--until {point} --repeat {selection}")));
    }
    site.boot();
    until("the mismatch", || site.run("status").stdout.contains("`--repeat`").then_some(())).await;

    site.nodes.kill(3).unwrap();
    fs::remove_dir_all(site.path("cluster/nodes/3/data")).unwrap();
    site.json(&site.roll_back(3, &format!("--until {point} --repeat none")));
    site.start().await;
    assert!(site.accepts("leaked"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_surviving_disk_with_a_damaged_tail_still_yields_its_revocations() {
    let (_shared, mut site) = Shared::start(1, &tests::programs()).await;
    let leaked = site.create_token("leaked");
    site.until_all_have_applied().await;
    let point = site.applied().await;
    site.json(&site.backup("backups"));
    site.json(&format!("token revoke {leaked} --reason test"));
    let last = site.applied().await;
    site.until("the commit is recorded", |all| all[0].applied > last + 1).await;
    site.keep_only_disk_of(1, "data.old");
    let report = site.json(&site.roll_back(1, &format!("--until {point} --dry-run")));
    site.damage_record_of_commit("cluster/nodes/1/data.old", listed(&report, &leaked)[0].1);

    assert_eq!(site.run(&site.roll_back(1, &format!("--until {point}"))).code, 2);
    site.json(&site.roll_back(1, &format!("--until {point} --repeat all")));
    site.start().await;
    assert!(!site.accepts("leaked"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_named_backup_repeats_the_revocations_of_a_later_one_beside_it_and_nothing_else() {
    let (_shared, mut site) = Shared::start(1, &tests::programs()).await;
    let leaked = site.create_token("leaked");
    site.until_all_have_applied().await;
    site.json(&site.backup("backups"));
    let first = fs::read_dir(site.path("backups/node-1")).unwrap().map(|it| it.unwrap().path());
    let first = first.into_iter().find(|it| it.join("backup.json").exists()).unwrap();
    fs::rename(first, site.path("backups/node-1/chosen")).unwrap();
    site.create_token("later");
    site.json(&format!("token revoke {leaked} --reason test"));
    site.json(&site.backup("backups"));
    site.lose_data();

    let restore = format!("backup restore --config {} --from backups/node-1/chosen", site.config(1));
    for until in ["", " --until latest"] {
        assert_eq!(site.run(&format!("{restore}{until}")).code, 2, "{until}");
    }
    assert_eq!(site.json(&format!("{restore} --until latest --repeat all"))["repeated"], json!([leaked]));
    site.start().await;
    assert!(!site.accepts("leaked") && !site.accepts("later"));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_owner_whose_session_is_lost_must_be_excluded() {
    let (mut shared, mut site) = Shared::start(1, &tests::programs()).await;
    let leaked = site.create_token("leaked");
    let point = site.applied().await;
    let (home, agent) = &mut shared.staged.stage.agents[0];
    agent.stop().await.unwrap();
    *agent = home.run().unwrap();
    let (device, heartbeats) = (home.device, || agent.acknowledged(home.device).unwrap().len());
    let before = heartbeats();
    until("the new session", || (heartbeats() > before + 1).then_some(())).await;
    site.json(&format!("device confirm-owner {device} --reason receipt"));
    site.json(&format!("token revoke {leaked} --reason test"));
    site.json(&site.backup("backups"));
    site.lose_data();

    for selection in ["all".to_owned(), device.to_string()] {
        let refused = site.run(&site.roll_back(1, &format!("--until {point} --repeat {selection}")));
        assert!(refused.code == 2 && refused.stderr.contains("--repeat possible"), "{}", refused.stderr);
        assert!(!site.path(&site.data()).exists());
    }
    let report = site.json(&site.roll_back(1, &format!("--until {point} --repeat possible")));
    assert_eq!(report["repeated"], json!([leaked]));
    site.start().await;
    assert!(!site.accepts("leaked"));
}
