//! The stream relay, shadow mode and reloading.

use super::{PATIENCE, Protected};
use crate::streaming::{Connection, WEBSOCKET, start_service};
use ops_demo::service::{Identity, Player};
use ops_demo::wait;
use std::net::SocketAddr;
use std::time::Duration;

impl Protected {
    /// Restarts both authorizers with more settings. The first relays streams, at the returned address.
    async fn with_relay(settings: &str) -> (Self, SocketAddr) {
        Protected::with_routes(settings, "").await
    }

    pub(super) async fn with_routes(settings: &str, routes: &str) -> (Self, SocketAddr) {
        let (mut site, free) = (Protected::start(1).await, ops_demo::ports::free(2).unwrap());
        let relay = format!(
            "relay.listen = '{}'\nrelay.upstream = '{}'\nrelay.routes = {{ '/down/' = '{}', {routes} }}\nrelay.peers = ['{}']",
            free[0],
            start_service(),
            free[1],
            site.authorizers[1].url()
        );
        for (authorizer, relay) in site.authorizers.iter_mut().zip([&relay, ""]) {
            let before = std::fs::read_to_string(authorizer.config()).unwrap();
            std::fs::write(authorizer.config(), format!("{before}{settings}\n{relay}\n")).unwrap();
            authorizer.restart().await.unwrap();
        }
        (site, free[0])
    }

    pub(super) fn reload(&self, old: &str, new: &str) {
        let file = self.authorizers[0].config();
        std::fs::write(&file, std::fs::read_to_string(&file).unwrap().replace(old, new)).unwrap();
        self.authorizers[0].process().unwrap().signal(libc::SIGHUP);
    }

    pub(super) async fn expect_metric(&self, sample: &str) {
        let anybody = self.site(0).player(Identity::Agent("".into()), [198, 18, 99, 1].into());
        let has_sample = async || {
            let metrics = anybody.get_without_renewal("/metrics").await?.body;
            Ok(metrics.contains(&format!("\nmuster_authorizer_{sample}\n")).then_some(()))
        };
        wait::answer(sample, PATIENCE, has_sample).await.unwrap();
    }

    fn revoke(&self, agent: usize) {
        self.run(&format!("device revoke {} --yes --reason test", self.device(agent)));
    }
}

pub(super) fn token_of(player: &Player) -> String {
    format!("Muster-Token: {}\r\n", player.access_token.as_ref().unwrap())
}

fn websocket(relay: SocketAddr, headers: &str) -> Connection {
    let mut socket = Connection::get(relay, "/socket", &format!("{WEBSOCKET}{headers}"));
    assert!(socket.echoes(), "{}", socket.outcome());
    socket
}

