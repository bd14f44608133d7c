//! Two clusters with one ID: docs/reference/restore.md.

use super::fencing_keys::{install, rotate};
use super::site::{Shared, Site, reports, sell};
use crate::released::programs::released;
use events::ids::Generation;
use events::keyring::Keyring;
use events::log::takeover::{Branch, Lineage, Takeover};
use futures::StreamExt as _;
use nodes::bus::HISTORY_SUBJECT;
use nodes::config::{NatsLogin, NodeConfig};
use nodes::fence::{Announcement, Probe};
use nodes_api::health_issues::{
    AUTHORIZER_AHEAD, FENCED, FENCING_UNAVAILABLE, PREDECESSOR_RUNNING, REHEARSAL, TWO_CLUSTERS,
};
use nodes_client::context::Context;
use nodes_storage::disk::OsDisk;
use nodes_storage::history_record::HistoryRecord;
use ops_demo::service::AuthorizerProcess;
use ops_replay::read_keyring;
use platform::entropy::{EntropyRng, OsEntropy};
use std::time::Duration;
use tests::wait::until;

/// Backs up a site, sells `lost`, cuts the power, and restores it as `new`.
pub(super) async fn recover(old: &mut Site) -> Site {
    old.json(&old.backup("backups"));
    old.sell("lost").await;
    old.cut_power();
    old.nodes.program = tests::muster();
    let mut new = old.replacement("new", 1).await;
    new.restore("--from backups");
    new.start().await;
    new
}

