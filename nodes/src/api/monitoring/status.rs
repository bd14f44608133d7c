//! The status of this node and what it knows of the others.

use super::census::FleetCounts;
use super::health_issues;
use crate::api::{ApiDeps, ApiState};
use crate::bus::BusHealth;
use crate::clock_guard::ClockVerdict;
use crate::leader::automation::Automation;
use crate::leader::distance::Distance;
use crate::peers::roster::Member;
use crate::peers::watch::PeerReports;
use crate::raft_types::TypeConfig;
use crate::webhooks::receivers_digest;
use axum::Json;
use data_encoding::BASE64;
use events::ids::NodeId;
use events::keyring::Keyring;
use events::keyring::rotation::KeyList;
use events::vocabulary::MemberPlace;
use nodes_api::{
    AutomationView, ClockView, DigestAt, DistanceView, LoadedKey, MemberView, MembershipStatus, NatsView,
    RecentHeartbeats, RegionTerminalsView, Role, Status,
};
use openraft::async_runtime::watch::WatchReceiver;
use openraft::{RaftMetrics, ServerState};
use platform::key_fingerprints::fingerprints;
use projector::view::RestoreProgress;
use projector::{Projector, RegionTerminals};
use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

pub(in crate::api) async fn status(state: ApiState) -> Json<Status> {
    let counted = state.census.now(&state).await;
    let status = without_health_issues(&state, &counted);
    let found = health_issues::all(&state, &status, &counted);
    let authorizers = state.deps.measures.authorizers.list();
    let recent_requests = state.deps.measures.authorizers.recent_requests();
    Json(Status {
        authorizers,
        recent_requests,
        health_issues: found.into_iter().map(Into::into).collect(),
        ..status
    })
}

pub(in crate::api) fn without_health_issues(state: &ApiState, counted: &FleetCounts) -> Status {
    let deps = &state.deps;
    let metrics = deps.raft.metrics();
    let metrics = metrics.borrow_watched().clone();
    let (applied, stamp, counts, breaker) = deps.projector.read(|projector| {
        (projector.applied(), projector.stamp(), projector.counts(), projector.tightest_breaker())
    });
    let (mut stopped_parts, held_steps) =
        deps.projector.read(|projector| (projector.breaker_parts(), projector.held_count()));
    stopped_parts.retain(|part| part.open);
    let mut stopped_rules = deps.projector.read(Projector::rule_breakers);
    stopped_rules.retain(|rule| rule.breaker.open);
    let digests: Vec<DigestAt> = deps.projector.digests().into_iter().map(DigestAt::from).collect();
    let reports = deps.reports.borrow().clone();
    // The restored log may contain the record of an earlier restore.
    let is_latest = |restore: &RestoreProgress| {
        !deps.generations.fence.is_restoring()
            && restore.generation == deps.projector.read(Projector::generation)
    };
    let own = deps.config.own_member();
    let (count, within_millis) = deps.measures.heartbeat_rate.lock().recent();
    Status {
        cluster: deps.config.cluster,
        node: deps.config.node,
        name: own.name.clone(),
        region: own.region.to_string(),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        role: role(&metrics),
        leader: metrics.current_leader,
        term: metrics.current_term,
        last_log: metrics.last_log_index,
        committed: metrics.cluster_committed.map(|log_id| log_id.index),
        applied,
        stamp,
        snapshot: metrics.snapshot.map(|log_id| log_id.index),
        digest: digests.last().copied(),
        digests,
        automation: automation(&deps.automation.now()),
        breaker,
        stopped_parts,
        stopped_rules,
        held_steps,
        clock: clock(deps.clock_guard.verdict()),
        harmful_rules: deps.projector.read(Projector::harmful_rules),
        level: projector::SNAPSHOT_VERSION,
        level_in_force: deps.projector.read(Projector::level_in_force),
        heartbeat_ms: deps.projector.read(Projector::heartbeat_millis),
        members: members(state, &reports, applied),
        webhook_receivers: receivers_digest(&deps.config.webhooks),
        archive: deps.measures.archive.lock().clone(),
        deleted_through: *deps.measures.deleted_through.lock(),
        last_missing_entry: deps.gaps.last_missing(),
        distance: distance(state, &reports),
        nats: nats(deps),
        counts,
        recent_heartbeats: RecentHeartbeats { count, within_millis },
        silent: counted.silent,
        terminals: terminals(counted.terminals.clone()),
        restore: counted
            .restore
            .clone()
            .filter(is_latest)
            .map(|restore| with_first_recovery_point(deps, restore)),
        backup_age_seconds: *deps.measures.backup_age_seconds.lock(),
        backup_missing: is_backup_missing(deps),
        lacking_keys: counted.lacking.clone(),
        certificates: deps.measures.certificates.installed.lock().clone(),
        keys: loaded_keys(&deps.keyring.current()),
        counters: state.counters_by_name().into_iter().map(|(name, it)| (name, it.count)).collect(),
        authorizers: Vec::new(),
        recent_requests: Vec::new(),
        health_issues: Vec::new(),
    }
}

