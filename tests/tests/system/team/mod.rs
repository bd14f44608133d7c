//! `muster console --serve`: a team logs in with personal tokens.

mod provider;
mod proxy;

use crate::support::{muster, muster_json};
use ops_demo::cluster::LocalCluster;
use ops_demo::cluster::sales::import;
use reqwest::{Method, StatusCode};
use serde_json::Value;
use tests::team::{SERVICE, TeamConsole, Visitor, small_cluster, token_of};
use tests::wait::until_true;

const PEOPLE: [(&str, &str); 4] = [
    ("kim", "jobs = [\"support\"]"),
    ("lee", "jobs = [\"billing\"]"),
    ("ada", "jobs = [\"admin\"]"),
    ("sam", "jobs = [\"reader\"]"),
];

async fn team(settings: &str) -> (TeamConsole, LocalCluster, tempfile::TempDir) {
    let dir = tempfile::tempdir().unwrap();
    let cluster = small_cluster(dir.path(), &PEOPLE).await.unwrap();
    let mut console = TeamConsole::lay_out(&cluster.nodes, dir.path()).unwrap();
    console.start(settings).await.unwrap();
    (console, cluster, dir)
}

/// `muster access …` with the admin's token.
fn access(cluster: &LocalCluster, words: &str) -> Value {
    let context = &cluster.nodes.files.context;
    let line = format!("access {words} --context context.json");
    muster_json(context.parent().unwrap(), &line.split(' ').collect::<Vec<_>>())
}

/// The names in `muster audit`, the latest first.
fn authors(cluster: &LocalCluster, filter: &str) -> Vec<String> {
    let line = format!("audit {filter} --context context.json");
    let listed = muster_json(cluster.nodes.files.context.parent().unwrap(), &Vec::from_iter(line.split(' ')));
    let changes = listed.as_array().unwrap_or_else(|| panic!("{listed}"));
    changes.iter().map(|change| change["name"].as_str().unwrap().to_owned()).collect()
}

/// Submits the form for a label, and returns the page that follows.
async fn label(who: &mut Visitor, device: &str, label: &str) -> String {
    let done = who.post("/act/label", &[("device", device), ("label", label)]).await.unwrap();
    if done.location().is_empty() { done.text } else { who.get(done.location()).await.unwrap().text }
}

