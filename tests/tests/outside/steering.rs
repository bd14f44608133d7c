//! Manages updates, challenges and detection rules in the browser, with and without JavaScript. Then decides a case
//! using only the keyboard.

use crate::browser::Browser;
use crate::console::{console_of, picture};
use ops_demo::agents::AgentHome;
use serde_json::Value;
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};
use testkit::http::serve_file;

const PATIENCE: Duration = Duration::from_mins(3);
pub(crate) const NO_SPACE: &str = "slot B: no space left";

/// Runs `muster` in `dir`, which has the context of the cluster.
pub(crate) fn muster(dir: &Path, arguments: &[&str]) -> Value {
    let said = Command::new(tests::muster()).args(arguments).arg("--json").current_dir(dir).output().unwrap();
    assert!(said.status.success(), "{arguments:?}: {}", String::from_utf8_lossy(&said.stderr));
    serde_json::from_slice(&said.stdout).unwrap()
}

/// Lets the agent install updates. Its hook fails while the file `full` is in the folder, which this returns.
pub(crate) fn prepare(home: &AgentHome, public_key: &str) -> PathBuf {
    let config = home.config();
    let folder = config.parent().unwrap().to_owned();
    let hook = folder.join("install.sh");
    let script = format!(
        "#!/bin/sh\ncd {}\nif [ -e full ]; then echo '{NO_SPACE}' >&2; exit 1; fi\n\
         sed -i \"s/^firmware = .*/firmware = $MUSTER_UPDATE_FIRMWARE/\" agent.toml\n",
        folder.display()
    );
    fs::write(&hook, script).unwrap();
    fs::set_permissions(&hook, fs::Permissions::from_mode(0o755)).unwrap();
    let update = format!(
        "\n[update]\nkeys = [\"{public_key}\"]\nretry_first_ms = 50\n\n[update.install]\nraw = [\"{}\"]\n",
        hook.display()
    );
    fs::write(&config, fs::read_to_string(&config).unwrap() + &update).unwrap();
    folder
}

