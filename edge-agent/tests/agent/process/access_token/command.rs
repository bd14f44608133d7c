//! Tests the features that only the `access-token` command has: its files, `--watch`, and its flags.

use super::authorizer::{Authorizer, refusal};
use super::eventually;
use super::player::{Kind, Setup};
use serde_json::Value;
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

fn answer(mut command: Command) -> Value {
    let output = command.arg("--json").output().unwrap();
    assert!(output.status.success(), "{output:?}");
    serde_json::from_slice(&output.stdout).unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn simultaneous_calls_share_a_private_session_that_survives_a_reboot() {
    let setup = Setup::new(Kind::Command, 375).await.unwrap();
    let (server, other) = (Authorizer::start(None), Authorizer::start(None));
    let calls = ["", "/", "/muster", "/muster/"].map(|end| setup.command(&format!("{}{end}", server.url)));
    let answers = calls.map(|call| std::thread::spawn(|| answer(call))).map(|call| call.join().unwrap());
    let first = &answers[0];
    assert!(answers.iter().all(|answer| answer["access_token"] == first["access_token"]));
    assert_eq!((server.state().requests, &first["entitlements"][0]), (2, &"live".into()));
    let file = first["file"].as_str().unwrap();
    let session_file = format!("{file}.session");
    assert_eq!(fs::read_to_string(file).unwrap(), first["access_token"]);
    for path in [file, &session_file] {
        assert_eq!(fs::metadata(path).unwrap().permissions().mode() & 0o777, 0o600);
    }

    let mut session: Value = serde_json::from_slice(&fs::read(&session_file).unwrap()).unwrap();
    session["boot_id"] = "an earlier boot".into();
    fs::write(&session_file, session.to_string()).unwrap();
    assert!(answer(setup.command(&server.url))["access_token"].as_str().unwrap().starts_with("s1.n2."));
    fs::write(&session_file, "{\"damaged").unwrap();
    assert!(answer(setup.command(&server.url))["access_token"].as_str().unwrap().starts_with("s2."));

    assert_ne!(answer(setup.command(&other.url))["file"], file);
    assert!(setup.command(&other.url).args(["--file", file]).output().unwrap().status.success());
    assert_eq!(other.state().sessions, 2, "the token of one site is not sent to another");

    let fails = |url: &str, flags: &[&str], code: i32, words: &str| {
        let output = setup.command(url).args(flags).output().unwrap();
        assert!(String::from_utf8_lossy(&output.stderr).contains(words), "{output:?}");
        assert_eq!(output.status.code(), Some(code), "{output:?}");
    };
    let directory = std::path::Path::new(file).parent().unwrap();
    fails(&server.url, &["--app", "radio"], 4, "NOT_ALLOWED");
    fails(&server.url, &["--ca-file", file], 2, "no PEM certificate");
    fails(&server.url, &["--file", directory.to_str().unwrap()], 2, "not a regular file");
    for url in [&server.url[7..], &format!("{}/?a", server.url), &server.url.replace("//", "//me@")] {
        fails(url, &[], 2, "expected a URL");
    }
    fs::set_permissions(directory, Permissions::from_mode(0o777)).unwrap();
    fails(&server.url, &[], 2, "not a private directory");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn watch_keeps_the_file_fresh_through_a_failure_and_prints_no_token() {
    let setup = Setup::new(Kind::Command, 376).await.unwrap();
    let (server, file) = (Authorizer::start(None), setup.terminal.path("token"));
    server.state().renew_in = 1;
    let mut watch = tokio::process::Command::from(setup.command(&server.url));
    watch.args(["--watch", "--json", "--file"]).arg(&file).stdout(Stdio::piped()).stderr(Stdio::piped());
    let watch = watch.kill_on_drop(true).spawn().unwrap();
    eventually(|| fs::read_to_string(&file).ok());

    let started = Instant::now();
    server.script("nonce", refusal(503, "Retry-After: 4\r\n", "busy"));
    eventually(|| server.state().script.is_empty().then_some(()));
    let kept = fs::read_to_string(&file).unwrap();
    let renewed = eventually(|| Some(fs::read_to_string(&file).unwrap()).filter(|token| *token != kept));
    assert!(started.elapsed() >= Duration::from_secs(4), "it did not wait for Retry-After");
    assert!(renewed.starts_with("s1.") && renewed.len() == 4096);

    assert!(Command::new("kill").arg(watch.id().unwrap().to_string()).status().unwrap().success());
    let output = watch.wait_with_output().await.unwrap();
    let text = String::from_utf8([&output.stdout[..], &output.stderr].concat()).unwrap();
    assert!(output.status.success() && text.contains("busy") && text.contains("renew_in"), "{text}");
    assert!(!text.contains("xxxx"), "{text}");
}
