//! Takes three nodes through years' worth of cluster lifecycle events, in an order chosen by `MUSTER_LIFE_SEED`. With
//! `MUSTER_RELEASED`, they start on the released programs; without it, the upgrade is a rolling restart.

use super::programs::{Cluster, released};
use events::ids::{LogIndex, NodeId};
use events::log::proof_file::ProofFile;
use nodes_api::ProofAnswer;
use ops_demo::cluster::evidence::{self, ARCHIVE};
use ops_demo::programs::Programs;
use ops_simulation::Chance;
use serde_json::Value;
use std::collections::BTreeSet;
use std::ops::Range;
use std::path::PathBuf;
use std::time::Instant;
use tests::wait::until;

const FIRST_SEGMENT: &str = "segment-0000000000000001.log";

#[derive(Clone, Copy, Debug)]
enum Step {
    KillLeader,
    Retention,
    ColdStorage,
    Backup,
    Restore,
    KeyRotation,
    LostDisk,
    Upgrade,
}

struct Life {
    cluster: Cluster,
    programs: Programs,
    /// When the backups for the current members were started, and how many operator commands there were by then.
    backup: Option<(Instant, usize)>,
    rolled_back: Option<Range<Instant>>,
}

impl Life {
    fn nodes(&self) -> Vec<NodeId> {
        self.cluster.staged.stage.cluster.ids().collect()
    }

    fn run(&self, line: &str) -> String {
        self.cluster.run(&tests::muster(), line)
    }

    fn archive(&self, node: NodeId) -> PathBuf {
        self.cluster.data(node).with_file_name(ARCHIVE).join(format!("node-{node}"))
    }

    fn cold_segment(&self) -> PathBuf {
        self.cluster.staged.dir.path().join(FIRST_SEGMENT)
    }

    async fn take(&mut self, step: Step) {
        match step {
            Step::KillLeader => {
                let nodes = &mut self.cluster.staged.stage.cluster;
                let leader = nodes.wait_until_ready().await.unwrap();
                nodes.kill(leader).unwrap();
                nodes.launch().await.unwrap();
            }
            Step::Retention => {
                self.cluster.purge().await;
                for node in [1, 2] {
                    self.cluster.remove_old_segments(node, &self.programs).await;
                }
            }
            Step::ColdStorage => {
                let archived = self.archive(1).join(FIRST_SEGMENT);
                if !archived.exists() {
                    // A segment is archived once a later one says that raft no longer needs it.
                    self.cluster.purge().await;
                    self.cluster.restart_as(1, &self.programs).await;
                }
                until("an archived segment", || std::fs::rename(&archived, self.cold_segment()).ok()).await;
            }
            Step::Backup => self.back_up(),
            Step::Restore => self.restore().await,
            Step::KeyRotation => {
                for verb in ["stage", "promote"] {
                    self.run(&format!("keys {verb} --purpose segment --purpose session --purpose device"));
                    self.restart_all().await;
                }
            }
            Step::LostDisk => self.replace_node_3().await,
            Step::Upgrade => {
                self.programs = tests::programs();
                self.restart_all().await;
            }
        }
        self.cluster.serves().await;
    }

    async fn restart_all(&mut self) {
        for node in self.nodes() {
            self.cluster.restart_as(node, &self.programs).await;
        }
    }

    fn back_up(&mut self) {
        self.backup = Some((Instant::now(), self.cluster.ordered.len()));
        for node in self.nodes() {
            self.run(&format!("backup create --config cluster/nodes/{node}/node.toml --to backups"));
        }
    }

    /// Restores after the loss of all disks and of node 2's archive. The backups are from three different times.
    async fn restore(&mut self) {
        if self.backup.is_none() {
            self.back_up();
            self.cluster.serves().await;
        }
        let (began, orders) = self.backup.unwrap();
        for node in self.nodes() {
            self.cluster.staged.stage.cluster.kill(node).unwrap();
            std::fs::remove_dir_all(self.cluster.data(node)).unwrap();
        }
        // A young node has archived nothing yet.
        if self.archive(2).exists() {
            std::fs::remove_dir_all(self.archive(2)).unwrap();
        }
        for node in self.nodes() {
            self.run(&format!("backup restore --config cluster/nodes/{node}/node.toml --from backups"));
        }
        self.rolled_back = Some(began..Instant::now());
        self.cluster.ordered.truncate(orders);
        self.programs = tests::programs();
        for node in self.nodes() {
            self.cluster.start_as(node, &self.programs).await;
        }
        for node in self.nodes() {
            let note = self.cluster.data(node).join("restored.json");
            until("the new generation", || (!note.exists()).then_some(())).await;
        }
    }

