//! Starts a new generation, after a restore or on an operator's request, and shares its takeover with the members.

use crate::clock_guard::ClockGuard;
use crate::config::NodeConfig;
use crate::fence::Fence;
use crate::peers::roster::Member;
use crate::peers::watch::PeerReports;
use crate::peers::{PeerAddress, PeerReply, PeerRequest, PeerTransport, Roster};
use crate::shared_projector::SharedProjector;
use events::ids::{Generation, LogIndex, NodeId};
use events::log::takeover::{Branch, Takeover};
use events::vocabulary::{ClusterCreated, Event, MemberAdded, MemberPlace, MemberRemoved, UpdatePaused};
use nodes_storage::backup::{LineageScan, RESTORED_FILE, RestoreNote, generation_at};
use nodes_storage::disk::Disk;
use nodes_storage::json_file;
use nodes_storage::node_history::NodeHistory;
use platform::entropy::Entropy;
use projector::view::RolloutStatus;
use projector::{Projector, features};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// The first feature level that supports [`PeerRequest::Announce`].
pub const FENCING_LEVEL: u16 = 13;
pub const ANNOUNCE_WITHIN: Duration = Duration::from_secs(3);
/// Without a restore note, this many entries are searched for the branch point.
const SEARCHED_ENTRIES: LogIndex = 10_000;

#[derive(Clone)]
pub struct Generations {
    pub config: Arc<NodeConfig>,
    pub fence: Arc<Fence>,
    pub roster: Arc<Roster>,
    pub transport: Arc<dyn PeerTransport>,
    pub reports: watch::Receiver<Arc<PeerReports>>,
    pub projector: SharedProjector,
    pub clock_guard: Arc<ClockGuard>,
    pub disk: Arc<dyn Disk>,
    pub history: Arc<NodeHistory>,
    pub entropy: Arc<dyn Entropy>,
}

impl Generations {
    /// The note of an unfinished restore, unless it is damaged.
    #[must_use]
    pub fn restore_note(&self) -> Option<RestoreNote> {
        json_file::read(&*self.disk, &self.config.data_directory.join(RESTORED_FILE)).ok().flatten()
    }

    /// The current time, or the first generation above all known ones if that is higher.
    #[must_use]
    pub fn next(&self, note: &RestoreNote) -> Generation {
        let highest =
            self.fence.known_generations().union(&note.seen).max().copied().unwrap_or(Generation::FIRST);
        generation_at(self.clock_guard.now()).max(highest.saturating_add(1))
    }

    /// The batch that starts `generation`. In a rebuilt cluster, it first logs the changes of members.
    #[must_use]
    pub fn events(&self, generation: Generation, note: &RestoreNote) -> Vec<Event> {
        let mut events = Vec::new();
        let members = self.roster.members().iter().map(|member| member.id).collect();
        self.projector.read(|fold| {
            if note.rebuilt_in_term.is_some() {
                let added = fold.members().filter(|(_, place)| place.is_some()).map(|(node, _)| node);
                let former: BTreeSet<_> = added.chain(note.former_members.iter().copied()).collect();
                events.extend(former.difference(&members).map(|&node| {
                    let (by, reason) =
                        ("restore".to_owned(), "not a member of the restored cluster".to_owned());
                    Event::from(MemberRemoved { node, by, reason })
                }));
            }
            let is_forgotten =
                |id| note.added_members.contains(&id) && fold.members().all(|(known, _)| known != id);
            events.extend(
                self.roster.members().into_iter().filter(|member| is_forgotten(member.id)).filter_map(
                    |member| {
                        let Member { id: node, name, region, address, votes } = member;
                        let place = MemberPlace { name, region: region.parse().ok()?, address, votes };
                        Some(Event::from(MemberAdded {
                            node,
                            place,
                            by: "restore".to_owned(),
                            reason: "added after the recovery point".to_owned(),
                        }))
                    },
                ),
            );
            let (cluster, heartbeat_millis) = (self.config.cluster, fold.heartbeat_millis());
            events.push(ClusterCreated { cluster, generation, heartbeat_millis }.into());
            events.extend(pauses(fold));
        });
        events
    }

    /// The takeover of the generation that this node has just applied. `parent` is its generation before that.
    pub async fn takeover(&self, parent: Generation, note: &RestoreNote) -> Takeover {
        let (generation, applied) =
            self.projector.read(|fold: &Projector| (fold.generation(), fold.applied()));
        let recent = || (self.fence.record().lineage_of(parent), applied.saturating_sub(SEARCHED_ENTRIES));
        let ((lineage, from), history) = (note.restored.clone().unwrap_or_else(recent), self.history.again());
        let scan = tokio::task::spawn_blocking(move || {
            let mut scan = LineageScan::from(lineage, from);
            scan.read(&history, from..=applied);
            scan.lineage
        });
        let mut lineage = scan.await.unwrap_or_default();
        lineage.push(Branch::at_unknown_index(generation));
        Takeover::new(lineage, &self.fence.known_generations() | &note.seen)
    }

    /// Exchanges announcements with the reachable members. Returns those that have stored this node's statements.
    pub async fn share(&self) -> BTreeSet<NodeId> {
        let (mut peers, reports) = (self.roster.peers(), self.reports.borrow().clone());
        peers.retain(|peer| {
            let report = reports.get(&peer.node).filter(|report| report.reachable);
            report
                .and_then(|report| report.status.as_ref())
                .is_some_and(|status| status.level >= FENCING_LEVEL)
        });
        let exchange = async |peer: PeerAddress| {
            let request = PeerRequest::Announce(self.fence.announcement());
            let Ok(PeerReply::Announce(theirs)) = self.transport.call(&peer, request, ANNOUNCE_WITHIN).await
            else {
                return None;
            };
            self.fence.learn(&theirs, true);
            Some(peer.node)
        };
        futures::future::join_all(peers.into_iter().map(exchange)).await.into_iter().flatten().collect()
    }
}

/// The lost part of the log may have stopped a bad image. From feature level 15 on, the projector pauses rollouts itself.
fn pauses(state: &Projector) -> impl Iterator<Item = Event> {
    let is_needed = !state.has_level(features::OBSERVED_UPDATES);
    state.rollouts().filter(move |it| is_needed && it.standing == RolloutStatus::Running).map(|it| {
        let reason = "the cluster was restored from a backup".to_owned();
        UpdatePaused { rollout: it.rollout, by: "restore".to_owned(), reason }.into()
    })
}
