//! What a node has heard from its own members, and from nodes of other histories.

use super::Announcement;
use events::ids::{Generation, NodeId};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;

/// A rival counts as running for this long after its last reply.
const RIVAL_FOR: Duration = Duration::from_secs(5);
/// A member's earlier processes are remembered for longer than their replies count.
const MEMBER_FOR: Duration = Duration::from_mins(1);

/// An active node of another cluster that has this cluster's ID and keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rival {
    pub node: NodeId,
    /// `None` for a version before 0.3.0.
    pub generation: Option<Generation>,
    /// `None` if it replied over NATS.
    pub address: Option<String>,
}

impl std::fmt::Display for Rival {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "node {}", self.node)?;
        self.address.iter().try_for_each(|address| write!(f, " at {address}"))?;
        match self.generation {
            Some(generation) => write!(f, " (generation {generation})"),
            None => write!(f, " (a version before 0.3.0, which cannot be fenced)"),
        }
    }
}

#[derive(Default)]
pub struct Sightings {
    /// These two are keyed by instance. A node before 0.3.0 has none, and is keyed by its ID.
    members: BTreeMap<u64, (Announcement, Instant)>,
    rivals: BTreeMap<u64, (Rival, Instant)>,
    /// The last instance that replied that it yields to this cluster's takeover.
    yielding: Option<(u64, Instant)>,
    /// When each generation was last announced.
    pub generations: BTreeMap<Generation, Instant>,
}

impl Sightings {
    pub fn note_member(&mut self, member: &Announcement) {
        self.members.retain(|_, (_, at)| at.elapsed() < MEMBER_FOR);
        self.members.insert(member.instance, (member.clone(), Instant::now()));
    }

    pub(super) fn note_yielding_node(&mut self, instance: u64) {
        self.yielding = Some((instance, Instant::now()));
    }

    pub(super) fn has_yielding_node(&self) -> bool {
        self.yielding.is_some_and(|(instance, at)| at.elapsed() < RIVAL_FOR && !self.is_member(instance))
    }

    pub(super) fn note_reply(&mut self, other: &Announcement, address: Option<String>) {
        let rival = Rival { node: other.node, generation: Some(other.generation), address };
        self.set_rival(other.instance, other.is_active.then_some(rival));
    }

    pub fn set_rival(&mut self, key: u64, rival: Option<Rival>) {
        self.rivals.retain(|known, (_, at)| *known != key && at.elapsed() < RIVAL_FOR);
        self.rivals.extend(rival.map(|rival| (key, (rival, Instant::now()))));
    }

    #[must_use]
    pub fn is_member(&self, instance: u64) -> bool {
        self.members.contains_key(&instance)
    }

    /// The last announcement of a member that is running.
    #[must_use]
    pub fn member(&self, node: NodeId) -> Option<&Announcement> {
        let recent = self.members.values().filter(|(it, at)| it.node == node && at.elapsed() < RIVAL_FOR);
        recent.max_by_key(|(_, at)| *at).map(|(member, _)| member)
    }

    /// In ascending order of node ID.
    #[must_use]
    pub fn rivals(&self) -> Vec<Rival> {
        let recent =
            self.rivals.iter().filter(|(key, (_, at))| at.elapsed() < RIVAL_FOR && !self.is_member(**key));
        let mut rivals: Vec<_> = recent.map(|(_, (rival, _))| rival.clone()).collect();
        rivals.sort_by_key(|rival| rival.node);
        rivals
    }
}
