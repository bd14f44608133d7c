//! All terminals of a region come back at once. How long 20,000 take is measured by `./ops/bench logins`.

use super::support::{PATIENCE, World};
use ops_demo::agents::{AgentHome, AgentPlan};
use ops_demo::cluster::sales::issue_codes;
use ops_demo::cluster::sources;
use serde_json::Value;
use std::process::Command;
use std::time::{Duration, Instant};
use tests_bench::logins::{LoginsPlan, run_in};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn terminals_that_reconnect_at_once_are_all_admitted_and_others_get_verdicts_meanwhile() {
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

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_agent_stores_the_login_spread_that_a_node_sends() {
    let world = World::new(1).await;
    let plan = AgentPlan {
        binary: tests::programs().agent,
        nats_url: world.nats.url(),
        cluster_public: world.cluster.files.public.clone(),
        firmware: world.burned.firmware.clone(),
        traces: false,
    };
    let home = AgentHome::set_up(&plan, &world.burned.terminals[0], &sources::terminal_at_gate()).unwrap();
    home.activate(&issue_codes(&world.cluster.api, world.dir(), 1).await.unwrap()[0]).await.unwrap();
    let spread = || {
        let status =
            Command::new(&plan.binary).args(["--json", "--config"]).arg(home.config()).arg("status").output();
        serde_json::from_slice::<Value>(&status.unwrap().stdout).unwrap()["state"]["spread_millis"].clone()
    };
    // The spread is for one terminal at 250 logins per second. The node counts the terminal after its first heartbeat,
    // and sends it the spread at a later boot.
    let give_up = Instant::now() + PATIENCE;
    while spread() != 4 {
        assert!(Instant::now() < give_up, "{}", spread());
        let mut agent = home.run().unwrap();
        let before = agent.acknowledged(home.device).unwrap().len();
        let is_heard = || Ok(agent.acknowledged(home.device)?.len() > before + 1);
        ops_demo::wait::until("two verdicts", PATIENCE, is_heard).await.unwrap();
        agent.stop().await.unwrap();
    }
}
