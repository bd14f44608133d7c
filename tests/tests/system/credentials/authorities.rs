//! `cluster replace-ca`.

use super::site::Site;
use nodes::certificate_ends::Validity;
use nodes::config::NodeConfig;
use nodes::peers::tls::PeerTls;
use nodes::peers::{PeerAddress, PeerRequest, PeerTransport as _, TonicTransport};
use serde_json::Value;
use std::time::Duration;
use tests::wait::until_true;

async fn until_installed(site: &Site, ca: &str) {
    let check = format!("cluster replace-ca {ca} check --dir .");
    until_true("the files are installed", async || site.exit_code(&check) == 0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_members_ca_is_replaced_while_the_cluster_commits_and_old_certificates_lose_their_connections() {
    let mut site = Site::init("--nodes 3");
    for node in 1..=3 {
        site.edit(
            &format!("nodes/{node}/node.toml"),
            "[api]\n",
            "[api]\nclient_authority = \"../../ca.pem\"\n",
        );
    }
    for name in ["kim", "old"] {
        site.run(&format!("token certificate --dir . --name {name} --role admin --until 90d --out {name}"));
    }
    let expiry = |site: &Site| {
        Validity::of(&nodes::tls::certificates(&site.path("kim/operator.pem")).unwrap()[0]).unwrap().end
    };
    let until = expiry(&site);
    site.start().await;
    let step = |step: &str| format!("cluster replace-ca members {step} --dir . --client kim");
    assert_eq!(["issue", "drop"].map(|name| site.exit_code(&step(name))), [2, 2]);
    site.run(&step("trust --client old"));
    assert_eq!(site.exit_code(&step("drop")), 2);
    assert_eq!(site.exit_code("cluster certify --dir . --authorities --out ."), 2);

    // A copy of node 2's files that keeps trusting both CAs.
    let NodeConfig { mut peers, cluster, members, .. } =
        NodeConfig::load(&site.path("nodes/2/node.toml")).unwrap();
    for file in [&mut peers.authority, &mut peers.certificate, &mut peers.key] {
        let copy = site.path("old").join(file.file_name().unwrap());
        std::fs::copy(std::mem::replace(file, copy.clone()), copy).unwrap();
    }
    let (to, within) =
        (PeerAddress { node: 1, address: members[0].address.clone() }, Duration::from_secs(20));
    let (member, client) =
        (TonicTransport::new(cluster, 2, PeerTls::load(&peers).unwrap().client, within), site.api("old"));
    let old_access = async || {
        [
            member.call(&to, PeerRequest::Status, within).await.is_ok(),
            client.get::<Value>("/v1/me").await.is_ok(),
        ]
    };
    let commit =
        |name: &str| site.run(&format!("source ban eu.{name} --reason test --context kim/context.json"));

    for name in ["trust", "issue", "drop"] {
        assert_eq!(old_access().await, [true, true], "before {name}");
        let files =
            || ["ca.pem", "ca.key", "nodes/2/node.key", "kim/operator.key"].map(|file| site.read(file));
        site.run(&step(name));
        let once = files();
        site.run(&step(name));
        assert!(files() == once, "repeating {name} changes nothing");
        commit(name);
    }
    until_true("the old certificates are refused", async || old_access().await == [false, false]).await;
    until_installed(&site, "members").await;
    commit("after");
    assert!(site.read("old/node.key") != site.read("nodes/2/node.key"));
    assert_eq!(expiry(&site), until);
    site.run("cluster extend --dir . --host d.example");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_nats_ca_is_replaced_one_server_at_a_time() {
    let mut site = Site::init("--nodes 1 --auth-callout");
    site.run("source add gateway --token crowd --dir nats/eu");
    let (old_ca, password) = (site.read("nats-ca.pem"), site.read("nats/eu/gateway.password"));
    site.start().await;
    for step in ["trust", "issue --terminals-ready", "drop"] {
        site.run(&format!("cluster replace-ca nats {step} --dir ."));
        assert_eq!(site.exit_code("cluster replace-ca nats issue --dir ."), 2);
        if step.starts_with("issue") {
            assert_eq!(site.exit_code("cluster replace-ca nats check --dir ."), 5);
        }
        for at in [0, 1] {
            site.restart_server(at).await;
            // The node is on the other server, so this login needs the route between them.
            site.login(at, "gateway", &password).await;
        }
    }
    until_installed(&site, "nats").await;
    assert!(!site.read("nats/eu/ca.pem").contains(&old_ca));
    site.write("nats-ca.pem", &old_ca);
    assert!(site.try_login("127.0.0.1", 0, "gateway", &password).await.is_none());
}
