//! `source rotate` and `cluster move-nats`.

use super::site::{Site, is_undisturbed};
use nodes_api::ticket_key_users;
use serde_json::json;
use tests::wait::until_true;

const GATEWAY: &str = "nats/eu/gateway.password";

async fn until_old_key_has_users(site: &Site, count: usize) {
    let users = async || ticket_key_users(&site.statuses().await.unwrap(), 1);
    until_true(&format!("ticket key 1 has {count} users"), async || users().await.len() == count).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_ticket_key_rotates_one_server_at_a_time_and_its_retirement_closes_old_logins() {
    let mut site = Site::init("--nodes 2 --auth-callout");
    // Node 1 logs in with a password, and node 2 with the nkey from its keyring.
    site.edit("nodes/2/node.toml", "user = \"nodes\"\npassword_file = \"../../nats.password\"\n", "");
    site.run("source add gateway --token crowd --dir nats/eu");
    site.run("source add shop --token shop --static --dir nats/eu");
    let [old, old_of_nodes, of_shop] =
        [GATEWAY, "nats.password", "nats/eu/shop.password"].map(|file| site.read(file));
    site.write("old-keyring.json", &site.read("keyring.json"));
    site.start().await;

    until_true("the feature level lets a key be staged", async || {
        site.exit_code("keys stage --purpose ticket --context context.json") == 0
    })
    .await;
    until_true("the key is promoted", async || {
        site.exit_code("keys promote --purpose ticket --context context.json") == 0
    })
    .await;
    assert_eq!(site.exit_code("source rotate --dir nats/eu --keyring keyring.json"), 2);
    let rotated = site.run("source rotate --dir .");
    assert_eq!((&rotated["ticket_key"], &rotated["kept"]), (&json!(2), &json!(["eu.shop"])));
    assert_eq!(site.exit_code("source rotate --dir . --keyring old-keyring.json"), 2);
    let new = site.read(GATEWAY);

    site.restart_server(0).await;
    for (server, password) in [(0, &new), (1, &new), (0, &old), (1, &old)] {
        site.login(server, "gateway", password).await;
    }
    until_old_key_has_users(&site, 2).await;
    site.restart_server(1).await;
    until_old_key_has_users(&site, 1).await;
    let (outdated, updated) = (site.login(1, "gateway", &old).await, site.login(1, "gateway", &new).await);
    until_old_key_has_users(&site, 0).await;

    assert!(is_undisturbed(&outdated));
    site.run("keys retire --purpose ticket --key 1 --force --context context.json");
    until_true("the old login is closed", async || !is_undisturbed(&outdated)).await;
    until_true("the old password fails", async || {
        site.try_login("127.0.0.1", 0, "gateway", &old).await.is_none()
    })
    .await;
    assert!(site.try_login("127.0.0.1", 0, "nodes", &old_of_nodes).await.is_none());
    site.login(0, "shop", &of_shop).await;
    site.login(0, "gateway", &new).await;
    assert!(is_undisturbed(&updated));
}

#[tokio::test(flavor = "multi_thread")]
async fn without_auth_callout_a_reload_closes_only_the_logins_whose_password_changed() {
    let mut site = Site::init("--nodes 1");
    site.run("source add gateway --token crowd --dir nats/eu");
    site.start().await;
    let gateway = site.login(0, "gateway", &site.read(GATEWAY)).await;
    let node = site.login(0, "nodes", &site.read("nats.password")).await;
    for (flag, closed) in [("", &node), ("--static-users", &gateway)] {
        assert!(is_undisturbed(&gateway));
        site.run(&format!("source rotate --dir . {flag}"));
        for at in [0, 1] {
            site.servers[at].signal(libc::SIGHUP);
            site.login(at, "nodes", &site.read("nats.password")).await;
            site.until_connected().await;
        }
        until_true("the old login is closed", async || !is_undisturbed(closed)).await;
    }
    site.login(0, "gateway", &site.read(GATEWAY)).await;
}

#[test]
fn a_moved_name_stays_in_the_certificate_until_it_is_dropped() {
    let site = Site::init("--nodes 1 --nats-name old.example:443 --nats-host us.example@us");
    let names = |region: &str| {
        let chain = nodes::tls::certificates(&site.path(&format!("nats/{region}/tls.pem"))).unwrap();
        nodes::certificate_ends::alternative_names(&chain[0]).unwrap()
    };
    for wrong in [
        "--drop old.example",
        "--from typo.example --to a",
        "--from old.example --to a:1",
        "--from old.example --to old.example",
    ] {
        assert_eq!(site.exit_code(&format!("cluster move-nats --dir . {wrong}")), 2, "{wrong}");
    }
    for _ in 0..2 {
        let moved = site.run("cluster move-nats --dir . --from OLD.example. --to new.example");
        assert_eq!(moved["install"].as_array().unwrap().len(), 1, "only the certificate changes");
        assert_eq!(names("eu"), ["localhost", "127.0.0.1", "new.example", "old.example"]);
    }
    for file in ["nats/eu/terminals.toml", "nats/us/terminals.toml", "context.json"] {
        assert!(
            site.read(file).contains("//new.example:443") && !site.read(file).contains("old.example"),
            "{file}"
        );
    }
    assert_eq!(site.exit_code("cluster move-nats --dir . --drop old.example"), 3, "no node answers");
    assert!(names("eu").iter().any(|name| name == "old.example"));
    site.run("cluster move-nats --dir . --drop old.example --force");
    assert_eq!(names("eu"), ["localhost", "127.0.0.1", "new.example"]);

    site.run("cluster move-nats --dir . --from us.example --to west.example");
    assert_eq!(names("us"), ["localhost", "west.example", "us.example"]);
    for file in ["nodes/1/node.toml", "nats/eu/server-1.conf", "nats/us/server.conf"] {
        assert!(
            site.read(file).contains("//west.example:") && !site.read(file).contains("us.example"),
            "{file}"
        );
    }
    site.run("cluster extend --dir . --host b.example");
}

#[test]
fn extend_refuses_a_server_whose_websocket_port_is_taken() {
    let dir = tempfile::tempdir().unwrap();
    let code = |line: &str| crate::support::muster(dir.path(), &Vec::from_iter(line.split(' '))).code;
    assert_eq!(code("cluster init --dir c --nats-host n.example --websocket 8443"), 0);
    for (server, expected) in
        [("n.example:4223", 2), ("m.example:8443", 2), ("m.example:5443", 2), ("m.example", 0)]
    {
        assert_eq!(
            code(&format!("cluster extend --dir c --host d.example@us --nats-host {server}")),
            expected
        );
        assert_eq!(dir.path().join("c/nodes/4").exists(), expected == 0, "{server}");
    }
}
