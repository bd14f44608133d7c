//! All terminals of a region come back at once. How long 20,000 take is measured by `./ops/bench logins`.

use std::time::Duration;
use tests::bench::logins::{LoginsPlan, run_in};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn terminals_that_come_back_at_once_are_all_admitted_and_others_get_verdicts_meanwhile() {
    let dir = tempfile::tempdir().unwrap();
    let plan = LoginsPlan {
        muster: tests::muster(),
        nats_server: tests::nats_server(),
        nodes: 1,
        logins: 60,
        logins_per_second: 40,
        simulated: 800,
        staying: 5,
        calm: Duration::from_secs(2),
    };
    let report = run_in(dir.path(), &plan, &|_| {}).await.unwrap();
    assert!(report.gate["gate_admitted"] >= 3 * 60, "{:?}", report.gate);
    assert_eq!(report.measured.len(), 3, "{}", report.text());
}
