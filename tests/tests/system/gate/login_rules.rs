//! The nftables rules against login floods. Each test runs itself again in a network namespace of its own.

use ops_install::nats::LoginRules;
use std::net::{IpAddr, SocketAddr};
use std::process::Command;
use std::time::{Duration, Instant};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpSocket, TcpStream};

const NATS: u16 = 4222;
const WEBSOCKET: u16 = 443;
const OTHER: u16 = 22;
const IN_NAMESPACE: &str = "MUSTER_TEST_IN_NAMESPACE";

fn run(command: &mut Command) -> String {
    let output = command.output().unwrap();
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert!(output.status.success(), "{text}");
    text
}

fn shell(script: &str) -> String {
    run(Command::new("sh").args(["-ec", script]))
}

/// Runs `test` with an echo server on each port.
async fn in_namespace(test: impl Future<Output = ()>) {
    if std::env::var_os(IN_NAMESPACE).is_none() {
        if !Command::new("unshare")
            .args(["-rn", "nft", "list", "tables"])
            .status()
            .is_ok_and(|it| it.success())
        {
            return testkit::skip("this test needs nft and network namespaces");
        }
        let mut again = Command::new("unshare");
        again.arg("-rn").arg(std::env::current_exe().unwrap()).env(IN_NAMESPACE, "1");
        return assert!(
            run(again.args(["--exact", std::thread::current().name().unwrap()])).contains(" 1 passed")
        );
    }
    shell(
        "ip link set lo up; ip -6 route add local 2001:db8::/32 dev lo; echo 1 >/proc/sys/net/ipv6/ip_nonlocal_bind",
    );
    for port in [NATS, WEBSOCKET, OTHER] {
        let listener = TcpListener::bind(("::", port)).await.unwrap();
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let (mut from, mut to) = stream.into_split();
                tokio::spawn(async move { tokio::io::copy(&mut from, &mut to).await });
            }
        });
    }
    test.await;
}

fn rules(logins_per_second: u32) -> String {
    let exempt = ["127.9.0.0/16", "[2001:db8:9::1]", "localhost"].map(str::to_owned).into();
    LoginRules { ports: vec![NATS, WEBSOCKET], logins_per_second, exempt }.text()
}

fn load(rules: &str) {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, rules).unwrap();
    run(Command::new(tests::root().join("ops/deploy/load-login-rules")).arg(file.path()).args([
        "127.8.0.1",
        "127.8.0.3",
        "127.8.0.2",
        "127.9.0.1",
        "127.0.0.0/24",
    ]));
}

async fn echoes(stream: &mut TcpStream) -> bool {
    stream.write_u8(1).await.is_ok() && stream.read_u8().await.is_ok()
}

async fn connect(from: &str, port: u16) -> Option<TcpStream> {
    let from: IpAddr = from.parse().unwrap();
    let (socket, to) =
        if from.is_ipv4() { (TcpSocket::new_v4(), "127.0.0.1") } else { (TcpSocket::new_v6(), "::1") };
    let socket = socket.unwrap();
    socket.bind((from, 0).into()).unwrap();
    let mut stream = socket.connect(SocketAddr::new(to.parse().unwrap(), port)).await.ok()?;
    echoes(&mut stream).await.then_some(stream)
}

/// `*` in the address stands for the number of the attempt.
async fn admitted(from: &str, port: u16, attempts: u32) -> u32 {
    let mut admitted = 0;
    for attempt in 1..=attempts {
        admitted += u32::from(connect(&from.replace('*', &attempt.to_string()), port).await.is_some());
    }
    admitted
}

