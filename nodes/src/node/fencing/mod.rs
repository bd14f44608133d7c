//! Looks for other histories of this cluster, passes the results to the [`Fence`](crate::fence::Fence), and reports them
//! as health issues.

mod predecessors;
mod probes;

pub(super) use predecessors::greet;

use super::NodeDeps;
use crate::fence::{Closed, Rival, Survey};
use crate::leader::generation::Generations;
use crate::peers::PeerTransport;
use crate::raft::MusterRaft;
use crate::rare_log::RareLog;
use events::ids::Generation;
use futures::future::join_all;
use nodes_api::health_issues::{FENCED, FENCING_UNAVAILABLE, PREDECESSOR_RUNNING, REHEARSAL, TWO_CLUSTERS};
use openraft::async_runtime::watch::WatchReceiver;
use platform::shared_keyring::SharedKeyring;
use platform::ticks;
use probes::Prober;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// On a new NATS connection, a node waits for this long plus two round trips. Silence then means that it may serve.
const LISTEN_MILLIS: u64 = 250;
/// A restored cluster looks for its predecessor for this long.
const SURVEY_FOR: Duration = Duration::from_secs(2);
const ROUND_EVERY: Duration = Duration::from_secs(1);
const ROUND_EVERY_AFTER_RESTORE: Duration = Duration::from_millis(200);
/// The old addresses are contacted for this long after a restore. They may have other owners later.
const VISITS_MILLIS: u64 = 30 * 86_400_000;
/// Members of one cluster have similar terms, and a rebuilt cluster has a far higher one.
const TERMS_APART_MAX: u64 = 1_000;
/// A ticket of another generation is reported for this long.
const TICKET_FOR: Duration = Duration::from_mins(1);

pub(super) struct FencingTask {
    generations: Generations,
    raft: MusterRaft,
    /// Unlike the core's transport, it does not map node IDs to this cluster's addresses.
    transport: Arc<dyn PeerTransport>,
    prober: Prober,
    has_visited: AtomicBool,
}

impl FencingTask {
    pub fn new(
        (generations, raft): (Generations, MusterRaft),
        transport: Arc<dyn PeerTransport>,
        keyring: SharedKeyring,
        deps: &NodeDeps,
    ) -> Self {
        let prober = Prober {
            bus: deps.bus.clone(),
            fence: generations.fence.clone(),
            keyring,
            group: format!("muster-history-{:016x}", deps.entropy.number()),
            listen_for: Duration::from_millis(LISTEN_MILLIS + 2 * generations.config.raft.round_trip_ms),
            started: Instant::now(),
            link: parking_lot::Mutex::default(),
        };
        generations.fence.listen_for(prober.listen_for);
        FencingTask { generations, raft, transport, prober, has_visited: AtomicBool::new(false) }
    }

    pub async fn run(self) {
        tokio::join!(self.prober.run(), self.visit_predecessors(), self.decide());
    }

    async fn visit_predecessors(&self) {
        let Generations { fence, projector, .. } = &self.generations;
        let predecessors = fence.record().predecessors;
        loop {
            let age = projector.read(|fold| fold.restored_at().map(|at| fold.stamp().millis_since(at)));
            if fence.is_restoring() || age < Some(VISITS_MILLIS) {
                let visit = |members| predecessors::visit(&self.generations, &*self.transport, members);
                join_all(predecessors.iter().map(Vec::as_slice).map(visit)).await;
            }
            self.has_visited.store(true, Ordering::Relaxed);
            ticks::next(ROUND_EVERY).await;
        }
    }

    async fn decide(&self) {
        let (fence, failures) = (&self.generations.fence, RareLog::default());
        let mut witnessed: Option<(Generation, Instant)> = None;
        loop {
            let record = fence.record();
            if let Err(error) = fence.save().await
                && failures.may_speak().is_some()
            {
                tracing::error!(%error, "cannot store the takeover statements");
            }
            // A reply may come from a member that has just started. The exchange after it identifies that member.
            let earlier = fence.sightings.lock().rivals();
            let identified = self.generations.share().await;
            let rivals = fence.sightings.lock().rivals();
            let peers = self.generations.roster.peers();
            let is_certain = |rival: &&Rival| {
                earlier.iter().any(|it| it.node == rival.node)
                    && (identified.contains(&rival.node) || peers.iter().all(|peer| peer.node != rival.node))
            };
            let certain: Vec<_> = rivals.iter().filter(is_certain).collect();
            witnessed = fence.witnessed_takeover().map(|generation| {
                witnessed.filter(|(known, _)| *known == generation).unwrap_or((generation, Instant::now()))
            });
            // Two recoveries that did not know of each other must not both stop. They report TWO_CLUSTERS instead.
            let claim = record.pending.as_ref().filter(|_| record.is_unopposed);
            let opposes = |rival: &&Rival| {
                claim.zip(rival.generation).is_none_or(|(claim, theirs)| claim.replaces.contains(&theirs))
            };
            let opponents: Vec<_> = rivals.iter().filter(opposes).collect();
            let survey = self.survey(&opponents, opponents.iter().any(is_certain), witnessed);
            fence.set_survey(survey, self.has_majority());
            self.report(&certain);
            let is_urgent = fence.closed() == Some(Closed::Restoring)
                || self.prober.started.elapsed() < SURVEY_FOR
                || witnessed.is_some();
            let pause = if is_urgent { ROUND_EVERY_AFTER_RESTORE } else { ROUND_EVERY };
            let _ = timeout_at(ticks::next(pause).deadline(), fence.differs_from(&record)).await;
        }
    }

