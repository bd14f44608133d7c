//! Terminals that leak connections, with real nodes and servers.

use super::support::{Terminal, World};
use crate::support::ports_of_a_small_cluster;
use data_encoding::BASE64URL_NOPAD;
use events::ids::DeviceId;
use nodes_api::FlagPage;
use ops_demo::cluster::members::DevCluster;
use ops_demo::cluster::nats::spawn_server;
use ops_demo::wait;
use ops_present::listing::pages;
use serde_json::{Value, json};
use std::net::SocketAddr;
use std::time::Duration;
use tests_lab::auth_callout::CalloutStage;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpSocket, TcpStream};

const PATIENCE: Duration = Duration::from_secs(90);

/// A connection that answers pings, and never reconnects.
struct Socket(tokio::task::JoinHandle<()>);

impl Socket {
    async fn open(
        server: SocketAddr,
        host: u8,
        login: &impl Fn(&str) -> Value,
    ) -> anyhow::Result<Option<Self>> {
        let socket = TcpSocket::new_v4()?;
        socket.bind(([127, 0, 1, host], 0).into())?;
        let mut stream = BufReader::new(socket.connect(server).await?);
        stream.get_ref().set_nodelay(true)?;
        let mut greeting = String::new();
        stream.read_line(&mut greeting).await?;
        let info: Value = serde_json::from_str(greeting.trim_start_matches("INFO "))?;
        stream
            .write_all(format!("CONNECT {}\r\n", login(info["nonce"].as_str().unwrap())).as_bytes())
            .await?;
        stream.write_all(b"PING\r\n").await?;
        if !reads(&mut stream, "PONG").await {
            return Ok(None);
        }
        Ok(Some(Socket(tokio::spawn(async move {
            while reads(&mut stream, "PING").await && stream.write_all(b"PONG\r\n").await.is_ok() {}
        }))))
    }
}

