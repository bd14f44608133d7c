//! Tests that the passwords of nodes and NATS users are sent over TLS, starting with the guide's first command.

use crate::support::{muster, muster_json};
use edge_agent::machine::Settings;
use events::identity::fingerprint::ComponentPolicy;
use events::identity::key::FactoryKey;
use events::identity::lot::{LotFirmware, LotSecret};
use events::ids::{ClusterId, LotId};
use events::keyring::Keyring;
use events::vocabulary::shared::ComponentKind;
use nodes::bus::{Bus, BusHealth, NatsBus, NatsOptions};
use nodes::config::NodeConfig;
use nodes::supervisor::Supervisor;
use ops_demo::fleet::{FleetConnection, FleetOptions};
use ops_demo::{children, ports};
use ops_install::cluster::certificates::Authority;
use platform::entropy::{EntropyRng, OsEntropy};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::time::Duration;
use tempfile::TempDir;
use tests::wait::until;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

const PATIENCE: Duration = Duration::from_secs(15);

/// A folder with an authority, and what it signed for a server on this host.
fn certified() -> TempDir {
    let dir = tempfile::tempdir().unwrap();
    let cluster = ClusterId::from_bytes([7; 16]);
    let authority = Authority::generate(cluster, 2026).unwrap();
    let server = authority.certify_node(cluster, 1, "127.0.0.1").unwrap();
    std::fs::write(dir.path().join("ca.pem"), &authority.own().certificate).unwrap();
    std::fs::write(dir.path().join("tls.pem"), server.certificate).unwrap();
    std::fs::write(dir.path().join("tls.key"), server.key.as_bytes()).unwrap();
    dir
}

/// A nats-server with the configuration that `muster source` made; killed with it.
struct Server(Child);

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

