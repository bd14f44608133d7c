use super::*;
use anyhow::anyhow;
use nodes_api::health_issues::{
    ARCHIVE_MIXED, BREAKER_OPEN, CLOCK_OFF, DISK_HANGS, HealthIssue, KEYS_LACKING, NATS_UNREACHABLE,
    NO_LEADER, NO_QUORUM, NO_ROOM, TERMINALS_SILENT,
};
use projector::view::{BreakerView, Counts};
use serde_json::json;

/// One of three nodes in three regions, which all reach each other and follow node 1.
fn status(node: u64, health_issues: &[&'static HealthIssue]) -> Status {
    let member = |id: u64| json!({"id": id, "name": format!("node-{id}"), "region": format!("r{id}"), "address": "", "reachable": true});
    let health_issues: Vec<HealthIssueView> =
        health_issues.iter().map(|health_issue| health_issue.found().into()).collect();
    let status = json!({
        "cluster": events::ids::ClusterId::from_bytes([1; 16]), "node": node, "name": format!("node-{node}"), "region": "",
        "version": "", "role": "follower", "leader": 1, "term": 1, "applied": 7, "stamp": 1, "digests": [],
        "automation": {"running": true}, "breaker": BreakerView::default(), "clock": {"verdict": "agrees"},
        "members": ([1, 2, 3].map(member)), "counts": Counts { burned: 20, ..Counts::default() }, "counters": {},
        "troubles": health_issues, "level": 16, "level_in_force": 16, "heartbeat_ms": 60_000, "webhook_receivers": 0,
        "distance": {}, "nats": {"connected": true}, "recent_heartbeats": {"count": 0, "within_millis": 0}, "silent": 0,
    });
    serde_json::from_value(status).unwrap()
}

fn three(health_issues: [&[&'static HealthIssue]; 3]) -> Vec<Status> {
    (1..).zip(health_issues).map(|(node, health_issues)| status(node, health_issues)).collect()
}

fn survey(statuses: Vec<Status>) -> Survey {
    let mut answers: Vec<_> = statuses.into_iter().map(|status| (status.name.clone(), Ok(status))).collect();
    answers.resize_with(3, || ("https://away".to_owned(), Err(anyhow!("connection refused"))));
    Survey { answers }
}

/// The exit code, and the health issue that decides it.
fn verdict(statuses: Vec<Status>) -> String {
    let health_issues = survey(statuses).health_issues();
    let first = health_issues.first().map(|first| &first.health_issue);
    first.map_or_else(|| "0".to_owned(), |first| format!("{} {}", exit_code(first.severity), first.code))
}

fn each(mut statuses: Vec<Status>, change: impl Fn(&mut Status)) -> Vec<Status> {
    statuses.iter_mut().for_each(change);
    statuses
}

#[test]
fn the_exit_code_ranks_outage_above_failure_above_warning() {
    assert_eq!(verdict(three([&[], &[], &[]])), "0");
    assert_eq!(verdict(three([&[&CLOCK_OFF], &[], &[]])), "0 CLOCK_OFF");
    for failure in
        [&KEYS_LACKING, &ARCHIVE_MIXED, &BREAKER_OPEN, &TERMINALS_SILENT, &health_issues::HISTORY_DIFFERS]
    {
        let failed = three([&[&CLOCK_OFF], &[], &[failure]]);
        assert_eq!(verdict(failed.clone()), format!("5 {}", failure.code));
        assert_eq!(verdict(each(failed, |status| status.leader = None)), "3 NO_LEADER");
    }
    assert_eq!(verdict(Vec::new()), "3 NODE_AWAY");
}

#[test]
fn a_node_that_is_not_ready_is_a_warning_while_another_serves() {
    assert_eq!(verdict(three([&[], &[&NO_ROOM], &[&NO_LEADER]])), "0 NO_ROOM");
    assert_eq!(verdict(three([&[&NATS_UNREACHABLE], &[&NO_ROOM], &[&NO_LEADER]])), "5 NO_ROOM");
    assert_eq!(verdict(three([&[&NO_QUORUM], &[&DISK_HANGS], &[&DISK_HANGS]])), "3 DISK_HANGS");
    let not_asked = vec![status(1, &[&NO_ROOM]), status(2, &[&NO_ROOM])];
    assert_eq!(verdict(not_asked), "0 NODE_AWAY", "the others reach node 3, which may serve");
}

#[test]
fn a_cluster_without_terminals_needs_no_nats() {
    let without_nats = three([&[&NATS_UNREACHABLE]; 3]);
    assert_eq!(verdict(without_nats.clone()), "5 NATS_UNREACHABLE");
    assert_eq!(verdict(each(without_nats, |status| status.counts.burned = 0)), "0 NATS_UNREACHABLE");
}

#[test]
fn unreachable_nodes_are_not_mistaken_for_quorum_loss() {
    assert_eq!(verdict(vec![status(1, &[])]), "3 TOO_FEW_ANSWER");
    let reaches = |up_to: u64| {
        move |status: &mut Status| status.members.iter_mut().for_each(|it| it.reachable = it.id <= up_to)
    };
    assert_eq!(verdict(each(vec![status(1, &[])], reaches(1))), "3 NO_LEADER");
    let dark = survey(each(vec![status(1, &[]), status(2, &[])], reaches(2))).health_issues();
    assert!(
        dark[0]
            .to_string()
            .starts_with("failure REGION_DARK: no node of region r3 answers; the other regions continue")
    );
}

#[test]
fn a_health_issue_shared_by_nodes_is_one_line_and_log_facts_come_from_the_newest_node() {
    let mut statuses = three([&[&NO_ROOM], &[&NO_ROOM, &BREAKER_OPEN], &[]]);
    statuses[1].applied = 3;
    let causes: Vec<_> = survey(statuses).health_issues().iter().map(ClusterHealthIssue::cause).collect();
    assert_eq!(causes, [format!("node-1, node-2: {}", NO_ROOM.cause)]);
}

#[test]
fn nodes_with_differing_webhook_receivers_are_grouped_by_configuration() {
    let statuses = each(three([&[]; 3]), |status| status.webhook_receivers = 7 * (status.node % 2) as u32);
    assert!(
        survey(statuses).health_issues()[0].cause().ends_with("differ between node-2 and node-1, node-3")
    );
}

#[test]
fn digests_are_compared_only_at_the_same_index_and_feature_level() {
    let at = |level, index, byte| DigestAt { level, index, digest: projector::StateDigest([byte; 32]) };
    assert!(!differ([at(6, 64, 1), at(6, 64, 1), at(6, 128, 2)].iter()));
    assert!(!differ([at(5, 64, 1), at(6, 64, 2)].iter()), "an upgrade is under way");
    let statuses = each(three([&[]; 3]), |status| status.digests = vec![at(6, 128, status.node as u8)]);
    assert_eq!(verdict(statuses), "5 STATE_DIFFERS");
}
