//! Repairs a log that lost durable entries by fetching them from peers, before Raft starts.
//!
//! ```text
//!   damage ─▶ record it durably ─▶ every second: poll the members' log status ─▶ choose a vote that does not regress
//!                                    └─▶ fetch committed entries from any peer that has them ─▶ new segments
//!                                          └─▶ once they cover all that may have been acknowledged: install them
//! ```
//!
//! Fetched entries are kept while the repair waits for more. The vote chosen at the start stays valid, since this node
//! does not vote in the meantime. A peer whose entries contradict the intact local ones is asked last from then on
//! (peer_ranking.rs). If it supplied earlier entries, those may be invalid too, so everything is fetched again.
//!
//! During the repair, [`RepairService`] serves intact entries to peers and rejects everything else, including votes and
//! appends. If it knows for certain where its own log ended, it reports that to other nodes under repair, since two
//! such nodes would otherwise wait for each other forever.

use super::blocking::blocking;
use super::core::CoreDeps;
use super::opening::{archive, log_options, segment_keys};
use super::peer_handler::log_range;
use super::peer_ranking::PeerRanking;
use super::{NodeError, ranges};
use crate::peers::message::LogStatus;
use crate::peers::watch::ASK_EVERY;
use crate::peers::{PeerAddress, PeerReply, PeerRequest, PeerService};
use events::ids::{LogIndex, NodeId};
use events::log::record::VoteRecord;
use futures::future::{BoxFuture, join_all};
use nodes_storage::error::StorageError;
use nodes_storage::log::LogOptions;
use nodes_storage::node_history::NodeHistory;
use nodes_storage::repair::{Rebuild, RepairPlan, note_damage, noted};
use nodes_storage::view::LogEntry;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// A log that must be repaired before the node's core can be opened.
pub struct Repair {
    deps: CoreDeps,
    options: LogOptions,
    need: RepairPlan,
    peers: Vec<PeerAddress>,
    ranking: PeerRanking,
    /// The entries fetched before the repair had to wait.
    begun: Option<Rebuild>,
}

/// Answers peers while the log is repaired.
pub struct RepairService {
    archive: Arc<NodeHistory>,
    /// `None` if this node does not know its own log status.
    standing: Option<LogStatus>,
}

impl Repair {
    /// Returns the repair that would let the core open, or the original error. The damage is durably recorded when this
    /// returns. A node without peers cannot be repaired.
    pub async fn after(failed: NodeError, deps: &CoreDeps) -> Result<Option<Repair>, NodeError> {
        let peers = deps.roster.peers();
        let damage = match &failed {
            NodeError::Storage(StorageError::Corrupt(damage)) if damage.is_repairable() => {
                Some(damage.clone())
            }
            NodeError::Storage(StorageError::NeedsRepair { .. }) => None,
            _ => return Err(failed),
        };
        if peers.is_empty() {
            return Err(failed);
        }
        let keys = segment_keys(&deps.config, &deps.keyring)?;
        let (options, disk) = (log_options(&deps.config, keys), deps.disk.clone());
        let found = blocking({
            let options = options.clone();
            move || match damage {
                Some(damage) => note_damage(&*disk, &options, &damage).map(Some),
                None => noted(&*disk, &options),
            }
        });
        Ok(found.await?.map(|need| Repair {
            deps: deps.clone(),
            options,
            need,
            peers,
            ranking: PeerRanking::default(),
            begun: None,
        }))
    }

    /// What must be repaired.
    #[must_use]
    pub fn need(&self) -> &RepairPlan {
        &self.need
    }

    /// The service that answers peers during the repair.
    pub fn service(&self) -> Result<Arc<dyn PeerService>, NodeError> {
        let CoreDeps { config, keyring, disk, .. } = &self.deps;
        let archive = Arc::new(archive(config, keyring, disk.clone())?);
        Ok(Arc::new(RepairService { archive, standing: known_standing(&self.need) }))
    }

