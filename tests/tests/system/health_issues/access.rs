//! Mistakes in an operator's context, and nodes that are gone.

use super::observer::Observer;
use nodes_api::health_issues::{
    ACCESS_REFUSED, API_UNTRUSTED, BREAKER_OPEN, NO_LEADER, NO_QUORUM, NODE_AWAY, NOT_A_NODE, PEER_LOST,
    TOO_FEW_ANSWER,
};
use nodes_client::context::Context;
use ops_demo::cluster::{LocalCluster, LocalPlan};
use ops_install::cluster::certificates::Authority;

#[tokio::test(flavor = "multi_thread")]
async fn quorum_loss_is_reported_for_a_lost_quorum_and_not_for_a_wrong_context() {
    let (dir, programs) = (tempfile::tempdir().unwrap(), tests::programs());
    let plan = LocalPlan::new(&programs.muster, &programs.nats_server, dir.path(), 3);
    let LocalCluster { nodes: mut cluster, nats, public, .. } = LocalCluster::start(plan).await.unwrap();
    let right = cluster.context.clone();
    let (token, ca) = (dir.path().join("token"), dir.path().join("ca.pem"));
    nodes_client::files::write_secret(&token, b"of last year").unwrap();
    std::fs::write(&ca, &Authority::generate(public.cluster, 2026).unwrap().own().certificate).unwrap();
    for (health_issue, wrong) in [
        (&ACCESS_REFUSED, Context { token: Some(token), ..right.clone() }),
        (&API_UNTRUSTED, Context { ca, ..right.clone() }),
        (&NOT_A_NODE, Context { apis: vec![format!("https://{}", nats.address)], ..right.clone() }),
    ] {
        let file = cluster.files.context.with_file_name(format!("{}.json", health_issue.code));
        wrong.save(&file).unwrap();
        let status = Observer::with_context(&file).await.sees(health_issue, &[], 3).await;
        assert!(!status.contains("leader") && !status.contains(NODE_AWAY.code), "{status}");
    }
    let one = cluster.files.context.with_file_name("one.json");
    Context { apis: right.apis[..1].to_vec(), ..right.clone() }.save(&one).unwrap();
    let mut observer = Observer::of(&cluster).await;
    observer.sees_all_clear().await;
    let ran = crate::support::muster(dir.path(), &["status", "--context", one.to_str().unwrap()]);
    assert!(ran.code == 3 && ran.stderr.contains(TOO_FEW_ANSWER.code), "{}{}", ran.stdout, ran.stderr);

    assert_eq!(observer.run(&["operation", "trip-breaker", "--reason", "doubts"]).0, 0);
    observer.sees(&BREAKER_OPEN, &[1, 2, 3], 5).await;
    assert_eq!(observer.run(&["operation", "reset-breaker", "--reason", "looked"]).0, 0);

    let leader = cluster.wait_until_ready().await.unwrap();
    let [left, other] = [leader % 3 + 1, (leader + 1) % 3 + 1];
    cluster.kill(other).unwrap();
    observer.sees(&PEER_LOST, &[leader, left], 0).await;
    observer.sees(&NODE_AWAY, &[], 0).await;
    cluster.kill(leader).unwrap();
    // A follower that is left alone still names its last leader.
    let status = observer.sees(&NO_QUORUM, &[left], 3).await;
    assert!(status.contains(NO_LEADER.code) && status.contains(NO_LEADER.next_step), "{status}");
    cluster.launch().await.unwrap();
    for node in [leader, other] {
        let metrics = observer.scrape(node).await.unwrap();
        assert!(
            metrics.contains("muster_raft_timers_fit 1"),
            "the first round trips say nothing of the distance"
        );
    }
    observer.sees_all_clear().await;
}
