//! Follows docs/service/migration.md: in shadow mode, adding muster does not change what a site answers.

use super::TOKEN;
use super::existing_site::ExistingSite;
use crate::shell::blocks;

const MIGRATION: &str = "docs/service/migration.md";

/// `PASS` stands for the lines that send a request to the service.
const LOCATIONS: &str = "
    location / { PASS }
    location /docs { }
    location = /error.html { }
    location = /login { internal; proxy_pass http://ORIGIN; proxy_pass_request_body off; proxy_set_header Content-Length ''; }";
const PASS: &str = "proxy_pass http://ORIGIN; proxy_set_header X-Real-IP $remote_addr;";

/// The site's lines in the `http` and `server` blocks.
type Settings = (&'static str, &'static str);

const SUITED_TO_SNIPPETS: [Settings; 4] = [
    ("", ""),
    ("gzip on; gzip_types *; expires 1h; add_header X-Frame-Options DENY;", "client_max_body_size 4m;"),
    ("proxy_cache_path cache keys_zone=all:1m; proxy_cache all; proxy_cache_valid any 1h;", ""),
    ("", "location /admin/ { allow 127.0.0.3; deny all; PASS }"),
];
const OWN_CHECK_IN_A_LOCATION: Settings = ("", "location /admin/ { auth_request /login; PASS }");
const SATISFY_ANY_IN_A_LOCATION: Settings = (
    "",
    "location /admin/ { satisfy any; allow 127.0.0.3; deny all; auth_basic site; auth_basic_user_file users; PASS }",
);
const NEED_A_FRONT_SERVER: [Settings; 7] = [
    OWN_CHECK_IN_A_LOCATION,
    SATISFY_ANY_IN_A_LOCATION,
    ("", "auth_request /login;"),
    ("auth_basic site; auth_basic_user_file users;", "location /admin/ { auth_basic off; PASS }"),
    ("satisfy any; allow 127.0.0.3; deny all; auth_basic site; auth_basic_user_file users;", ""),
    ("proxy_intercept_errors on; error_page 401 403 404 /error.html;", "location /admin/ { deny all; }"),
    (
        "add_header X-Frame-Options DENY always; proxy_cookie_path / /shop/; charset utf-8;",
        "auth_request /login;",
    ),
];

/// Clients without a token.
const STRANGERS: [&str; 4] = [
    "--interface 127.0.0.2",
    "--interface 127.0.0.2 -H 'X-Forwarded-For: 127.0.0.3' -H 'X-Real-IP: 127.0.0.3'",
    "--interface 127.0.0.3",
    "--interface 127.0.0.2 -u kim:secret -b login=yes",
];
const TERMINAL: &str = r#"--interface 127.0.0.2 -u kim:secret -b login=yes -H "Muster-Token: $token""#;
const REQUESTS: [(&str, &str); 14] = [
    ("/a%20b//c?d=%2F&recheck", ""),
    ("/admin/", ""),
    ("/sports/", "--head"),
    ("/form", "--data a=b"),
    ("/upload", "-X PUT --data-binary @upload"),
    ("/odd", r"-H $'Authorization: Other \x01'"),
    ("/401", ""),
    ("/404", ""),
    ("/503", "-X PUT"),
    ("/moved", ""),
    ("/download", "--data a=b"),
    ("/docs", ""),
    ("/docs/", "--compressed"),
    ("/docs/index.html", "--range 2-4"),
];

fn without_muster((http, server): Settings) -> String {
    format!("{http} server {{ listen 127.0.0.1:8080; {server} {LOCATIONS} }}").replace("PASS", PASS)
}

fn with_snippets((http, server): Settings) -> String {
    let snippet = "access_log access.log muster; include muster-server.conf;";
    format!(
        "include muster-http.conf; {http} server {{ listen 127.0.0.1:8080; {snippet} {server} {LOCATIONS} }}"
    )
    .replace("PASS", &format!("include muster-headers.conf; {PASS}"))
}

fn with_front_server((http, server): Settings) -> String {
    let own_lines = format!("{server} {LOCATIONS}").replace("PASS", PASS);
    let servers = blocks(MIGRATION, "nginx")[0].replace("# The site's other lines stay here.", &own_lines);
    format!("include muster-http.conf; {http} {servers}")
}

fn with_relay_in_front(settings: Settings) -> String {
    let relay = "include muster-relay.conf; set $muster_service http://127.0.0.1:8081;";
    with_front_server(settings).replace("proxy_pass http://127.0.0.1:8081;", relay)
}

/// Each response, and the number of requests that the service received for it.
fn observe(existing: &mut ExistingSite, configuration: &str) -> Vec<String> {
    existing.restart_nginx(configuration);
    existing.service.take_requests();
    let strangers = STRANGERS
        .into_iter()
        .flat_map(|client| ["/", "/admin/", "/sports/"].map(|path| (client, (path, ""))));
    let requests = strangers.chain(REQUESTS.map(|request| (TERMINAL, request)));
    let observed = requests.map(|(client, (path, options))| {
        let response = existing.site.request(path, &format!("{client} {options}"));
        // The first two are the time of the response, and the third applies to one hop.
        let is_stable =
            |line: &&str| !["date:", "expires:", "connection:"].iter().any(|it| line.starts_with(it));
        let mut head: Vec<_> = response.head.lines().filter(is_stable).collect();
        head.sort_unstable();
        let count = existing.service.take_requests();
        format!("{client} {path} {options}: {count} to the service, {head:?} {}", response.body)
    });
    observed.collect()
}

fn block_with(text: &str) -> String {
    blocks(MIGRATION, "sh").into_iter().find(|block| block.contains(text)).unwrap()
}

/// Returns what the guide's probe prints.
fn probe(existing: &mut ExistingSite, before: &str, after: &str) -> String {
    existing.restart_nginx(before);
    existing.run(&block_with("probe before"));
    existing.restart_nginx(after);
    let await_log = "until (( $(wc -l <site/access.log) >= 3 )); do sleep 0.02; done";
    let commands = block_with("probe after").replace("access.log", "site/access.log");
    let (compare, read_log) = commands.split_once('\n').unwrap();
    existing.run(&format!("set +e\n{compare}\nset -e; {await_log}\n{read_log}"))
}

fn responses_stay_the_same(existing: &mut ExistingSite) {
    for settings in SUITED_TO_SNIPPETS.into_iter().chain(NEED_A_FRONT_SERVER) {
        let original = without_muster(settings);
        let expected = observe(existing, &original);
        let in_place = SUITED_TO_SNIPPETS.contains(&settings).then(|| with_snippets(settings));
        let relayed = (settings == SATISFY_ANY_IN_A_LOCATION).then(|| with_relay_in_front(settings));
        for changed in [in_place, Some(with_front_server(settings)), relayed].into_iter().flatten() {
            for (after, before) in observe(existing, &changed).iter().zip(&expected) {
                // The relay itself refuses an invalid header, so the site's `Server` header is missing.
                if changed.contains("muster-relay.conf") && before.contains("/odd") {
                    assert!([before, after].iter().all(|it| it.contains("400 bad request")), "{after}");
                } else {
                    assert_eq!(after, before, "{changed}");
                }
            }
            existing.run("muster-agent --config terminal/agent.toml access-token --url $site --file terminal/token --renew");
            let output = probe(existing, &original, &changed);
            let is_denied = |line: &str| line.contains(r#""GET /admin/ HTTP/1.1" 403"#);
            assert!(output.lines().all(is_denied), "{changed}: {output}");
        }
    }
}

fn a_dropped_check_is_noticed(existing: &mut ExistingSite) {
    for settings in [OWN_CHECK_IN_A_LOCATION, SATISFY_ANY_IN_A_LOCATION] {
        let output = probe(existing, &without_muster(settings), &with_snippets(settings));
        assert!(output.contains("/admin/") && !output.contains("/sports/"), "{settings:?}: {output}");
    }
    existing.configure(&with_snippets(("auth_request /login;", "")));
    let output = existing.run(r#"nginx -t -p "$PWD/site" -c nginx.conf || true"#);
    assert!(output.contains(r#""auth_request" directive is duplicate"#), "{output}");
}

fn terminals_need_no_password_for_a_token(existing: &mut ExistingSite) {
    existing.restart_nginx(&with_snippets(("auth_basic site; auth_basic_user_file users;", "")));
    assert_eq!(existing.site.request("/muster/nonce", "-X POST").status, 200);
    assert_eq!(existing.site.request("/", TOKEN).status, 401);
}

fn the_log_shows_whom_the_limits_would_refuse(existing: &mut ExistingSite) {
    existing.restart_nginx(&with_snippets(("", "location /live/ { include muster-relay.conf; }")));
    existing.restart_authorizer(
        "mode = 'shadow'
        relay.upstream = 'http://ORIGIN'
        limits.paths.'/search' = { per_minute = 1, burst = 1 }
        limits.channels = { paths = ['/live/{channel}/'], per_device = 1, burst = 2 }",
    );
    let channels = (0..20).map(|channel| format!("/live/{channel}/index.m3u8"));
    for path in ["/search".to_owned(), "/search".to_owned()].into_iter().chain(channels) {
        assert_eq!(existing.site.request(&path, TOKEN).status, 200);
    }
    let report = existing.run(&format!("(cd site; {})", block_with("path_limited")));
    let device = existing.run("printf %s $device");
    let listed: Vec<_> = report.lines().map(|line| line.trim().split_once(' ').unwrap().1).collect();
    assert_eq!(listed, [format!("{device} too_many_channels"), format!("{device} path_limited")]);
}

#[test]
fn shadow_mode_does_not_change_a_site_and_the_probe_reveals_a_dropped_check() {
    let Some(mut existing) = ExistingSite::set_up() else { return };
    existing.restart_authorizer("mode = 'shadow'\nrelay.upstream = 'http://127.0.0.1:8081'");
    a_dropped_check_is_noticed(&mut existing);
    terminals_need_no_password_for_a_token(&mut existing);
    responses_stay_the_same(&mut existing);
    the_log_shows_whom_the_limits_would_refuse(&mut existing);
}