/// A rehearsal and a node behind the fence cannot take a backup that counts.
pub(super) fn is_backup_missing(deps: &ApiDeps) -> bool {
    let fence = &deps.generations.fence;
    deps.measures.lacks_off_disk_backup.load(Ordering::Relaxed)
        && deps.config.limits.expect_backups
        && !fence.is_rehearsal
        && fence.closed().is_none()
        && deps.projector.read(|projector| projector.counts().burned) > 0
}

/// A takeover that waited for an operator starts a second generation, but the data was lost by the first.
fn with_first_recovery_point(deps: &ApiDeps, mut restore: RestoreProgress) -> RestoreProgress {
    if deps.generations.fence.record().completed_by == Some(restore.generation) {
        let earlier = |projector: &Projector| {
            projector.lost_periods().iter().rfind(|it| it.until < restore.restored_at).copied()
        };
        restore.recovery_point = deps.projector.read(earlier).map(|period| period.recovery_point);
    }
    restore
}

fn loaded_keys(keyring: &Keyring) -> Vec<LoadedKey> {
    let of_list = |list: KeyList| {
        let active = keyring.progress(list).active;
        fingerprints(keyring, list).into_iter().map(move |(key, fingerprint)| LoadedKey {
            purpose: list.as_str().to_owned(),
            key,
            active: key == active,
            fingerprint,
        })
    };
    KeyList::ALL.into_iter().flat_map(of_list).collect()
}

fn distance(state: &ApiState, reports: &PeerReports) -> DistanceView {
    let timers = &state.deps.config.raft;
    let Distance { round_trip_ms, misfit } = Distance::measured(timers, &state.deps.roster, reports);
    let leader_regions = timers.leader_regions.iter().map(ToString::to_string).collect();
    DistanceView { round_trip_ms, misfit, leader_regions }
}

fn terminals(by_region: BTreeMap<String, RegionTerminals>) -> BTreeMap<String, RegionTerminalsView> {
    let view = |(region, RegionTerminals { heard, silent })| (region, RegionTerminalsView { heard, silent });
    by_region.into_iter().map(view).collect()
}

fn nats(deps: &ApiDeps) -> NatsView {
    let (connected, refused) = match &*deps.bus.borrow() {
        BusHealth::Connected => (true, None),
        BusHealth::Disconnected => (false, None),
        BusHealth::Refused(why) => (false, Some(why.clone())),
    };
    let used = deps.bus_server.as_ref().and_then(|server| server.borrow().clone()).filter(|_| connected);
    let is_far = used.as_ref().is_some_and(|used| used.is_far);
    let ticket_keys = deps.measures.ticket_keys.lock().clone();
    NatsView { connected, refused, server: used.map(|used| used.address), is_far, ticket_keys }
}