    fn survey(
        &self,
        rivals: &[&Rival],
        is_certain: bool,
        witnessed: Option<(Generation, Instant)>,
    ) -> Survey {
        let since = self.prober.link.lock().since;
        let has_waited = since.unwrap_or(self.prober.started).elapsed() >= SURVEY_FOR;
        match since {
            _ if is_certain => Survey::Found,
            _ if !rivals.is_empty() || !has_waited || !self.has_visited.load(Ordering::Relaxed) => {
                Survey::Undecided
            }
            None => Survey::WithoutNats,
            // A test copy that meets production hears its terminals before its nodes, so the search starts again.
            Some(_) => match witnessed {
                Some((generation, at)) if at.elapsed() >= SURVEY_FOR => Survey::Confirmed(generation),
                Some(_) | None => Survey::Clear,
            },
        }
    }

    /// True during an election too, so that a restored copy does not mistake a failover for a lost cluster.
    fn has_majority(&self) -> bool {
        let Generations { config, roster, reports, .. } = &self.generations;
        let (term, voters) = (self.raft.metrics().borrow_watched().current_term, roster.voters());
        let reports = reports.borrow().clone();
        let status = |node| reports.get(node).filter(|report| report.reachable)?.status.as_ref();
        let others = voters.iter().filter_map(status).filter(|it| it.term.abs_diff(term) <= TERMS_APART_MAX);
        voters.contains(&config.node) && 2 * (others.count() + 1) > voters.len()
    }

    fn report(&self, rivals: &[&Rival]) {
        let Generations { config, fence, projector, .. } = &self.generations;
        let (board, closed, own) = (&projector.measures().health_issues, fence.closed(), fence.generation());
        let list = |rivals: &[&Rival]| rivals.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
        let leader = self.raft.metrics().borrow_watched().current_leader;
        let is_lagging = leader.is_some_and(|leader| {
            fence.sightings.lock().member(leader).is_some_and(|it| it.generation > own)
        });
        let fenced = closed.filter(|why| matches!(why, Closed::Replaced { .. }) && !is_lagging);
        board.set(&FENCED, fenced.map(|why| why.to_string()));
        let waiting = (closed == Some(Closed::AwaitsOperator)).then(|| match rivals {
            [] => format!("{}; the predecessor does not reply now", PREDECESSOR_RUNNING.cause),
            _ => format!("{}: {}", PREDECESSOR_RUNNING.cause, list(rivals)),
        });
        let writes = match fence.is_restoring() {
            true => "",
            false => {
                "; this cluster may have confirmed writes, which `muster backup fence writes --against` lists"
            }
        };
        board.set(&PREDECESSOR_RUNNING, waiting.map(|what| what + writes));
        let foreign: Vec<_> = rivals.iter().copied().filter(|rival| rival.generation != Some(own)).collect();
        let evidence = if foreign.is_empty() { self.foreign_ticket() } else { Some(list(&foreign)) };
        let both =
            |evidence| format!("{}: {evidence}; this cluster has generation {own}", TWO_CLUSTERS.cause);
        board.set(&TWO_CLUSTERS, evidence.filter(|_| closed.is_none()).map(both));
        let unavailable = match config.limits.danger_disable_fencing {
            true => Some("`limits.danger_disable_fencing` is set"),
            false => self.prober.link.lock().is_forbidden.then_some(FENCING_UNAVAILABLE.cause),
        };
        board.set(&FENCING_UNAVAILABLE, unavailable.map(str::to_owned));
        board.set(&REHEARSAL, fence.is_rehearsal.then(|| REHEARSAL.cause.to_owned()));
    }

    /// Terminals reveal a cluster that sends no announcements, by presenting its tickets here.
    fn foreign_ticket(&self) -> Option<String> {
        let Generations { fence, projector, .. } = &self.generations;
        let (generation, at) = (*projector.measures().foreign_ticket.lock())?;
        let announced = fence.sightings.lock().generations.get(&generation).copied();
        let is_explained =
            generation == fence.generation() || announced.is_some_and(|it| it + TICKET_FOR > at);
        (at.elapsed() < TICKET_FOR && !is_explained)
            .then(|| format!("terminals present new tickets of generation {generation}"))
    }
}
