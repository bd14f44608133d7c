//! Trust bundles in the running agent (protocol.md 5.16).

use super::agent::{Running, Terminal};
use super::bus::{Bus, StrictServer, kind_of};
use crate::https;
use events::identity::key::SigningKey;
use events::ids::ClusterId;
use futures::StreamExt;
use protocol::trust_bundle::{ARMOR_LABEL, FIRST_LINE, RegionEndpoints, TrustBundle};
use serde_json::{Value, json};
use std::fs;
use std::time::Duration;
use tokio::time::{sleep, timeout};

const PATIENCE: Duration = Duration::from_secs(40);

fn signer(number: u8) -> SigningKey {
    SigningKey::from_bytes(&[number; 48]).unwrap()
}

fn trusting(bus: &Bus, more: &str) -> Terminal {
    let terminal = Terminal::new(bus, 1);
    terminal.configure(&format!("[trust]\nkeys = [{}]\n{more}", json!(signer(1).public())));
    terminal
}

/// A bundle with the cluster's current keys, which revokes all earlier ones.
fn bundle(bus: &Bus, version: u16, url: Option<&str>) -> TrustBundle {
    let keys = bus.cluster.lock().unwrap().keyring.public();
    let endpoints =
        url.map(|url| RegionEndpoints { region: "eu".into(), own_servers: 1, urls: vec![url.into()] });
    TrustBundle {
        version,
        revoked_through: keys.cluster_key.id as u16 - 1,
        keys,
        endpoints: Vec::from_iter(endpoints),
        authorities: Vec::new(),
    }
}

fn signed(bundle: &TrustBundle) -> Vec<u8> {
    bundle.sign(&[signer(1)]).unwrap().as_bytes().to_vec()
}

fn publish(bus: &Bus, bundle: &TrustBundle) {
    bus.cluster.lock().unwrap().trust.published = Some((bundle.version, signed(bundle)));
}

/// Serves the bundle file with a certificate of an unknown CA, for another name.
fn serve_file(terminal: &Terminal, bundle: &TrustBundle) {
    let base64 = data_encoding::BASE64.encode(&signed(bundle));
    let file = format!(
        "{FIRST_LINE}\r\n-----BEGIN {ARMOR_LABEL}-----\r\n{base64}\r\n-----END {ARMOR_LABEL}-----\r\n"
    );
    let server = https::serve(&https::authority(), "other.example", file.into_bytes());
    terminal.configure(&format!("url = \"https://{}/bundle\"", server.address));
}

/// Starts a second NATS server for the same cluster, with TLS. Also returns its CA.
async fn new_server(bus: &Bus, terminal: &Terminal) -> (StrictServer, Vec<u8>) {
    let (authority, key) = (https::authority(), rcgen::KeyPair::generate().unwrap());
    let params = rcgen::CertificateParams::new(vec!["127.0.0.1".to_owned()]).unwrap();
    terminal.write("tls.pem", &params.signed_by(&key, &authority).unwrap().pem());
    terminal.write("tls.key", &key.serialize_pem());
    terminal.write("new-ca.pem", &authority.pem());
    let [certificate, key, ca] = ["tls.pem", "tls.key", "new-ca.pem"].map(|name| terminal.path(name));
    let server =
        StrictServer::start(&format!("tls {{ cert_file: {certificate:?}, key_file: {key:?} }}")).await;
    let client =
        async_nats::ConnectOptions::new().add_root_certificates(ca).connect(&server.url).await.unwrap();
    let (mut requests, cluster) = (client.subscribe("muster.>").await.unwrap(), bus.cluster.clone());
    tokio::spawn(async move {
        while let Some(request) = requests.next().await {
            let answer = cluster.lock().unwrap().handle(kind_of(&request.subject), &request.payload);
            client.publish(request.reply.unwrap(), answer.unwrap().into()).await.unwrap();
        }
    });
    (server, authority.der().to_vec())
}

async fn event(agent: &mut Running, name: &str) -> Value {
    timeout(PATIENCE, agent.until(name)).await.unwrap_or_else(|_| panic!("no event `{name}`"))
}

/// The key set and the bundle version that the terminal last announced.
fn pins(bus: &Bus, terminal: &Terminal) -> (u16, u16) {
    let pins = bus.cluster.lock().unwrap().trust.announced[&terminal.device].pins();
    (pins.key_set, pins.bundle_version)
}

async fn await_pins(bus: &Bus, terminal: &Terminal, expected: (u16, u16)) {
    let announced = async {
        while pins(bus, terminal) != expected {
            sleep(Duration::from_millis(20)).await;
        }
    };
    assert!(timeout(PATIENCE, announced).await.is_ok(), "announced {:?}", pins(bus, terminal));
}

