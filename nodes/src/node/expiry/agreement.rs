//! Agrees on the next horizon. Each member computes it from its own log, so one member's fault cannot become the only
//! record of the past.

use super::{ExpiryTask, Failure};
use crate::applied_tree::Head;
use crate::history::HistoryReader;
use crate::node::history_start::ask;
use crate::peers::PeerReply;
use crate::peers::message::HistoryRequest;
use crate::raft::log_store::encode_membership;
use events::ids::{LogIndex, NodeId};
use events::log::horizon::Horizon;
use events::time::Timestamp;
use events::vocabulary::{CheckpointSigned, HorizonAdvanced};
use openraft::async_runtime::watch::WatchReceiver;
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// The longest pause after an attempt that gave no horizon.
const RETRY_AFTER_MAX: Duration = Duration::from_mins(1);

type Target = (LogIndex, Timestamp);

/// The leader's request to this node, and the result.
#[derive(Default)]
pub(in crate::node) struct Preparation {
    requested: Mutex<Option<Target>>,
    result: Mutex<Option<(Target, Result<Horizon, String>)>>,
}

impl Preparation {
    pub fn answer(&self, index: LogIndex, stamp: Timestamp) -> PeerReply {
        let mut result = self.result.lock();
        match result.clone().filter(|(target, _)| *target == (index, stamp)) {
            Some((_, Ok(horizon))) => PeerReply::PreparedHorizon(Some(Box::new(horizon))),
            Some((_, Err(why))) => {
                // The next request tries again.
                *result = None;
                PeerReply::Refused(why)
            }
            None => {
                *self.requested.lock() = Some((index, stamp));
                PeerReply::PreparedHorizon(None)
            }
        }
    }
}

/// The leader's progress.
#[derive(Default)]
pub(super) struct Proposal {
    horizon: Option<Horizon>,
    retry_at: Option<Instant>,
    failure: Option<String>,
}

impl ExpiryTask {
    fn permits(&self, (index, stamp): Target) -> bool {
        self.projector.read(|state| state.retention().permits(index, stamp, state.stamp()))
    }

    pub(super) async fn compute(
        self: &Arc<Self>,
        target: Target,
    ) -> Result<Option<(Horizon, Vec<u8>)>, Failure> {
        // Dropped with this task, which stops the replay.
        let asked = Arc::new(());
        let log = HistoryReader::new(&self.history.history, &asked);
        self.blocking(move |_| Ok(log.horizon_at(target)?)).await
    }

    /// Stores the snapshot of the last entry within `target`, in place of earlier proposals.
    async fn prepare(self: &Arc<Self>, target: Target) -> Result<Option<Horizon>, Failure> {
        if self.projector.tree().compared().borrow().difference.is_some() {
            return Err("its log differs from a signed checkpoint".into());
        }
        let Some((horizon, state)) = self.compute(target).await? else { return Ok(None) };
        *self.history.preparation.result.lock() = None;
        self.blocking(move |task| {
            let adopted = task.store.current().map(|it| it.index);
            let logged = task.projector.read(|state| state.retention().horizon.as_ref().map(|it| it.index));
            task.store.remove(|index| Some(index) > adopted && Some(index) != logged)?;
            task.store.save(&task.config.data_directory, &horizon, &state)?;
            Ok(Some(horizon))
        })
        .await
    }

    /// A request that this node's own state does not permit costs no work.
    pub(super) async fn prepare_for_leader(self: &Arc<Self>) {
        let preparation = &self.history.preparation;
        let Some(target) = preparation.requested.lock().take() else { return };
        let is_done = preparation.result.lock().as_ref().is_some_and(|(done, _)| *done == target);
        if !is_done && self.permits(target) {
            let prepared =
                self.prepare(target).await.and_then(|it| Ok(it.ok_or("its log has no such entry")?));
            *preparation.result.lock() = Some((target, prepared.map_err(|error| error.to_string())));
        }
    }

    pub(super) async fn propose(self: &Arc<Self>, proposal: &mut Proposal) -> Result<(), Failure> {
        let (due, step) = self
            .projector
            .read(|state| (state.retention().next_horizon(state.stamp()), state.retention().step_millis()));
        let Some(target) = due.filter(|_| self.raft.is_leader() && *self.signer.serving.borrow()) else {
            *proposal = Proposal::default();
            return Ok(());
        };
        if proposal.retry_at.is_none_or(|at| at <= Instant::now()) {
            let result = self.advance(&mut proposal.horizon, target).await;
            if result.is_err() || proposal.horizon.is_none() {
                proposal.retry_at = Some(Instant::now() + Duration::from_millis(step).min(RETRY_AFTER_MAX));
            }
            match result {
                Ok(false) => {}
                Ok(true) => proposal.failure = None,
                Err(error) => proposal.failure = Some(format!("the horizon cannot advance: {error}")),
            }
        }
        proposal.failure.clone().map_or(Ok(()), |why| Err(why.into()))
    }

    /// Returns false while other members are still computing.
    async fn advance(
        self: &Arc<Self>,
        proposed: &mut Option<Horizon>,
        target: Target,
    ) -> Result<bool, Failure> {
        let is_permitted = |horizon: &Horizon| self.permits((horizon.index, horizon.stamp));
        if !proposed.as_ref().is_some_and(is_permitted) {
            *proposed = self.prepare(target).await?.filter(is_permitted);
        }
        let Some(horizon) = proposed.clone() else { return Ok(true) };
        if !self.is_on_majority(&horizon).await? {
            return Ok(false);
        }
        let tree = horizon.tree();
        let CheckpointSigned { generation, signature, .. } =
            self.signer.sign(Head { size: tree.size(), root: tree.root() })?;
        let members = self.raft.metrics().borrow_watched().membership_config.clone();
        let membership = encode_membership(members.membership())?.into();
        let horizon = Horizon { generation, signature, membership, ..horizon };
        self.signer.proposer.propose_events(&[HorizonAdvanced { horizon }.into()]).await?;
        Ok(true)
    }

    async fn is_on_majority(&self, horizon: &Horizon) -> Result<bool, Failure> {
        let (peers, voters) = (self.roster.peers(), self.roster.voters());
        let request = HistoryRequest::PrepareHorizon { index: horizon.index, stamp: horizon.stamp };
        let replies =
            futures::future::join_all(peers.iter().map(|peer| ask(&*self.transport, peer, request))).await;
        let (mut agreed, mut working, mut refusals) =
            (BTreeSet::from([self.config.node]), BTreeSet::new(), Vec::new());
        for (node, reply) in peers.iter().map(|peer| peer.node).zip(replies) {
            match reply {
                Ok(PeerReply::PreparedHorizon(Some(theirs))) if *theirs == *horizon => {
                    _ = agreed.insert(node)
                }
                Ok(PeerReply::PreparedHorizon(Some(_))) => {
                    return Err(format!(
                        "node {node} computes a different state or Merkle root at log index {}",
                        horizon.index
                    )
                    .into());
                }
                Ok(_) => _ = working.insert(node),
                Err(why) => refusals.push(format!("node {node}: {why}")),
            }
        }
        let is_majority = |nodes: &BTreeSet<NodeId>| {
            2 * voters.iter().filter(|it| nodes.contains(it)).count() > voters.len()
        };
        match is_majority(&(&agreed | &working)) {
            true => Ok(is_majority(&agreed)),
            false => Err(refusals.join("; ").into()),
        }
    }
}