    /// Repairs the log, and returns once it can be opened. Retries missing entries indefinitely, since this node must
    /// not rejoin without them.
    pub async fn run(mut self) -> Result<(), NodeError> {
        let RepairPlan { file, offset, acknowledged, vote_is_known, .. } = &self.need;
        tracing::error!(
            file,
            offset,
            acknowledged,
            vote_is_known,
            "a durable part of the log is damaged; this node is repairing it from its peers, and will not \
             vote or acknowledge entries until then"
        );
        loop {
            match self.attempt().await {
                Ok(()) => {
                    tracing::warn!(file = self.need.file, "the log is repaired");
                    return Ok(());
                }
                Err(AttemptError::Wait(why)) => tracing::warn!(why, "the repair cannot proceed yet"),
                Err(AttemptError::Failed(error)) => return Err(error),
            }
            tokio::time::sleep(ASK_EVERY).await;
        }
    }

    async fn attempt(&mut self) -> Result<(), AttemptError> {
        let standings = self.ask_all().await;
        let mut rebuild = match self.begun.take() {
            Some(begun) => begun,
            None => self.begin(&standings).await?,
        };
        // Peers whose entries did not fit the log so far.
        let mut refused = BTreeSet::new();
        loop {
            let from = rebuild.next_index();
            match self.fetch(from, &standings, &refused).await {
                Some((peer, entries)) => {
                    let (taken, back) =
                        blocking(move || Ok::<_, NodeError>((rebuild.take(entries), rebuild))).await?;
                    rebuild = back;
                    match taken {
                        Ok(()) => {
                            self.ranking.gave(peer);
                            refused.clear();
                        }
                        Err(why @ StorageError::PeersEntry { .. }) => {
                            tracing::warn!(peer, %why, "rejected a peer's entries; trying other peers");
                            if self.ranking.refuse(peer) {
                                return Err(AttemptError::Wait(format!(
                                    "node {peer}: {why}; fetching all entries again"
                                )));
                            }
                            refused.insert(peer);
                        }
                        Err(other) => return Err(NodeError::from(other).into()),
                    }
                }
                None if rebuild.reaches() => return Ok(blocking(move || rebuild.finish()).await?),
                None => {
                    // The rejected peer may be right, in which case the entries fetched earlier are wrong.
                    if refused.is_empty() {
                        self.begun = Some(rebuild);
                    }
                    let acknowledged = self.need.acknowledged.unwrap_or(0);
                    return Err(AttemptError::Wait(format!(
                        "no reachable peer has a committed entry {from} that matches this node's log, and \
                         this node may have acknowledged entries up to {acknowledged}"
                    )));
                }
            }
        }
    }

    async fn begin(&mut self, standings: &BTreeMap<NodeId, LogStatus>) -> Result<Rebuild, AttemptError> {
        self.ranking.settle();
        let vote = self.vote(standings)?;
        let last_of_others = standings.values().filter_map(|standing| standing.last).max();
        let mut need = self.need.clone().reaching(last_of_others);
        // The estimate for a large damaged range can be days ahead of the log. An entry beyond all other members' logs
        // is committed without this node, and follows every entry that was committed with it.
        if let Some(last) = last_of_others.filter(|_| standings.len() == self.peers.len()) {
            need.acknowledged = need.acknowledged.min(Some(last.saturating_add(1)));
        }
        let (deps, options) = (self.deps.clone(), self.options.clone());
        Ok(blocking(move || Rebuild::begin(deps.disk, deps.entropy, options, need, vote)).await?)
    }

    async fn ask_all(&self) -> BTreeMap<NodeId, LogStatus> {
        let asked = self.peers.iter().map(|peer| async move {
            match self.deps.transport.call(peer, PeerRequest::LogStatus, ASK_EVERY).await {
                Ok(PeerReply::LogStatus(standing)) => Some((peer.node, standing)),
                Ok(_) | Err(_) => None,
            }
        });
        join_all(asked).await.into_iter().flatten().collect()
    }