async fn doctor(terminal: &Terminal) -> String {
    String::from_utf8(terminal.command(&["doctor"]).await.stdout).unwrap()
}

#[tokio::test]
async fn a_valid_bundle_rekeys_the_running_agent_and_any_other_is_refused_with_its_cause() {
    let bus = Bus::start(1).await;
    let terminal = trusting(&bus, "");
    terminal.activate(&bus).await;
    let mut agent = terminal.run();
    event(&mut agent, "acknowledged").await;
    bus.cluster.lock().unwrap().rotate();
    publish(&bus, &bundle(&bus, 2, None));
    assert_eq!(event(&mut agent, "granted").await["origin"], "rekey");
    assert_eq!(pins(&bus, &terminal), (2, 2));

    let stored =
        || ["state/trust/state.a", "state/trust/state.b"].map(|name| fs::read(terminal.path(name)).unwrap());
    let (before, next) = (stored(), bundle(&bus, 3, None));
    let (mut forged, mut foreign) = (signed(&next), next.clone());
    forged[17] ^= 4;
    foreign.keys.cluster = ClusterId::from_bytes([9; 16]);
    let cases = [
        (forged, "invalid signature"),
        (next.sign(&[signer(2)]).unwrap().as_bytes().to_vec(), "not signed by a trusted key"),
        (signed(&next)[..500].to_vec(), "truncated"),
        (signed(&foreign), "another cluster"),
        (signed(&bundle(&bus, 1, None)), "not newer"),
        (signed(&TrustBundle { revoked_through: 0, ..next.clone() }), "lift the revocation"),
        (signed(&bundle(&bus, 3, Some("tls://127.0.0.1:port"))), "unusable NATS URL"),
        (signed(&TrustBundle { authorities: vec![vec![1; 9]], ..next }), "unusable CA"),
    ];
    for (claimed, (bytes, cause)) in (3..).zip(cases) {
        bus.cluster.lock().unwrap().trust.published = Some((claimed, bytes));
        while !event(&mut agent, "bundle-refused").await["why"].as_str().unwrap().contains(cause) {}
        let trust = &terminal.status().await["trust"];
        assert!(trust["refused"].as_str().unwrap().contains(cause), "{trust}");
        assert_eq!([&trust["key_set"], &trust["bundle_version"], &trust["revoked_through"]], [2, 2, 1]);
    }
    assert_eq!(stored(), before);
    let report = doctor(&terminal).await;
    assert!(report.contains("TRUST_BUNDLE_REFUSED") && report.contains("LICENSE_HELD"), "{report}");

    bus.cluster.lock().unwrap().trust.bundles_sent = 0;
    for _ in 0..12 {
        event(&mut agent, "acknowledged").await;
    }
    assert!(bus.cluster.lock().unwrap().trust.bundles_sent <= 5, "the agent must back off");
    publish(&bus, &bundle(&bus, 20, None));
    await_pins(&bus, &terminal, (2, 20)).await;
    assert_eq!(terminal.status().await["trust"]["refused"], Value::Null);
}

#[tokio::test]
async fn wrong_endpoints_do_not_strand_a_terminal_and_only_working_ones_are_announced() {
    let (mut bus, other_cluster, mut stopped) = tokio::join!(Bus::start(2), Bus::start(3), Bus::start(4));
    let without_nodes = StrictServer::start("").await;
    stopped.stop_server();
    let terminal = trusting(&bus, "");
    terminal.activate(&bus).await;
    let mut agent = terminal.run();
    for (version, url) in (1..).zip([&stopped.url, &without_nodes.url, &other_cluster.url]) {
        publish(&bus, &bundle(&bus, version, Some(url)));
        event(&mut agent, "bundle-accepted").await;
        agent.terminate().await;
        agent = terminal.run();
        event(&mut agent, "acknowledged").await;
        assert_eq!(pins(&bus, &terminal), (1, 0));
    }
    assert!(doctor(&terminal).await.contains("TRUST_ENDPOINTS_PENDING"));

    let (server, ca) = new_server(&bus, &terminal).await;
    publish(&bus, &TrustBundle { authorities: vec![ca], ..bundle(&bus, 4, Some(&server.url)) });
    await_pins(&bus, &terminal, (1, 4)).await;
    bus.stop_server();
    assert_eq!(terminal.status().await["trust"]["endpoints_pending"], false);
    assert!(doctor(&terminal).await.contains("NATS_ANSWERED"));

    // The fallback is now the previous bundle, with its CA.
    publish(&bus, &bundle(&bus, 5, Some(&stopped.url)));
    while event(&mut agent, "bundle-accepted").await["version"] != 5 {}
    agent.terminate().await;
    event(&mut terminal.run(), "acknowledged").await;
    assert_eq!(pins(&bus, &terminal), (1, 4));
}