#[tokio::test(flavor = "multi_thread")]
async fn the_relay_passes_requests_on_refuses_bad_ones_and_closes_revoked_streams_while_it_drains() {
    let (mut site, relay) = Protected::with_relay("relay.drain = '1h'\nrelay.max_streams = 99").await;
    let (token, of_neighbor) = (token_of(&site.player(0).await), token_of(&site.player(1).await));
    let get = |path, headers: &str| Connection::get(relay, path, &format!("{token}{headers}"));

    let own = "Authorization: Bearer own\r\nMuster_Plan: forged\r\nConnection: Muster-Device, Upgrade, close\r\nUpgrade: h2c\r\n";
    let seen = get("/a%2fb?c", own).rest();
    for expected in
        ["get /a%2fb?c ", "authorization: bearer own", &format!("muster-device: {}", site.device(0))]
    {
        assert!(seen.contains(expected), "{seen}");
    }
    assert!(!["forged", "h2c", "muster-token"].iter().any(|text| seen.contains(text)), "{seen}");
    let cut = get("/cut", "").rest();
    assert!(cut.ends_with("part\r\n"), "everything arrives, but no final chunk: {cut:?}");
    for (path, headers, expected) in [
        ("/", "Muster-Require: sports\r\n", "403 entitlement_missing"),
        ("/", "Muster-Require: live\r\nMuster-Require: sports\r\n", "400 malformed"),
        ("http://tv.example/", "", "400 malformed"),
        ("/", "no header\r\n", "400"),
        ("/", &format!("Cookie: {}\r\n", "a".repeat(200_000)), "431"),
        ("/socket", "", "502 upstream_failed"),
        ("/peer/renewals", "", "404 not_found"),
        ("/down/", "", "502 upstream_failed"),
        ("/%64own/1", "", "502 upstream_failed"),
        ("//down/1", "", "502 upstream_failed"),
        ("/./down/1", "", "502 upstream_failed"),
        ("/a/../down%2f1", "", "502 upstream_failed"),
        ("/down/../1", "", "200"),
        ("/", "Muster-Require: live\r\nMuster-Check: /_muster/check/sports\r\n", "403 entitlement_missing"),
    ] {
        assert_eq!(get(path, headers).outcome(), expected, "{path}");
    }
    assert_eq!(Connection::get(relay, "/metrics", "").outcome(), "401 no_token");
    assert_eq!(Connection::get(relay, "/muster/health", "").outcome(), "200");

    let (mut socket, mut neighbor, unread) =
        (websocket(relay, &token), websocket(relay, &of_neighbor), get("/endless", ""));
    assert_eq!(unread.outcome(), "200");
    site.reload("max_streams = 99", "max_streams = 3");
    wait::answer("the relay is full", PATIENCE, async || {
        Ok((get("/", "").outcome() == "503 busy").then_some(()))
    })
    .await
    .unwrap();

    site.authorizers[0].process().unwrap().signal(libc::SIGTERM);
    wait::answer("the relay drains", PATIENCE, async || {
        Ok((!site.authorizers[0].is_ready().await).then_some(()))
    })
    .await
    .unwrap();
    site.revoke(0);
    socket.wait_until_closed();
    site.expect_metric("closed_streams_total{reason=\"revoked\"} 2").await;
    site.expect_metric("open_streams 1").await;
    assert!(neighbor.echoes());
    drop(neighbor);
    site.authorizers[0].stop().await.unwrap();
    assert!(std::fs::read_to_string(site.authorizers[0].log()).unwrap().contains(&site.device(0)));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_renewal_at_another_authorizer_keeps_a_stream_open_while_the_cluster_is_down() {
    let (mut site, relay) = Protected::with_relay("token_lifetime = '6s'\nrelay.grace = '2s'").await;
    site.socket(1).await;
    let mut renewing = site.player(0).await;
    let mut renewed = websocket(relay, &token_of(&renewing));
    let mut abandoned = websocket(relay, &token_of(&site.player(1).await));
    site.staged.stage.cluster.kill(1).unwrap();
    renewing.site = site.site(1);
    let renew = async || {
        assert!(renewing.renew().await?.is_ok());
        let is_closed = !abandoned.echoes();
        tokio::time::sleep(Duration::from_secs(1)).await;
        Ok(is_closed.then_some(()))
    };
    wait::answer("the stream without renewals ends", PATIENCE, renew).await.unwrap();
    assert!(renewed.echoes());
    renewed.wait_until_closed();
    site.expect_metric("closed_streams_total{reason=\"token_expired\"} 2").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn one_token_in_sixty_homes_is_limited_by_the_relay_and_flagged_even_without_it() {
    let (site, relay) = Protected::with_relay("relay.drain = 0").await;
    // One window must be long enough for the requests of a dozen homes, and for a report on a busy machine.
    site.reload("report_interval = \"1s\"", "report_interval = \"3s\"");
    let (relayed, checked) = (token_of(&site.player(0).await), token_of(&site.player(1).await));
    let open = |home| {
        let from = format!("X-Forwarded-For: 198.19.{home}.1\r\n");
        assert_eq!(
            Connection::get(site.authorizers[0].address(), "/check", &format!("{checked}{from}")).outcome(),
            "200"
        );
        websocket(relay, &format!("{relayed}{from}"))
    };
    let mut homes = Vec::from_iter((0..60).map(open));
    homes[..56].iter_mut().for_each(Connection::wait_until_closed);
    assert!(homes[56..].iter_mut().all(Connection::echoes));
    let are_flagged = async || {
        let flags = site.run("flag list --json");
        Ok((0..2).all(|agent| flags.contains(&site.device(agent))).then_some(()))
    };
    wait::answer("both devices are flagged", PATIENCE, are_flagged).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn shadow_mode_allows_and_counts_everything_until_a_reload_enforces() {
    let (site, relay) = Protected::with_relay("mode = 'shadow'").await;
    let (paying, revoked) = (token_of(&site.player(0).await), token_of(&site.player(1).await));
    let mut sockets = [&paying, &revoked, ""].map(|token| websocket(relay, token));
    site.revoke(1);
    site.expect_metric("shadow_refusals_total{reason=\"revoked\"} 1").await;

    site.reload("'shadow'", "'enforc'");
    site.expect_metric("reload_failed 1").await;
    let check = |token| Connection::get(site.authorizers[0].address(), "/check", token);
    for (token, device, reason) in [(&*revoked, &*site.device(1), "revoked"), ("", "", "no_token")] {
        let response = check(token);
        assert_eq!(response.outcome(), "200");
        assert_eq!(
            ["muster-device", "muster-shadow-reason"].map(|name| response.header(name)),
            [Some(device), Some(reason)]
        );
    }
    site.expect_metric("shadow_refusals_total{reason=\"no_token\"} 2").await;
    assert!(sockets.iter_mut().all(Connection::echoes));

    site.reload("'enforc'", "'enforce'");
    sockets[1..].iter_mut().for_each(Connection::wait_until_closed);
    assert!(sockets[0].echoes());
    assert_eq!(
        [&paying, &revoked, ""].map(|token| check(token).outcome()),
        ["200", "403 revoked", "401 no_token"]
    );
    site.expect_metric("reload_failed 0").await;
}
