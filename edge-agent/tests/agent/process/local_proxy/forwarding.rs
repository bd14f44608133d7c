//! Admission, retries, bodies and playlists. These cases need no token.

use super::rig::Rig;
use super::{ok, refused, response};
use std::io::{self, ErrorKind, Read, Write};
use std::time::{Duration, Instant};
use testkit::http::head;

#[test]
fn bad_requests_are_refused_and_idle_connections_do_not_lock_out_the_player() {
    let rig = Rig::without_agent();
    let (secret, origin) = (&rig.secret, &rig.origin);
    let mut playing = rig.get("/");
    let (service, _) = rig.accept();
    let _idle: Vec<_> = (0..300).map(|_| rig.raw("GET /")).collect();
    for (start, host, expected) in [
        (format!("GET /{}/", "0".repeat(32)), "localhost", (403, "invalid_secret")),
        (format!("GET /{secret}/"), "page.example", (403, "invalid_host")),
        (format!("GET {origin}/{secret}/"), "localhost", (403, "invalid_host")),
        (format!("TRACE /{secret}/"), "localhost", (405, "method_not_allowed")),
        (format!("GET /{secret}/ /"), "localhost", (400, "")),
        (format!("GET /{secret}/"), &"a".repeat(40_000), (431, "")),
    ] {
        let answer = rig.raw(&format!("{start} HTTP/1.1\r\nHost: {host}\r\nOrigin: null\r\n\r\n")).message();
        assert_eq!((answer.outcome(), answer.header("Access-Control-Allow-Origin")), (expected, ""));
    }
    service.send(&ok("old"));
    let mut starting = rig.get("/");
    rig.serve(&ok("new"));
    assert_eq!([playing.message().body, starting.message().body], ["old", "new"]);
}

#[test]
fn a_post_is_repeated_only_if_it_did_not_reach_the_service() {
    let rig = Rig::without_agent_with(&["--retry-for=30"]);
    for (first, expected) in [
        (response(401, "", ""), (401, "")),
        (response(429, "", ""), (429, "")),
        (response(503, "", ""), (503, "")),
        (refused(403, "revoked"), (403, "revoked")),
        (refused(502, "upstream_failed"), (502, "upstream_failed")),
        (refused(504, "upstream_timeout"), (504, "upstream_timeout")),
        (String::new(), (502, "upstream_failed")),
        // The nginx snippets of 0.4.0, after the service's `X-Accel-Redirect`.
        (
            response(
                503,
                "Muster-Reason: unavailable\r\nCache-Control: private\r\nCache-Control: no-store\r\n",
                "",
            ),
            (502, "upstream_failed"),
        ),
        (
            response(429, "Muster-Reason: rate_limited\r\nContent-Disposition: inline\r\n", ""),
            (502, "upstream_failed"),
        ),
    ] {
        let mut player = rig.post("sale");
        rig.serve(&first);
        assert_eq!(player.message().outcome(), expected);
    }
    let mut player = rig.post("sale");
    rig.serve(&refused(503, "unavailable"));
    assert_eq!([rig.serve(&ok("paid")).body, player.message().body], ["sale", "paid"]);

    let large = "a".repeat(200_000);
    let mut player = rig.post(&large);
    assert!(rig.serve(&refused(503, "unavailable")).body == large);
    assert_eq!(player.message().outcome(), (503, "unavailable"));
}

#[test]
fn a_write_is_not_repeated_when_a_reused_connection_is_lost() {
    let rig = Rig::without_agent_with(&["--retry-for=30"]);
    for method in ["POST", "PUT", "DELETE"] {
        let mut player = rig.get("/");
        let mut service = rig.accept().0.send(&(head(200, "Content-Length: 3\r\n") + "one"));
        player.message();
        let mut player = rig.request(method, "/pay", "");
        // On a busy machine, the proxy may find the connection too old, and open another.
        service.0.get_ref().set_read_timeout(Some(Duration::from_secs(5))).unwrap();
        if service.0.read(&mut [0; 1]).is_err() {
            rig.accept();
        }
        drop(service);
        assert_eq!(player.message().outcome(), (502, "upstream_failed"));
    }
}

#[test]
fn a_get_reuses_a_connection_and_survives_its_loss() {
    let rig = Rig::without_agent_with(&["--retry-for=30"]);
    let mut player = rig.get("/1.ts");
    let mut service = rig.accept().0.send(&(head(200, "Content-Length: 3\r\n") + "one"));
    assert_eq!(player.message().body, "one");
    let mut player = rig.get("/a/../2.ts?a='b'");
    assert_eq!(service.message().head[0], "GET /2.ts?a='b' HTTP/1.1");
    drop(service);
    rig.serve(&response(502, "", ""));
    rig.serve(&ok("two"));
    assert_eq!(player.message().body, "two");
}

