//! Logs the changes that the operator selected with `backup restore --repeat`.
//!
//! They follow the entry that starts the generation, because terminals ignore commands of the replaced one. The fence
//! stays closed until they are applied. The projector records the last repeated change, so any member can continue after
//! a crash, and no change takes effect twice.

use super::generation::Generations;
use crate::fence::SelectionPiece;
use crate::peers::{PeerAddress, PeerReply, PeerRequest};
use crate::proposer::Proposer;
use crate::raft::MusterRaft;
use events::ids::{LogIndex, NodeId};
use events::vocabulary::retention::ReferenceKey;
use events::vocabulary::{Event, LevelRaised};
use nodes_api::health_issues::RESTORE_WAITS;
use nodes_storage::backup::{RestoreNote, UndoneChange, next_repeat};
use projector::features::REPEATED_CHANGES;
use projector::{Projector, SNAPSHOT_VERSION};
use std::time::Duration;
use tokio::time::Instant;

const CHECK_EVERY: Duration = Duration::from_millis(100);
const ANSWER_WITHIN: Duration = Duration::from_secs(2);
/// A follower proposes only if the leader has repeated nothing for this long.
const FOLLOWER_WAITS: Duration = Duration::from_secs(2);

pub(super) struct Repeater<'a> {
    pub generations: &'a Generations,
    pub raft: &'a MusterRaft,
    pub proposer: &'a Proposer,
    pub note: &'a RestoreNote,
}

/// The result of asking all members for their selections.
#[derive(Default)]
pub(super) struct Answers {
    /// The voters whose selection is unknown.
    pub silent: Vec<NodeId>,
    /// The members whose version cannot read repeated changes.
    outdated: Vec<NodeId>,
    /// The applied index of a member that serves in this node's generation, and so has repeated all that it knew of.
    finished_at: Option<LogIndex>,
}

impl Repeater<'_> {
    /// Returns once this node has applied every selected change.
    pub async fn run(&self) {
        let Generations { fence, projector, .. } = self.generations;
        let mut progress = (projector.read(Projector::last_repeated_change), Instant::now());
        let mut finished_at = None;
        loop {
            let answers = self.collect().await;
            // A node that lags behind a busy log would never reach the latest answer.
            finished_at = finished_at.or(answers.finished_at);
            let is_complete = answers.silent.is_empty() || finished_at.is_some();
            fence.selections.set_complete(is_complete);
            let changes = self.lost_changes().await;
            let is_done = self.next_batch(&changes).is_none();
            if is_complete && is_done && finished_at <= Some(projector.read(Projector::applied)) {
                return;
            }
            let last = projector.read(Projector::last_repeated_change);
            if last != progress.0 {
                progress = (last, Instant::now());
            }
            let obstacle = match (&answers.silent[..], &answers.outdated[..]) {
                ([node, ..], _) if !is_complete => {
                    Some(format!("node {node}, which may have changes to repeat (`--without {node}`)"))
                }
                (_, [node, ..]) if !is_done => Some(format!("an upgrade of node {node}, to repeat changes")),
                _ => None,
            };
            if let Some(what) = obstacle {
                let text = format!("it was restored from a backup, and is waiting for {what}");
                projector.measures().health_issues.set(&RESTORE_WAITS, Some(text));
            } else if self.raft.is_leader() || progress.1.elapsed() >= FOLLOWER_WAITS {
                self.propose_all(&changes).await;
            }
            tokio::time::sleep(CHECK_EVERY).await;
        }
    }

    /// Fetches the selections that are new.
    pub async fn collect(&self) -> Answers {
        let Generations { fence, roster, reports, .. } = self.generations;
        let (voters, reports) = (roster.voters(), reports.borrow().clone());
        let mut answers = Answers::default();
        for peer in roster.peers() {
            let status = reports.get(&peer.node).filter(|it| it.reachable).and_then(|it| it.status.as_ref());
            let is_awaited = voters.contains(&peer.node) && !self.note.without.contains(&peer.node);
            if status.is_some_and(|status| status.level < REPEATED_CHANGES) {
                answers.outdated.push(peer.node);
            } else if is_awaited || status.is_some() {
                let piece = self.fetch(&peer).await;
                let finished = piece.filter(|it| !it.is_restoring && it.generation >= fence.generation());
                answers.finished_at = answers.finished_at.max(finished.map(|it| it.applied));
                if is_awaited && fence.selections.instance_of(peer.node).is_none() {
                    answers.silent.push(peer.node);
                }
            }
        }
        answers
    }

    /// Stores a member's selection unless it is known, and returns the member's last reply.
    async fn fetch(&self, peer: &PeerAddress) -> Option<SelectionPiece> {
        let Generations { fence, transport, .. } = self.generations;
        let ask =
            async |offset| match transport.call(peer, PeerRequest::Selection { offset }, ANSWER_WITHIN).await
            {
                Ok(PeerReply::Selection(piece)) => Some(piece),
                _ => None,
            };
        let head = ask(u64::MAX).await?;
        if fence.selections.instance_of(peer.node) != Some(head.instance) {
            let mut encoded = Vec::new();
            while (encoded.len() as u64) < head.total {
                let piece = ask(encoded.len() as u64).await;
                encoded.extend(piece.filter(|it| it.instance == head.instance && !it.data.is_empty())?.data);
            }
            fence.selections.insert(peer.node, head.instance, postcard::from_bytes(&encoded).ok()?);
        }
        Some(head)
    }

    /// The selected changes that the log lacks. A member with a longer log may have kept the first ones.
    async fn lost_changes(&self) -> Vec<UndoneChange> {
        let (mut changes, history) =
            (self.generations.fence.selections.merged(), self.generations.history.again());
        let is_kept = move |change: &UndoneChange| {
            let entries = history.range(change.origin.index, 0).unwrap_or_default();
            entries.first().is_some_and(|entry| entry.stamp() == Some(change.at))
        };
        let all = changes.clone();
        let kept = tokio::task::spawn_blocking(move || all.partition_point(is_kept)).await;
        changes.split_off(kept.unwrap_or(0))
    }

    /// A backup of an older feature level needs the current one first.
    fn next_batch(&self, changes: &[UndoneChange]) -> Option<Vec<Event>> {
        let mut key = ReferenceKey([0; 32]);
        self.generations.entropy.fill(&mut key.0);
        self.generations.projector.read(|state| {
            let batch = next_repeat(changes, state, key)?;
            let raise = || super::shipped::with_adoptions(state, LevelRaised { level: SNAPSHOT_VERSION });
            Some(if state.has_level(REPEATED_CHANGES) { batch } else { raise() })
        })
    }

    /// Stops at the first failure, after which the caller tries again.
    async fn propose_all(&self, changes: &[UndoneChange]) {
        while let Some(events) = self.next_batch(changes) {
            let Ok(outcomes) = self.proposer.propose_events(&events).await else { return };
            let _ = self.generations.projector.applied().wait_for(|applied| *applied >= outcomes.index).await;
        }
    }
}
