//! Checks each round of peer reports for clock skew and state divergence, and verifies each committed checkpoint.

use super::automation::AutomationSwitch;
use super::checkpoint_signer::oldest_signer;
use super::levels::MemberLevels;
use super::transfer;
use crate::clock_guard::{ClockGuard, ClockVerdict};
use crate::fence::Fence;
use crate::peers::Roster;
use crate::peers::watch::PeerReports;
use crate::raft::MusterRaft;
use crate::shared_projector::SharedProjector;
use events::ids::{ClusterId, NodeId};
use events::keyring::rotation::KeyList;
use events::log::checkpoint::CheckpointError;
use events::log::checkpoint_keys::CheckpointKeys;
use platform::shared_keyring::SharedKeyring;
use projector::view::CheckpointView;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::Instant;

/// How many election timeouts a node with clock skew leaves the others to elect a leader.
const ELECTIONS_SKIPPED: u32 = 10;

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
    pub fence: Arc<Fence>,
}

impl ReportMonitor {
    /// Watches until the reports end.
    pub async fn run(mut self) {
        let mut before = self.clock_guard.verdict();
        let mut waiting_since = Instant::now();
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
            let verdict = self.clock_guard.judge(&ahead, self.projector.read(projector::Projector::stamp));
            self.act_on_clock(&reports, before, verdict).await;
            self.break_election_deadlock(&reports, &mut waiting_since).await;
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

    /// A node whose clock is off gives up leadership, and skips ordinary elections (protocol.md rule 10).
    async fn act_on_clock(&self, reports: &PeerReports, before: ClockVerdict, now: ClockVerdict) {
        if before.is_off() != now.is_off() {
            self.raft.runtime_config().elect(!now.is_off());
        }
        // Repeated in every round, since it may have become leader meanwhile, or no member could take over before.
        if now.is_off() && self.raft.is_leader() {
            transfer::hand_over_for_skew(&self.raft, reports).await;
        }
    }

    /// A node refuses its vote to a shorter log, so a node with clock skew may be the only one that can win. It then stands
    /// for election, replicates its log, and transfers leadership. It timestamps nothing meanwhile.
    async fn break_election_deadlock(&self, reports: &PeerReports, waiting_since: &mut Instant) {
        let patience = Duration::from_millis(self.raft.config().election_timeout_max) * ELECTIONS_SKIPPED;
        if !self.is_skewed_without_leader(reports) {
            *waiting_since = Instant::now();
        } else if waiting_since.elapsed() >= patience {
            *waiting_since = Instant::now();
            tracing::warn!("no other member was elected; starting an election despite clock skew");
            // If Raft stopped, the node reports it elsewhere.
            let _ = self.raft.trigger().elect(true).await;
        }
    }

    /// False during a restore, which decides by itself when this node may stand for election.
    fn is_skewed_without_leader(&self, reports: &PeerReports) -> bool {
        let peer_leads = reports.iter().any(|(&peer, report)| {
            report.reachable && report.status.as_ref().is_some_and(|status| status.leader == Some(peer))
        });
        self.clock_guard.verdict().is_off()
            && !self.fence.is_restoring()
            && !self.raft.is_leader()
            && !peer_leads
    }
}
