//! Replays a release's recorded commands and requests on its files. The results must still contain everything that was
//! recorded.

use super::stored::RestartedNode;
use super::{assert_kept, lines_of, release_named, releases_with, text_of};
use axum::http::HeaderMap;
use axum::{Json, Router};
use serde::Deserialize;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::mem::discriminant;
use std::path::Path;
use std::time::Duration;

#[derive(Deserialize)]
struct RecordedCommand {
    words: Vec<String>,
    stdin: String,
    exit_code: i32,
    answer: Value,
}

#[derive(Deserialize)]
struct RecordedRequest {
    method: String,
    path: String,
    heads: BTreeMap<String, String>,
    body: String,
    status: u16,
    answer: Value,
}

/// Parses one JSON document, or JSON Lines as a list. Any other text becomes a string.
fn parsed(text: &str) -> Value {
    let lines = || text.lines().map(serde_json::from_str::<Value>).collect();
    serde_json::from_str(text).or_else(|_| lines()).unwrap_or_else(|_| text.into())
}

/// `is` may have more fields. In `was`, `"*"` stands for any text, `"**"` for any value, and a number for any number.
fn differences(at: &str, was: &Value, is: &Value) -> Vec<String> {
    match (was, is) {
        (Value::Object(fields), Value::Object(today)) => {
            let of_field = |(name, was)| match today.get(name) {
                Some(is) => differences(&format!("{at}.{name}"), was, is),
                None => vec![format!("{at}.{name} is gone")],
            };
            // A node has digests of its state only once it has applied some entries.
            fields
                .iter()
                .filter(|(name, _)| !["digest", "digests"].contains(&name.as_str()))
                .flat_map(of_field)
                .collect()
        }
        (Value::Array(were), Value::Array(are)) if were.len() == are.len() => {
            were.iter().zip(are).flat_map(|(was, is)| differences(&format!("{at}[]"), was, is)).collect()
        }
        (Value::Array(were), Value::Array(are)) => {
            vec![format!("{at} had {} items, has {}", were.len(), are.len())]
        }
        _ if was == is || was == "**" => Vec::new(),
        _ if (was == "*" || was.is_number()) && discriminant(was) == discriminant(is) => Vec::new(),
        _ => vec![format!("{at} was {was}, is {is}")],
    }
}

/// Runs the recorded commands with today's programs.
async fn play_session(release: &Path) {
    let (stored, mut found) = (RestartedNode::start(release).await, Vec::new());
    for was in lines_of::<RecordedCommand>(release.join("session.jsonl")) {
        let (at, arguments) = (was.words.join(" "), [&was.words[1..], &["--json".to_owned()]].concat());
        let ran = stored.run(&tests::muster().with_file_name(&was.words[0]), &arguments, &was.stdin);
        match ran.code == was.exit_code {
            true => found.extend(differences(&format!("{at}: "), &was.answer, &parsed(&ran.stdout))),
            false => found.push(format!("{at}: ended with {}: {}{}", ran.code, ran.stdout, ran.stderr)),
        }
    }
    found.retain(|difference| !stored.is_its_new_address(difference));
    stored.stop().await;
    assert_kept(release, found);
}

#[tokio::test(flavor = "multi_thread")]
async fn scripts_of_a_release_get_the_same_exit_codes_and_answers_from_its_files() {
    for release in releases_with("session.jsonl") {
        play_session(&release).await;
    }
}

/// Each type line, and each series with the names of its labels.
fn metric_names(text: &str) -> BTreeSet<String> {
    let name = |line: &str| match line.starts_with('#') {
        true => line.to_owned(),
        false => line.split('"').step_by(2).collect::<String>().replace('=', "").split(' ').take(1).collect(),
    };
    text.lines().map(name).collect()
}

