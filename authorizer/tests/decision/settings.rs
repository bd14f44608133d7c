//! The settings file.

use authorizer::Config;

pub fn load(text: &str) -> Result<Config, String> {
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("authorizer.toml"), text).unwrap();
    Config::load(&dir.path().join("authorizer.toml")).map_err(|error| format!("{error:#}"))
}

#[test]
fn omitted_settings_have_their_defaults() {
    assert_eq!(load(""), Ok(Config::default()));
    let text = "trusted_proxies = ['127.0.0.1', '::1']\ntoken_lifetime = '5m'\nrelay.grace = '2m'";
    assert_eq!(load(text), Ok(Config::default()));
}

#[test]
fn an_invalid_setting_is_refused_with_its_line_and_the_allowed_values() {
    for (text, expected) in [
        (
            "apps = [\"tv\"]\ntoken_lifetime = \"2h\"",
            "line 2: `token_lifetime` must be from 2 to 3600 seconds; got 7200",
        ),
        ("[limits.requests]\nper_second = 0", "line 2: `limits.requests.per_second` must be from 1"),
        ("trusted_proxies = [\"proxy.example\"]", "`proxy.example` is not an IP address or a CIDR range"),
        ("[limits.requests]\nmode = \"off\"", "enforce"),
        ("[relay]\nupstream = \"https://tv.example\"", "TLS"),
        ("[relay]\nupstream = \"http://tv.example/live\"", "path"),
        ("[relay]\nupstream = \"http://tv.example:99999\"", "line 2"),
        ("[relay]\nupstream = \"127.0.0.1:7601\"", "line 2: `relay.upstream`"),
        ("[relay]\nroutes = { chat = \"chat:80\" }", "line 2: `relay.routes`"),
        ("[relay.routes.'/']\nupstream = 'api:80'\ncapacity = 0", r#"line 3: `relay.routes."/".capacity`"#),
        ("[relay.routes.'/']\nupstream = 'api:80'\ncapasity = 8", "line 3"),
        ("[relay.routes.'/']\nupstream = 'api:80'\nwait = '9s'", "`capacity`"),
        ("\n[limits.paths.'/a.b']\nper_minute = 1\nburst = 11", r#"line 4: `limits.paths."/a.b".burst`"#),
        ("[limits.paths.'/api/*']\nper_minute = 1", "wildcard"),
        ("[limits.channels]\npaths = ['/live/']", "{channel}"),
        ("[limits.channels]\npaths = ['/live*/{channel}/']", "line 2"),
        ("[limits.channels]\nper_device = 2", "`limits.channels.paths`"),
        ("[relay.routes.'/api/*']\nupstream = 'api:80'\ncapacity = 8", "line 3"),
        (
            "[limits.channels]\nplans = { basic = 0 }\npaths = ['/{channel}/']",
            "line 2: `limits.channels.plans`",
        ),
        ("lissen = \"127.0.0.1:1\"", "lissen"),
    ] {
        let error = load(text).unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn the_longest_route_chooses_the_upstream() {
    let text = r#"relay = { upstream = "http://tv/", routes = { "/a" = "[::1]:81", "/a/b" = "ws://b:82" } }"#;
    let relay = load(text).unwrap().relay;
    let chosen =
        ["/", "/a/c", "/a/b/c"].map(|path| relay.route_for(path).map(|(_, it)| it.upstream.host_and_port()));
    assert_eq!(chosen, [None, Some("[::1]:81"), Some("b:82")]);
}

#[test]
fn of_routes_that_match_equally_the_one_with_the_spelling_of_the_path_wins() {
    let text = "relay.routes = { '/a' = 'one:80', '/a/' = 'two:80', '/A/' = 'three:80', '/b?c' = 'four:80' }";
    let relay = load(text).unwrap().relay;
    let chosen = ["/a", "/a/", "/A/1", "/b"].map(|path| relay.route_for(path).map(|(prefix, _)| prefix));
    assert_eq!(chosen, [Some("/a"), Some("/a/"), Some("/A/"), None]);
}

#[test]
fn a_reload_names_the_settings_that_need_a_restart_and_keeps_the_others() {
    let mut changed = load("token_lifetime = 60\naudience = 'b'\nrelay.upstream = 'tv:80'").unwrap();
    assert_eq!(changed.keep_fixed_settings(&Config::default()), ["audience", "relay"]);
    assert_eq!(changed, Config { token_lifetime: 60, ..Config::default() });
}