    /// The vote with which the node rejoins. If a vote may have been lost (always the case if the log's tail is lost),
    /// all other members must report their term: a candidate persists its term before it requests votes, so a lost vote
    /// cannot be from a later term.
    fn vote(&self, standings: &BTreeMap<NodeId, LogStatus>) -> Result<Option<VoteRecord>, AttemptError> {
        let left = self.need.vote.map(|(term, node, committed)| VoteRecord { term, node, committed });
        if self.need.vote_is_known {
            return Ok(left);
        }
        let silent: Vec<_> =
            self.peers.iter().map(|peer| peer.node).filter(|node| !standings.contains_key(node)).collect();
        if !silent.is_empty() {
            return Err(AttemptError::Wait(format!(
                "this node may have lost a vote, so every member must report its term; these have not: {silent:?}"
            )));
        }
        let own = left.map_or(0, |vote| vote.term);
        let term = standings.values().map(|standing| standing.term).fold(own, u64::max);
        let leader = standings.iter().find(|(_, standing)| standing.leads && standing.term == term);
        Ok(Some(match leader {
            Some((leader, _)) => VoteRecord { term, node: *leader, committed: true },
            None => VoteRecord { term: term + 1, node: self.deps.config.node, committed: false },
        }))
    }

    /// Returns committed entries starting at `from`, and the peer that supplied them. Among the least suspected peers,
    /// the one with the highest commit index is asked first.
    async fn fetch(
        &self,
        from: LogIndex,
        standings: &BTreeMap<NodeId, LogStatus>,
        refused: &BTreeSet<NodeId>,
    ) -> Option<(NodeId, Vec<LogEntry>)> {
        let mut peers: Vec<_> = self.peers.iter().filter(|peer| !refused.contains(&peer.node)).collect();
        peers.sort_by_key(|peer| {
            std::cmp::Reverse(standings.get(&peer.node).and_then(|standing| standing.committed))
        });
        ranges::fetch(&*self.deps.transport, self.ranking.order(peers), from).await
    }
}

/// Why an attempt failed.
enum AttemptError {
    /// It may succeed later.
    Wait(String),
    Failed(NodeError),
}

impl From<NodeError> for AttemptError {
    fn from(error: NodeError) -> Self {
        AttemptError::Failed(error)
    }
}

impl PeerService for RepairService {
    fn answer(&self, _from: NodeId, request: PeerRequest) -> BoxFuture<'_, PeerReply> {
        Box::pin(async move {
            match request {
                PeerRequest::LogRange { from } => log_range(self.archive.clone(), from).await,
                PeerRequest::Append(_)
                | PeerRequest::Vote(_)
                | PeerRequest::PreVote(_)
                | PeerRequest::TransferLeader(_)
                | PeerRequest::Snapshot(_)
                | PeerRequest::Forward(_)
                | PeerRequest::HandOver { .. }
                | PeerRequest::HoldLeadership { .. }
                | PeerRequest::Status
                | PeerRequest::WebhookCursors(_)
                | PeerRequest::Disks(_)
                | PeerRequest::Authorizers(_)
                | PeerRequest::Announce(_)
                | PeerRequest::History(_)
                | PeerRequest::Fingerprint { .. }
                | PeerRequest::Selection { .. }
                | PeerRequest::DiskSpace => takes_no_part(),
                PeerRequest::LogStatus => self.standing.map_or_else(takes_no_part, PeerReply::LogStatus),
            }
        })
    }
}

fn takes_no_part() -> PeerReply {
    PeerReply::Refused(
        "this node is repairing its log and does not participate until the repair is complete".to_owned(),
    )
}

/// The status of a damaged log, for another member's repair. It is known only if no later vote was lost and nothing
/// after the reported last entry was acknowledged.
fn known_standing(need: &RepairPlan) -> Option<LogStatus> {
    let is_sure = need.vote_is_known && !need.tail_is_lost;
    let term = need.vote.map_or(0, |(term, ..)| term);
    is_sure.then_some(LogStatus { term, leads: false, committed: None, last: need.acknowledged })
}
