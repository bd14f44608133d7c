//! Follows docs/service/reverse-proxy.md as written, with real nginx and a real agent. The shipped nginx snippets then protect a
//! second site, which has the settings that commonly break `auth_request`.

mod existing_site;
mod failures;
mod json_api;
mod migration;
mod playback;
mod restarts;
mod service_errors;

use crate::shell::{Shell, blocks};
use axum::body::Bytes;
use axum::extract::DefaultBodyLimit;
use axum::http::HeaderMap;
use serde_json::{Value, json};
use std::collections::BTreeMap;

const GUIDE: &str = "docs/service/reverse-proxy.md";

/// `SITE`, `ORIGIN` and `AUTHORIZER` stand for addresses.
const SECOND_SITE: &str = r#"
mkdir -p second/files/vod
cp "$examples"/proxies/nginx/muster-*.conf second/
sed -i 's/server 127[0-9.:]*/server AUTHORIZER/' second/muster-http.conf
printf 0123456789 >second/files/vod/film.mp4
head -c 3000000 /dev/zero >upload
cat >second/authorizer.toml <<'END'
context = "../edge/context.json"
listen = "AUTHORIZER"
state_dir = "state"
max_state_age = "5s"
limits.requests = { per_second = 1, burst = 30 }
limits.failed_attempts = { per_minute = 1, burst = 2 }
END
cat >second/nginx.conf <<'END'
pid nginx.pid;
events {}
http {
    include muster-http.conf;
    access_log access.log muster;
    client_body_temp_path tmp; proxy_temp_path tmp; fastcgi_temp_path tmp; uwsgi_temp_path tmp; scgi_temp_path tmp;
    types { video/mp4 mp4; }
    satisfy any;
    allow all;
    recursive_error_pages on;
    proxy_intercept_errors on;
    proxy_cache_path cache keys_zone=all:1m;
    proxy_cache all;
    proxy_cache_valid any 1h;
    proxy_cache_key $muster_request_uri;
    server {
        listen SITE;
        include muster-server.conf;
        root files;
        location / { include muster-headers.conf; proxy_pass http://ORIGIN; client_max_body_size 4m; }
        location /public/ { auth_request off; include muster-headers.conf; proxy_pass http://ORIGIN; }
        location /vod/ { }
        location /private/ { deny all; }
        location ~ \.json$ { }
    }
}
END
muster authorizer --config second/authorizer.toml >second.log 2>&1 &
nginx -p "$PWD/second" -c nginx.conf -g 'daemon off;' >second-nginx.log 2>&1 &
until curl -fs http://AUTHORIZER/health/ready && curl -fs http://SITE/public/; do sleep 0.1; done
"#;

/// Makes the cluster's rules those of an upgraded cluster.
const REMOVE_SERVICE_RULES: &str = r#"
muster policy show | sed '/^\[policy.service-/,/^$/d' >old-policies.toml
muster policy adopt old-policies.toml --reason test --skip-tests --yes
muster rule remove $(muster rule show | sed -n 's/^\[rule.\(service-[a-z-]*\)\]$/\1/p') --reason test --yes
"#;
const LIST_SERVICE_RULES: &str =
    r"{ muster rule show; muster policy show; } | grep '^\[[a-z]*\.service-' || true";

#[derive(Debug)]
struct Response {
    status: u16,
    head: String,
    body: String,
}

impl Response {
    fn headers(&self, name: &str) -> Vec<&str> {
        self.head.lines().filter_map(|line| line.strip_prefix(name)?.strip_prefix(": ")).collect()
    }

    fn json(&self) -> Value {
        serde_json::from_str(&self.body).unwrap_or_else(|error| panic!("{error}: {self:?}"))
    }

    #[track_caller]
    fn assert_refused(&self, status: u16, reason: &str) {
        assert_eq!((self.status, self.headers("muster-reason")), (status, vec![reason]), "{self:?}");
        assert_eq!(self.headers("content-type"), ["application/json"]);
        assert_eq!(self.json()["error"], reason);
        assert_eq!(self.headers("www-authenticate").len(), usize::from(status == 401), "{self:?}");
        assert_eq!(self.headers("retry-after").len(), usize::from(matches!(status, 429 | 503)), "{self:?}");
    }
}

/// The second site. Shell variables in paths and options are expanded.
struct Site {
    shell: Shell,
    address: String,
}

const TOKEN: &str = r#"-H "Authorization: Bearer $token""#;

impl Site {
    fn request(&mut self, path: &str, options: &str) -> Response {
        let curl = format!("curl -si --path-as-is -H Expect: \"http://{}{path}\" {options}", self.address);
        let output = self.shell.run(&curl);
        let (head, body) = output.split_once("\r\n\r\n").unwrap();
        Response { status: head[9..12].parse().unwrap(), head: head.to_lowercase(), body: body.to_owned() }
    }

    fn clients_cannot_set_the_headers(&mut self, device: &str) {
        let forged = ["Device", "Plan", "Entitlements", "Session", "Reason", "Status"];
        let forged =
            forged.map(|name| format!("-H 'Muster-{name}: forged' -H 'Muster_{name}: forged'")).join(" ");
        let seen = self.request("/headers", &format!("{TOKEN} {forged}")).json();
        assert_eq!([&seen["headers"]["muster-device"], &seen["headers"]["muster-plan"]], [device, "basic"]);
        assert!(
            seen["headers"]["muster-session"].is_string() && !seen.to_string().contains("forged"),
            "{seen}"
        );
        assert_eq!(self.request("/public/headers", &forged).json()["headers"], json!({}));
        for token in [r#"-b "muster_token=$token""#, r#"-H "Muster-Token: $token""#] {
            let seen = self
                .request("/own-login", &format!("--data x -H 'Authorization: Bearer own' {token}"))
                .json();
            assert!(
                seen["headers"]["muster-device"] == device && seen["headers"]["muster-token"].is_null(),
                "{seen}"
            );
        }
        // Neither the cache nor `satisfy any` lets the next client in.
        self.request("/headers", &forged).assert_refused(401, "no_token");
    }

    fn uploads_ranges_and_the_sites_own_refusals_work(&mut self) {
        for framing in ["", "-H 'Transfer-Encoding: chunked'"] {
            let uploaded = self.request("/upload", &format!("{TOKEN} {framing} --data-binary @upload"));
            assert_eq!(uploaded.json()["bytes"], 3_000_000);
        }
        self.request("/upload", "--data x").assert_refused(401, "no_token");
        let part = self.request("/vod/film.mp4", &format!("{TOKEN} --range 2-4"));
        assert_eq!((part.status, &*part.body), (206, "234"));
        self.request("/vod/film.mp4?access_token=a.b.c", "--range 2-4").assert_refused(401, "invalid_token");
        self.request("/vod/film.mp4", r#"-H $'Cookie: a=\x01'"#).assert_refused(401, "no_token");
        for path in ["/private/", "/vod/"] {
            let own = self.request(path, TOKEN);
            assert_eq!((own.status, own.headers("muster-reason")), (403, vec![]), "{own:?}");
        }
    }

    fn only_the_routes_for_players_are_exposed(&mut self) {
        assert!(self.request("/muster/jwks.json", "").json()["keys"].is_array());
        self.request("/metrics", "").assert_refused(401, "no_token");
        for path in ["/check/../muster/jwks.json", "/muster/%2e%2e/metrics", "/paid/..%2Fpublic/"] {
            assert_eq!(self.request(path, "").status, 400, "{path}");
        }
        for path in ["/paid;x/a", "/public/%2e%2e;x/paid/a", "/public/..;", "/public/..%5cpaid/a"] {
            assert_eq!(self.request(path, "").status, 400, "{path}");
        }
        assert_eq!(self.request("/public/a;session=1?next=/a;b/c", "").status, 200);
        assert_eq!(self.request("/_muster/check", TOKEN).status, 404);
    }

    fn logs_and_cache_keys_have_no_token(&mut self) {
        for query in ["access_token=$token", "access_token=$token&a=1", "b=1&access_token=$token"] {
            assert_eq!(self.request(&format!("/logged?{query}"), r#"-e "http://a/?$token""#).status, 200);
        }
        assert_eq!(self.request("/logged?c=1&access_token=$token&d=2", "").status, 200);
        self.shell.run("until grep -q d=2 second/access.log; do sleep 0.1; done");
        let logged = self.shell.run("grep -o '/logged[^ ]*' second/access.log");
        assert_eq!(logged, "/logged\n/logged?a=1\n/logged?b=1\n/logged?c=1&d=2\n");
        assert_eq!(
            self.shell.run(r#"grep -rlF "$token" second/{access.log,cache} site/access.log || true"#),
            ""
        );
    }

    fn limits_give_429_whatever_address_the_client_claims(&mut self) {
        let mut attempts = (1..=20).map(|network| {
            self.request("/muster/session", &format!("--data x -H 'X-Forwarded-For: 198.18.{network}.1'"))
        });
        attempts.find(|it| it.status != 400).unwrap().assert_refused(429, "too_many_attempts");
        let mut requests = (0..200).map(|_| self.request("/vod/film.mp4", TOKEN));
        requests.find(|it| it.status != 200).unwrap().assert_refused(429, "rate_limited");
    }

    /// `healthy` is another authorizer, which tolerates older state.
    fn outages_give_503(&mut self, authorizer: &str, healthy: &str) {
        self.shell.run("kill '%?node.toml'");
        self.shell.run(&format!("while curl -fs http://{authorizer}/health/ready; do sleep 0.2; done"));
        self.request("/vod/film.mp4", TOKEN).assert_refused(503, "state_too_old");
        self.shell.run(&format!(
            "kill '%?second-nginx' && wait '%?second-nginx'
            sed -i '/server {authorizer}/{{p; s/{authorizer}/{healthy}/}}' second/muster-http.conf
            nginx -p \"$PWD/second\" -c nginx.conf -g 'daemon off;' >second-nginx.log 2>&1 &
            until curl -fs http://{}/public/; do sleep 0.1; done",
            self.address
        ));
        assert_eq!([(); 4].map(|()| self.request("/muster/nonce", "-X POST").status), [200; 4]);
        self.shell.run("for it in second edge; do kill \"%?$it/authorizer.toml\" && wait \"%?$it/authorizer.toml\"; done");
        self.request("/vod/film.mp4", TOKEN).assert_refused(503, "unavailable");
        self.request("/muster/nonce", "-X POST").assert_refused(503, "unavailable");
        assert_eq!(self.request("/public/still", "").status, 200);
    }
}

/// Starts a service that answers with the `Muster*` headers and the size of the body that it received.
fn start_origin(runtime: &tokio::runtime::Runtime) -> String {
    let echo = async |headers: HeaderMap, body: Bytes| {
        let own = headers.keys().filter(|name| name.as_str().starts_with("muster"));
        let own: BTreeMap<_, _> = own
            .map(|name| {
                let values: Vec<_> = headers.get_all(name).iter().map(|it| it.to_str().unwrap()).collect();
                (name.to_string(), values.join(","))
            })
            .collect();
        json!({ "headers": own, "bytes": body.len() }).to_string()
    };
    let listener = runtime.block_on(tokio::net::TcpListener::bind("127.0.0.1:0")).unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let routes = axum::Router::new().fallback(echo).layer(DefaultBodyLimit::disable());
    runtime.spawn(axum::serve(listener, routes).into_future());
    address
}

/// A shell that has followed the guide up to playing the film.
struct Guide {
    shell: Shell,
    authorizer: String,
    relay: String,
    site: String,
    remaining_steps: Vec<String>,
}

impl Guide {
    /// `settings` go at the top of the authorizer's file. Returns none if a program is missing.
    fn set_up(settings: &str) -> Option<Self> {
        Guide::follow(GUIDE, settings, 3)
    }

    /// Follows any guide that begins with the single-host setup, except for its last steps.
    fn follow(guide: &str, settings: &str, steps_left: usize) -> Option<Self> {
        let mut shell = Shell::start();
        if !shell.run("type nginx curl ffmpeg python3 >/dev/null || echo missing").is_empty() {
            testkit::skip(&format!(
                "a program is missing, so {guide} was not tested (Debian: nginx curl ffmpeg python3)"
            ));
            return None;
        }
        // Other tests and programs use the usual ports, so the commands and a copy of the examples get free ones.
        let [nats, peers, api] = crate::support::ports_of_a_small_cluster();
        let [authorizer, relay, proxy, site, origin] = free_addresses();
        shell.run(&format!(
            "mkdir examples && cp -r '{}'/{{proxies,authorizer.toml}} examples
            sed -i \"1s/.*/{settings}/\" examples/authorizer.toml
            sed -i 's/^# listen/listen/; s/127.0.0.1:7600/{authorizer}/; s/127.0.0.1:7601/{relay}/' examples/{{authorizer.toml,proxies/nginx/*}}",
            tests::root().join("ops/deploy").display()
        ));
        let localize = |block: &String| {
            block
                .replace("127.0.0.1:4222", &format!("127.0.0.1:{nats}"))
                .replace("--nodes 1", &format!("--nodes 1 --peers-port {peers} --api-port {api}"))
                .replace("/usr/share/doc/muster/examples", "$PWD/examples")
                .replace("127.0.0.1:7600", &authorizer)
                .replace("127.0.0.1:7610", &proxy)
                .replace("127.0.0.1:8080", &site)
                .replace("127.0.0.1:8081", &origin)
        };
        let steps = [blocks("docs/operate/single-host.md", "sh"), blocks(guide, "sh")].concat();
        let mut steps: Vec<_> = steps.iter().map(localize).collect();
        let remaining_steps = steps.split_off(steps.len() - steps_left);
        let output = shell.run(&steps.concat());
        let expected = blocks(guide, "text")[0].replace("dev_…", &shell.run("printf %s \"$device\""));
        assert!(output.ends_with(&expected), "{output}");
        Some(Guide { shell, authorizer, relay, site, remaining_steps })
    }
}

fn free_addresses<const N: usize>() -> [String; N] {
    let free = ops_demo::ports::free(N).unwrap();
    std::array::from_fn(|at| free[at].to_string())
}

#[test]
fn the_guide_protects_an_nginx_site_and_its_snippets_survive_common_settings() {
    let Some(Guide { mut shell, authorizer, remaining_steps, .. }) = Guide::set_up("") else { return };
    let [play, revoke, add_rules] = &remaining_steps[..] else { unreachable!() };
    let [_, played, revoked] = &blocks(GUIDE, "text")[..] else { panic!("the guide shows three outputs") };
    let [second_authorizer, second_site] = &free_addresses();

    let device = shell.run("printf %s \"$device\"");
    assert_eq!(shell.run(play), played.replace("dev_…", &device));

    let runtime = tokio::runtime::Runtime::new().unwrap();
    let second = SECOND_SITE.replace("SITE", second_site).replace("AUTHORIZER", second_authorizer);
    shell.run(&second.replace("ORIGIN", &start_origin(&runtime)));
    let mut site = Site { shell, address: second_site.clone() };
    site.clients_cannot_set_the_headers(&device);
    site.uploads_ranges_and_the_sites_own_refusals_work();
    site.only_the_routes_for_players_are_exposed();
    site.logs_and_cache_keys_have_no_token();
    site.limits_give_429_whatever_address_the_client_claims();

    let output = site.shell.run(revoke);
    assert!(output.ends_with(revoked), "{output}");

    let shipped = site.shell.run(LIST_SERVICE_RULES);
    assert!(shipped.contains("[rule.") && shipped.contains("[policy."), "{shipped}");
    site.shell.run(REMOVE_SERVICE_RULES);
    assert_eq!(site.shell.run(LIST_SERVICE_RULES), "");
    // Testing the rules on the simulated fleet takes over a minute in a debug build, and has its own tests.
    site.shell.run(&add_rules.replace(" --reason ", " --skip-tests --reason "));
    assert_eq!(site.shell.run(LIST_SERVICE_RULES), shipped);

    site.outages_give_503(second_authorizer, &authorizer);
}

#[test]
fn the_check_of_the_settings_names_a_plan_that_no_device_has() {
    let Some(Guide { mut shell, .. }) = Guide::set_up("") else { return };
    let mut check = |plans: &str, flags: &str| {
        shell.run(&format!(
            "printf '%s\\n' 'context = \"context.json\"' '[limits.channels]' 'paths = [\"/live/{{channel}}/\"]' \\
                'plans = {{ {plans} }}' >edge/plans.toml
            muster authorizer --config edge/plans.toml --state-dir edge/state --check {flags}"
        ))
    };
    let text = check("basic = 2, basik = 8", "");
    assert!(text.contains("warning:") && text.contains("`basik`") && !text.contains("`basic`"), "{text}");
    for (plans, warnings) in [("basic = 2, basik = 8", 1), ("basic = 2", 0), ("", 0)] {
        let answer: Value = serde_json::from_str(&check(plans, "--json")).unwrap();
        assert_eq!(answer["warnings"].as_array().unwrap().len(), warnings, "{answer}");
    }
}