    async fn replace_node_3(&mut self) {
        self.cluster.staged.stage.cluster.forget(3);
        let ports = ops_demo::ports::free(2).unwrap();
        let (peers, api) = (ports[0].port(), ports[1].port());
        self.run(&format!(
            "cluster extend --dir cluster --host 127.0.0.1 --peers-port {peers} --api-port {api}"
        ));
        self.cluster.staged.stage.cluster.adopt(4).unwrap();
        self.cluster.start_as(4, &self.programs).await;
        self.run("member add cluster/nodes/4/node.toml --reason replaces-3");
        self.run("member remove 3 --reason lost");
        until("three voters", || {
            let members: Vec<Value> = serde_json::from_str(&self.run("member list --json")).unwrap();
            let voters = members.iter().filter(|member| member["standing"] == "voter");
            (voters.map(|member| member["id"].as_u64()).eq([1, 2, 4].map(Some))).then_some(())
        })
        .await;
        self.cluster.staged.stage.cluster.wait_until_ready().await.unwrap();
        self.backup = None;
    }

    /// Checks that every node's files replay to the same state, which contains everything that was acknowledged, and
    /// that the cluster can prove all of it.
    async fn check(mut self) {
        if !self.archive(1).join(FIRST_SEGMENT).exists() {
            std::fs::rename(self.cold_segment(), self.archive(1).join(FIRST_SEGMENT)).unwrap();
        }
        let now = self.cluster.applied().await;
        self.cluster
            .until("all have a digest", |all| all.iter().all(|it| it.digest.is_some_and(|at| at.index > now)))
            .await;
        for node in self.nodes() {
            self.cluster.until_gaps_are_filled(node).await;
        }
        let mut heartbeats = self.cluster.staged.stage.crowd.stop().await.unwrap();
        // The restore blocks the fleet's runtime, so a verdict from before it may be verified after it.
        let lost = self.rolled_back.clone().unwrap();
        heartbeats
            .retain(|heartbeat| heartbeat.at < lost.start || heartbeat.at >= lost.end + heartbeat.after);
        let stage = &self.cluster.staged.stage;
        let evidence = evidence::gather(&stage.cluster).await.unwrap();
        let names: BTreeSet<_> = heartbeats.iter().map(|heartbeat| heartbeat.name).collect();
        assert!(names.len() > 100 && evidence.digests_equal());
        assert_eq!(evidence.found_in_every_log(&names), names.len());
        let operations = self.run("operation list --json");
        assert!(self.cluster.ordered.iter().all(|reason| operations.contains(reason)), "{operations}");

        self.run("log checkpoint");
        let heard = heartbeats.iter().map(|heartbeat| heartbeat.index);
        let entries: BTreeSet<LogIndex> = heard.chain(evidence.logs[0].orders.iter().copied()).collect();
        stage.cluster.settle().await.unwrap();
        for index in entries {
            let answer: ProofAnswer =
                stage.cluster.api.get(&format!("/v1/proofs?index={index}")).await.unwrap();
            ProofFile::parse(&answer.proof).unwrap().check(&stage.public.checkpoint_key, None).unwrap();
        }
    }
}

#[tokio::test]
async fn after_a_random_sequence_of_actions_all_acknowledged_writes_are_replayed_and_proven() {
    use Step::*;
    let seed = std::env::var("MUSTER_LIFE_SEED").map_or(1, |seed| seed.parse().unwrap());
    let steps = [KillLeader, Retention, ColdStorage, Backup, Restore, KeyRotation, LostDisk, Upgrade];
    let programs = released().unwrap_or_else(tests::programs);
    let mut cluster = Cluster::start(&programs).await;
    cluster.shorten_history(&programs).await;
    let mut life = Life { cluster, programs, backup: None, rolled_back: None };
    let (mut chance, mut left) = (Chance::new(seed), steps.to_vec());
    while !left.is_empty() {
        let step = left.remove(chance.index(left.len()));
        eprintln!("seed {seed}: {step:?}");
        life.take(step).await;
    }
    life.check().await;
}
