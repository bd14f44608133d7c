//! Reconciles Raft's membership with the changes that operators requested, one step at a time, on the current leader.
//!
//! ```text
//!   MemberAdded   ──▶ learner, receives the log ──▶ caught up ──▶ voter
//!   MemberRemoved ──▶ wait until the others form a majority without it ──▶ removed
//! ```
//!
//! The requests are in the log, so a new leader continues a change that its predecessor started.

use super::transfer;
use crate::fence::Fence;
use crate::peers::Roster;
use crate::peers::watch::PeerReports;
use crate::raft::MusterRaft;
use crate::raft_types::{PeerNode, TypeConfig};
use crate::rare_log::RareLog;
use crate::shared_projector::SharedProjector;
use events::ids::{LogIndex, NodeId};
use events::vocabulary::MemberPlace;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::{ChangeMembers, RaftMetrics};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// A change that takes longer is planned again, since members that must agree to it may be lost.
const STEP_WITHIN: Duration = Duration::from_secs(10);
/// A learner becomes a voter once it is at most this many entries behind, which a busy log grows within seconds.
const BEHIND_MAX: LogIndex = 500;

type MemberDecisions = BTreeMap<NodeId, Option<MemberPlace>>;

pub struct MembershipKeeper {
    pub raft: MusterRaft,
    pub projector: SharedProjector,
    pub reports: watch::Receiver<Arc<PeerReports>>,
    pub roster: Arc<Roster>,
    pub fence: Arc<Fence>,
}

