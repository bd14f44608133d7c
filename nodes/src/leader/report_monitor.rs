//! Checks each round of peer reports for clock skew and state divergence, and verifies each committed checkpoint.

use super::automation::AutomationSwitch;
use super::checkpoint_signer::oldest_signer;
use super::levels::MemberLevels;
use super::transfer;
use crate::clock_guard::{ClockGuard, ClockVerdict};
use crate::peers::Roster;
use crate::peers::watch::PeerReports;
use crate::raft::MusterRaft;
use crate::shared_projector::SharedProjector;
use events::ids::{ClusterId, NodeId};
use events::keyring::rotation::KeyList;
use events::log::checkpoint::CheckpointError;
use events::log::checkpoint_keys::CheckpointKeys;
use nodes_common::shared_keyring::SharedKeyring;
use projector::view::CheckpointView;
use std::sync::Arc;
use tokio::sync::watch;

pub struct ReportMonitor {
    pub raft: MusterRaft,
    pub projector: SharedProjector,
    pub clock_guard: Arc<ClockGuard>,
    pub automation: AutomationSwitch,
    pub reports: watch::Receiver<Arc<PeerReports>>,
    pub levels: Arc<MemberLevels>,
    pub roster: Arc<Roster>,
    pub cluster: ClusterId,
    pub keyring: SharedKeyring,
}

impl ReportMonitor {
    /// Watches until the reports end.
    pub async fn run(mut self) {
        let mut before = self.clock_guard.verdict();
        let mut compared = self.projector.tree().compared();
        // Also verify the checkpoints in the recovered log.
        compared.mark_changed();
        loop {
            tokio::select! {
                Ok(()) = compared.changed() => {
                    let compared = compared.borrow_and_update().clone();
                    self.automation.judge(&compared, |last| self.verify(last));
                    continue;
                }
                changed = self.reports.changed() => if changed.is_err() { return },
            }
            let reports = self.reports.borrow_and_update().clone();
            let voters = self.roster.voters();
            // A member that was added and never started does not count.
            let counts = |peer: &NodeId| {
                voters.contains(peer) || reports.get(peer).is_some_and(|report| report.status.is_some())
            };
            self.levels.follow(self.roster.peers().iter().map(|peer| peer.node).filter(counts));
            self.levels.hear(&reports);
            self.compare_states(&reports);
            self.clock_guard.count_members(voters.len());
            let votes = reports.iter().filter(|(peer, _)| voters.contains(peer));
            let ahead: Vec<i64> = votes.filter_map(|(_, report)| report.ahead_millis).collect();
            let verdict = self.clock_guard.judge(&ahead);
            self.act_on_clock(&reports, before, verdict).await;
            before = verdict;
        }
    }

    fn verify(&self, signed: &CheckpointView) -> Result<(), CheckpointError> {
        let keyring = self.keyring.current();
        let (oldest, active) =
            self.projector.read(|fold| (oldest_signer(fold, signed), fold.key_rotation().key_sets.active));
        match CheckpointKeys::of(&keyring).verify(&signed.checkpoint(self.cluster), &signed.signature, oldest)
        {
            // This node's keyring is out of date. It has still compared the root.
            Err(CheckpointError::UnknownKey) if keyring.progress(KeyList::Cluster).newest < active => Ok(()),
            result => result,
        }
    }

    fn compare_states(&self, reports: &PeerReports) {
        let own = self.projector.digests();
        for (&peer, report) in reports {
            if let Some(status) = report.status.as_ref().filter(|_| report.reachable) {
                self.automation.compare(peer, &own, &status.digests);
            }
        }
    }

    /// A node whose clock is off neither leads nor stands for election (protocol.md rule 10).
    async fn act_on_clock(&self, reports: &PeerReports, before: ClockVerdict, now: ClockVerdict) {
        if before.is_off() != now.is_off() {
            self.raft.runtime_config().elect(!now.is_off());
        }
        // Repeated in every round, since it may have become leader meanwhile, or no member could take over before.
        if now.is_off() && self.raft.is_leader() {
            transfer::hand_over_for_skew(&self.raft, reports).await;
        }
    }
}