fn role(metrics: &RaftMetrics<TypeConfig>) -> Role {
    match metrics.state {
        _ if metrics.running_state.is_err() => Role::Stopped,
        ServerState::Leader => Role::Leader,
        ServerState::Follower => Role::Follower,
        ServerState::Candidate => Role::Candidate,
        ServerState::Learner => Role::Learner,
        ServerState::Shutdown => Role::Stopped,
    }
}

fn automation(automation: &Automation) -> AutomationView {
    match automation {
        Automation::Running => AutomationView { running: true, why: None },
        Automation::Stopped { peer, index, own, theirs } => stopped(format!(
            "at index {index}, the state digest is {own} on this node, but node {peer} has {theirs}"
        )),
        Automation::LogDiffers(difference) => {
            let signed = &difference.checkpoint;
            stopped(format!(
                "the checkpoint at log index {} covers {} entries with root {}, but this node's entries \
                 have root {}: run `muster log verify` on every member's log",
                signed.index,
                signed.size,
                BASE64.encode(&signed.root),
                BASE64.encode(&difference.own)
            ))
        }
        Automation::CheckpointForged { index, why } => {
            stopped(format!("the checkpoint at log index {index} is not valid for this cluster: {why}"))
        }
    }
}

fn stopped(why: String) -> AutomationView {
    AutomationView { running: false, why: Some(why) }
}

fn clock(verdict: ClockVerdict) -> ClockView {
    match verdict {
        ClockVerdict::Unjudged => ClockView::Unjudged,
        ClockVerdict::Agrees => ClockView::Agrees,
        ClockVerdict::Off { by_millis } => ClockView::Off { by_millis },
    }
}

/// Lists Raft's members, and those that operators added but that Raft does not have yet.
fn members(state: &ApiState, reports: &PeerReports, applied: u64) -> Vec<MemberView> {
    let decided: BTreeMap<NodeId, Option<MemberPlace>> =
        state.read(|projector| projector.members().map(|(node, place)| (node, place.cloned())).collect());
    let mut members: BTreeMap<NodeId, (Member, MembershipStatus)> = BTreeMap::new();
    for member in state.deps.roster.members() {
        let standing = match (decided.get(&member.id), member.votes) {
            (Some(None), _) => MembershipStatus::Leaving,
            (Some(Some(place)), false) if place.votes => MembershipStatus::Joining,
            (_, true) => MembershipStatus::Voter,
            (_, false) => MembershipStatus::Learner,
        };
        members.insert(member.id, (member, standing));
    }
    for (id, place) in decided {
        let Some(MemberPlace { name, region, address, votes }) = place else { continue };
        let standing = if votes { MembershipStatus::Joining } else { MembershipStatus::Learner };
        let joining = || Member { id, name, region: region.to_string(), address, votes: false };
        members.entry(id).or_insert_with(|| (joining(), standing));
    }
    members.into_values().map(|(member, standing)| view(state, member, standing, reports, applied)).collect()
}

fn view(
    state: &ApiState,
    member: Member,
    standing: MembershipStatus,
    reports: &PeerReports,
    applied: u64,
) -> MemberView {
    let own = member.id == state.deps.config.node;
    let report = reports.get(&member.id);
    let status = report.and_then(|report| report.status.as_ref());
    MemberView {
        id: member.id,
        name: member.name,
        region: member.region,
        address: member.address,
        standing: Some(standing),
        reachable: own || report.is_some_and(|report| report.reachable),
        why: report.and_then(|report| report.why.clone()),
        applied: if own { Some(applied) } else { status.map(|status| status.applied) },
        ahead_millis: report.and_then(|report| report.ahead_millis),
        round_trip_micros: report.and_then(|report| report.round_trip_micros),
        version: if own {
            Some(env!("CARGO_PKG_VERSION").to_owned())
        } else {
            status.map(|status| status.version.clone())
        },
    }
}