impl Drop for Socket {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// False if the connection closes first.
async fn reads(stream: &mut BufReader<TcpStream>, wanted: &str) -> bool {
    let mut lines = stream.lines();
    while let Ok(Some(line)) = lines.next_line().await {
        if line == wanted {
            return true;
        }
    }
    false
}

/// Opens connections from the address 127.0.1.`host`, to each server in turn.
async fn open(servers: &[SocketAddr], host: u8, count: usize, login: impl Fn(&str) -> Value) -> Vec<Socket> {
    let mut sockets = Vec::new();
    for &server in servers.iter().cycle().take(count) {
        let attempt = async || Ok(Socket::open(server, host, &login).await.ok().flatten());
        sockets.push(wait::answer("a login", PATIENCE, attempt).await.unwrap());
    }
    sockets
}

fn by_key(Terminal { device, key }: Terminal) -> impl Fn(&str) -> Value {
    move |nonce| json!({ "user": device, "nkey": key.public_text(), "sig": BASE64URL_NOPAD.encode(&key.sign(nonce.as_bytes())) })
}

/// Waits until at most `count` are open, and returns their indexes.
async fn survivors(sockets: &[Socket], count: usize) -> Vec<usize> {
    let look = async || {
        let open = Vec::from_iter((0..sockets.len()).filter(|&index| !sockets[index].0.is_finished()));
        Ok((open.len() <= count).then_some(open))
    };
    wait::answer("the excess is closed", PATIENCE, look).await.unwrap()
}

async fn flags(cluster: &DevCluster) -> Vec<Option<DeviceId>> {
    let flags = pages::all::<FlagPage>(&cluster.api, "/v1/flags").await.unwrap();
    flags.iter().map(|flag| flag.subject.device()).collect()
}

#[tokio::test]
async fn a_leaking_copy_is_bounded_across_servers_and_restarts_and_its_original_stays_connected() {
    let dir = tempfile::tempdir().unwrap();
    let stage =
        CalloutStage::set_up(&tests::muster(), &tests::nats_server(), dir.path(), 3, 2).await.unwrap();
    let [login, other_login] = [0, 1].map(|number| by_key(stage.terminal(number).unwrap()));
    let CalloutStage { mut cluster, nats, burned, .. } = stage;
    let [port, route, other_route] = ports_of_a_small_cluster();
    let servers = [nats.address, format!("127.0.0.1:{port}").parse().unwrap()];
    drop(nats);
    let config = std::fs::read_to_string(dir.path().join("nats/nats.conf")).unwrap();
    let _servers = [(servers[0], &route), (servers[1], &other_route)].map(|(address, own)| {
        let config = format!(
            "{config}listen: \"{address}\"\nserver_name: s{own}\n\
             cluster {{ name: home, listen: \"127.0.0.1:{own}\", routes: [\"nats://127.0.0.1:{route}\"] }}\n"
        );
        spawn_server(&tests::nats_server(), &dir.path().join(format!("s{own}")), &config).unwrap()
    });

    let mut bystanders = open(&servers, 1, 1, &login).await;
    bystanders.extend(open(&servers, 2, 4, &other_login).await);
    // Reconnecting is no leak, and does not displace an older connection.
    for _ in 0..10 {
        drop(open(&servers, 1, 1, &login).await);
    }
    let mut leaked = open(&servers, 2, 60, &login).await;
    assert_eq!(survivors(&leaked, 4).await, [0, 57, 58, 59]);
    let flagged = async || Ok(Some(flags(&cluster).await).filter(|flags| !flags.is_empty()));
    assert_eq!(wait::answer("a flag", PATIENCE, flagged).await.unwrap(), [Some(burned.terminals[0].device)]);
    let closed =
        cluster.statuses().await.iter().map(|status| status.counters["gate_excess_closed"]).sum::<u64>();
    assert!((21..2 * 56).contains(&closed), "only confirmed kicks count: {closed}");

    (1..=3).for_each(|node| cluster.kill(node).unwrap());
    cluster.launch().await.unwrap();
    leaked.extend(open(&servers, 2, 1, &login).await);
    assert_eq!(survivors(&leaked, 4).await, [0, 58, 59, 60]);
    assert_eq!(survivors(&bystanders, 5).await.len(), 5);
}

#[tokio::test]
async fn logins_by_lot_are_bounded_and_harm_neither_a_carrier_nor_the_device_that_they_name() {
    use rustix::process::{Resource::Nofile, Rlimit, getrlimit, setrlimit};
    setrlimit(Nofile, Rlimit { current: getrlimit(Nofile).maximum, ..getrlimit(Nofile) }).unwrap();
    let world = World::new(1).await;
    let servers = [world.nats.address];
    let victim = world.terminal(0).device;
    // JSON escapes make the list of these connections larger than a megabyte.
    let login = |_: &str| json!({ "user": world.lot(), "name": victim, "auth_token": victim, "lang": "<".repeat(400) });
    let mut bystanders = open(&servers, 1, 100, login).await;
    bystanders.extend(open(&servers, 2, 1, by_key(world.terminal(0))).await);
    // A static user has no limit. Its connections push the earlier ones onto a second page.
    bystanders.extend(
        open(&servers, 2, 600, |_| json!({ "user": world.shop.name, "pass": world.shop.password })).await,
    );
    let leaked = open(&servers, 2, 450, login).await;
    assert_eq!(survivors(&leaked, 412).await.len(), 412);
    assert_eq!(survivors(&bystanders, 701).await.len(), 701);
    assert_eq!(flags(&world.cluster).await, []);
}

#[tokio::test]
async fn many_leaking_terminals_are_all_bounded_and_flagged() {
    let world = World::new(16).await;
    let servers = [world.nats.address];
    let mut terminals = Vec::from_iter((0..16).map(|number| (by_key(world.terminal(number)), Vec::new())));
    for _ in 0..12 {
        for (host, (login, sockets)) in (1..).zip(&mut terminals) {
            sockets.extend(open(&servers, host, 3, &*login).await);
        }
    }
    for (_, sockets) in &terminals {
        assert_eq!(survivors(sockets, 4).await, [0, 33, 34, 35]);
    }
    let flagged = async || Ok((flags(&world.cluster).await.len() == 16).then_some(()));
    wait::answer("16 flags", PATIENCE, flagged).await.unwrap();
}