/// The changelog names the successor of a removed route. Later answers depend on its effect.
fn after_upgrade_steps(path: &str) -> String {
    match path.strip_prefix("/v1/licenses/") {
        Some(rest) if rest.ends_with("/undo") => format!("/v2/licenses/{rest}"),
        _ => path.to_owned(),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn clients_of_a_release_get_the_same_answers_webhooks_and_metrics() {
    for release in releases_with("requests.jsonl") {
        let (stored, mut found) = (RestartedNode::start(&release).await, Vec::new());
        let (tell, mut delivered) = tokio::sync::mpsc::unbounded_channel();
        let receive = move |heads: HeaderMap, Json(event): Json<Value>| {
            let _ = tell.send((heads, event));
            std::future::ready(())
        };
        let listener = tokio::net::TcpListener::bind(stored.receiver).await.unwrap();
        tokio::spawn(axum::serve(listener, Router::new().fallback(receive)).into_future());

        for mut was in lines_of::<RecordedRequest>(release.join("requests.jsonl")) {
            // Background tasks report and withdraw some health issues with a delay.
            let issues = was.answer.get_mut("troubles").and_then(Value::as_array_mut);
            if let Some(issues) = issues.filter(|_| was.path == "/v1/status") {
                // A recording can have this issue just after the expiry was turned off.
                let is_outdated =
                    |issue: &Value| issue["code"] == "EXPIRY_SCHEDULED" && !stored.has_scheduled_expiry();
                issues.retain(|issue| !is_outdated(issue));
                tests::wait::until_true("the node has reported its health issues", async || {
                    let status = stored.request("GET", &was.path).send().await.unwrap().text().await.unwrap();
                    // A count could be reached with issues that pass, such as a missing leader.
                    let now = parsed(&status)["troubles"].as_array().cloned().unwrap_or_default();
                    issues.iter().all(|issue| now.iter().any(|it| it["code"] == issue["code"]))
                        && !now.iter().any(is_outdated)
                })
                .await;
            }
            let request = stored.request(&was.method, &after_upgrade_steps(&was.path)).body(was.body);
            let request =
                was.heads.iter().fold(request, |request, (name, value)| request.header(name, value));
            let (at, answer) = (format!("{} {}: ", was.method, was.path), request.send().await.unwrap());
            match (answer.status(), answer.text().await.unwrap()) {
                (status, text) if status == was.status => {
                    found.extend(differences(&at, &was.answer, &parsed(&text)))
                }
                (status, text) => found.push(format!("{at}answered {status}: {text}")),
            }
        }

        let mut awaited: Vec<Value> = lines_of(release.join("webhooks.jsonl"));
        while !awaited.is_empty()
            && let Ok(Some((heads, event))) =
                tokio::time::timeout(Duration::from_secs(30), delivered.recv()).await
        {
            assert_eq!(heads["user-agent"], platform::USER_AGENT);
            for was in awaited.extract_if(.., |was| was["type"] == event["type"]) {
                found.extend(differences(&format!("webhook {}: ", was["type"]), &was, &event));
            }
        }
        found.extend(awaited.iter().map(|was| format!("webhook {} did not come", was["type"])));

        let today =
            metric_names(&stored.request("GET", "/metrics").send().await.unwrap().text().await.unwrap());
        let metrics = text_of(release.join("metrics.txt"));
        found.extend(
            metrics.lines().filter(|name| !today.contains(*name)).map(|name| format!("{name} is gone")),
        );
        found.retain(|difference| !stored.is_its_new_address(difference));
        stored.stop().await;
        assert_kept(&release, found);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_request_without_a_user_agent_gets_the_same_answer_as_any_other() {
    let stored = RestartedNode::start(&release_named("ed230a70")).await;
    let get = async |path: &str| {
        let answer = async |request: reqwest::RequestBuilder| {
            request.send().await.unwrap().error_for_status().unwrap().json::<Value>().await.unwrap()
        };
        let with_header = stored.request("GET", path).header("user-agent", platform::USER_AGENT);
        (answer(stored.request("GET", path)).await, answer(with_header).await)
    };
    for list in ["operations", "flags"] {
        let count = async |query: &str| {
            let (without, with) = get(&format!("/v1/{list}?limit=500{query}")).await;
            assert_eq!(without[list], with[list], "{list}{query}");
            without[list].as_array().unwrap().len()
        };
        let (all, open) = (count("").await, count("&open=true").await);
        assert!(0 < open && open < all, "{list}: {open} of {all}");
        assert_eq!(count("&open=false").await, all - open, "{list}");
    }
    let (without, with) = get("/v1/scenarios").await;
    assert_eq!(without["adopted"], with["adopted"]);
    assert!(without["adopted"]["text"].as_str().unwrap().contains("service_rate_limited"));
    stored.stop().await;
}
