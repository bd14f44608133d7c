//! The agent waits for its turn to log in.

use super::agent::Terminal;
use super::bus::Bus;
use events::spread::SPREAD_MILLIS_MAX;
use std::time::Duration;
use tokio::io::{AsyncWriteExt, copy_bidirectional};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{sleep, timeout};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_terminal_works_during_its_login_delay_and_a_code_ends_the_delay() {
    let bus = Bus::start(91).await;
    bus.cluster.lock().unwrap().spread_millis = Some(SPREAD_MILLIS_MAX);
    let terminal = Terminal::new(&bus, 91);
    terminal.activate(&bus).await;
    assert_eq!(terminal.status().await["state"]["spread_millis"], SPREAD_MILLIS_MAX);
    // The login delay is random, so restart the agent until the delay is long.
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
    let mut running = timeout(Duration::from_mins(2), waiting).await.expect("it never waits");
    terminal.activate(&bus).await;
    timeout(Duration::from_mins(1), running.until("acknowledged")).await.expect("it still waits");
    running.terminate().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_terminal_waits_after_a_lost_connection_but_not_after_its_login_expired() {
    let bus = Bus::start(92).await;
    bus.cluster.lock().unwrap().spread_millis = Some(SPREAD_MILLIS_MAX);
    let terminal = Terminal::new(&bus, 92);
    let relay = TcpListener::bind("127.0.0.1:0").await.unwrap();
    terminal.with_nats(&format!("url = \"nats://{}\"", relay.local_addr().unwrap()));
    let mut running = terminal.run();
    running.until("started").await;
    // Proxies one connection for long enough that it does not count as rejected, and then closes it with `words`.
    let carry = async |least: &mut (dyn Future<Output = ()> + Unpin), words: &str| {
        let (mut agent, _) =
            timeout(Duration::from_mins(1), relay.accept()).await.expect("it waits").unwrap();
        let mut server = TcpStream::connect(bus.url.trim_start_matches("nats://")).await.unwrap();
        tokio::select! {
            ended = copy_bidirectional(&mut agent, &mut server) => panic!("{ended:?}"),
            () = async { least.await; sleep(Duration::from_secs(6)).await } => {}
        }
        agent.write_all(words.as_bytes()).await.unwrap();
        agent.shutdown().await.unwrap();
        agent
    };
    let _open = carry(&mut Box::pin(terminal.activate(&bus)), "-ERR 'User Authentication Expired'\r\n").await;
    // The random delay is occasionally close to zero.
    for _ in 0..3 {
        let connected = async { while terminal.status().await["network"]["connected"] != true {} };
        let _open = carry(&mut Box::pin(connected), "").await;
        let waits = async { while terminal.status().await["network"]["waits_seconds"].is_null() {} };
        if timeout(Duration::from_secs(8), waits).await.is_ok() {
            return running.terminate().await;
        }
    }
    panic!("it does not wait");
}
