//! Behind the nginx snippets, the service's own refusals and muster's both reach the client unchanged.

use super::TOKEN;
use super::existing_site::ExistingSite;
use std::io::{Read, Write};
use std::net::TcpListener;

const SITE: &str = "
include muster-http.conf;
IN_HTTP
server {
    listen 127.0.0.1:8080;
    include muster-server.conf;
    IN_SERVER
    location / { include muster-headers.conf; proxy_pass http://ORIGIN; }
    location /help/ { auth_request off; include muster-headers.conf; proxy_pass http://ORIGIN; }
    location /live/ { include muster-relay.conf; }
    location /sports/ { auth_request /_muster/check/sports; include muster-headers.conf; proxy_pass http://ORIGIN; }
}";
const WITHOUT_MUSTER: &str = "server { listen 127.0.0.1:8080; location / { proxy_pass http://ORIGIN; } }";
const INTERCEPT: &str = "proxy_intercept_errors on;";

/// The headers and the body of each of the service's refusals.
fn refusals(existing: &mut ExistingSite) -> Vec<(Vec<String>, String)> {
    let mut responses = Vec::new();
    for location in ["/", "/help/", "/live/"] {
        for (status, method) in [(401, "GET"), (401, "POST"), (403, "GET"), (403, "POST")] {
            let response =
                existing.site.request(&format!("{location}own-{status}"), &format!("{TOKEN} -X {method}"));
            assert_eq!((response.status, existing.service.take_requests()), (status, 1), "{response:?}");
            let lines = response.head.lines().filter(|line| !line.starts_with("date:"));
            let mut head = Vec::from_iter(lines.map(str::to_owned));
            head.sort_unstable();
            responses.push((head, response.body));
        }
    }
    responses
}

#[test]
fn the_services_own_401_and_403_arrive_unchanged_without_a_front_server() {
    let Some(existing) = &mut ExistingSite::set_up() else { return };
    existing
        .restart_authorizer("relay.upstream = 'http://ORIGIN'\nlimits.paths.'/search' = { per_minute = 1 }");
    existing.restart_nginx(WITHOUT_MUSTER);
    let expected = refusals(existing);
    for (in_http, in_server) in [("", ""), (INTERCEPT, ""), ("", INTERCEPT)] {
        existing.restart_nginx(&SITE.replace("IN_HTTP", in_http).replace("IN_SERVER", in_server));
        for (after, before) in refusals(existing).iter().zip(&expected) {
            assert_eq!(after, before, "http: {in_http:?}, server: {in_server:?}");
        }
        for path in ["/own-401", "/live/own-401"] {
            existing.site.request(path, "").assert_refused(401, "no_token");
        }
        existing.site.request("/sports/own-403", TOKEN).assert_refused(403, "entitlement_missing");
        existing.site.request("/search", TOKEN);
        existing.site.request("/search", TOKEN).assert_refused(429, "path_limited");
        existing.service.take_requests();
    }
}

/// Starts a FastCGI, uWSGI or SCGI service that answers 401 with the letters of the request. Returns its address.
fn refusing_service(module: &'static str) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    std::thread::spawn(move || {
        for mut connection in listener.incoming().flatten() {
            let mut request = vec![0; 16_384];
            let length = connection.read(&mut request).unwrap();
            let letters = request[..length].iter().filter(|byte| byte.is_ascii_alphabetic());
            let mut response = Vec::from_iter(b"Status: 401\r\n\r\nown ".iter().chain(letters).copied());
            if module == "fastcgi" {
                // The records STDOUT and END_REQUEST.
                let [high, low] = u16::try_from(response.len()).unwrap().to_be_bytes();
                response.splice(..0, [1, 6, 0, 1, high, low, 0, 0]);
                response.extend([1, 3, 0, 1, 0, 8, 0, 0].into_iter().chain([0; 8]));
            }
            connection.write_all(&response).unwrap();
        }
    });
    address
}

#[test]
fn the_other_upstream_modules_keep_the_services_401_and_replace_forged_headers() {
    let Some(existing) = &mut ExistingSite::set_up() else { return };
    existing.restart_authorizer("");
    for module in ["fastcgi", "uwsgi", "scgi", "grpc"] {
        let service = if module == "grpc" { "127.0.0.1:8081".to_owned() } else { refusing_service(module) };
        let pass = format!("include muster-{module}.conf; {module}_pass {service};");
        existing.restart_nginx(&format!(
            "include muster-http.conf;
            {module}_intercept_errors on;
            server {{ listen 127.0.0.1:8081 http2; return 401 'own $http_muster_device'; }}
            server {{
                listen 127.0.0.1:8080;
                include muster-server.conf;
                location / {{ {pass} }}
                location /help/ {{ auth_request off; {pass} }}
            }}"
        ));
        for (path, has_device) in [("/", true), ("/help/", false)] {
            let response = existing.site.request(path, &format!("{TOKEN} -H 'Muster-Device: forged'"));
            let body = &response.body;
            assert!(response.status == 401 && body.starts_with("own"), "{module}: {response:?}");
            assert_eq!(
                (body.contains("dev"), body.contains("forged")),
                (has_device, false),
                "{module}: {body}"
            );
        }
        existing.site.request("/", "").assert_refused(401, "no_token");
    }
}
