//! Restores a log of feature level 14, whose projector neither pauses rollouts nor knows repeated changes.

use super::stored::{CONFIG, unpack_at};
use super::{release_named, text_of};
use crate::recovery::site::faketime;
use crate::support::{CommandOutput, ran};
use events::time::Timestamp;
use ops_demo::cluster::processes::NodeProcesses;
use platform::clock::{Clock, SystemClock};
use serde_json::Value;
use std::process::Command;
use tempfile::TempDir;
use tests::wait::until;

struct OldCluster {
    node: NodeProcesses,
    dir: TempDir,
}

impl OldCluster {
    /// Only its backup is left. All programs run at the time of the recording, at which its offer is valid.
    fn lost() -> Self {
        let release = release_named("43c932e5");
        let recorded = Timestamp::from_millis(text_of(release.join("time.txt")).trim().parse().unwrap());
        let now = SystemClock::new().now();
        let (dir, _) = unpack_at(&release, if faketime().is_some() { recorded } else { now });
        let mut node = NodeProcesses::open(&tests::muster(), &dir.path().join("cluster"));
        if let Some(library) = faketime() {
            node.environment = vec![
                ("LD_PRELOAD", library.display().to_string()),
                ("FAKETIME", format!("-{}", (now.millis_since(recorded) / 1_000).saturating_sub(60))),
                ("DONT_FAKE_MONOTONIC", "1".into()),
                ("NO_FAKE_STAT", "1".into()),
            ];
        }
        let cluster = OldCluster { node, dir };
        cluster.json(&format!("backup create --config {CONFIG} --to backups"));
        std::fs::remove_dir_all(cluster.node.data_directory(1).unwrap()).unwrap();
        cluster
    }

    fn run(&self, line: &str) -> CommandOutput {
        let mut command = Command::new(tests::muster());
        command.args(line.split(' ')).current_dir(self.dir.path()).envs(self.node.environment.clone());
        ran(command.env("MUSTER_CONTEXT", "cluster/context.json").output().unwrap())
    }

    #[track_caller]
    fn json(&self, line: &str) -> Value {
        let ran = self.run(&format!("{line} --json"));
        assert_eq!(ran.code, 0, "{line}\n{}{}", ran.stdout, ran.stderr);
        serde_json::from_str(&ran.stdout).unwrap()
    }

    fn restore(&self, options: &str) -> Value {
        self.json(&format!("backup restore --config {CONFIG} --from backups {options}"))
    }

    async fn start(&mut self) {
        self.node.spawn(1).unwrap();
        let note = self.node.data_directory(1).unwrap().join("restored.json");
        until("the end of the restore", || (!note.exists()).then_some(())).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_pauses_the_rollouts_of_an_old_backup() {
    let mut cluster = OldCluster::lost();
    cluster.restore("--until latest");
    cluster.start().await;
    assert_eq!(cluster.json("rollout status")["updates"][0]["standing"], "paused");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stolen_terminal_stays_revoked_when_its_lost_manifest_is_imported_again() {
    let mut cluster = OldCluster::lost();
    let before_the_import = "--until 5";
    let report = cluster.restore(&format!("{before_the_import} --dry-run"));
    let theft = report["undone"].as_array().unwrap().iter().find(|it| it["kind"] == "stolen_mark").unwrap();
    // The mark was lifted later, which the operator excludes.
    cluster.restore(&format!("{before_the_import} --repeat {}", theft["origin"]["index"]));
    cluster.start().await;
    let show = format!("device show {}", theft["id"].as_str().unwrap());
    assert_ne!(cluster.run(&show).code, 0);
    cluster.json("manifest import manifest.bin --factory-key factory/factory.pub");
    assert_eq!(cluster.json(&show)["summary"]["legitimacy"], "revoked");
}
