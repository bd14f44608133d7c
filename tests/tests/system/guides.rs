//! Runs the commands of the guides as written.

use crate::shell::{Shell, blocks};
use std::process::Command;

/// Every fenced `sh` block of a guide, in order, as one script.
fn script(guide: &str) -> String {
    let text = std::fs::read_to_string(tests::root().join(guide)).unwrap();
    let blocks = text.split("```sh\n").skip(1).map(|rest| rest.split("```").next().unwrap());
    blocks.collect::<Vec<_>>().concat()
}

#[test]
fn the_factory_guide_provisions_a_unit_from_scratch() {
    let dir = tempfile::tempdir().unwrap();
    let muster = tests::muster();
    let path = format!("{}:{}", muster.parent().unwrap().display(), std::env::var("PATH").unwrap());
    let before = "muster cluster init --dir cluster --nats nats://127.0.0.1:4222";
    let ran = Command::new("sh")
        .args(["-eux", "-c", &format!("{before}\n{}", script("docs/terminals/factory.md"))])
        .current_dir(dir.path())
        .env("PATH", path)
        .env_remove("MUSTER_CONTEXT")
        .output()
        .unwrap();
    let said = format!("{}\n{}", String::from_utf8_lossy(&ran.stdout), String::from_utf8_lossy(&ran.stderr));
    assert!(ran.status.success(), "{said}");
    let manifest = std::fs::read_to_string(dir.path().join("manifest-1.bin")).unwrap();
    assert!(manifest.starts_with("muster manifest v1"), "{said}");
}

/// Python 3.13 and later check certificates with this flag of OpenSSL.
#[test]
fn the_ca_of_the_nats_guide_and_musters_cas_pass_a_strict_check() {
    let dir = tempfile::tempdir().unwrap();
    let checks = "\"$0\" cluster init --dir c --nats-host n.example --nats-name balancer.example
        openssl verify -x509_strict -purpose sslserver -CAfile nats-ca.pem nats.pem
        openssl verify -x509_strict -purpose sslserver -CAfile c/ca.pem c/nodes/1/node.pem
        openssl verify -x509_strict -purpose sslserver -CAfile c/nats-ca.pem c/nats/*/tls.pem
        \"$0\" cluster certify --dir c --authorities --out new
        \"$0\" cluster certify --dir c --nats home --out new
        openssl verify -x509_strict -purpose sslserver -CAfile new/ca.pem c/nodes/1/node.pem
        openssl verify -x509_strict -purpose sslserver -CAfile new/nats-ca.pem c/nats/*/tls.pem
        openssl verify -x509_strict -verify_hostname balancer.example -CAfile c/nats-ca.pem new/tls.pem";
    let guide = std::fs::read_to_string(tests::root().join("docs/operate/nats.md")).unwrap();
    let by_hand = guide.split("```").find_map(|block| block.strip_prefix("sh\nopenssl ")).unwrap();
    let mut shell = Command::new("sh");
    shell.args(["-eux", "-c", &format!("openssl {by_hand}{checks}")]).arg(tests::muster());
    let ran = shell.current_dir(dir.path()).output().unwrap();
    assert!(ran.status.success(), "{}", String::from_utf8_lossy(&ran.stderr));
}

/// Uses free ports, because other tests and programs use the default ones.
#[test]
fn the_first_guide_leads_from_scratch_to_an_activated_terminal() {
    let dir = tempfile::tempdir().unwrap();
    let [nats, peers, api] = crate::support::ports_of_a_small_cluster();
    let commands = script("docs/operate/single-host.md")
        .replace("127.0.0.1:4222", &format!("127.0.0.1:{nats}"))
        .replace("--nodes 1", &format!("--nodes 1 --peers-port {peers} --api-port {api}"));
    let folders =
        [tests::muster().parent().unwrap().to_owned(), tests::nats_server().parent().unwrap().to_owned()];
    let path =
        format!("{}:{}:{}", folders[0].display(), folders[1].display(), std::env::var("PATH").unwrap());
    let ran = Command::new("timeout")
        .args(["120", "bash", "-eux", "-c", &format!("trap 'kill $(jobs -p)' EXIT\n{commands}")])
        .current_dir(dir.path())
        .env("PATH", path)
        .output()
        .unwrap();
    let said = format!("{}\n{}", String::from_utf8_lossy(&ran.stdout), String::from_utf8_lossy(&ran.stderr));
    assert!(ran.status.success(), "{said}");
    assert!(said.contains(" is legitimate, licensed until "), "{said}");
}

/// The waits between the blocks replace the time that a person needs to read on.
#[test]
fn the_tutorial_plays_a_stream_and_stops_a_clone_in_twelve_commands() {
    const TUTORIAL: &str = "docs/start/tutorial.md";
    assert!(script(TUTORIAL).lines().count() <= 12);
    if ["ffmpeg", "curl"].iter().any(|program| Command::new(program).output().is_err()) {
        return testkit::skip("ffmpeg or curl is missing");
    }
    let [start, load, publish, proxy, play, clone, prove, steal, explain] =
        blocks(TUTORIAL, "sh").try_into().unwrap();
    let mut shell = Shell::start();
    shell
        .run(&format!("{} >dev.log 2>&1 &\nuntil test -s run/env; do sleep 0.2; done\n{load}", start.trim()));
    shell.run(&publish);
    assert!(shell.run("curl -si $site/media/film.m3u8").starts_with("HTTP/1.1 401"));
    shell.run(&format!("{proxy}\nuntil test -s run/url; do sleep 0.2; done"));
    assert!(shell.run(&play).contains("frame=  100"));
    assert!(shell.run(&format!("{{\n{clone}}} 2>/dev/null\n{steal}")).starts_with("HTTP/1.1 200"));
    shell.run(&format!("{prove}\nuntil grep -q Restricted clone.log; do sleep 0.2; done"));
    let steal = steal.trim();
    shell.run(&format!(
        "for _ in $(seq 50); do {steal} | grep -qE '^HTTP/1.1 40[13]' && break; sleep 0.2; done"
    ));
    assert!(shell.run(steal).to_lowercase().contains("muster-reason:"));
    assert!(shell.run(&play).contains("frame=  100"));
    let history: serde_json::Value =
        serde_json::from_str(&shell.run(&format!("{} --json 2>/dev/null", explain.trim()))).unwrap();
    let terminals = history["explanation"]["holders"].as_array().unwrap();
    assert_eq!(Vec::from_iter(terminals.iter().map(|it| &it["legitimacy"])), ["legitimate", "restricted"]);
}
