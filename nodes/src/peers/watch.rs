//! Asks every peer for its status once a second, and publishes the reports.

use super::{PeerAddress, PeerReply, PeerRequest, PeerStatus, PeerTransport, Roster};
use crate::supervisor::Supervisor;
use events::ids::NodeId;
use platform::clock::Clock;
use platform::ticks;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::Instant;

/// A peer is asked this often, and must answer within this time.
pub const ASK_EVERY: Duration = Duration::from_secs(1);
/// Until all peers answered once, they are asked this often, so that a cluster starts quickly.
const ASK_EVERY_AT_FIRST: Duration = Duration::from_millis(100);
const ROUNDS_AT_FIRST: u32 = 50;
/// The latency to a peer is the minimum of this many round trips.
const DISTANCE_ROUNDS: usize = 300;
/// The minimum number of round trips to measure. The first ones include a handshake, and are delayed by nodes that are
/// busy starting.
const DISTANCE_ROUNDS_MIN: usize = 60;

/// A new leader sends entries at once, and over a long distance a new connection takes many round trips. So the
/// connection for entries is used in every fifth round, which keeps it open.
const ROUNDS_PER_USE: u32 = 5;

/// What is known of one peer.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PeerReport {
    /// Whether it answered in the last round.
    pub reachable: bool,
    /// Why the peer did not answer.
    pub why: Option<String>,
    /// Its last status.
    pub status: Option<PeerStatus>,
    /// How far the peer's clock was ahead of this node's, in milliseconds. Set only if it was measured in the last
    /// round.
    pub ahead_millis: Option<i64>,
    pub round_trip_micros: Option<u64>,
    /// The shortest round trip in about the last five minutes, which measures network latency without the delays of
    /// busy nodes.
    pub distance_micros: Option<u64>,
    /// Enough round trips have been measured to check the Raft timers against them.
    pub is_distance_sure: bool,
}

/// One report per peer.
pub type PeerReports = BTreeMap<NodeId, PeerReport>;

/// Asks in the background until it is dropped.
pub struct PeerWatch {
    reports: watch::Receiver<Arc<PeerReports>>,
    task: JoinHandle<()>,
}

impl PeerWatch {
    pub fn start(
        supervisor: &Supervisor,
        roster: Arc<Roster>,
        transport: Arc<dyn PeerTransport>,
        clock: Arc<dyn Clock>,
    ) -> Self {
        let (publish, reports) = watch::channel(Arc::new(PeerReports::new()));
        let task = supervisor.spawn_finite("peer monitor", ask_for_ever(roster, transport, clock, publish));
        PeerWatch { reports, task }
    }

    /// The reports of the last round; empty before the first one.
    #[must_use]
    pub fn reports(&self) -> watch::Receiver<Arc<PeerReports>> {
        self.reports.clone()
    }
}

impl Drop for PeerWatch {
    fn drop(&mut self) {
        self.task.abort();
    }
}

async fn ask_for_ever(
    roster: Arc<Roster>,
    transport: Arc<dyn PeerTransport>,
    clock: Arc<dyn Clock>,
    publish: watch::Sender<Arc<PeerReports>>,
) {
    let mut last = PeerReports::new();
    let mut distances: BTreeMap<NodeId, RoundTrips> = BTreeMap::new();
    let mut rounds: u32 = 0;
    loop {
        let peers = roster.peers();
        if rounds.is_multiple_of(ROUNDS_PER_USE) {
            peers.iter().for_each(|peer| keep_open(peer.clone(), transport.clone()));
        }
        let asked = peers.iter().map(|peer| ask(peer, transport.as_ref(), clock.as_ref()));
        let mut round: PeerReports = futures::future::join_all(asked).await.into_iter().collect();
        roster.learn_from_reports(&round);
        for (node, report) in &mut round {
            if report.status.is_none() {
                report.status = last.get(node).and_then(|before| before.status.clone());
            }
            distances.entry(*node).or_default().follow(report);
        }
        rounds = rounds.saturating_add(1);
        let all = round.values().all(|report| report.reachable);
        last = round.clone();
        if publish.send(Arc::new(round)).is_err() {
            return;
        }
        let hurry = !all && rounds < ROUNDS_AT_FIRST;
        ticks::next(if hurry { ASK_EVERY_AT_FIRST } else { ASK_EVERY }).await;
    }
}

/// Keeps the connection for entries open. Entries are sent in order, and use a separate connection for that.
fn keep_open(peer: PeerAddress, transport: Arc<dyn PeerTransport>) {
    tokio::spawn(async move {
        let _ = transport.call_in_order(&peer, PeerRequest::Status, ASK_EVERY).await;
    });
}

/// The last round trips to one peer, in microseconds.
#[derive(Default)]
struct RoundTrips(VecDeque<u64>);

impl RoundTrips {
    /// Records the report's round trip, and sets the report's minimum latency.
    fn follow(&mut self, report: &mut PeerReport) {
        self.0.extend(report.round_trip_micros);
        if self.0.len() > DISTANCE_ROUNDS {
            self.0.pop_front();
        }
        report.distance_micros = self.0.iter().min().copied();
        report.is_distance_sure = self.0.len() >= DISTANCE_ROUNDS_MIN;
    }
}

async fn ask(peer: &PeerAddress, transport: &dyn PeerTransport, clock: &dyn Clock) -> (NodeId, PeerReport) {
    let (wall, before) = (clock.now(), clock.monotonic_millis());
    let began = Instant::now();
    let silent = |why: String| PeerReport { why: Some(why), ..PeerReport::default() };
    let report = match transport.call(peer, PeerRequest::Status, ASK_EVERY).await {
        Ok(PeerReply::Status(status)) => {
            // The peer read its clock about half a round trip ago.
            let elapsed = clock.monotonic_millis().saturating_sub(before);
            let own = wall.plus_millis(elapsed / 2).as_millis();
            PeerReport {
                reachable: true,
                ahead_millis: Some(signed_difference(status.clock.as_millis(), own)),
                status: Some(status),
                round_trip_micros: u64::try_from(began.elapsed().as_micros()).ok(),
                ..PeerReport::default()
            }
        }
        Ok(PeerReply::Stopped(why) | PeerReply::Refused(why)) => silent(why),
        Ok(_) => silent("its reply has an unexpected type".to_owned()),
        Err(error) => silent(error.to_string()),
    };
    (peer.node, report)
}

fn signed_difference(theirs: u64, own: u64) -> i64 {
    let apart = i64::try_from(theirs.abs_diff(own)).unwrap_or(i64::MAX);
    if theirs >= own { apart } else { -apart }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_distance_estimate_ignores_startup_and_load_spikes_but_follows_a_lasting_change() {
        let mut measured = RoundTrips::default();
        let mut after = |rounds: usize, round_trip_micros| {
            let mut report = PeerReport { round_trip_micros, ..PeerReport::default() };
            (0..rounds).for_each(|_| measured.follow(&mut report));
            report.distance_micros.filter(|_| report.is_distance_sure)
        };
        assert_eq!((after(500, None), after(20, Some(150_000))), (None, None));
        assert_eq!((after(40, Some(300)), after(200, Some(150_000))), (Some(300), Some(300)));
        assert_eq!(after(100, Some(150_000)), Some(150_000));
    }
}