/// Opens the page again and again until it has these words.
async fn until_it_says(browser: &mut Browser, address: &str, words: &str) {
    let deadline = Instant::now() + PATIENCE;
    loop {
        browser.go(address);
        let text = browser.text();
        if text.contains(words) {
            return;
        }
        assert!(Instant::now() < deadline, "{address} never says `{words}`: {text}");
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
}

async fn until_it_runs(folder: &Path, firmware: u32) {
    let deadline = Instant::now() + PATIENCE;
    let wanted = format!("firmware = {firmware}\n");
    while !fs::read_to_string(folder.join("agent.toml")).unwrap().contains(&wanted) {
        assert!(Instant::now() < deadline, "{} was never updated", folder.display());
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Chromium: ./ops/test outside"]
async fn rollouts_challenges_and_rules_are_managed_in_the_browser_with_and_without_javascript() {
    let mut staged = tests::staged(3).await;
    let dir = staged.dir.path().to_owned();
    let key = muster(&dir, &["keys", "create", "--update-key", "--dir", "updates"])["public_key"]
        .as_str()
        .unwrap()
        .to_owned();
    let mut folders = Vec::new();
    for (home, running) in &mut staged.stage.agents {
        running.stop().await.unwrap();
        folders.push(prepare(home, &key));
        *running = home.run().unwrap();
    }
    let first = staged.stage.agents[0].0.device.to_string();
    muster(&dir, &["rollout", "group", "lab", "--add", &first, "--context", "context.json"]);
    let lot = staged.stage.burned.lot.to_string();

    let address = console_of(&staged.stage).await;
    let mut browser = Browser::open();
    browser.go(&address);
    let origin = address.split("/enter").next().unwrap().to_owned();
    for (firmware, has_script) in [(2_u32, true), (3, false)] {
        let artifact = firmware.to_le_bytes().repeat(2_500);
        fs::write(dir.join("artifact"), &artifact).unwrap();
        let url = serve_file(artifact);
        browser.let_scripts_run(has_script);
        let offer = dir.join(format!("{firmware}.offer"));
        let sign =
            ["rollout", "sign", "--key", "updates/update.key", "--artifact", "artifact", "--kind", "raw"];
        let version = firmware.to_string();
        let what = ["--firmware", &version, "--lot", &lot, "--url", &url, "--out", offer.to_str().unwrap()];
        muster(&dir, &[&sign[..], &what].concat());
        fs::write(folders[0].join("full"), "").unwrap();

        let rollout = begin(&mut browser, &origin, &offer, &dir.join("updates/update.pub"));
        until_it_says(&mut browser, &format!("{rollout}?state=failed"), NO_SPACE).await;
        browser.photograph(&picture("rollout.png"));
        fs::remove_file(folders[0].join("full")).unwrap();
        press(&mut browser, "retry", "there is room now");
        until_it_runs(&folders[0], firmware).await;
        press(&mut browser, "push", "the lab is content");
        for folder in &folders {
            until_it_runs(folder, firmware).await;
        }
        // Restart the agents, as after an installation.
        for (home, running) in &mut staged.stage.agents {
            running.stop().await.unwrap();
            *running = home.run().unwrap();
        }
        until_it_says(&mut browser, &rollout, "3 installed").await;

        challenge(&mut browser, &format!("{origin}/device/{first}")).await;
        adopt_rules(&mut browser, &origin, firmware);
    }
}

/// Starts a rollout to the group `lab` and then to all; returns the address of its page.
fn begin(browser: &mut Browser, origin: &str, offer: &Path, key: &Path) -> String {
    browser.go(&format!("{origin}/rollouts"));
    browser.ask("document.querySelector('#start').open = true");
    browser.choose_file("input[name=offer]", offer);
    browser.choose_file("input[name=key]", key);
    browser.ask("document.querySelector('#start select').value = 'lab'");
    browser.ask("document.querySelector('#start input[name=phases]').value = '100%:0h'");
    browser.type_into("#start input[name=reason]", "security fix");
    browser.click("#start button");
    assert!(browser.text().contains("The rollout has started."), "{}", browser.text());
    browser.ask("location.href").as_str().unwrap().to_owned()
}

/// Presses a button of the rollout on the page.
#[track_caller]
fn press(browser: &mut Browser, act: &str, why: &str) {
    browser.type_into("form[action='/act/update'] input[name=reason]", why);
    browser.click(&format!("button[value={act}]"));
    let said = browser.ask("document.querySelector('.said[role]:not([hidden])').className");
    assert_eq!(said, "said", "{act}: {}", browser.text());
}

async fn challenge(browser: &mut Browser, device: &str) {
    browser.go(device);
    browser.ask(
        "document.querySelectorAll('details:has(#challenge), #challenge').forEach((it) => it.open = true)",
    );
    browser.type_into("#challenge input[name=reason]", "a strange complaint");
    browser.click("#challenge button");
    assert!(browser.text().contains("will be challenged"), "{}", browser.text());
    until_it_says(browser, device, "a terminal proved its identity").await;
    assert_eq!(browser.ask("document.querySelector('[title$=\" proved otp, signature\"]') !== null"), true);
}

/// Tests another set of rules on the log, and adopts it.
fn adopt_rules(browser: &mut Browser, origin: &str, count: u32) {
    browser.go(&format!("{origin}/scenarios"));
    browser.ask("document.querySelector('details.edit').open = true");
    let tuned = format!("area.value = area.value.replace(/capacity *= \\d+/, 'capacity = {count}7')");
    browser.ask(&format!("{{ const area = document.querySelector('textarea'); {tuned} }}"));
    browser.click("details.edit button");
    assert!(browser.text().contains("new flags,"), "{}", browser.text());
    browser.type_into("form[action='/act/scenarios'] input[name=reason]", "fewer false alarms");
    browser.click("form[action='/act/scenarios'] button");
    let done = browser.text();
    assert!(done.contains("The rules are active") && done.contains("fewer false alarms"), "{done}");
}
