//! Restores of the same nodes from one backup, to the latest entry and to an earlier one.

use crate::released::programs::{Cluster, released};
use crate::support::ran;
use nodes_api::health_issues::RESTORE_WAITS;
use serde_json::Value;
use std::process::Command;
use tests::wait::until;

fn restore(node: u64, options: &str) -> String {
    format!("backup restore --config cluster/nodes/{node}/node.toml --from backups{options}")
}

impl Cluster {
    fn lose_data_directories(&mut self) {
        for node in 1..=3 {
            self.staged.stage.cluster.kill(node).unwrap();
            std::fs::remove_dir_all(self.data(node)).unwrap();
        }
    }

    async fn start_restored(&mut self) {
        self.staged.stage.cluster.use_program(&tests::muster());
        self.staged.stage.cluster.launch().await.unwrap();
        for note in [1, 2, 3].map(|node| self.data(node).join("restored.json")) {
            until("the new generation", || (!note.exists()).then_some(())).await;
        }
        self.serves().await;
    }

    fn is_revoked(&self, device: &str) -> bool {
        self.json(&format!("device show {device}"))["summary"]["legitimacy"] == "revoked"
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn one_backup_and_a_surviving_archive_give_the_latest_state_or_an_earlier_one() {
    let (programs, mut cluster) = (tests::programs(), Cluster::start(&tests::programs()).await);
    cluster.shorten_history(&programs).await;
    cluster.json("backup create --config cluster/nodes/1/node.toml --to backups");
    let device = cluster.staged.stage.devices().next().unwrap().to_string();
    let before_revocation = cluster.applied().await;
    cluster.json(&format!("device revoke {device} --yes --reason test"));
    let revoked = cluster.applied().await;
    for _ in 0..2 {
        cluster.restart_as(1, &programs).await;
        cluster.purge().await;
    }
    cluster.restart_as(1, &programs).await;
    let manifest = cluster.dir().join("cluster/nodes/1/archive/node-1/manifest.jsonl");
    let last_archived = || {
        let text = std::fs::read_to_string(&manifest).ok()?;
        serde_json::from_str::<Value>(text.lines().last()?).ok()?["last"].as_u64()
    };
    until("the revocation to be archived", || last_archived().filter(|last| *last >= revoked)).await;
    cluster.lose_data_directories();

    let plain = cluster.run(&tests::muster(), &restore(1, " --dry-run"));
    assert!(plain.contains("1 OperationOrdered (revoke)") && plain.contains("--until latest"), "{plain}");
    cluster.assert_refused(&restore(1, " --without 2,3"), 2, "muster backup replace");
    cluster.assert_refused(&restore(2, ""), 2, "--until latest");
    cluster.assert_refused(&restore(1, " --until 999999999"), 2, "does not reach");
    let (key, away) = (cluster.dir().join("cluster/nodes/1/node.key"), cluster.dir().join("key"));
    std::fs::rename(&key, &away).unwrap();
    cluster.assert_refused(&restore(1, " --until latest"), 2, "node.key");
    std::fs::rename(away, key).unwrap();
    assert!(!cluster.data(1).exists());

    // Only node 1 can see the archive that has the revocation, so the others get shorter logs.
    std::fs::remove_dir_all(cluster.dir().join("cluster/nodes/2/archive")).unwrap();
    std::fs::remove_dir_all(cluster.dir().join("cluster/nodes/3/archive")).unwrap();
    let kept =
        [1, 2, 3].map(|node| cluster.json(&restore(node, " --until latest"))["kept_through_index"].as_u64());
    assert!(kept[0] >= Some(revoked) && kept[1] <= Some(before_revocation), "{kept:?}");
    cluster.start_as(2, &programs).await;
    cluster.start_as(3, &programs).await;
    let names_the_cause =
        |status: &String| status.contains(RESTORE_WAITS.code) && status.contains("--without 1");
    let status = until("the wait", || Some(cluster.try_run("status").stdout).filter(names_the_cause)).await;
    assert!(!status.contains("NO_LEADER") && !status.contains("NO_QUORUM"), "{status}");
    cluster.start_restored().await;
    assert!(cluster.is_revoked(&device));

    cluster.json("backup create --config cluster/nodes/2/node.toml --to backups");
    cluster.lose_data_directories();
    // The longer log of a node that got another `--until` must not win.
    cluster.json(&restore(1, &format!(" --until {before_revocation} --repeat none")));
    cluster.json(&restore(2, " --until latest"));
    cluster.start_as(1, &programs).await;
    cluster.start_as(2, &programs).await;
    let is_named = |status: &String| status.contains("was not restored with the same `--until`");
    let status = until("the mismatch", || Some(cluster.try_run("status").stdout).filter(is_named)).await;
    assert!(!status.contains("\nrestored"), "that was the restore before: {status}");
    for node in [1, 2] {
        cluster.staged.stage.cluster.kill(node).unwrap();
        std::fs::remove_dir_all(cluster.data(node)).unwrap();
    }
    for node in 1..=3 {
        let report = cluster.json(&restore(node, &format!(" --until {before_revocation} --repeat none")));
        assert_eq!(report["left_out"]["changes"]["OperationOrdered (revoke)"], 1, "{report}");
    }
    cluster.start_restored().await;
    assert!(!cluster.is_revoked(&device));
    assert_eq!(cluster.json("flag list"), serde_json::json!([]));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_young_node_with_default_settings_is_restored_and_a_suspension_is_undone_on_the_terminal() {
    let staged = tests::staged_on(1, &tests::programs(), 3).await;
    let mut cluster = Cluster { staged, ordered: Vec::new() };
    let home = cluster.staged.stage.agents[0].0.clone();
    let license = cluster.json(&format!("device show {}", home.device))["license"]["license"].clone();
    let license = license.as_str().unwrap();
    let has_token = || {
        let mut status = Command::new(tests::programs().agent);
        let status =
            ran(status.args(["--json", "--config"]).arg(home.config()).arg("status").output().unwrap());
        status.stdout.replace(' ', "").contains("\"licensed\":true")
    };
    until("a token", || has_token().then_some(())).await;
    let sell = |name| format!("code issue --count 1 --out {name}.csv --order {name}");
    cluster.json(&sell("erased"));
    let code = provisioning::codes::read_codes(&cluster.dir().join("erased.csv")).unwrap().remove(0);
    let erasure = format!("code,reference\n{code},\n");
    nodes_client::files::write_secret(&cluster.dir().join("erasure.csv"), erasure.as_bytes()).unwrap();
    cluster.json("code reference --list erasure.csv --yes");
    cluster.json("backup create --config cluster/nodes/1/node.toml --to backups");
    for name in ["lost", "released"] {
        cluster.json(&sell(name));
    }
    std::fs::remove_file(cluster.dir().join("released.csv.reference")).unwrap();
    cluster.json(&format!("license reissue {license} --out reissued.csv --reason test"));
    cluster.json(&format!("license hold {license} fraud --reason test"));
    until("the token to be deleted", || (!has_token()).then_some(())).await;

    let (keyring, old_keyring) =
        (cluster.dir().join("cluster/keyring.json"), cluster.dir().join("old-keyring"));
    std::fs::copy(&keyring, &old_keyring).unwrap();
    for verb in ["stage", "promote"] {
        cluster.json(&format!("keys {verb} --purpose segment"));
        cluster.staged.stage.cluster.stop(1).await.unwrap();
        cluster.staged.stage.cluster.launch().await.unwrap();
    }
    cluster.json("backup create --config cluster/nodes/1/node.toml --to later");
    cluster.staged.stage.cluster.kill(1).unwrap();
    std::fs::rename(cluster.data(1), cluster.dir().join("survivor")).unwrap();
    std::fs::rename(old_keyring, keyring).unwrap();
    for also in ["survivor", "later"] {
        cluster.assert_refused(
            &restore(1, &format!(" --until latest --also {also}")),
            2,
            "the keyring is older",
        );
    }
    cluster.json("cluster init --dir other --nodes 1 --nats nats://127.0.0.1:1");
    let foreign = "backup restore --config other/nodes/1/node.toml --from backups --until latest --dry-run";
    cluster.assert_refused(foreign, 2, "belongs to cluster");

    cluster.json(&restore(1, " --until latest"));
    cluster.staged.stage.cluster.launch().await.unwrap();
    until("a new token", || has_token().then_some(())).await;
    cluster.assert_refused("code issue --resume reissued.csv", 2, "a second license");
    for (name, flags, duplicate, found) in [
        ("erased", "", true, 0),
        ("lost", "", false, 1),
        ("released", "", false, 0),
        ("released", " --order released", true, 1),
    ] {
        assert_eq!(
            cluster.json(&format!("code issue --resume {name}.csv{flags}"))["duplicate"],
            duplicate,
            "{name}"
        );
        let listed = cluster.json(&format!("code list --order {name}"));
        assert_eq!(listed.as_array().unwrap().len(), found, "{name}{flags}");
    }
    assert_eq!(cluster.json("code void --order lost --reason refund --yes")["codes"], 1);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs MUSTER_RELEASED: ./ops/test released"]
async fn one_backup_that_was_made_by_the_released_program_rebuilds_the_cluster() {
    let programs = released().expect("MUSTER_RELEASED is set");
    let mut cluster = Cluster::start(&programs).await;
    cluster.shorten_history(&programs).await;
    cluster.purge().await;
    cluster.remove_old_segments(1, &programs).await;
    let (mut command, orders) = (Command::new(&programs.muster), cluster.ordered.clone());
    cluster.serves().await;
    command.args("backup create --config cluster/nodes/1/node.toml --to backups".split(' '));
    let made = ran(command.current_dir(cluster.dir()).output().unwrap());
    if made.stderr.contains("unrecognized subcommand") {
        return;
    }
    assert_eq!(made.code, 0, "{}", made.stderr);
    cluster.lose_data_directories();
    for node in 1..=3 {
        cluster.json(&restore(node, " --until latest"));
    }
    cluster.start_restored().await;
    let operations = cluster.json("operation list").to_string();
    assert!(orders.iter().all(|reason| operations.contains(reason)), "{operations}");
}
