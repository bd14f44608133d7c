//! Customers keep playing while the cluster is down.

use super::Protected;
use std::io::{Read as _, Write as _};
use std::net::TcpStream;

#[tokio::test(flavor = "multi_thread")]
async fn the_authorizer_serves_through_an_outage_and_its_own_restart_and_then_catches_up() {
    let mut site = Protected::start(3).await;
    let (mut playing, revoked, later) = (site.player(0).await, site.player(1).await, site.player(2).await);
    site.staged.stage.cluster.kill(1).unwrap();
    site.run(&format!("device revoke {} --yes --reason test", site.device(1)));
    site.expect(&revoked, "403 revoked").await;

    [2, 3].into_iter().for_each(|node| site.staged.stage.cluster.kill(node).unwrap());
    site.authorizers[0].stop().await.unwrap();
    site.authorizers[0].restart().await.unwrap();
    for authorizer in 0..2 {
        assert_eq!(site.expect_health(authorizer, false).await["ready"], true);
    }
    assert!(playing.renew().await.unwrap().is_ok());
    site.expect(&playing, "200").await;
    site.expect(&revoked, "403 revoked").await;

    // This one misses the change, and must find it after the nodes have restarted.
    site.authorizers[1].kill().unwrap();
    site.staged.stage.cluster.launch().await.unwrap();
    site.run(&format!("device revoke {} --yes --reason test", site.device(2)));
    site.authorizers[1].restart().await.unwrap();
    site.expect(&later, "403 revoked").await;

    site.run("cluster restored");
    site.run(&format!("device reinstate {} --reason test", site.device(1)));
    site.expect(&revoked, "200").await;
    site.expect(&later, "403 revoked").await;
    site.expect(&playing, "200").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn bad_requests_are_refused_with_a_reason() {
    let site = Protected::start(1).await;
    let chunked = format!("Transfer-Encoding: chunked\r\n\r\n1001\r\n{}\r\n0\r\n\r\n", "a".repeat(4_097));
    for (start, rest, expected) in [
        ("POST /muster/session", "Content-Length: 1\r\n\r\n{", ["400", "malformed"]),
        ("POST /muster/session", "Content-Length: 1000000000\r\n\r\n", ["413", "too_large"]),
        ("POST /muster/session", &chunked, ["413", "too_large"]),
        ("POST /muster/session", "Content-Length: 9\r\n\r\n{", ["408", "timeout"]),
        ("GET /muster/session", "\r\n", ["405", "method_not_allowed"]),
        ("GET /muster/../metrics", "\r\n", ["404", "not_found"]),
        ("OPTIONS *", "\r\n", ["404", "not_found"]),
        ("POST /peer/renewals", "Content-Length: 2\r\n\r\n[]", ["403", "unknown_peer"]),
        ("POST /peer/renewals", "Content-Length: 70000\r\n\r\n", ["413", "too_large"]),
        ("PUT /check", "\r\n", ["401", "no_token"]),
        ("GET /nginx-check/sports", "Authorization: Bearer ü.ü.ü\r\n\r\n", ["401", "invalid_token"]),
    ] {
        let mut stream = TcpStream::connect(site.authorizers[0].address()).unwrap();
        stream.write_all(format!("{start} HTTP/1.1\r\nHost: tv.example\r\n{rest}").as_bytes()).unwrap();
        let mut head = [0; 1_024];
        let length = stream.read(&mut head).unwrap();
        let (head, [status, reason]) = (String::from_utf8_lossy(&head[..length]), expected);
        assert!(
            head.starts_with(&format!("HTTP/1.1 {status}"))
                && head.contains(&format!("Muster-Reason: {reason}")),
            "{start}: {head}"
        );
        assert_eq!(head.contains("Allow: POST"), status == "405", "{start}: {head}");
    }
}
