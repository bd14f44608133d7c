//! Decides whether messages that this node accepts can be committed now. While they cannot, it leaves the queue
//! group, so that its region's messages go to other nodes.

use super::lag::Lag;
use super::levels::is_served;
use crate::clock_guard::{ClockGuard, ClockVerdict};
use crate::fence::Fence;
use crate::peers::watch::PeerReports;
use crate::raft::MusterRaft;
use crate::raft::leadership::{Leadership, LeadershipWatch};
use crate::raft::older_disk::DiskState;
use crate::raft_types::TypeConfig;
use crate::shared_projector::SharedProjector;
use events::ids::LogIndex;
use events::keyring::rotation::KeyList;
use events::keyring::{KeyNumbers, Keyring};
use nodes_storage::disk_space::DiskSpace;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::{Instant as _, RaftMetrics};
use platform::shared_keyring::SharedKeyring;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::Instant;

/// How often a node that does not serve checks whether it may.
const LOOK_AGAIN_AFTER: Duration = Duration::from_millis(20);

/// The rotations that the log records.
#[must_use]
pub fn logged_keys(projector: &SharedProjector) -> [(KeyList, KeyNumbers); 2] {
    projector.read(|projector| {
        let rotation = projector.key_rotation();
        [(KeyList::Cluster, rotation.key_sets), (KeyList::Ticket, rotation.ticket_keys)]
    })
}

/// A key that is active in `keyring`, although the log has retired it. Other nodes would refuse what it signs.
#[must_use]
pub fn retired_active_key(keyring: &Keyring, projector: &SharedProjector) -> Option<(KeyList, u32)> {
    logged_keys(projector).into_iter().find_map(|(list, logged)| {
        let active = keyring.progress(list).active;
        (active < logged.oldest).then_some((list, active))
    })
}

pub struct ServingMonitor {
    pub fence: Arc<Fence>,
    pub keyring: SharedKeyring,
    pub projector: SharedProjector,
    pub raft: MusterRaft,
    pub leadership: LeadershipWatch,
    pub clock_guard: Arc<ClockGuard>,
    pub reports: watch::Receiver<Arc<PeerReports>>,
    pub disk_space: watch::Receiver<DiskSpace>,
    pub disk_state: watch::Receiver<DiskState>,
    /// This node's applied index.
    pub applied: watch::Receiver<LogIndex>,
    /// A leader stops serving if it has not heard from a majority for this long.
    pub quorum_within: Duration,
}

impl ServingMonitor {
    /// Publishes each change, until Raft or the reports end.
    pub async fn run(mut self, publish: watch::Sender<bool>) {
        let (metrics, mut lag) = (self.raft.metrics(), Lag::default());
        loop {
            let now = metrics.borrow_watched().clone();
            // After a reconnect to NATS, the proposer does the waiting, so that the node stays in the queue group.
            let may_serve = *publish.borrow() || !self.fence.is_listening();
            let serving = self.judge(&now, &mut lag) && may_serve;
            publish.send_if_modified(|before| std::mem::replace(before, serving) != serving);
            let goes_on = tokio::select! {
                goes_on = self.leadership.changed() => goes_on,
                changed = self.reports.changed() => changed.is_ok(),
                changed = self.disk_space.changed() => changed.is_ok(),
                () = self.fence.until_closed(), if serving => true,
                // None of these signals a lost majority or a changed clock, so it is checked at an interval too.
                () = tokio::time::sleep(if serving { self.quorum_within } else { LOOK_AGAIN_AFTER }) => true,
            };
            if !goes_on {
                publish.send_replace(false);
                return;
            }
        }
    }

    fn judge(&self, metrics: &RaftMetrics<TypeConfig>, lag: &mut Lag) -> bool {
        if self.fence.closed().is_some()
            || !self.projector.read(is_served)
            || metrics.running_state.is_err()
            || !self.disk_space.borrow().is_enough()
        {
            return false;
        }
        if *self.disk_state.borrow() != DiskState::Current
            || retired_active_key(&self.keyring.current(), &self.projector).is_some()
        {
            return false;
        }
        match Leadership::of(metrics) {
            Leadership::Here { .. } => {
                self.has_quorum(metrics) && self.clock_guard.verdict() == ClockVerdict::Agrees
            }
            Leadership::HereSoon | Leadership::Nobody => false,
            Leadership::Elsewhere(leader) => {
                let reports = self.reports.borrow();
                let report = reports.get(&leader.node).filter(|report| report.reachable);
                let status = report.and_then(|report| report.status.as_ref());
                status.is_some_and(|status| {
                    lag.is_fresh(*self.applied.borrow(), status.applied, Instant::now())
                })
            }
        }
    }

    fn has_quorum(&self, metrics: &RaftMetrics<TypeConfig>) -> bool {
        let alone = metrics.membership_config.voter_ids().count() <= 1;
        alone || metrics.last_quorum_acked.is_some_and(|acked| acked.elapsed() < self.quorum_within)
    }
}