#[tokio::test(flavor = "multi_thread")]
async fn a_fence_survives_a_restart_and_lifting_it_fences_the_other_cluster() {
    let (_shared, mut old) = Shared::start(3, &tests::programs()).await;
    let mut new = recover(&mut old).await;
    new.sell("later").await;
    assert_eq!(old.unshared_sales(""), None, "it has not seen a statement");
    assert_eq!(old.unshared_sales(&format!("--against {}", new.data())).unwrap(), ["lost"]);

    // Without NATS, the statement arrives at the old peer addresses.
    old.link.switch(false);
    old.boot();
    old.until_all_report(&FENCED).await;
    old.link.switch(true);
    assert_eq!(sell(&old.api(), "refused").await, None);
    assert_eq!([old.run("status").code, old.run(&old.backup("backups")).code], [3, 4]);
    assert_eq!(old.unshared_sales("").unwrap(), ["lost"]);
    assert_eq!(old.run("backup fence lift").code, 4, "the new cluster is serving");

    new.json(&new.backup("backups"));
    new.cut_power();
    old.cut_power();
    old.boot();
    old.until_all_report(&FENCED).await;
    assert_eq!(old.json("backup fence lift")["duplicate"], false);
    old.start().await;
    assert_eq!(old.json("backup fence lift")["duplicate"], true);
    new.boot();
    new.until_all_report(&FENCED).await;
    assert_eq!(new.unshared_sales("").unwrap(), ["later"]);
    old.until_heartbeats().await;
    assert!(old.has_sale("lost") && old.json("flag list") == serde_json::json!([]));
    let backup = old.json(&old.backup("backups"));
    assert_eq!(old.json(&old.restore_first("--from backups --check"))["backup"], backup["backup"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_beside_production_is_refused_or_waits_until_an_operator_takes_over() {
    let (shared, mut production) = Shared::start(1, &tests::programs()).await;
    production.json(&production.backup("backups"));
    let mut rehearsal = production.replacement("rehearsal", 1).await;
    assert_eq!(rehearsal.run(&rehearsal.restore_first("--from backups")).code, 4);
    rehearsal.restore("--from backups --rehearsal");
    rehearsal.start().await;
    rehearsal.until_all_report(&REHEARSAL).await;
    assert_eq!([rehearsal.run("status").code, rehearsal.run("backup take-over").code], [0, 4]);
    rehearsal.json(&rehearsal.backup("backups"));
    let mut copy = production.replacement("copy", 3).await;
    for source in ["backups/rehearsal".to_owned(), format!("backups --also {}", rehearsal.data())] {
        assert_eq!(copy.run(&copy.restore_first(&format!("--dry-run --from {source}"))).code, 2);
    }

    production.cut_power();
    production.hide_peers();
    production.start().await;
    copy.restore("--from backups");
    copy.boot();
    copy.until_all_report(&PREDECESSOR_RUNNING).await;
    // A restart of both must not end the wait.
    production.cut_power();
    copy.cut_power();
    copy.boot();
    assert_eq!(copy.run(&copy.backup("backups")).code, 4);
    copy.until_all_report(&PREDECESSOR_RUNNING).await;
    production.start().await;
    production.sell("lost").await;
    assert_eq!((sell(&copy.api(), "refused").await, shared.webhooks_of(&copy)), (None, Vec::new()));

    copy.json("backup take-over");
    copy.start().await;
    production.until_all_report(&FENCED).await;
    copy.until_heartbeats().await;
    assert_eq!(production.unshared_sales("").unwrap(), ["lost"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_that_waits_for_its_takeover_adds_no_member_of_its_predecessor() {
    let (_shared, mut production) = Shared::start(1, &tests::programs()).await;
    production.add_member().await;
    production.json(&production.backup("backups"));
    let mut copy = production.replacement("copy", 1).await;
    production.cut_power();
    copy.restore("--from backups");
    production.start().await;
    copy.boot();
    copy.until_all_report(&PREDECESSOR_RUNNING).await;
    production.cut_power();
    // The leader reconciles its membership after each round of peer reports.
    tokio::time::sleep(Duration::from_secs(3)).await;
    copy.json("backup take-over");
    copy.start().await;
    copy.until("it is the only member", |all| all[0].members.len() == 1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_recovery_during_a_nats_outage_does_not_fence_and_keeps_its_recovery_point_and_event_ids() {
    let (shared, mut old) = Shared::start(1, &tests::programs()).await;
    let device = shared.staged.stage.devices().next().unwrap();
    let ids = |site: &Site| -> Vec<_> {
        let events = shared.webhooks_of(site).into_iter().filter(|body| body.contains("revoked"));
        events.map(|body| serde_json::from_str::<serde_json::Value>(&body).unwrap()["id"].take()).collect()
    };
    // The restore takes the cursors from this backup, and the delivered revocation from the disk.
    let cursors = shared.staged.dir.path().join(old.data()).join(nodes_storage::CURSORS_FILE);
    until("the stored cursors", || cursors.exists().then_some(())).await;
    old.json(&old.backup("backups"));
    old.json(&format!("device revoke {device} --yes --reason test"));
    let first = until("the webhook", || ids(&old).into_iter().next()).await;
    old.sell("later").await;
    old.cut_power();
    let mut new = old.replacement("new", 1).await;
    let report = new.restore(&format!("--from backups --also {}", old.data()));
    tokio::time::sleep(Duration::from_secs(1)).await;
    new.link.switch(false);
    new.boot();
    new.sell("during-outage").await;
    assert_eq!(until("the repeated webhook", || ids(&new).into_iter().next()).await, first);

    old.start().await;
    new.until_all_report(&PREDECESSOR_RUNNING).await;
    old.until_heartbeats().await;
    new.link.switch(true);
    new.json("backup take-over");
    old.until_all_report(&FENCED).await;
    let restore = new.until("the restore is shown", |all| all[0].restore.is_some()).await.remove(0).restore;
    assert_eq!(serde_json::json!(restore.unwrap().recovery_point), report["recovery_point"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn forged_statements_and_replayed_replies_stop_nobody() {
    let (shared, mut site) = Shared::start(1, &tests::programs()).await;
    let (stage, dir) = (&shared.staged.stage, shared.staged.dir.path());
    let NatsLogin::Password { user, password } =
        NodeConfig::load(&dir.join(site.config(1))).unwrap().nats.login
    else {
        panic!("the nodes log in with a password")
    };
    let options = async_nats::ConnectOptions::with_user_and_password(user, password.expose().to_string());
    let nats = options.connect(stage.nats.url()).await.unwrap();
    let mut heard = nats.subscribe(HISTORY_SUBJECT).await.unwrap();
    let keyring = read_keyring(&stage.cluster.files.keyring).unwrap();
    let other = Keyring::generate(&mut EntropyRng(&OsEntropy), events::ids::ClusterId::from_bytes([7; 16]));
    let mut lineage = Lineage::default();
    lineage.push(Branch::at_unknown_index(Generation(9)));
    let sign =
        |keys: &Keyring, cluster| Takeover::new(lineage.clone(), []).sign(keys.checkpoint_key(), cluster);
    let valid = sign(&keyring, keyring.cluster);
    let mut altered = valid.clone();
    altered.takeover.replaces.insert(Generation(2));
    let probe = |asker, statements| {
        let sender = Announcement {
            instance: asker,
            generation: Generation(9),
            is_active: true,
            statements,
            ..Default::default()
        };
        Probe { asker, asked_at_millis: 0, sender }
    };
    let recorded = Probe::open(&heard.next().await.unwrap().payload, keyring.ticket_key()).unwrap();
    tokio::time::sleep(Duration::from_millis(3_100)).await;
    for message in [
        probe(1, vec![valid.clone()]).seal(other.ticket_key()),
        probe(1, vec![valid.clone()]).seal(keyring.ticket_key()).slice(1..),
        Probe { sender: probe(1, Vec::new()).sender, ..recorded }.seal(keyring.ticket_key()),
        probe(2, vec![altered, sign(&other, keyring.cluster), sign(&keyring, other.cluster)])
            .seal(keyring.ticket_key()),
    ] {
        nats.publish(HISTORY_SUBJECT, message).await.unwrap();
    }
    let is_reply = |probe: Probe| probe.asker == 2 && probe.sender.instance != 2;
    while !Probe::open(&heard.next().await.unwrap().payload, keyring.ticket_key()).is_some_and(is_reply) {}
    // It would start a generation if the node believed that another cluster is serving.
    assert_eq!(site.json("backup take-over")["duplicate"], true);
    assert!(sell(&site.api(), "served").await.is_some());

    nats.publish(HISTORY_SUBJECT, probe(3, vec![valid]).seal(keyring.ticket_key())).await.unwrap();
    site.until_all_report(&FENCED).await;

    // That statement came from a thief, so the declaration ends the fence.
    let mut keyring = keyring;
    keyring.declare_stolen();
    rotate(&mut keyring);
    install(&shared, &site, &keyring);
    site.start().await;
    site.until_heartbeats().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_authorizer_returns_to_a_replaced_history_only_after_a_reset() {
    let (shared, mut old) = Shared::start(1, &tests::programs()).await;
    let mut new = recover(&mut old).await;
    let dir = shared.staged.dir.path().join("edge");
    let (file, login) = (dir.join("context.json"), shared.staged.stage.cluster.authorizer_context());
    std::fs::create_dir(&dir).unwrap();
    let apis = [old.context().apis, new.context().apis].concat();
    Context { apis, ..Context::load(Some(&login)).unwrap() }.save(&file).unwrap();
    let mut authorizer = AuthorizerProcess::start(&tests::muster(), &file, &dir, "").await.unwrap();
    let cache = authorizer::Config::load(&authorizer.config()).unwrap().state_dir.join("devices.log");
    let cached = || std::fs::read_to_string(&cache).unwrap_or_default();
    let follows_original = || cached().contains("\"cursor\":\"1.");
    until("the cached takeover", || cached().contains("replaced_generations").then_some(())).await;

    authorizer.stop().await.unwrap();
    new.cut_power();
    old.hide_peers();
    old.link.switch(false);
    old.boot();
    old.sell("unfenced").await;
    new.start().await;
    authorizer.restart().await.unwrap();
    let device = shared.staged.stage.devices().next().unwrap();
    new.json(&format!("device revoke {device} --yes --reason test"));
    until("the revocation", || cached().contains("revoked").then_some(())).await;
    assert!(!follows_original());
    old.until_all_report(&AUTHORIZER_AHEAD).await;

    authorizer.stop().await.unwrap();
    std::fs::remove_file(&cache).unwrap();
    authorizer.restart().await.unwrap();
    until("the original history", || follows_original().then_some(())).await;

    // Undo the recovery on a cluster that does not know of it.
    let generation = new.json(&new.backup("backups"))["history"]["generation"].take();
    assert_eq!(old.run("backup fence lift").code, 4);
    for is_repeated in [false, true] {
        assert_eq!(old.json(&format!("backup fence lift --replace {generation}"))["duplicate"], is_repeated);
    }
    old.link.switch(true);
    new.until_all_report(&FENCED).await;
    old.sell("undone").await;

    for verb in ["stage", "promote"] {
        old.json(&format!("keys {verb} --purpose segment"));
    }
    old.cut_power();
    old.start().await;
    assert_eq!(new.unshared_sales(&format!("--against {}", old.data())), None, "its keyring is too old");
}

#[tokio::test(flavor = "multi_thread")]
async fn without_the_subject_both_clusters_serve_and_terminals_reveal_it() {
    let (mut shared, mut old) = Shared::start(1, &tests::programs()).await;
    let config = shared.staged.dir.path().join("nats/nats.conf");
    let allowed = std::fs::read_to_string(&config).unwrap();
    std::fs::write(&config, allowed.replace("\"_INBOX_gate.>\"", "\"_INBOX_gate.*.>\"")).unwrap();
    shared.staged.stage.nats.reload();
    let mut new = recover(&mut old).await;
    old.hide_peers();
    old.start().await;
    new.until_all_report(&FENCING_UNAVAILABLE).await;
    let (api, (home, agent)) = (old.api(), &mut shared.staged.stage.agents[0]);
    tests::wait::until_true("a ticket of the other cluster", async || {
        agent.stop().await.unwrap();
        *agent = home.run().unwrap();
        tokio::time::sleep(Duration::from_secs(1)).await;
        reports(&api.get("/v1/status").await.unwrap(), &TWO_CLUSTERS)
    })
    .await;
    old.sell("still-served").await;

    std::fs::write(&config, allowed).unwrap();
    shared.staged.stage.nats.reload();
    old.until_all_report(&FENCED).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs MUSTER_RELEASED: ./ops/test released"]
async fn a_cluster_made_by_the_released_program_is_reported_and_is_fenced_once_upgraded() {
    let released = released().expect("MUSTER_RELEASED is set");
    let (_shared, mut old) = Shared::start(3, &released).await;
    // The earliest releases have no backup command.
    if old.run(&old.backup("early")).code != 0 {
        old.nodes.program = tests::muster();
        old.json(&old.backup("early"));
    }
    let backup_program = std::mem::replace(&mut old.nodes.program, tests::muster());
    let copy = old.replacement("copy", 1).await;
    assert_eq!(copy.run(&copy.restore_first("--from early")).code, 4);
    old.nodes.program.clone_from(&backup_program);
    let mut new = recover(&mut old).await;
    let current = new.json(&new.backup("backups"));
    old.nodes.program = backup_program;
    old.json(&old.backup("backups"));
    assert_eq!(new.json(&new.restore_first("--from backups --check"))["backup"], current["backup"]);

    // Released nodes do not yield to a pending takeover, so terminals must have used the new cluster.
    let data = new.path(&new.data());
    until("the signed statement", || HistoryRecord::read(&OsDisk, &data).ok()?.statements.pop()).await;
    old.nodes.program = released.muster;
    old.boot();
    // Releases before 0.3.0 cannot be fenced.
    if old.run("backup fence --help").code == 0 {
        old.until_all_report(&FENCED).await;
    } else {
        new.until_all_report(&TWO_CLUSTERS).await;
    }
    old.cut_power();
    old.nodes.program = tests::muster();
    old.boot();
    old.until_all_report(&FENCED).await;
    assert_eq!(old.unshared_sales("").unwrap(), ["lost"]);
}
