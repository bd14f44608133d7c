//! The settings file, and its reference.

use authorizer::Config;

fn load(text: &str) -> Result<Config, String> {
    let dir = tempfile::tempdir().unwrap();
    std::fs::write(dir.path().join("authorizer.toml"), text).unwrap();
    Config::load(&dir.path().join("authorizer.toml")).map_err(|error| format!("{error:#}"))
}

#[test]
fn the_documented_defaults_are_the_defaults() {
    let page = include_str!("../../../docs/authorizer-reference.md");
    let rows =
        page.split("| Setting |").nth(1).unwrap().lines().skip(3).take_while(|line| line.starts_with('|'));
    let mut text = String::new();
    for row in rows {
        let cells: Vec<_> = row.split('|').map(|cell| cell.replace('`', "")).collect();
        cells[1].split(',').for_each(|name| text += &format!("{name} = {}\n", cells[2]));
    }
    assert!(text.lines().count() >= 18, "{text}");
    assert_eq!(load(&text), Ok(Config::default()));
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
        ("lissen = \"127.0.0.1:1\"", "lissen"),
    ] {
        let error = load(text).unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
}