#[test]
fn a_rate_limit_holds_back_other_requests() {
    let rig = Rig::without_agent();
    // This request cannot be repeated, so its response shows that the proxy has seen the refusal.
    let mut player = rig.post(&"a".repeat(70_000));
    let (service, _) = rig.accept();
    let refused_at = Instant::now();
    service.send(&refused(429, "rate_limited"));
    assert_eq!(player.message().outcome(), (429, "rate_limited"));
    let players: Vec<_> = (0..6).map(|_| rig.get("/")).collect();
    for _ in &players {
        rig.serve(&ok(""));
    }
    assert!(refused_at.elapsed() >= Duration::from_millis(1200), "a pause, and then one request at a time");
}

#[test]
fn an_interrupted_body_is_resumed_if_the_file_is_unchanged_and_otherwise_looks_cut() {
    let rig = Rig::without_agent();
    for (tag, range, expected) in [("a", "4-7", "12345678"), ("b", "4-7", "1234"), ("a", "3-6", "1234")] {
        let mut player = rig.get("/1.ts");
        rig.serve(&(head(200, "ETag: \"a\"\r\nContent-Length: 8\r\n") + "1234"));
        let request = rig.serve(&response(
            206,
            &format!("ETag: \"{tag}\"\r\nContent-Range: bytes {range}/8\r\n"),
            "5678",
        ));
        assert_eq!((request.header("Range"), request.header("If-Range")), ("bytes=4-7", "\"a\""));
        let answer = player.message();
        assert_eq!((answer.header("Content-Length"), &*answer.body), ("8", expected));
    }
    let cut = &(head(200, "Transfer-Encoding: chunked\r\n") + "4\r\n1234\r\n");
    let player = rig.get("/live");
    rig.serve(cut);
    assert!(player.rest().unwrap().ends_with("\r\n4\r\n1234\r\n"));
    let player = rig.raw(&format!("GET /{}-1/live HTTP/1.0\r\nHost: localhost\r\n\r\n", rig.secret));
    rig.serve(cut);
    assert_eq!(player.rest().unwrap_err().kind(), ErrorKind::ConnectionReset);
}

#[test]
fn a_paused_player_stops_the_download_and_a_closed_one_ends_it() {
    let rig = Rig::without_agent();
    let player = rig.get("/live");
    let mut service = rig.accept().0.send(&head(200, ""));
    service.0.get_ref().set_write_timeout(Some(Duration::from_millis(200))).unwrap();
    let sent = io::copy(&mut io::repeat(b'G').take(200 << 20), service.0.get_mut());
    assert_eq!(sent.unwrap_err().kind(), ErrorKind::WouldBlock);
    drop(player);
    assert!(!service.rest().is_err_and(|error| error.kind() == ErrorKind::WouldBlock));
}

#[test]
fn playlists_are_rewritten_whatever_their_name_and_range() {
    let rig = Rig::without_agent();
    let playlist = |root: &str, origin: &str| {
        format!(
            "#EXTM3U\r\n#EXT-X-KEY:KEYFORMAT=\"/a\",URI=\"{root}/key\"\r\n#EXTINF:4,URI=\"/title\r\n1.ts\r\n{origin}/2.ts"
        )
    };
    let original = format!("\u{feff}{}", playlist("", &rig.origin));
    for length in [original.len(), 20] {
        let mut player =
            rig.request("GET", "/play?id=1", "Range: bytes=0-\r\nAccept-Encoding: br, gzip;q=0\r\n");
        let range = format!("Content-Range: bytes 0-{}/{}\r\n", length - 1, original.len());
        assert_eq!(
            rig.serve(&response(206, &range, &original[..length])).header("Accept-Encoding"),
            "identity"
        );
        if length < original.len() {
            assert_eq!(rig.serve(&ok(&original)).header("Range"), "");
        }
        let answer = player.message();
        assert_eq!((answer.outcome(), answer.header("Content-Range")), ((200, ""), ""));
        assert_eq!(answer.body, playlist(&rig.local(), &rig.local()));
    }
}

#[test]
fn by_default_only_a_restart_of_the_authorizer_and_a_stale_connection_are_retried() {
    let rig = Rig::without_agent();
    for (sent, status) in
        [429, 502, 503, 504].map(|it| (response(it, "", ""), it)).into_iter().chain([(String::new(), 502)])
    {
        let mut player = rig.get("/1.ts");
        rig.serve(&sent);
        assert_eq!(player.message().outcome().0, status);
    }
    let mut player = rig.get("/1.ts");
    rig.serve(&refused(503, "unavailable"));
    let mut service = rig.accept().0.send(&(head(200, "Content-Length: 3\r\n") + "one"));
    assert_eq!(player.message().body, "one");
    let mut player = rig.get("/2.ts");
    service.message();
    drop(service);
    rig.serve(&ok("two"));
    assert_eq!(player.message().body, "two");
}

