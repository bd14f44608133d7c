//! Subscriptions and agents of release 0.2.0, with payments and holds.

use super::programs::{Cluster, released};
use super::release_named;
use super::stored::RestartedNode;
use crate::billing::Business;
use ops_replay::{open_logs, read_keyring};
use serde_json::{Value, json};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs MUSTER_RELEASED: ./ops/test released"]
async fn a_released_agent_plays_after_an_import() {
    let released = released().expect("MUSTER_RELEASED is set");
    let business = Business::start(&released.agent).await;
    assert_eq!(business.import("customer,plan,ends,device\nK-1,sports,2040-06-25,BOX-1\n", "").code, 0);
    business.terminal_says(json!({ "play": true, "ask_code": false, "plan": "sports" })).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs MUSTER_RELEASED: ./ops/test released"]
async fn an_upgrade_changes_no_end_date_or_status() {
    let released = released().expect("MUSTER_RELEASED is set");
    let mut cluster = Cluster::start(&released).await;
    let api = cluster.staged.stage.cluster.api.clone();
    let post = async |path: String, body: Value| api.post::<_, Value>(&path, &body).await.unwrap();
    let list = async || {
        let licenses = api.get::<Value>("/v1/licenses").await.unwrap()["licenses"].take();
        let fields = ["license", "expires", "undoable", "state", "plan", "paused_until", "cancellation"];
        Vec::from_iter(licenses.as_array().unwrap().iter().map(|it| fields.map(|name| it[name].clone())))
    };
    let day = |days: u64| ops_present::times::now().plus_millis(days * ops_present::times::DAY_MILLIS);
    let plan =
        json!({ "name": "card", "entitlements": [], "term_seconds": 1_209_600, "lease_seconds": 259_200 });
    let histories = [
        "pause",
        "top-up",
        "cancel",
        "suspend",
        "top-up pause",
        "pause renew",
        "pause cancel",
        "cancel top-up",
        "top-up renew cancel",
    ];
    for ([license, ..], history) in list().await.iter().zip(histories) {
        for route in history.split(' ') {
            let mut body = match route {
                "pause" => json!({ "until": day(60) }),
                "cancel" => json!({ "ends": day(20) }),
                "renew" => json!({ "expires": day(900) }),
                "top-up" => {
                    let order =
                        json!({ "count": 1, "reseller": "north", "plan": plan, "top_up": "any_plan" });
                    json!({ "code": post("/v1/codes".into(), order).await["codes"][0] })
                }
                _ => json!({}),
            };
            body["reason"] = "a call".into();
            post(format!("/v1/licenses/{}/{route}", license.as_str().unwrap()), body).await;
        }
    }
    let before = list().await;
    let pauses_in = |details: &Value| {
        details["holds"].as_array().unwrap().iter().filter(|hold| hold["name"] == "pause").count()
    };
    // Release 0.2.0 lists no holds. In 0.3.0, a cancellation ends a pause and begins a shorter one.
    let mut listed_pauses = Vec::new();
    for [license, ..] in &before[..histories.len()] {
        let details = api.get::<Value>(&format!("/v2/licenses/{}", license.as_str().unwrap())).await;
        listed_pauses.push(details.map_or(1, |details| pauses_in(&details)));
    }
    for node in 1..=3 {
        cluster.restart_as(node, &tests::programs()).await;
    }
    cluster.until("the level rises", |all| all.iter().all(|it| it.level_in_force >= 13)).await;
    assert_eq!(list().await, before);
    for ([license, expires, undoable, ..], listed) in before.iter().zip(listed_pauses) {
        let path = format!("/v2/licenses/{}", license.as_str().unwrap());
        let details = api.get::<Value>(&path).await.unwrap();
        assert_eq!(details["term"]["ends"], *expires);
        assert!(pauses_in(&details) <= listed, "{details}");
        let undone = post(format!("{path}/undo"), json!({ "change": undoable, "reason": "a mistake" })).await;
        assert_eq!(undone["duplicate"], false);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pause_that_release_0_2_0_began_is_listed_once() {
    const LICENSE: &str = "lic_gmapmwnr1yw1mej87rqwfn7d20";
    const PAUSED_AT: u64 = 316;
    let release = tempfile::tempdir().unwrap();
    ops_present::dirs::copy_dir(&release_named("4cd27186"), release.path(), |_| false).unwrap();

    // The next entry undoes the pause, so cut the log before it, and remove what was derived from later entries.
    let cluster = release.path().join("files/cluster");
    let data = cluster.join("nodes/1/data");
    let keyring = read_keyring(&cluster.join("keyring.json")).unwrap();
    let mut logs = open_logs(std::slice::from_ref(&data), &keyring).unwrap();
    let mut entries = std::iter::from_fn(|| logs.next_entry().unwrap());
    let next = entries.find(|it| it.entry.at.index > PAUSED_AT).unwrap();
    std::fs::File::options().write(true).open(&next.file).unwrap().set_len(next.offset).unwrap();
    for derived in ["snapshots", "changes", "tree"] {
        std::fs::remove_dir_all(data.join(derived)).unwrap();
    }
    for derived in ["log/newest.json", "webhooks.json"] {
        std::fs::remove_file(data.join(derived)).unwrap();
    }
    let later =
        |file: &std::path::PathBuf| file.extension().is_some_and(|it| it == "log") && **file > *next.file;
    let files = data.join("log").read_dir().unwrap().map(|entry| entry.unwrap().path());
    files.filter(later).for_each(|file| std::fs::remove_file(file).unwrap());

    let node = RestartedNode::start(release.path()).await;
    let response = node.request("GET", &format!("/v2/licenses/{LICENSE}")).send().await.unwrap();
    let details: Value = serde_json::from_str(&response.text().await.unwrap()).unwrap();
    let holds = details["holds"].as_array().unwrap().iter();
    let holds = Vec::from_iter(holds.map(|it| json!([it["name"], it["status"], it["index"]])));
    assert_eq!(holds, [json!(["pause", "active", PAUSED_AT])], "{details}");
    node.stop().await;
}
