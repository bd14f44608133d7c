//! A terminal in a network that allows only HTTPS.

use crate::support::{muster, muster_json};
use events::ids::ClusterId;
use ops_demo::agents::{AgentHome, AgentPlan, ReportedEvent};
use ops_demo::cluster::nats::{Permissions, User};
use ops_demo::cluster::sales::issue_codes;
use ops_demo::cluster::sources::terminal_at_gate;
use ops_demo::{children, ports};
use ops_install::cluster::certificates::Authority;
use std::fs;
use std::path::Path;
use std::process::Command;
use tests_lab::auth_callout::CalloutStage;

fn insert_after(file: &Path, after: &str, line: &str) {
    let text = fs::read_to_string(file).unwrap();
    assert!(text.contains(after), "{text}");
    fs::write(file, text.replacen(after, &format!("{after}{line}\n"), 1)).unwrap();
}

#[tokio::test]
async fn terminals_activate_and_send_heartbeats_over_wss_with_auth_callout_and_as_static_users() {
    let folder = tempfile::tempdir().unwrap();
    let dir = folder.path();
    let stage = CalloutStage::set_up(&tests::muster(), &tests::nats_server(), dir, 1, 2).await.unwrap();
    let CalloutStage { mut cluster, nats, burned, .. } = stage;
    let codes = issue_codes(&cluster.api, dir, 2).await.unwrap();
    let (listen, websocket) = (nats.address.to_string(), ports::free(1).unwrap()[0]);
    cluster.stop(1).await.unwrap();
    drop(nats);

    // The server as docs/operate/nats.md sets it up.
    let id = ClusterId::from_bytes([7; 16]);
    let (authority, stranger) =
        (Authority::generate(id, 2026).unwrap(), Authority::generate(id, 2026).unwrap());
    let server = authority.certify_node(id, 1, "127.0.0.1").unwrap();
    let ca_file = dir.join("ca.pem");
    fs::write(&ca_file, &authority.own().certificate).unwrap();
    fs::write(dir.join("tls.pem"), server.certificate).unwrap();
    fs::write(dir.join("tls.key"), server.key.as_bytes()).unwrap();
    let source = |arguments: &[&str]| muster_json(dir, &[&["source"], arguments, &["--dir", "n"]].concat());
    source(&["init", "--listen", &listen]);
    let in_the_clear = muster(dir, &["source", "set", "--websocket", "0.0.0.0:443", "--dir", "n"]);
    assert!(in_the_clear.code == 2 && in_the_clear.stderr.contains("--tls-cert"), "{}", in_the_clear.stderr);
    source(&["set", "--tls-cert", "tls.pem", "--tls-key", "tls.key"]);
    source(&["set", "--websocket", &websocket.to_string()]);
    source(&["set", "--auth-callout", "--keyring", cluster.files.keyring.to_str().unwrap()]);
    source(&["add", "shop-1", "--static", "--device", &burned.terminals[1].device.to_string()]);
    let mut command = Command::new(tests::nats_server());
    command.arg("--config").arg(dir.join("n/nats.conf"));
    let _server = children::spawn("nats-server", command, &dir.join("n/log")).unwrap();
    let trusting = format!("ca_file = {ca_file:?}");
    fs::copy(dir.join("n/nodes.password"), dir.join("cluster/nats.password")).unwrap();
    insert_after(&cluster.files.node_configs[0], "[nats]\n", &trusting);
    cluster.launch().await.unwrap();

    let plan = AgentPlan {
        binary: tests::programs().agent,
        nats_url: format!("wss://{websocket}"),
        cluster_public: cluster.files.public.clone(),
        firmware: burned.firmware.clone(),
        traces: false,
    };
    let password = fs::read_to_string(dir.join("n/shop-1.password")).unwrap();
    let shop = User { name: "shop-1".to_owned(), password, may: Permissions::Tap };
    for ((terminal, user), code) in burned.terminals.iter().zip([terminal_at_gate(), shop]).zip(&codes) {
        let home = AgentHome::set_up(&plan, terminal, &user).unwrap();
        insert_after(&home.config(), "[nats]\n", "ca_file = \"ca.pem\"");
        let own_ca = home.config().with_file_name("ca.pem");
        fs::write(&own_ca, &stranger.own().certificate).unwrap();
        let doctor = Command::new(&plan.binary).arg("--config").arg(home.config()).arg("doctor").output();
        let found = String::from_utf8(doctor.unwrap().stdout).unwrap();
        assert!(found.contains("NATS_TLS"), "{found}");

        fs::copy(&ca_file, own_ca).unwrap();
        let mut running = home.run().unwrap();
        running.wait_for_event("needs a code", |event| *event == ReportedEvent::CodeNeeded).await.unwrap();
        home.activate(code).await.unwrap();
        let beats = |event: &ReportedEvent| matches!(event, ReportedEvent::Acknowledged { .. });
        running.wait_for_event("beats", beats).await.unwrap();
    }

    source(&["set", "--websocket", "off"]);
    assert!(!fs::read_to_string(dir.join("n/nats.conf")).unwrap().contains("websocket {"));
}
