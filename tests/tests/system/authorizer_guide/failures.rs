//! With the nginx snippets, a request reaches the service once and counts once, and fails open only during an outage.

use super::TOKEN;
use super::existing_site::ExistingSite;

const SITE: &str = "
include muster-http.conf;
large_client_header_buffers 4 64k;
server {
    listen 127.0.0.1:8080;
    access_log access.log muster;
    include muster-server.conf;
    location / { include muster-headers.conf; proxy_pass http://ORIGIN; }
    location /docs/ { }
    location /live/ {
        include muster-relay.conf;
        set $muster_service http://ORIGIN;
        proxy_read_timeout 2s;
    }
    location /sports/ {
        include muster-relay.conf;
        set $muster_service http://ORIGIN;
        proxy_set_header Muster-Require sports;
    }
}";
const RELAY: &str = "relay.upstream = 'http://ORIGIN'";

fn start(settings: &str) -> Option<ExistingSite> {
    let mut existing = ExistingSite::set_up()?;
    existing.restart_authorizer(settings);
    existing.restart_nginx(SITE);
    Some(existing)
}

/// The status, and the number of requests that reached the service.
fn outcome(existing: &mut ExistingSite, path: &str, options: &str) -> (u16, usize) {
    (existing.site.request(path, options).status, existing.service.take_requests())
}

#[test]
fn a_relayed_request_is_sent_once_and_fails_open_only_while_no_authorizer_answers() {
    let Some(existing) = &mut start(RELAY) else { return };
    existing.run("sed -i '/muster_fail_open {/,/}/s/0/1/' site/muster-http.conf; stop $nginx; start_nginx");

    for method in ["GET", "PUT", "POST"] {
        let options = format!("{TOKEN} -X {method}");
        assert_eq!(outcome(existing, "/live/503", &options), (503, 1), "{method}");
        assert_eq!(outcome(existing, "/live/silent", &options), (504, 1), "{method}");
        assert_eq!(outcome(existing, "/sports/1.ts", &options), (403, 0), "{method}");
    }
    existing.run("large=$(printf %060000d 0)");
    let large = r#"-H "Muster-Token: $large" -H "Authorization: $large" -H "Cookie: $large""#;
    for path in ["/", "/live/1.ts"] {
        assert_eq!(outcome(existing, path, r"-H $'Muster-Token: \x01'"), (401, 0), "{path}");
        // The authorizer may close the connection before nginx has read its response.
        for _ in 0..20 {
            assert_eq!(outcome(existing, path, large), (400, 0), "{path}");
        }
    }

    // Without an upstream, the relay is off, as it is while an authorizer drains.
    existing.restart_authorizer("");
    assert_eq!(outcome(existing, "/sports/1.ts", TOKEN), (503, 0));

    existing.run("stop $authorizer");
    let posted = existing.site.request("/live/a%2Fb?c", "--data 12345");
    assert!(posted.body.starts_with("POST /live/a%2Fb?c 5 "), "{posted:?}");
    assert_eq!(existing.service.take_requests(), 1);
    assert_eq!(outcome(existing, "/live/503", "-X PUT"), (503, 1));
    let forged = existing.site.request("/live/device", "-H 'Muster-Device: forged'");
    assert_eq!((forged.status, &*forged.body), (200, ""));
}

#[test]
fn the_local_proxy_does_not_repeat_a_post_whose_second_check_fails() {
    let Some(existing) = &mut start(RELAY) else { return };
    existing.run(
        r#"curl -s -o /dev/null -w '%{http_code}' --data sale "$(cat terminal/url)/held" >status & sale=$!"#,
    );
    while existing.service.take_requests() == 0 {
        existing.run("kill -0 $sale; sleep 0.05");
    }
    existing.run("stop $authorizer");
    existing.service.release.set(()).unwrap();
    existing.run("until grep -q /held site/access.log; do sleep 0.05; done");
    // This one has not reached the service, so it may be repeated.
    existing.site.request("/held", &format!("{TOKEN} --data sale")).assert_refused(503, "unavailable");
    let status = existing.run("start_authorizer >/dev/null; wait $sale; cat status");
    assert_eq!((&*status, existing.service.take_requests()), ("502", 0));
}

#[test]
fn a_refusal_by_the_relay_after_an_internal_redirect_invites_no_repeated_post() {
    let limit = "limits.paths.'/live/' = { per_minute = 1 }";
    let Some(existing) = &mut start(&format!("{limit}\n{RELAY}")) else { return };
    let sale = format!("{TOKEN} --data sale -H 'Muster-Must-Not-Repeat: 0'");
    assert_eq!(outcome(existing, "/receipt", &sale), (200, 2));
    assert_eq!(outcome(existing, "/receipt", &sale), (502, 1));
    assert_eq!(outcome(existing, "/receipt", TOKEN), (429, 1));
    assert_eq!(outcome(existing, "/live/1.pdf", &sale), (429, 0));
}

#[test]
fn a_relayed_or_internally_redirected_request_counts_once() {
    let paths = ["/live/1.ts", "/docs/", "/download", "/search"];
    let limits = paths.map(|path| format!("limits.paths.'{path}' = {{ per_minute = 1, burst = 3 }}\n"));
    let Some(existing) = &mut start(&(limits.concat() + RELAY)) else { return };
    for path in paths {
        let mut request =
            || existing.site.request(&format!("{path}?recheck"), &format!("{TOKEN} -H 'X-Original-URI: /'"));
        assert_eq!([(); 3].map(|()| request().status), [200; 3], "{path}");
        request().assert_refused(429, "path_limited");
    }
}