/// Raft's membership, and the members that could form another one.
#[derive(Clone, Debug, Default)]
struct MembershipState {
    own: NodeId,
    voters: BTreeSet<NodeId>,
    learners: BTreeSet<NodeId>,
    /// The membership is in joint consensus: a leader failed between the two steps of a change.
    is_joint: bool,
    /// Members that respond, including this one.
    alive: BTreeSet<NodeId>,
    /// Members that have all but the latest log entries, including this one.
    caught_up: BTreeSet<NodeId>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Step {
    Flatten,
    Teach(NodeId, MemberPlace),
    Promote(NodeId),
    HandOver,
    RemoveVoter(NodeId),
    RemoveLearner(NodeId),
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum NextStep {
    Nothing,
    Do(Step),
    /// This member is to be removed, but the others do not form a majority without it.
    NotWithout(NodeId),
}

impl MembershipKeeper {
    /// Runs a check after each round of peer reports, until the reports end.
    pub async fn run(mut self) {
        let waits = RareLog::default();
        while self.reports.changed().await.is_ok() {
            let reports = self.reports.borrow_and_update().clone();
            // A restored log lists the old cluster's members until the new generation removes them.
            let is_restoring = self.fence.is_restoring();
            let decided: MemberDecisions = self
                .projector
                .read(|fold| fold.members().map(|(node, place)| (node, place.cloned())).collect());
            let metrics = self.raft.metrics().borrow_watched().clone();
            let gone = decided.iter().filter(|(_, place)| place.is_none()).map(|(node, _)| *node).collect();
            self.roster.follow(metrics.membership_config.membership(), gone);
            if decided.is_empty() || !metrics.state.is_leader() {
                continue;
            }
            match next(&decided, &now(&metrics, &reports)) {
                NextStep::Nothing => {}
                NextStep::Do(Step::Teach(..)) if is_restoring => {}
                NextStep::Do(step) => self.take(step, &reports).await,
                NextStep::NotWithout(node) => {
                    if let Some(more) = waits.may_speak() {
                        tracing::warn!(
                            node,
                            more,
                            "postponing the removal of this member: too few of the other members are reachable"
                        );
                    }
                }
            }
        }
    }

    async fn take(&self, step: Step, reports: &PeerReports) {
        tracing::info!(?step, "changing cluster membership");
        let changes = match &step {
            Step::HandOver => {
                transfer::hand_over(&self.raft, reports).await;
                return;
            }
            // This adds no voter. It only completes a half-finished membership change.
            Step::Flatten => ChangeMembers::AddVoterIds(BTreeSet::new()),
            Step::Teach(node, place) => {
                let MemberPlace { name, region, address, .. } = place.clone();
                let peer = PeerNode { peers_address: address, name, region: region.to_string() };
                ChangeMembers::AddNodes(BTreeMap::from([(*node, peer)]))
            }
            Step::Promote(node) => ChangeMembers::AddVoterIds(BTreeSet::from([*node])),
            Step::RemoveVoter(node) => ChangeMembers::RemoveVoters(BTreeSet::from([*node])),
            Step::RemoveLearner(node) => ChangeMembers::RemoveNodes(BTreeSet::from([*node])),
        };
        // Removed members get no more messages.
        let retain = false;
        let changed = tokio::time::timeout(STEP_WITHIN, self.raft.change_membership(changes, retain)).await;
        match changed {
            Ok(Ok(_)) => tracing::info!(?step, "cluster membership changed"),
            Ok(Err(error)) => tracing::warn!(?step, %error, "cannot change cluster membership yet"),
            Err(_) => {
                tracing::warn!(?step, "cannot change cluster membership yet: timed out waiting for agreement")
            }
        }
    }
}

fn now(metrics: &RaftMetrics<TypeConfig>, reports: &PeerReports) -> MembershipState {
    let membership = metrics.membership_config.membership();
    let answers = reports.iter().filter(|(_, report)| report.reachable).map(|(node, _)| *node);
    let last = metrics.last_log_index.unwrap_or(0);
    let replication = metrics.replication.iter().flatten();
    let has_the_log = replication
        .filter(|(_, matched)| matched.as_ref().is_some_and(|matched| matched.index + BEHIND_MAX >= last));
    MembershipState {
        own: metrics.id,
        voters: membership.voter_ids().collect(),
        learners: membership.non_write_voter_ids().collect(),
        is_joint: membership.get_joint_config().len() > 1,
        alive: answers.chain([metrics.id]).collect(),
        caught_up: has_the_log.map(|(node, _)| *node).chain([metrics.id]).collect(),
    }
}

/// New members are added before others are removed, so that the cluster is never smaller than needed.
fn next(decided: &MemberDecisions, now: &MembershipState) -> NextStep {
    if now.is_joint {
        return NextStep::Do(Step::Flatten);
    }
    let wanted = || decided.iter().filter_map(|(node, place)| place.as_ref().map(|place| (*node, place)));
    let is_new = |node: &NodeId| !now.voters.contains(node) && !now.learners.contains(node);
    if let Some((node, place)) = wanted().find(|(node, _)| is_new(node)) {
        return NextStep::Do(Step::Teach(node, place.clone()));
    }
    let coming: Vec<NodeId> = wanted()
        .filter(|(node, place)| place.votes && !now.voters.contains(node))
        .map(|(node, _)| node)
        .collect();
    let with = |node: NodeId| now.voters.iter().copied().chain([node]).collect();
    let ready = |node: &&NodeId| now.caught_up.contains(node) && now.carry(&with(**node));
    if let Some(node) = coming.iter().find(ready) {
        return NextStep::Do(Step::Promote(*node));
    }
    let mut next = NextStep::Nothing;
    for node in decided.iter().filter(|(_, place)| place.is_none()).map(|(node, _)| *node) {
        if now.learners.contains(&node) {
            return NextStep::Do(Step::RemoveLearner(node));
        }
        // A working member stays until its successor has the log, however long that takes.
        if !now.voters.contains(&node) || (now.alive.contains(&node) && !coming.is_empty()) {
            continue;
        }
        if !now.carry(&now.voters.iter().copied().filter(|voter| *voter != node).collect()) {
            next = NextStep::NotWithout(node);
            continue;
        }
        return NextStep::Do(if node == now.own { Step::HandOver } else { Step::RemoveVoter(node) });
    }
    next
}

impl MembershipState {
    /// Whether a majority of `voters` is responding and caught up. A member that is far behind acknowledges no new
    /// entries for a while, and a change cannot be undone once it has begun.
    fn carry(&self, voters: &BTreeSet<NodeId>) -> bool {
        let able = voters.iter().filter(|node| self.alive.contains(node) && self.caught_up.contains(node));
        !voters.is_empty() && 2 * able.count() > voters.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn place(votes: bool) -> Option<MemberPlace> {
        let region = "home".parse().unwrap();
        Some(MemberPlace { name: "n".into(), region, address: "n:1".into(), votes })
    }

    fn three(alive: &[NodeId]) -> MembershipState {
        let alive: BTreeSet<NodeId> = alive.iter().copied().collect();
        let caught_up = alive.iter().copied().filter(|node| *node <= 3).collect();
        MembershipState { own: 1, voters: [1, 2, 3].into(), alive, caught_up, ..MembershipState::default() }
    }

    #[test]
    fn a_lost_member_is_replaced_in_steps_that_each_keep_a_majority() {
        let decided = MemberDecisions::from([(2, None), (4, place(true))]);
        let mut now = three(&[1, 3]);
        assert_eq!(next(&decided, &now), NextStep::Do(Step::Teach(4, place(true).unwrap())));
        now.learners.insert(4);
        assert_eq!(next(&decided, &now), NextStep::Do(Step::RemoveVoter(2)), "who is gone waits for nobody");
        let now = MembershipState { voters: [1, 3].into(), alive: [1, 3, 4].into(), ..now };
        assert_eq!(next(&decided, &now), NextStep::Nothing, "it has no log yet");
        let now = MembershipState { caught_up: [1, 3, 4].into(), ..now };
        assert_eq!(next(&decided, &now), NextStep::Do(Step::Promote(4)));
        let now = MembershipState { voters: [1, 3, 4].into(), learners: BTreeSet::new(), ..now };
        assert_eq!(next(&decided, &now), NextStep::Nothing);
    }

    #[test]
    fn a_working_member_is_removed_only_once_its_replacement_has_the_log() {
        let decided = MemberDecisions::from([(2, None), (4, place(true))]);
        let now = MembershipState { learners: [4].into(), ..three(&[1, 2, 3]) };
        assert_eq!(next(&decided, &now), NextStep::Nothing);
        let now = MembershipState { learners: BTreeSet::new(), voters: [1, 2, 3, 4].into(), ..now };
        assert_eq!(next(&decided, &now), NextStep::Do(Step::RemoveVoter(2)));
    }

    #[test]
    fn a_member_is_not_removed_if_the_rest_would_lack_a_majority() {
        let removed = MemberDecisions::from([(2, None)]);
        assert_eq!(next(&removed, &three(&[1, 2])), NextStep::NotWithout(2));
        let behind = MembershipState { caught_up: [1, 2].into(), ..three(&[1, 2, 3]) };
        assert_eq!(
            next(&removed, &behind),
            NextStep::NotWithout(2),
            "3 has just come back and has no log yet"
        );
        let alone = MembershipState { voters: [2].into(), own: 2, ..three(&[2]) };
        assert_eq!(next(&removed, &alone), NextStep::NotWithout(2));
    }

    #[test]
    fn a_leader_that_is_to_be_removed_hands_over_first() {
        assert_eq!(
            next(&MemberDecisions::from([(1, None)]), &three(&[1, 2, 3])),
            NextStep::Do(Step::HandOver)
        );
    }

    #[test]
    fn a_learner_never_votes_and_a_partial_membership_change_is_completed_first() {
        let decided = MemberDecisions::from([(4, place(false))]);
        let now =
            MembershipState { learners: [4].into(), caught_up: [1, 2, 3, 4].into(), ..three(&[1, 2, 3, 4]) };
        assert_eq!(next(&decided, &now), NextStep::Nothing);
        assert_eq!(next(&MemberDecisions::from([(4, None)]), &now), NextStep::Do(Step::RemoveLearner(4)));
        let now = MembershipState { is_joint: true, ..now };
        assert_eq!(next(&decided, &now), NextStep::Do(Step::Flatten));
    }
}
