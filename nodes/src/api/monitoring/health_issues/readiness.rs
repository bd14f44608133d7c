//! Detects what currently prevents this node from serving. Health checks are unauthenticated, so everything here must
//! be cheap.

use crate::api::ApiState;
use crate::bus::BusHealth;
use crate::clock_guard::ClockVerdict;
use crate::raft::leadership::Leadership;
use crate::raft_types::TypeConfig;
use events::ids::NodeId;
use nodes_api::health_issues::{self, Finding, NotReadyCode};
use nodes_storage::LOG_FOLDER;
use nodes_storage::disk_space::DiskSpace;
use openraft::RaftMetrics;
use openraft::async_runtime::watch::WatchReceiver;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// A write to the log takes milliseconds.
const HANGS_AFTER: Duration = Duration::from_secs(5);

/// Returns the health issues that make this node not ready, and all those that its components raised.
pub fn health_issues(state: &ApiState) -> Vec<Finding> {
    let deps = &state.deps;
    let metrics = deps.raft.metrics().borrow_watched().clone();
    let mut found = deps.measures.health_issues.raised();
    if state.draining.load(Ordering::Relaxed) {
        found.push(health_issues::DRAINING.found());
    }
    found.extend(hanging_disk(state));
    found.extend(against_commits(state, &metrics));
    let has =
        |found: &[Finding], code| found.iter().any(|finding| finding.health_issue.unready == Some(code));
    let bus = deps.bus.borrow().clone();
    match bus {
        BusHealth::Refused(why) => found.push(health_issues::NATS_REFUSES.because(why)),
        // The server probe usually reports a more specific cause.
        BusHealth::Disconnected if !has(&found, NotReadyCode::NoBus) => {
            found.push(health_issues::NATS_UNREACHABLE.found());
        }
        BusHealth::Disconnected | BusHealth::Connected => {}
    }
    // A node that cannot commit leaves the queue group on its own, so report this only if there is no other cause.
    if found.iter().all(|finding| finding.health_issue.unready.is_none()) && !*deps.joined.borrow() {
        found.push(health_issues::NOT_JOINED.found());
    }
    found
}

pub fn hanging_disk(state: &ApiState) -> Option<Finding> {
    let log = state.deps.config.data_directory.join(LOG_FOLDER);
    let what = state.deps.measures.disk_calls.stuck(HANGS_AFTER, |path| path.starts_with(&log))?;
    Some(health_issues::DISK_HANGS.because(what))
}

fn against_commits(state: &ApiState, metrics: &RaftMetrics<TypeConfig>) -> Vec<Finding> {
    if let Err(error) = &metrics.running_state {
        return vec![health_issues::STOPPED.because(error.to_string())];
    }
    if let Some(cause) = super::times::of_disk(state).or_else(|| super::keyring::obsolete(state)) {
        return vec![cause];
    }
    let deps = &state.deps;
    let space = *deps.disk_space.borrow();
    let DiskSpace { free_bytes, reserve_bytes } = space;
    let (lag, bound) = (lag_entries(state, metrics), deps.config.api.limits.ready_lag_entries);
    let mut is_behind = lag > bound;
    let upgrade = state.read(|projector| deps.levels.incomplete_upgrade(projector));
    if let Some(why) = upgrade.filter(|_| !is_behind && metrics.current_leader.is_some()) {
        return vec![health_issues::UPGRADE_INCOMPLETE.because(why)];
    }
    let mut found = Vec::new();
    match Leadership::of(metrics) {
        _ if !space.is_enough() => found.push(health_issues::NO_ROOM.because(format!(
            "the disk is nearly full: {free_bytes} bytes are left, below the reserve of {reserve_bytes}, so \
             the node accepts no writes"
        ))),
        Leadership::Nobody => found.push(health_issues::NO_LEADER.because("this node knows of no leader")),
        _ if *deps.serving.borrow() => {}
        Leadership::Here { .. } | Leadership::HereSoon => {
            found.push(health_issues::NO_QUORUM.because(why_the_leader_waits(state, metrics)));
        }
        Leadership::Elsewhere(leader) if answers(state, leader.node) => is_behind = true,
        Leadership::Elsewhere(leader) => {
            found.push(
                health_issues::NO_QUORUM
                    .because(format!("the leader (node {}) is not responding", leader.node)),
            );
        }
    }
    if is_behind {
        found.push(health_issues::LAGGING.because(format!("it is {lag} entries behind the leader")));
    }
    found
}

fn answers(state: &ApiState, peer: NodeId) -> bool {
    state.deps.reports.borrow().get(&peer).is_some_and(|report| report.reachable)
}

/// Names the members that the leader is waiting for, so that operators do not look for the fault on the leader.
fn why_the_leader_waits(state: &ApiState, metrics: &RaftMetrics<TypeConfig>) -> String {
    let needed = match state.deps.clock_guard.verdict() {
        ClockVerdict::Off { .. } => {
            return "it is the leader, but its clock differs from those of the other members".to_owned();
        }
        ClockVerdict::Unjudged => "a quorum whose clocks agree with its own",
        ClockVerdict::Agrees => "a quorum",
    };
    let peers = metrics.replication.iter().flatten().filter(|(peer, _)| **peer != metrics.id);
    let waited_for = peers.filter_map(|(&peer, matched)| match answers(state, peer) {
        false => Some(format!("node {peer} is not responding")),
        true if matched.map(|at| at.index) < metrics.last_log_index => {
            Some(format!("node {peer} responds, but is not storing entries"))
        }
        true => None,
    });
    [format!("it is the leader, and is waiting for {needed}")]
        .into_iter()
        .chain(waited_for)
        .collect::<Vec<_>>()
        .join("; ")
}

/// Entries that are known to be committed, from the leader or from what another node applied, and are not applied here.
pub fn lag_entries(state: &ApiState, metrics: &RaftMetrics<TypeConfig>) -> u64 {
    let told = metrics.cluster_committed.map_or(0, |log_id| log_id.index);
    let reports = state.deps.reports.borrow().clone();
    let peers = reports.values().filter_map(|report| report.status.as_ref()).map(|status| status.applied);
    peers.max().unwrap_or(0).max(told).saturating_sub(state.read(|projector| projector.applied()))
}
