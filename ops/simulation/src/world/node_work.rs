//! The work of a world's nodes: P-384 operations, batches to the leader, followers, elections.

use super::{Event, NodeSchedule, Proposal, World};
use crate::clock::{MINUTE, SECOND};
use crate::fault::Fault;
use ::nodes::proposer::ProposeError;

/// A node collects messages for this time before it works, in milliseconds.
const GATHER_MILLIS: u64 = 5;
/// The time from a batch to its outcomes, in milliseconds.
const ROUND: [u64; 2] = [5, 90];
/// Without a leader, a proposer retries after the first of these durations, and gives up after the second.
const RETRY_MILLIS: u64 = 250;
const GIVE_UP_MILLIS: u64 = 5 * SECOND;
/// The window over which nodes count refusals.
const WINDOW: u64 = 2 * SECOND;
/// How often the leader commits a timestamp. After five minutes without an entry, the projector would assume a cluster
/// outage.
const TICK: u64 = 4 * MINUTE;

impl World<'_> {
    /// Sends a node's answers, and plans its next work.
    pub(super) fn after_step(&mut self, node: usize) {
        let answers = self.cluster.nodes[node].ingress.take_answers();
        self.answer(answers);
        let life = self.schedules[node].life;
        if !std::mem::replace(&mut self.schedules[node].closes_window, true) {
            self.plan(WINDOW, Event::CloseWindow { node, life });
        }
        self.work_within(node, GATHER_MILLIS);
    }

    fn work_within(&mut self, node: usize, after: u64) {
        let (at, NodeSchedule { life, works_at, .. }) = (self.now() + after, self.schedules[node]);
        if works_at.is_none_or(|works_at| at < works_at) {
            self.schedules[node].works_at = Some(at);
            self.plan(after, Event::Work { node, life });
        }
    }

    pub(super) fn work(&mut self, node: usize, life: u32) {
        let now = self.now();
        let NodeSchedule { life: lives, works_at, .. } = self.schedules[node];
        if life != lives || works_at.is_none_or(|at| at > now) {
            return;
        }
        self.schedules[node].works_at = None;
        let ingress = &mut self.cluster.nodes[node].ingress;
        if ingress.due_in_millis() == Some(0) {
            ingress.go_on();
        }
        while ingress.run_p384() {}
        let batches: Vec<_> = std::iter::from_fn(|| ingress.take_batch()).collect();
        let (answers, due) = (ingress.take_answers(), ingress.due_in_millis());
        self.answer(answers);
        for batch in batches {
            let round = self.chance.between(ROUND[0], ROUND[1]);
            self.plan(round, Event::Commit(Box::new(Proposal { node, life, begun: now, batch })));
        }
        if let Some(due) = due {
            self.work_within(node, due.max(1));
        }
    }

    /// Proposes a batch, which fails without a leader.
    pub(super) fn commit(&mut self, proposal: Proposal) {
        if proposal.life != self.schedules[proposal.node].life {
            return;
        }
        if self.cluster.leader.is_none() || self.cut_off[proposal.node] {
            if self.now() - proposal.begun < GIVE_UP_MILLIS {
                return self.plan(RETRY_MILLIS, Event::Commit(Box::new(proposal)));
            }
            let why = "no leader was elected in time".to_owned();
            return self.decided(proposal, Err(ProposeError::Unknown { why }));
        }
        if std::mem::take(&mut self.leader_fails) {
            // The batch may be committed, but nobody gets its outcomes.
            if self.chance.happens(500) {
                let _untold = self.cluster.append(&proposal.batch.bytes);
                self.after_entry();
            }
            self.leader_failed();
            return self.plan(RETRY_MILLIS, Event::Commit(Box::new(proposal)));
        }
        let result = self.cluster.append(&proposal.batch.bytes);
        self.after_entry();
        self.decided(proposal, result);
    }

    fn decided(&mut self, proposal: Proposal, result: Result<projector::Outcomes, ProposeError>) {
        let Proposal { node, batch, .. } = proposal;
        self.cluster.nodes[node].ingress.settle(batch, result);
        self.after_step(node);
    }

    /// After a commit, schedules the other nodes to apply it, and resumes work that waited for it.
    fn after_entry(&mut self) {
        for node in 0..self.cluster.nodes.len() {
            if self.cluster.leader == Some(node) {
                self.go_on(node);
            } else if !self.schedules[node].follows
                && let Some(at) = self.cluster.follows_at(node)
            {
                self.schedules[node].follows = true;
                self.plan(at.saturating_sub(self.now()), Event::Follow(node));
            }
        }
        self.watch();
    }

    pub(super) fn follow(&mut self, node: usize) {
        self.schedules[node].follows = false;
        if self.cut_off[node] {
            return;
        }
        let up_to = self.now().saturating_sub(self.cluster.nodes[node].lag);
        if self.cluster.follow(node, up_to) {
            self.go_on(node);
        }
        if let Some(at) = self.cluster.follows_at(node) {
            self.schedules[node].follows = true;
            self.plan(at.saturating_sub(self.now()).max(1), Event::Follow(node));
        }
    }

    fn go_on(&mut self, node: usize) {
        if self.cluster.nodes[node].ingress.due_in_millis().is_some() {
            self.cluster.nodes[node].ingress.go_on();
            self.after_step(node);
        }
    }

    pub(super) fn close_window(&mut self, node: usize, life: u32) {
        if life != self.schedules[node].life {
            return;
        }
        self.schedules[node].closes_window = false;
        self.cluster.nodes[node].ingress.close_window();
        self.work_within(node, GATHER_MILLIS);
    }

    /// The leader's process fails, and its requests stay unanswered. Another node leads after an election.
    pub(super) fn leader_failed(&mut self) {
        let Some(leader) = self.cluster.leader else { return };
        self.faults.count(Fault::FailOver);
        self.stop_node(leader);
        let back = self.chance.spread(3 * SECOND, 10 * MINUTE);
        self.plan(back, Event::Incident(super::days::Incident::NodeIsBack(leader)));
    }

    /// Stops a node: it serves and leads no more, and its requests stay unanswered.
    pub(super) fn stop_node(&mut self, node: usize) {
        self.cluster.nodes[node].serves = false;
        self.cluster.restart(node);
        self.schedules[node] =
            NodeSchedule { life: self.schedules[node].life + 1, ..NodeSchedule::default() };
        if self.cluster.leader == Some(node) {
            self.cluster.leader = None;
            let election = self.chance.between(SECOND / 2, 3 * SECOND);
            self.plan(election, Event::Elect((node + 1) % self.cluster.nodes.len()));
        }
    }

    pub(super) fn elect(&mut self, node: usize) {
        if self.cluster.leader.is_none() {
            self.cluster.elect(node);
            self.cluster.nodes[node].serves = true;
            self.go_on(node);
        }
    }

    pub(super) fn lead(&mut self) {
        self.cluster.lead();
        self.after_entry();
        self.plan(TICK, Event::Lead);
    }
}