async fn server(dir: &Path, address: SocketAddr) -> Server {
    let mut command = Command::new(tests::nats_server());
    command.arg("--config").arg(dir.join("nats/nats.conf")).current_dir("/");
    let server = Server(command.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap());
    let ready = async {
        while TcpStream::connect(address).await.is_err() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(PATIENCE, ready).await.expect("the server must start");
    server
}

/// The health of a node's NATS connection after a connection attempt.
async fn health_under(config: &Path) -> BusHealth {
    let config = NodeConfig::load(config).unwrap().nats;
    let bus = NatsBus::connect(&Supervisor::default(), &NatsOptions { config, name: "muster-test".into() })
        .await
        .unwrap();
    bus.health().borrow().clone()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_connects_only_to_servers_of_the_configured_ca_and_reloads_renewed_files() {
    let dir = certified();
    let address = ports::free(1).unwrap()[0];
    let (listen, url) = (address.to_string(), format!("nats://{address}"));
    let tls = ["--tls-cert", "tls.pem", "--tls-key", "tls.key"];
    let init = [&["source", "init", "--dir", "nats", "--listen", &listen][..], &tls].concat();
    assert_eq!(muster_json(dir.path(), &init)["encrypted"], true);
    // Adding a source rewrites the source list, and keeps the certificate.
    muster_json(dir.path(), &["source", "add", "shop-1", "--dir", "nats", "--token", "shop"]);
    let login = ["--nats-user", "nodes", "--nats-password-file", "nats/nodes.password"];
    let cluster = ["cluster", "init", "--dir", "c", "--nats", &url, "--nats-ca", "ca.pem"];
    muster_json(dir.path(), &[&cluster[..], &login].concat());
    let _server = server(dir.path(), address).await;

    let config = dir.path().join("c/nodes/1/node.toml");
    assert_eq!(health_under(&config).await, BusHealth::Connected);
    let text = std::fs::read_to_string(&config).unwrap();
    let stranger = certified();
    std::fs::copy(stranger.path().join("ca.pem"), dir.path().join("c/stranger.pem")).unwrap();
    for other in ["", "ca_file = \"../../stranger.pem\"\n"] {
        let changed = text.replacen("ca_file = \"../../nats-ca.pem\"\n", other, 1);
        assert_ne!(changed, text);
        std::fs::write(&config, changed).unwrap();
        assert_eq!(health_under(&config).await, BusHealth::Disconnected, "{other}");
    }

    // Both files are renewed while the node runs.
    let (authority, password) = (dir.path().join("c/stranger.pem"), dir.path().join("c/nats.password"));
    std::fs::write(&password, "of last year").unwrap();
    let config = NodeConfig::load(&config).unwrap().nats;
    let bus = NatsBus::connect(&Supervisor::default(), &NatsOptions { config, name: "muster-test".into() })
        .await
        .unwrap();
    let becomes = async |wanted: fn(&BusHealth) -> bool| {
        tokio::time::timeout(PATIENCE, bus.health().wait_for(wanted)).await.is_ok()
    };
    std::fs::copy(dir.path().join("ca.pem"), authority).unwrap();
    assert!(becomes(|health| matches!(health, BusHealth::Refused(_))).await, "the authority counts");
    std::fs::copy(dir.path().join("nats/nodes.password"), password).unwrap();
    assert!(becomes(|health| *health == BusHealth::Connected).await, "the password counts");

    let in_the_clear = async_nats::ConnectOptions::with_user_and_password(
        "shop-1".into(),
        std::fs::read_to_string(dir.path().join("nats/shop-1.password")).unwrap(),
    );
    assert!(in_the_clear.connect(url).await.is_err(), "the server takes encrypted connections only");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_with_a_ca_sends_no_password_to_a_server_without_tls() {
    let dir = certified();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("nats://{}", listener.local_addr().unwrap());
    std::fs::write(dir.path().join("password"), "hunter2").unwrap();
    let login = ["--nats-user", "nodes", "--nats-password-file", "password"];
    let cluster = ["cluster", "init", "--dir", "c", "--nats", &url, "--nats-ca", "ca.pem"];
    muster_json(dir.path(), &[&cluster[..], &login].concat());
    let between = tokio::spawn(async move {
        let (mut stream, _) = listener.accept().await.unwrap();
        stream.write_all(b"INFO {\"version\":\"2.15.1\",\"max_payload\":65536}\r\n").await.unwrap();
        let mut first = [0];
        stream.read_exact(&mut first).await.unwrap();
        first[0]
    });
    let config = dir.path().join("c/nodes/1/node.toml");
    assert_eq!(health_under(&config).await, BusHealth::Disconnected);
    const TLS_HANDSHAKE: u8 = 22;
    assert_eq!(between.await.unwrap(), TLS_HANDSHAKE, "and no CONNECT in the clear");
}

/// Uses the configuration file from docs/reference/nats.md. Without it, giving up takes 30 s or more.
#[tokio::test]
async fn a_server_quickly_drops_an_unresponsive_gateway_to_another_region() {
    let dir = tempfile::tempdir().unwrap();
    let free = ports::free(4).unwrap();
    let hosts = ["--nats-host", "127.0.0.1:1@eu", "--nats-host", "127.0.0.1:2@us", "--round-trip", "eu:us=1"];
    muster_json(dir.path(), &[&["cluster", "init", "--dir", "c", "--region", "eu"][..], &hosts].concat());
    let [eu, us] = ["eu", "us"].map(|region| {
        let folder = dir.path().join("c/nats").join(region);
        let mut text =
            std::fs::read_to_string(folder.join("server.conf")).unwrap().replace("0.0.0.0", "127.0.0.1");
        for (written, free) in [1, 2, 3001, 3002].iter().zip(&free) {
            text = text.replace(&format!("127.0.0.1:{written}\""), &format!("{free}\""));
        }
        std::fs::write(folder.join("server.conf"), text).unwrap();
        std::fs::write(folder.join("own.conf"), "include \"server.conf\"\nping_interval: \"5s\"\n").unwrap();
        let mut command = Command::new(tests::nats_server());
        command.args(["--config", "own.conf"]).current_dir(&folder);
        children::spawn(region, command, &folder.join("log")).unwrap()
    });
    let logs = |words: &str| std::fs::read_to_string(eu.log()).unwrap().contains(words).then_some(());
    until("the gateway", || logs("Outbound gateway connection to \"us\"")).await;
    us.signal(libc::SIGSTOP);
    let stopped = std::time::Instant::now();
    until("the end of the gateway", || logs("Stale Connection")).await;
    assert!(stopped.elapsed() < Duration::from_secs(25), "{:?}", stopped.elapsed());
}

/// A fleet without terminals: it connects, and ends.
fn fleet(url: &str, password: &str, authority: Option<PathBuf>) -> FleetOptions {
    let rng = &mut EntropyRng(&OsEntropy);
    let policy =
        ComponentPolicy::new(vec![ComponentKind::SocSerial], vec![ComponentKind::MacAddress], 1).unwrap();
    let (factory, lot) = (FactoryKey::generate(rng), LotId::from_bytes([1; 4]));
    let firmware = LotFirmware::create(&factory, lot, "box", policy, LotSecret::generate(rng)).unwrap();
    FleetOptions {
        connection: FleetConnection {
            url: url.to_owned(),
            user: "shop-1".to_owned(),
            password: password.trim().to_owned().into(),
            authority,
            region: "home".parse().unwrap(),
            source: "shop-1".parse().unwrap(),
            token: "shop".to_owned(),
            traces_file: None,
        },
        cluster: Arc::new(Keyring::generate(rng, ClusterId::from_bytes([7; 16])).public()),
        firmware: Arc::new(firmware),
        settings: Settings::default(),
        ramp: Duration::ZERO,
        activating_max: None,
        state_dir: None,
        drain: Duration::ZERO,
        progress_every: PATIENCE,
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_fleet_reaches_a_tls_server_only_with_its_ca() {
    let dir = certified();
    let address = ports::free(1).unwrap()[0];
    let (listen, url) = (address.to_string(), format!("nats://{address}"));
    let tls = ["--tls-cert", "tls.pem", "--tls-key", "tls.key"];
    muster_json(dir.path(), &[&["source", "init", "--dir", "nats", "--listen", &listen][..], &tls].concat());
    muster_json(dir.path(), &["source", "add", "shop-1", "--dir", "nats", "--token", "shop"]);
    let _server = server(dir.path(), address).await;
    let password = std::fs::read_to_string(dir.path().join("nats/shop-1.password")).unwrap();
    let run = |authority| {
        ops_demo::fleet::run(fleet(&url, &password, authority), vec![], std::future::ready(()), |_| ())
    };
    run(Some(dir.path().join("ca.pem"))).await.unwrap();
    assert!(run(None).await.is_err(), "nobody it believes signed that server's certificate");
}

#[test]
fn source_init_without_tls_warns_and_a_certificate_can_be_added_later() {
    let dir = certified();
    let ran = muster(dir.path(), &["source", "init", "--dir", "nats"]);
    assert!(ran.code == 0 && ran.stdout.contains("Nothing is encrypted"), "{}{}", ran.stdout, ran.stderr);
    let config = || std::fs::read_to_string(dir.path().join("nats/nats.conf")).unwrap();
    assert!(!config().contains("tls"));
    let certify = ["source", "set", "--dir", "nats", "--tls-cert", "tls.pem", "--tls-key", "tls.key"];
    muster_json(dir.path(), &certify);
    assert!(config().contains(&format!("cert_file: \"{}\"", dir.path().join("tls.pem").display())));
}

#[test]
fn source_init_refuses_an_unusable_certificate() {
    let dir = certified();
    let stranger = certified();
    std::fs::copy(stranger.path().join("tls.key"), dir.path().join("other.key")).unwrap();
    for (certificate, key, says) in [
        ("tls.pem", "other.key", "is not the key of"),
        ("tls.key", "tls.key", "expected a certificate"),
        ("not-there.pem", "tls.key", "does not exist"),
        ("/etc/nats/a\"b.pem", "tls.key", "quotes"),
    ] {
        let tls = ["--tls-cert", certificate, "--tls-key", key];
        let ran = muster(dir.path(), &[&["source", "init", "--dir", "nats"][..], &tls].concat());
        assert_eq!(ran.code, 2, "{certificate}: {}", ran.stderr);
        assert!(ran.stderr.contains(says), "{certificate}: {}", ran.stderr);
        assert!(!dir.path().join("nats").exists());
    }
    // Paths that exist only on the server are accepted without a check.
    let tls = ["--tls-cert", "/etc/nats/tls.pem", "--tls-key", "/etc/nats/tls.key"];
    muster_json(dir.path(), &[&["source", "init", "--dir", "nats"][..], &tls].concat());
    let config = std::fs::read_to_string(dir.path().join("nats/nats.conf")).unwrap();
    assert!(config.contains("cert_file: \"/etc/nats/tls.pem\""), "{config}");
}
