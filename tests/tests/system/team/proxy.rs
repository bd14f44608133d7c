//! The team console behind the shipped nginx example, and its health checks.

use super::PEOPLE;
use ops_demo::children::spawn;
use reqwest::{Method, StatusCode};
use std::process::Command;
use std::time::Duration;
use tests::team::{TeamConsole, small_cluster};
use tests::wait::until_true;

const EXAMPLE: &str = include_str!("../../../../ops/deploy/proxies/nginx/console.conf");

#[tokio::test(flavor = "multi_thread")]
async fn behind_nginx_people_log_in_and_get_live_updates_and_the_health_check_follows_the_nodes() {
    let Some(nginx) =
        ["nginx", "/usr/sbin/nginx"].into_iter().find(|nginx| Command::new(nginx).arg("-v").output().is_ok())
    else {
        return testkit::skip(
            "nginx is missing, so the console's proxy example was not tested (Debian: nginx)",
        );
    };
    let dir = tempfile::tempdir().unwrap();
    let mut cluster = small_cluster(dir.path(), &PEOPLE).await.unwrap();
    let mut console = TeamConsole::lay_out(&cluster.nodes, dir.path()).unwrap();
    let (front, direct) = (ops_demo::ports::free(1).unwrap()[0], console.url.clone());
    console.url = format!("https://{front}");

    let file = |name: &str| console.dir.join(name).display().to_string();
    let server = EXAMPLE
        .replace("listen 443", &format!("listen {front}"))
        .replace("127.0.0.1:8443", &console.listen.to_string())
        // The common name of the test's certificate.
        .replace("proxy_ssl_name console.example.com", "proxy_ssl_name nats")
        .replace("/etc/nginx/tls/console.pem", &file("tls.pem"))
        .replace("/etc/nginx/tls/console.key", &file("tls.key"))
        .replace("/etc/nginx/tls/console-ca.pem", &file("ca.pem"));
    let folders = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"]
        .map(|kind| format!("{kind}_temp_path {kind};"))
        .concat();
    let config = format!(
        "daemon off; master_process off; pid nginx.pid; error_log stderr; events {{}}\nhttp {{ access_log off; {folders}\n{server} }}"
    );
    std::fs::write(file("nginx.conf"), config).unwrap();
    let mut command = Command::new(nginx);
    command.arg("-p").arg(&console.dir).args(["-c", "nginx.conf"]);
    let _nginx = spawn("nginx", command, &console.dir.join("nginx.log")).unwrap();
    console.start("").await.unwrap();

    let health = async |base: &str, check: &str| {
        console
            .visitor()
            .unwrap()
            .get(&format!("{base}/health/{check}"))
            .await
            .map(|answer| answer.status)
            .ok()
    };
    until_true("the proxy", async || health("", "ready").await == Some(StatusCode::OK)).await;
    assert_eq!(health(&direct, "ready").await, Some(StatusCode::OK), "under another host name");
    let mut kim = console.logged_in("kim").await.unwrap();
    assert!(kim.post("/find", &[("words", "nobody")]).await.unwrap().text.contains("No match"));
    assert_eq!(kim.get(&format!("{direct}/")).await.unwrap().status, StatusCode::FORBIDDEN);
    let mut stream = kim.request(Method::GET, "/live").send().await.unwrap();
    let first =
        tokio::time::timeout(Duration::from_secs(30), stream.chunk()).await.unwrap().unwrap().unwrap();
    assert!(String::from_utf8_lossy(&first).contains("changed"));

    cluster.nodes.kill(1).unwrap();
    until_true("no node", async || health("", "ready").await == Some(StatusCode::SERVICE_UNAVAILABLE)).await;
    assert_eq!(health("", "live").await, Some(StatusCode::OK));
}
