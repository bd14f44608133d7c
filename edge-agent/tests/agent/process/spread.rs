//! The agent waits for its turn to log in.

use super::agent::Terminal;
use super::bus::Bus;
use events::spread::SPREAD_MILLIS_MAX;
use std::time::Duration;
use tokio::time::{sleep, timeout};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_terminal_works_while_it_waits_for_its_turn_and_a_code_ends_the_wait() {
    let bus = Bus::start(91).await;
    bus.cluster.lock().unwrap().spread_millis = Some(SPREAD_MILLIS_MAX);
    let terminal = Terminal::new(&bus, 91);
    terminal.activate(&bus).await;
    assert_eq!(terminal.status().await["state"]["spread_millis"], SPREAD_MILLIS_MAX);
    // The turn is random: the agent starts until it is far away.
    let waiting = async {
        loop {
            let mut running = terminal.run();
            assert_eq!(running.until("started").await["standing"], "full");
            sleep(Duration::from_millis(100)).await;
            let network = terminal.status().await["network"].clone();
            if network["waits_seconds"].as_u64().is_some_and(|seconds| seconds > 300) {
                assert_eq!(network["connected"], false);
                return running;
            }
            running.terminate().await;
        }
    };
    let mut running = timeout(Duration::from_secs(120), waiting).await.expect("it never waits");
    terminal.activate(&bus).await;
    timeout(Duration::from_secs(60), running.until("acknowledged")).await.expect("it still waits");
    running.terminate().await;
}