#[tokio::test]
async fn a_flood_is_limited_by_address_and_prefix_and_nobody_else_notices() {
    in_namespace(async {
        shell(
            "nft 'table inet other { chain before { type filter hook input priority -50; ct mark set 7 meta mark set 7; }; \
             chain after { type filter hook input priority 50; ct mark != 7 counter; meta mark != 7 counter; }; }'",
        );
        let mut open = vec![connect("127.1.0.1", NATS).await.unwrap()];
        load(&rules(2));
        open.push(connect("127.1.0.1", NATS).await.unwrap());
        load(&rules(2));
        for (flood, port, neighbors) in [
            ("127.1.0.1", NATS, "127.1.1.*"),
            ("127.1.0.2", WEBSOCKET, "127.1.2.*"),
            ("2001:db8:1::*", NATS, "2001:db8:1:*::1"),
            ("2001:db8:2:*::1", NATS, "2001:db8:a*::1"),
        ] {
            assert!((3..100).contains(&admitted(flood, port, 200).await), "{flood}");
            assert_eq!(admitted(neighbors, port, 20).await, 20, "{neighbors}");
            assert_eq!(admitted(flood, OTHER, 20).await, 20, "{flood}");
        }
        for exempt in ["127.0.0.1", "127.8.0.1", "127.9.3.4", "2001:db8:9::1"] {
            assert_eq!(admitted(exempt, NATS, 50).await, 50, "{exempt}");
        }
        for index in 0..50 {
            assert!(echoes(&mut open[index % 2]).await);
        }
        assert_eq!(shell("nft list table inet other").matches("packets 0 ").count(), 2);
    })
    .await;
}

#[tokio::test]
async fn a_carrier_that_reconnects_gets_priority_over_a_lasting_flood() {
    in_namespace(async {
        load(&rules(100));
        for _ in 0..4 {
            admitted("127.1.0.*", NATS, 200).await;
        }
        // The grace period of these 200 addresses ends.
        shell("nft flush set inet muster grace_v4");
        let start = Instant::now();
        let mut total = 0;
        for _ in 0..60 {
            tokio::time::sleep(Duration::from_millis(20)).await;
            total += 1 + admitted("127.1.0.*", NATS, 40).await;
            assert_eq!(admitted("127.2.0.1", NATS, 1).await, 1);
        }
        assert!(
            f64::from(total) < 100.0 * start.elapsed().as_secs_f64() + 30.0,
            "{total} in {:?}",
            start.elapsed()
        );
    })
    .await;
}

#[tokio::test]
async fn a_carrier_that_stays_busy_is_admitted_beside_heavy_floods() {
    in_namespace(async {
        load(&rules(250));
        shell("nft add element inet muster busy_v4 '{ 127.1.0.1, 127.1.0.2, 127.2.0.1 }'");
        for round in 0..30 {
            tokio::time::sleep(Duration::from_millis(100)).await;
            for flood in ["127.1.0.1", "127.1.0.2"] {
                admitted(flood, NATS, 60).await;
            }
            // The first rounds reveal the floods.
            assert!(admitted("127.2.0.1", NATS, 1).await == 1 || round < 10, "round {round}");
        }
    })
    .await;
}

#[tokio::test]
async fn full_sets_admit_connections() {
    in_namespace(async {
        load(&rules(2).replace("size 1000000", "size 8"));
        assert_eq!(admitted("127.1.0.*", NATS, 50).await, 50);
        assert_eq!(admitted("127.2.0.1", NATS, 50).await, 50);
    })
    .await;
}

#[tokio::test]
async fn handshakes_that_never_complete_cost_the_address_nothing() {
    in_namespace(async {
        load(&rules(2));
        // A sender with a forged address does not receive the server's packets.
        shell("nft 'table inet lossy { chain in { type filter hook input priority 0; tcp sport 4222 drop; }; }'");
        let attempts = futures::future::join_all((0..30).map(|_| connect("127.1.0.1", NATS)));
        assert!(tokio::time::timeout(Duration::from_millis(200), attempts).await.is_err());
        shell("nft delete table inet lossy");
        assert_eq!(admitted("127.1.0.1", NATS, 3).await, 3);
    })
    .await;
}

#[tokio::test]
async fn a_lost_reset_does_not_let_a_refused_connection_in() {
    in_namespace(async {
        load(&rules(2));
        shell("nft 'table inet lossy { chain in { type filter hook input priority 0; tcp flags & rst == rst drop; }; }'");
        let attempt = |_| tokio::time::timeout(Duration::from_millis(1_500), connect("127.1.0.1", NATS));
        let outcomes = futures::future::join_all((0..60).map(attempt)).await;
        assert!(outcomes.into_iter().flatten().flatten().count() < 30);
    })
    .await;
}
