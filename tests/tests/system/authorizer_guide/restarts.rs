//! With two authorizers behind nginx, a write whose authorizer stops during the upload reaches the service exactly once.

use super::existing_site::ExistingSite;
use super::{TOKEN, free_addresses};
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::time::{Duration, Instant};

const SITE: &str = "
include muster-http.conf;
server {
    listen 127.0.0.1:8080;
    client_max_body_size 4m;
    rewrite ^/early/(.*) /live/early/$1;
    include muster-server.conf;
    rewrite ^/late/(.*) /live/late/$1;
    error_page 502 504 = @fallback;
    location @fallback { auth_request off; proxy_pass http://ORIGIN; }
    location /live/ {
        include muster-relay.conf;
        set $muster_service http://ORIGIN;
        proxy_set_header X-Real-IP own-header;
        proxy_read_timeout 5s;
    }
    location /v1/ { include muster-relay.conf; rewrite ^/v1/(.*) /stripped/$1?v=1 break; }
    location /v2/ { rewrite ^/v2/(.*) /live/$1 break; include muster-relay.conf; }
    location /sports/ { include muster-relay.conf; proxy_set_header Muster-Require sports; }
}";

/// The method and target, the size of the body, and the expected status.
const WRITES: [(&str, usize, u16); 9] = [
    ("PUT /live/sale", 10, 200),
    ("DELETE /live/sale?id=1", 10, 200),
    ("POST /live/sale", 10, 200),
    ("PUT /live/a%2Fb//kim%40shop%3F%20x?c=%2F", 3_000_000, 200),
    ("PUT /v1/a%20b?c", 10, 200),
    ("PUT /early/a%20b?c", 10, 200),
    ("PUT /late/a%20b?c", 10, 200),
    ("PUT /live/503", 10, 503),
    ("PUT /sports/bet", 10, 403),
];

/// A request that has passed its check, and whose body nginx is waiting for.
struct Upload {
    socket: TcpStream,
    bytes: usize,
}

impl Upload {
    /// Begins two, because nginx asks the authorizers in turn.
    fn begin_pair(existing: &mut ExistingSite, request: &str, bytes: usize) -> [Self; 2] {
        let token = existing.run("printf %s $token");
        [(); 2].map(|()| {
            let mut socket = TcpStream::connect(&existing.site.address).unwrap();
            socket.set_read_timeout(Some(Duration::from_secs(30))).unwrap();
            let head = format!(
                "{request} HTTP/1.1\r\nHost: shop\r\nMuster-Token: {token}\r\nContent-Length: {bytes}\r\n\
                 Expect: 100-continue\r\nConnection: close\r\n\r\n"
            );
            socket.write_all(head.as_bytes()).unwrap();
            let mut interim = [0; 25];
            socket.read_exact(&mut interim).unwrap();
            assert_eq!(String::from_utf8_lossy(&interim), "HTTP/1.1 100 Continue\r\n\r\n");
            socket.write_all(b"x").unwrap();
            Upload { socket, bytes }
        })
    }

    fn finish(mut self) -> Self {
        self.socket.write_all(&vec![b'x'; self.bytes - 1]).unwrap();
        self
    }

    /// The status and the body.
    fn response(mut self) -> (u16, String) {
        let mut response = String::new();
        self.socket.read_to_string(&mut response).unwrap();
        (response[9..12].parse().unwrap(), response.split_once("\r\n\r\n").unwrap().1.to_owned())
    }
}

/// Starts two authorizers, `$authorizer` and `$second`, behind an nginx that fails open.
fn start() -> Option<ExistingSite> {
    let mut existing = ExistingSite::set_up()?;
    existing.restart_authorizer("relay.upstream = 'http://ORIGIN'");
    let [second, second_relay] = free_addresses();
    existing.run(&format!(
        "sed 's/AUTHORIZER/{second}/; s/RELAY/{second_relay}/' edge/existing.toml >edge/second.toml
        muster authorizer --config edge/second.toml --state-dir edge/second >second.log 2>&1 & second=$!
        until curl -fs http://{second}/health/ready; do kill -0 $second; sleep 0.1; done
        sed -i '/server AUTHORIZER/{{p; s/AUTHORIZER/{second}/}}; /server RELAY/{{p; s/RELAY/{second_relay}/}}' site/muster-http.conf
        sed -i '/muster_fail_open {{/,/}}/s/0/1/' site/muster-http.conf"
    ));
    existing.restart_nginx(SITE);
    Some(existing)
}

fn await_requests(existing: &mut ExistingSite, count: usize) {
    let mut received = 0;
    let deadline = Instant::now() + Duration::from_secs(10);
    while received < count && Instant::now() < deadline {
        existing.run("sleep 0.02");
        received += existing.service.take_requests();
    }
    assert_eq!(received, count);
}

/// Leaves the first authorizer draining: it answers checks, but its relay accepts no connections.
fn drain_first(existing: &mut ExistingSite) {
    existing.run(&format!("curl -s -X PUT {TOKEN} http://RELAY/silent >/dev/null &"));
    await_requests(existing, 1);
    existing.run("kill $authorizer; while curl -fs http://RELAY/muster/health; do sleep 0.05; done");
}

#[test]
fn a_write_survives_the_stop_of_its_authorizer_during_the_upload() {
    let Some(existing) = &mut start() else { return };
    let begin = |existing: &mut ExistingSite| {
        WRITES.map(|(request, bytes, _)| Upload::begin_pair(existing, request, bytes))
    };
    // The service echoes the request, so this also compares its target, headers and size.
    let finish = |existing: &ExistingSite, uploads: [Upload; 2]| {
        uploads.map(|upload| (upload.finish().response(), existing.service.take_requests()))
    };
    let undisturbed = begin(existing).map(|uploads| finish(existing, uploads));
    for ((request, _, status), [((actual, _), count), _]) in WRITES.iter().zip(&undisturbed) {
        assert_eq!((actual, *count), (status, usize::from(*status != 403)), "{request}");
    }

    let stops: [fn(&mut ExistingSite); 3] = [
        |existing| drop(existing.run("stop $authorizer")),
        |existing| drop(existing.run("kill -KILL $authorizer; wait $authorizer || true")),
        drain_first,
    ];
    for (round, stop) in stops.into_iter().enumerate() {
        if round > 0 {
            existing.run("start_authorizer; stop $nginx; start_nginx");
        }
        let uploads = begin(existing);
        stop(existing);
        for ((uploads, expected), (request, ..)) in uploads.into_iter().zip(&undisturbed).zip(WRITES) {
            assert_eq!(&finish(existing, uploads), expected, "round {round}: {request}");
        }
    }
    existing.run("kill -KILL $authorizer");
}

#[test]
fn a_write_that_moved_to_another_relay_is_not_repeated_when_that_one_crashes() {
    let Some(existing) = &mut start() else { return };
    // The service takes the place of a third relay, so a repeated request would reach it.
    existing.run("sed -i 's/server RELAY .* backup/server ORIGIN backup/' site/muster-http.conf");
    existing.run("stop $nginx; start_nginx");
    let moved = Upload::begin_pair(existing, "PUT /live/silent", 10);
    drain_first(existing);
    let late = Upload::begin_pair(existing, "PUT /live/silent", 10);
    let uploads = [moved, late].map(|pair| pair.map(Upload::finish));
    await_requests(existing, 4);
    existing.run("kill -KILL $second; wait $second || true");
    let statuses = uploads.map(|pair| pair.map(|upload| upload.response().0));
    assert_eq!((statuses, existing.service.take_requests()), ([[502; 2]; 2], 0));

    // A draining authorizer is no reason to fail open, and it answers the checks of release 0.4.0's snippets.
    existing.site.request("/live/sale", "-X PUT").assert_refused(503, "unavailable");
    assert_eq!(existing.service.take_requests(), 0);
    existing.run(&format!("curl -fs {TOKEN} http://AUTHORIZER/nginx-check; kill -KILL $authorizer"));
}

#[test]
fn a_write_is_not_repeated_if_a_rewrite_skips_the_start_of_the_snippet() {
    let Some(existing) = &mut start() else { return };
    existing.run("sed -i 's/server RELAY .* backup/server ORIGIN backup/' site/muster-http.conf");
    existing.run("stop $nginx; start_nginx");
    let uploads = Upload::begin_pair(existing, "PUT /v2/silent", 10).map(Upload::finish);
    await_requests(existing, 2);
    existing.run("kill -KILL $authorizer $second; wait $authorizer $second || true");
    let statuses = uploads.map(|upload| upload.response().0);
    assert_eq!((statuses, existing.service.take_requests()), ([502; 2], 0));
}