#[tokio::test]
async fn stock_and_a_terminal_without_a_key_catch_up_from_the_url_when_the_old_server_is_gone() {
    let mut bus = Bus::start(5).await;
    let (keyless, stock) = (trusting(&bus, ""), trusting(&bus, ""));
    let (server, ca) = new_server(&bus, &stock).await;
    bus.stop_server();
    bus.cluster.lock().unwrap().rotate();
    let moved = TrustBundle { authorities: vec![ca], ..bundle(&bus, 1, Some(&server.url)) };
    serve_file(&stock, &moved);
    stock.activate(&bus).await;
    assert_eq!(bus.cluster.lock().unwrap().trust.key_sets[&stock.device], 2);

    let running = Bus::start(6).await;
    serve_file(&keyless, &bundle(&bus, 1, Some(&running.url)));
    keyless.write("soc-serial", "another board");
    let mut agent = keyless.run();
    while running.cluster.lock().unwrap().tamper_reports.is_empty() {
        event(&mut agent, "tamper-reported").await;
        sleep(Duration::from_millis(200)).await;
    }
}

#[tokio::test]
async fn a_time_from_stolen_keys_does_not_invalidate_the_certificate_of_the_real_server() {
    let mut bus = Bus::start(7).await;
    let terminal = trusting(&bus, "");
    let true_time = bus.cluster.lock().unwrap().stamp;
    // The certificate expires in the year 4096.
    bus.cluster.lock().unwrap().stamp = true_time.plus_millis(3_000 * 365 * 86_400_000);
    terminal.activate(&bus).await;
    bus.stop_server();
    bus.cluster.lock().unwrap().stamp = true_time;
    bus.cluster.lock().unwrap().rotate();
    let (server, ca) = new_server(&bus, &terminal).await;
    serve_file(&terminal, &TrustBundle { authorities: vec![ca], ..bundle(&bus, 1, Some(&server.url)) });
    event(&mut terminal.run(), "acknowledged").await;
    assert_eq!(terminal.status().await["state"]["time_floor"], json!(true_time));
}

#[tokio::test]
async fn a_stored_bundle_survives_a_torn_write_and_yields_to_software_updates_except_for_old_keys() {
    let (bus, central) = tokio::join!(Bus::start(8), StrictServer::start(""));
    let terminal = trusting(&bus, "keep_endpoints = true");
    let rotate = || bus.cluster.lock().unwrap().rotate();
    let (revoked, _) = (rotate(), rotate());
    publish(&bus, &bundle(&bus, 1, Some(&central.url)));
    let newer = rotate();
    terminal.activate(&bus).await;
    assert_eq!(pins(&bus, &terminal), (3, 1), "the code must wait for the bundle");
    let effective = async || {
        let trust = &terminal.status().await["trust"];
        json!([trust["key_set"], trust["bundle_version"], trust["urls"][0]])
    };
    for torn in ["state/trust/state.b", "state/trust/state.tmp"] {
        terminal.write(torn, "MSTA");
    }
    assert_eq!(effective().await, json!([3, 1, bus.url]));

    let config =
        fs::read_to_string(terminal.path("agent.toml")).unwrap().replace("keep_endpoints = true", "");
    let [old_signer, new_signer] = [1, 2].map(|number| json!(signer(number).public()).to_string());
    terminal.write("agent.toml", &config.replace(&old_signer, &new_signer));
    assert_eq!(effective().await, json!([1, 0, bus.url]));
    let restarted = bundle(&bus, 1, None).sign(&[signer(2)]).unwrap();
    bus.cluster.lock().unwrap().trust.published = Some((1, restarted.as_bytes().to_vec()));
    event(&mut terminal.run(), "bundle-accepted").await;
    assert_eq!(effective().await, json!([4, 1, bus.url]));

    terminal.write("agent.toml", &config);
    terminal.write("cluster.json", &json!(revoked).to_string());
    assert_eq!(effective().await, json!([3, 1, central.url]));
    terminal.write("cluster.json", &json!(newer).to_string());
    terminal.with_nats("url = \"nats://updated.example:4222\"");
    assert_eq!(effective().await, json!([4, 1, "nats://updated.example:4222"]));
}
