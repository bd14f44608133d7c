//! `muster cluster set-heartbeat` on a running cluster.

use crate::support::muster;
use serde_json::{Value, json};

#[tokio::test(flavor = "multi_thread")]
async fn a_long_interval_is_reported_and_a_lease_that_cannot_be_renewed_is_refused() {
    let staged = tests::staged_on(1, &tests::programs(), 10).await;
    let context = staged.stage.context_file.display().to_string();
    let run = |line: &str| {
        let arguments: Vec<_> = line.split(' ').chain(["--context", &context]).collect();
        muster(staged.dir.path(), &arguments)
    };
    let shows = |interval: &str| run("status").stdout.contains(&format!("heartbeat interval: {interval}\n"));

    let dry_run = run("cluster set-heartbeat 2h --reason test --dry-run");
    assert!(dry_run.code == 0 && dry_run.stdout.contains("nothing was changed"), "{}", dry_run.stderr);
    assert!(!shows("2 hours"));

    let changed = run("cluster set-heartbeat 2h --reason test");
    assert!(
        changed.code == 0 && changed.stderr.contains("warning: with an interval of 2 hours"),
        "{}",
        changed.stderr
    );
    assert!(shows("2 hours"));

    let issued = run("code issue --count 1 --out short.csv --lease 3h");
    assert!(
        issued.code == 2 && issued.stderr.contains("two heartbeat intervals (4 hours)"),
        "{}",
        issued.stderr
    );
    assert!(!staged.dir.path().join("short.csv").exists());
    assert_eq!(run("code issue --count 1 --out long.csv --lease 4h").stderr, "");

    let refused = run("cluster set-heartbeat 3h --reason test");
    assert!(refused.code == 4 && refused.stderr.contains("at most 2 hours"), "{}", refused.stderr);

    let set_plan = |lease: &str| {
        let set = run(&format!("plan set p{lease} --entitlement tv --lease {lease} --reason test"));
        (set.code, run("plan list").stdout.contains(&format!("p{lease}")))
    };
    assert_eq!(["3h", "4h"].map(set_plan), [(4, false), (0, true)]);
    assert_eq!(run("cluster set-heartbeat 1s --reason test").code, 0);
    assert_eq!(["239s", "240s"].map(set_plan), [(4, false), (0, true)]);

    assert_eq!(run("cluster set-heartbeat 5min --reason test").code, 4, "the plan p240s has no license yet");
    let plan = json!({ "name": "brief", "entitlements": [], "lease_seconds": 1, "reason": "test" });
    assert!(staged.stage.cluster.api.post::<_, Value>("/v2/plans", &plan).await.is_err());
    assert!(!run("plan list").stdout.contains("brief"));

    let issue = async |lease: u32| {
        let plan =
            json!({ "name": "card", "entitlements": ["tv"], "term_seconds": 0, "lease_seconds": lease });
        let request = json!({ "count": 1, "reseller": "kiosk", "plan": plan });
        staged
            .stage
            .cluster
            .api
            .post::<_, Value>("/v1/codes", &request)
            .await
            .map_err(|error| format!("{error:#}"))
    };
    assert!(issue(239).await.unwrap_err().contains("the renewal rate limit allows"));
    assert!(!run("code list").stdout.contains("kiosk"));
    assert_eq!(run("cluster set-heartbeat 30s --reason test").code, 0);
    assert!(issue(59).await.unwrap_err().contains("two heartbeat intervals"));
    issue(60).await.unwrap();
}