#[test]
fn what_is_not_understood_or_needs_no_rewriting_passes_unchanged() {
    let rig = Rig::without_agent();
    let large = format!("<MPD>{}</MPD>", "<SegmentURL media='1.m4s'/>".repeat(200_000));
    for body in ["", "<html>\n/a", "#EXTM3U\n\0", "#EXTM3U\n#EXT-X-MAP:URI=\"/a", "G\x01#EXT\n/a", &large] {
        let mut player = rig.get("/a.m3u8");
        rig.serve(&ok(body));
        let answer = player.message();
        assert!(answer.outcome() == (200, "") && answer.body == body, "{body:.30}");
    }
}

/// Long titles keep the rewriting quick. The proxy streams a playlist that takes ten seconds, which a busy machine would need
/// for many short lines.
fn playlist_entries(kilobytes: usize) -> String {
    format!("#EXTINF:2,{}\nlive/1.ts\n", "a".repeat(979)).repeat(kilobytes)
}

#[test]
fn oversized_playlists_are_refused_before_their_end_also_when_compressed() {
    let rig = Rig::without_agent();
    let mut responses = vec![(head(200, "Content-Length: 5000000\r\n") + "#EXTM3U\n").into_bytes()];
    for start in ["#EXTM3U\n", "<MPD><BaseURL>/</BaseURL>"] {
        let text = start.to_owned() + &playlist_entries(5_200);
        let mut compressed = head(200, "Content-Encoding: gzip\r\n").into_bytes();
        flate2::read::GzEncoder::new(text.as_bytes(), flate2::Compression::fast())
            .read_to_end(&mut compressed)
            .unwrap();
        responses.extend([(head(200, "") + &text).into_bytes(), compressed]);
    }
    for sent in responses {
        let (mut player, (mut service, _)) = (rig.get("/a.m3u8"), rig.accept());
        let _closed = service.0.get_mut().write_all(&sent);
        assert_eq!(player.message().outcome(), (502, "playlist_too_large"));
    }
}

#[test]
fn the_playlist_limit_can_be_raised() {
    let rig = Rig::without_agent_with(&["--max-playlist-mib=5"]);
    let (list, mut player) = (format!("#EXTM3U\n{}", playlist_entries(5_000)), rig.get("/all.m3u"));
    rig.serve(&ok(&list));
    assert_eq!(player.message().body.len(), list.len());
}

#[test]
fn redirects_cookies_and_cors_work_and_the_site_never_sees_the_secret() {
    let rig = Rig::without_agent();
    let answer =
        rig.request("OPTIONS", "/", "Origin: null\r\nAccess-Control-Request-Method: PUT\r\n").message();
    assert_eq!((answer.outcome().0, answer.header("Access-Control-Allow-Methods")), (204, "PUT"));
    let foreign = "https://ads.example/b";
    for (location, expected) in [("/b", &*format!("{}/b", rig.local())), (foreign, foreign)] {
        let mut player = rig.request(
            "GET",
            "/a",
            &format!("Origin: null\r\nReferer: {0}/\r\nCookie: a=1; Path={0}\r\n", rig.local()),
        );
        let cookies = "Set-Cookie: muster_token=t\r\nSet-Cookie: a=1; Domain=tv.example; Path=/; Secure\r\n";
        let request = rig.serve(&response(302, &format!("Location: {location}\r\n{cookies}"), ""));
        assert!(!request.head.concat().contains(&rig.secret));
        assert_eq!(request.header("Cookie"), "a=1");
        let answer = player.message();
        assert_eq!(
            (answer.header("Location"), answer.header("Access-Control-Allow-Origin")),
            (expected, "null")
        );
        assert_eq!(answer.header("Set-Cookie"), format!("a=1; Path=/{}-1/", rig.secret));
    }
}

#[test]
fn a_bare_error_of_the_site_is_retried_only_if_the_authorizer_is_down_too() {
    for (probed, expected) in [(502, 200), (200, 500)] {
        let rig = Rig::without_agent();
        for (route, status) in [("film", 500), ("jwks.json", probed), ("film", 200)] {
            rig.authorizer.script(route, response(status, "", ""));
        }
        let mut player =
            rig.raw(&format!("GET /{}/muster/film HTTP/1.1\r\nHost: localhost\r\n\r\n", rig.secret));
        assert_eq!(player.message().outcome().0, expected);
    }
}
