//! The page that a refused browser shows.

use super::refused;
use super::rig::{Message, Rig};
use crate::process::access_token::authorizer::{Authorizer, response};
use crate::process::access_token::eventually;
use crate::process::agent::Terminal;
use crate::process::bus::Bus;
use serde_json::{Value, json};

const NAVIGATES: &str = "Sec-Fetch-Mode: navigate\r\n";

fn load(rig: &Rig, headers: &str, answer: &str) -> Message {
    let mut browser = rig.request("GET", "/menu", headers);
    rig.serve(answer);
    browser.message()
}

fn data_of(page: &Message) -> Value {
    let (_, data) = page.body.split_once(r#"id="data">"#).unwrap();
    serde_json::from_str(data.split_once("</script>").unwrap().0).unwrap()
}

fn ask(rig: &Rig, key: &Value, question: &Value) -> Message {
    let body = question.to_string();
    let headers = format!("Muster-Screen: {}\r\nContent-Length: {}\r\n", key.as_str().unwrap(), body.len());
    rig.request("POST", "/menu", &headers).send(&body).message()
}

fn texts(folder: &tempfile::TempDir, toml: &str) -> String {
    let file = folder.path().join("texts.toml");
    std::fs::write(&file, toml).unwrap();
    format!("--texts={}", file.display())
}

#[test]
fn only_a_refusal_of_a_page_load_is_replaced_and_its_texts_stay_text() {
    let folder = tempfile::tempdir().unwrap();
    let flag =
        texts(&folder, "\u{feff}[reason]\r\nrevoked = '</script><b>außer Betrieb'\r\nother = 'other'\r\n");
    let rig = Rig::without_agent_with(&[&flag]);
    for (reason, shown) in [("revoked", "</script><b>außer Betrieb"), ("a_later_reason", "other")] {
        let page = load(&rig, NAVIGATES, &refused(403, reason));
        assert_eq!(
            (page.outcome(), page.header("Content-Type")),
            ((403, reason), "text/html; charset=utf-8")
        );
        assert_eq!(data_of(&page)["view"]["reason"], shown);
    }
    for headers in ["", "Sec-Fetch-Mode: cors\r\nAccept: text/html\r\n"] {
        assert_eq!(load(&rig, headers, &refused(403, "revoked")).body, "");
    }
    assert_eq!(load(&rig, NAVIGATES, &response(404, "", "the site's own")).body, "the site's own");
}

#[test]
fn the_page_takes_a_code_for_an_ended_license_before_the_agent_knows_of_it() {
    let rig = Rig::without_agent();
    for (reason, takes_code) in
        [("cancelled", true), ("expired", true), ("paused", false), ("revoked", false)]
    {
        let page = load(&rig, NAVIGATES, &refused(403, reason));
        assert_eq!(data_of(&page)["view"]["takes_code"], takes_code, "{reason}");
    }
}

#[test]
fn a_misspelled_name_of_a_text_is_refused() {
    let folder = tempfile::tempdir().unwrap();
    let mut rig = Rig::without_agent();
    let output = rig.command.arg(texts(&folder, "[reason]\nrevokd = 'x'\n")).status().unwrap();
    assert_eq!(output.code(), Some(2));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_page_activates_the_terminal_and_no_other_script_can() {
    let bus = Bus::start(561).await;
    let (terminal, uid) = (Terminal::new(&bus, 561), rustix::process::getuid().as_raw());
    terminal.configure(&format!(
        "[license]\nsocket = \"license.sock\"\nmay_activate = [{uid}]\n\n[license.apps]\nplayer = [{uid}]\n"
    ));
    let mut running = terminal.run();
    running.until("code-needed").await;
    let folder = tempfile::tempdir().unwrap();
    let flag = texts(&folder, "action.enter_code = 'enter_code'\ncode.mistyped = 'mistyped'\n");
    let rig = Rig::start(&terminal.path("license.sock"), Authorizer::start(None), &[&flag]);
    let data = data_of(&load(&rig, NAVIGATES, &refused(403, "not_activated")));
    let view = |code: Value| {
        let answer = ask(&rig, &data["key"], &json!({ "refusal": data["refusal"], "code": code }));
        serde_json::from_str::<Value>(&answer.body).unwrap()
    };
    let asking = eventually(|| Some(view(Value::Null)).filter(|it| it["takes_code"] == true));
    assert_eq!([&asking["action"], &asking["device"]], ["enter_code", &terminal.device.to_string()]);

    let code = json!(bus.cluster.lock().unwrap().issue_code().to_string());
    let forged = ask(&rig, &json!("0123"), &json!({ "refusal": data["refusal"], "code": code }));
    assert_eq!(forged.outcome(), (403, "invalid_secret"));
    let mistyped = view("ABC".into());
    assert_eq!(
        json!([mistyped["error"], mistyped["notice"], mistyped["takes_code"]]),
        json!(["mistyped", null, true])
    );

    assert_eq!(view(code)["error"], Value::Null);
    running.until("license-renewed").await;
    eventually(|| (view(Value::Null)["takes_code"] == false).then_some(()));
}
