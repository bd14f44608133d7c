//! Restores of the same nodes from one backup, to the latest entry and to an earlier one.

use crate::released::programs::{Cluster, released};
use crate::support::ran;
use crate::update::until;
use nodes::troubles::RESTORE_WAITS;
use serde_json::Value;
use std::process::Command;

fn restore(node: u64, options: &str) -> String {
    format!("cluster restore --config cluster/nodes/{node}/node.toml --from backups{options}")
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
    cluster.json("cluster backup --config cluster/nodes/1/node.toml --to backups");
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
    cluster.assert_refused(&restore(1, " --without 2,3"), 2, "muster cluster replace");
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
    let status =
        until("the wait", || Some(cluster.try_run("cluster status").stdout).filter(names_the_cause)).await;
    assert!(!status.contains("NO_LEADER") && !status.contains("NO_QUORUM"), "{status}");
    cluster.start_restored().await;
    assert!(cluster.is_revoked(&device));

    cluster.json("cluster backup --config cluster/nodes/2/node.toml --to backups");
    cluster.lose_data_directories();
    for node in 1..=3 {
        let report = cluster.json(&restore(node, &format!(" --until {before_revocation}")));
        assert_eq!(report["left_out"]["changes"]["OperationOrdered (revoke)"], 1, "{report}");
    }
    cluster.start_restored().await;
    assert!(!cluster.is_revoked(&device));
    assert_eq!(cluster.json("flag list"), serde_json::json!([]));
}

#[tokio::test(flavor = "multi_thread")]
async fn one_backup_that_was_made_by_the_released_program_rebuilds_the_cluster() {
    let Some(programs) = released() else { return };
    let mut cluster = Cluster::start(&programs).await;
    cluster.shorten_history(&programs).await;
    cluster.purge().await;
    cluster.remove_old_segments(1, &programs).await;
    let (mut command, orders) = (Command::new(&programs.muster), cluster.ordered.clone());
    cluster.serves().await;
    command.args("cluster backup --config cluster/nodes/1/node.toml --to backups".split(' '));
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
