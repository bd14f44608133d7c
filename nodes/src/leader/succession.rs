//! Decides when this member stands for election after the leader stops responding.
//!
//! ```text
//!   leader's last message ── election_ms_max ──▶ members would grant votes ── one heartbeat ──▶ the first in order
//!   requests votes ── two round trips ──▶ the second in order does, unless another member already has
//! ```
//!
//! openraft's own timer adds a random delay of about the same length, so that distant members do not split the vote. A
//! fixed order avoids that delay. Each member runs a pre-vote first, which members that still hear from the leader
//! reject, so a member with a bad connection causes no disruption. A member with a skewed clock skips its turn
//! (protocol.md rule 10). If no leader is elected this way, openraft's timer takes over.

use super::home::place_of;
use crate::clock_guard::ClockGuard;
use crate::config::RaftTimers;
use crate::peers::Roster;
use crate::peers::roster::Member;
use crate::raft::MusterRaft;
use events::ids::NodeId;
use openraft::ServerState;
use openraft::async_runtime::watch::WatchReceiver;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep, sleep_until};

/// The time of the leader's last message.
#[derive(Clone, Debug, Default)]
pub struct LeaderHeard(Arc<Mutex<Option<Instant>>>);

impl LeaderHeard {
    pub fn just_now(&self) {
        *self.0.lock() = Some(Instant::now());
    }

    fn last(&self) -> Option<Instant> {
        *self.0.lock()
    }
}

pub struct Succession {
    pub raft: MusterRaft,
    pub heard: LeaderHeard,
    pub roster: Arc<Roster>,
    pub timers: RaftTimers,
    pub clock_guard: Arc<ClockGuard>,
}

impl Succession {
    /// Never returns.
    pub async fn run(self) {
        // Shorter than the silence after which a member stands for election.
        let look_every = Duration::from_millis(self.timers.election_ms_max);
        let mut missed = None;
        loop {
            let last = self.heard.last().filter(|last| missed != Some(*last));
            let due = last.zip(self.turn()).map(|(last, turn)| last + self.timers.stands_after(turn));
            match due {
                Some(due) if due <= Instant::now() => {
                    // Only once in each silence; after that openraft's timer decides.
                    missed = last;
                    if self.clock_guard.verdict().is_off() {
                        continue;
                    }
                    tracing::info!("the leader is not responding; starting an election");
                    // If Raft stopped, the node reports it elsewhere.
                    let _ = self.raft.trigger().elect(true).await;
                }
                Some(due) => sleep_until(due).await,
                None => sleep(look_every).await,
            }
        }
    }

    /// How many members come before this one; none if it does not follow a leader, or has voted already.
    fn turn(&self) -> Option<u64> {
        let metrics = self.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        let follows = metrics.state == ServerState::Follower && metrics.vote.is_committed();
        let leader = metrics.current_leader.filter(|_| follows)?;
        turn_of(metrics.id, leader, &self.roster.members(), &self.timers)
    }
}

/// The rank of a voter among this leader's possible successors, with the preferred region first.
fn turn_of(own: NodeId, leader: NodeId, members: &[Member], timers: &RaftTimers) -> Option<u64> {
    let place = |member: &Member| (place_of(&member.region, &timers.leader_regions), member.id);
    let heirs = || members.iter().filter(|member| member.votes && member.id != leader);
    let own = place(heirs().find(|member| member.id == own)?);
    Some(heirs().filter(|member| place(member) < own).count() as u64)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(id: NodeId, region: &str) -> Member {
        let (name, address) = (format!("node-{id}"), String::new());
        Member { id, name, region: region.to_owned(), address, votes: id != 5 }
    }

    #[test]
    fn members_stand_for_election_in_the_order_of_preference() {
        let leader_regions = ["us", "eu"].map(|region| region.parse().unwrap()).into();
        let timers = RaftTimers { leader_regions, ..RaftTimers::for_round_trip(150) };
        let members = [(1, "eu"), (2, "ap"), (3, "us"), (4, "ap"), (5, "us")].map(|(id, at)| member(id, at));
        let turns = |leader| [1, 2, 3, 4, 5].map(|own| turn_of(own, leader, &members, &timers));
        assert_eq!(turns(3), [Some(0), Some(1), None, Some(2), None], "a learner never stands");
        assert_eq!(turns(1), [None, Some(1), Some(0), Some(2), None]);
    }
}