#[tokio::test(flavor = "multi_thread")]
async fn two_people_work_at_once_and_the_log_tells_them_apart() {
    let (console, cluster, dir) = team("").await;
    let burned = ops_demo::factory::burn(dir.path(), &cluster.public, 2, &|_| {}).await.unwrap();
    import(&cluster.nodes.api, &burned).await.unwrap();
    let listed: Value = cluster.nodes.api.get("/v1/devices").await.unwrap();
    let [one, other] = [0, 1].map(|at| listed["devices"][at]["device"].as_str().unwrap());
    let work = async |name: &str, device: &str| {
        let mut person = console.logged_in(name).await.unwrap();
        for round in 0..3 {
            let page = label(&mut person, device, &format!("{name}-{round}")).await;
            assert!(
                page.contains("The label was saved") && page.contains(&format!("<bdi>{name}</bdi>")),
                "{page}"
            );
        }
    };
    tokio::join!(work("kim", one), work("lee", other));

    assert_eq!(authors(&cluster, &format!("--device {one}")), ["kim", "kim", "kim", "operator"]);
    assert_eq!(authors(&cluster, &format!("--device {other}")), ["lee", "lee", "lee", "operator"]);
    assert_eq!(authors(&cluster, "--name LEE --since 1d"), ["lee"; 3]);
    assert!(authors(&cluster, "--name lee --day 2001-02-03").is_empty());

    let mut reader = console.logged_in("sam").await.unwrap();
    assert!(
        label(&mut reader, one, "by a reader")
            .await
            .contains("has the job reader, which does not permit this request")
    );
    let page = reader.get("/changes?device=kim-2").await.unwrap().text;
    assert!(
        page.contains(">kim</a>") && page.contains("units labelled") && !page.contains(">lee</a>"),
        "{page}"
    );
    assert!(!reader.get("/logins").await.unwrap().text.contains("value=\"revoke\""));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_revoked_login_ends_with_its_streams_and_stays_revoked_after_a_restart() {
    let (mut console, cluster, _dir) = team("").await;
    let (mut kim, mut at_home) =
        (console.logged_in("kim").await.unwrap(), console.logged_in("kim").await.unwrap());
    let stream = kim.request(Method::GET, "/live").send().await.unwrap();
    assert_eq!(stream.status(), StatusCode::OK);
    let mut admin = console.logged_in("ada").await.unwrap();
    admin.post("/logins", &[("name", "Kim"), ("reason", "<b>left</b>"), ("do", "revoke")]).await.unwrap();
    stream.text().await.unwrap();
    assert!(!kim.is_logged_in().await.unwrap());
    assert!(admin.get("/changes?name=ada").await.unwrap().text.contains("&lt;b&gt;left"));

    access(&cluster, "restore kim --reason back");
    assert!(
        !at_home.is_logged_in().await.unwrap(),
        "it asked nothing in between, and has ended all the same"
    );
    assert!(console.logged_in("kim").await.unwrap().is_logged_in().await.unwrap());

    access(&cluster, "revoke kim --reason again");
    console.start("").await.unwrap();
    let refused = console.logged_in("kim").await.err().unwrap().to_string();
    assert!(refused.contains("was revoked"), "{refused}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_session_needs_a_same_site_login_and_ends_on_logout_idle_timeout_or_maximum_age() {
    let (mut console, _cluster, _dir) = team("").await;
    let mut stranger = console.visitor().unwrap();
    assert_eq!(stranger.get("/device?lot=x").await.unwrap().location(), "/login?next=%2Fdevice%3Flot%3Dx");
    assert_eq!(stranger.get("/live").await.unwrap().status, StatusCode::UNAUTHORIZED);
    for token in ["", " ", "wrong", "a\nb", &token_of(SERVICE)] {
        assert_eq!(
            stranger.post("/login", &[("token", token)]).await.unwrap().status,
            StatusCode::UNAUTHORIZED
        );
    }
    for next in ["//shop.example", "@shop.example", ".shop.example", "https://shop.example", "/\r\nx: y"] {
        let answer = stranger.post("/login", &[("token", &token_of("kim")), ("next", next)]).await.unwrap();
        assert!(answer.location().starts_with(&format!("{}/", console.url)), "{answer:?}");
        let cookie = answer.headers["set-cookie"].to_str().unwrap();
        assert!(
            cookie.starts_with("__Host-") && cookie.ends_with("; Secure; HttpOnly; SameSite=Lax"),
            "{cookie}"
        );
    }

    let mut kim = console.logged_in("kim").await.unwrap();
    for path in ["/login", "/logout", "/act/label"] {
        for (header, value) in [("origin", "https://shop.example"), ("origin", "null"), ("accept", "*/*")] {
            let foreign = kim.request(Method::POST, path).header(header, value);
            assert_eq!(kim.send(foreign).await.unwrap().status, StatusCode::FORBIDDEN, "{path} {value}");
        }
    }
    let other_host = kim
        .request(Method::GET, "/changes")
        .version(reqwest::Version::HTTP_11)
        .header("host", "shop.example");
    assert_eq!(kim.send(other_host).await.unwrap().status, StatusCode::FORBIDDEN);
    let mut thief = kim.clone();
    assert!(thief.is_logged_in().await.unwrap());
    kim.post("/logout", &[]).await.unwrap();
    assert!(!thief.is_logged_in().await.unwrap());

    console.start("idle_seconds = 1").await.unwrap();
    let mut kim = console.logged_in("kim").await.unwrap();
    let only_the_script_reads = async || {
        let refresh = kim.request(Method::GET, "/changes").header("x-refresh", "yes");
        kim.send(refresh).await.unwrap().headers.contains_key("x-session-ended")
    };
    until_true("the end of an idle session", only_the_script_reads).await;

    console.start("session_seconds = \"1s\"").await.unwrap();
    let mut kim = console.logged_in("kim").await.unwrap();
    until_true("the end of a busy session", async || !kim.is_logged_in().await.unwrap()).await;
}

#[test]
fn a_configuration_that_is_unsafe_or_lets_nobody_in_is_refused_with_its_field() {
    let dir = tempfile::tempdir().unwrap();
    let provider = "[oidc]\nclient_id = \"muster\"\nissuer =";
    for (url, rest, named) in [
        ("http://127.0.0.1", String::new(), "`url`"),
        ("https://127.0.0.1/console", String::new(), "`url`"),
        ("https://127.0.0.1", "tokens = false".to_owned(), "no login method is configured"),
        ("https://127.0.0.1", "idle_seconds = 0".to_owned(), "`idle_seconds`"),
        ("https://127.0.0.1", format!("{provider} \"http://127.0.0.1\""), "`oidc.issuer`"),
        ("https://127.0.0.1", format!("{provider} \"https://127.0.0.1\""), "no roles are assigned"),
        (
            "https://127.0.0.1",
            format!("{provider} \"https://127.0.0.1\"\npeople.kim = [\"boss\"]"),
            "billing",
        ),
    ] {
        let text =
            format!("url = \"{url}\"\nlisten = \"127.0.0.1:0\"\ncertificate = \"c\"\nkey = \"k\"\n{rest}");
        std::fs::write(dir.path().join("console.toml"), text).unwrap();
        let ran = muster(dir.path(), &["console", "--serve"]);
        assert!(ran.code == 2 && ran.stderr.contains(named), "{named}: {}", ran.stderr);
    }
}
