//! Tests sales on a running cluster: codes that are reported to the cluster late keep the terms of their sale, and
//! licenses are managed after redemption.

use crate::support::{CommandOutput, muster, muster_json};
use ops_demo::cluster::sales::import;
use ops_demo::factory::burn_lot;
use serde_json::Value;
use std::io::{BufRead as _, BufReader, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::time::Duration;

/// The command line at this cluster.
struct CommandLine<'a> {
    dir: &'a Path,
    context: String,
}

impl CommandLine<'_> {
    fn with_context<'b>(&'b self, arguments: &[&'b str]) -> Vec<&'b str> {
        [arguments, &["--context", &self.context]].concat()
    }

    fn done(&self, arguments: &[&str]) -> Value {
        muster_json(self.dir, &self.with_context(arguments))
    }

    fn ran(&self, arguments: &[&str]) -> CommandOutput {
        muster(self.dir, &self.with_context(arguments))
    }

    fn license(&self, arguments: &[&str]) -> Value {
        self.done(&[&["license"], arguments, &["--reason", "a call", "--by", "kim"]].concat())
    }

    /// Asserts that the cluster rejects the command with a message that contains `says`.
    fn refused(&self, arguments: &[&str], says: &str) {
        let ran = self.ran(&[&["license"], arguments, &["--reason", "a call"]].concat());
        assert_eq!(ran.code, 4, "{arguments:?}: {}{}", ran.stdout, ran.stderr);
        assert!(ran.stderr.contains("DECLINED") && ran.stderr.contains(says), "{}", ran.stderr);
    }
}

/// A context file next to the real one, whose node is unreachable.
fn unreachable(context: &Path) -> String {
    let mut text: Value = serde_json::from_slice(&std::fs::read(context).unwrap()).unwrap();
    text["apis"] = serde_json::json!(["https://127.0.0.1:1"]);
    let file = context.with_file_name("unreachable.json");
    std::fs::write(&file, text.to_string()).unwrap();
    file.display().to_string()
}

#[tokio::test(flavor = "multi_thread")]
async fn codes_that_are_registered_late_grant_the_sold_terms_and_licenses_can_be_changed() {
    let staged = tests::staged_on(1, &tests::programs(), 10).await;
    let stage = &staged.stage;
    let desk = CommandLine { dir: staged.dir.path(), context: stage.context_file.display().to_string() };

    // The cluster cannot be reached while codes are issued.
    let late = CommandLine { dir: desk.dir, context: unreachable(&stage.context_file) };
    let issue =
        ["code", "issue", "--count", "2", "--out", "late.csv", "--plan", "gold", "--entitlement", "uhd,dvr"];
    let terms = ["--for", "30d", "--lease", "6h", "--reseller", "kiosk"];
    let ran = late.ran(&[&issue[..], &terms].concat());
    assert!(ran.code == 3 && ran.stderr.contains("--resume late.csv"), "{}", ran.stderr);
    let ran = desk.ran(&["code", "issue", "--resume", "late.csv", "--reseller", "somebody"]);
    assert!(ran.code == 2 && ran.stderr.contains("by kiosk"), "{}", ran.stderr);
    let told = desk.done(&["code", "issue", "--resume", "late.csv"]);
    assert_eq!((&told["count"], &told["duplicate"]), (&2.into(), &false.into()));
    let told = desk.done(&["code", "issue", "--resume", "late.csv", "--for", "30d"]);
    assert_eq!(told["duplicate"], true, "{told}");
    let shown = desk.done(&["code", "list"]);
    let issues = shown["batches"].as_array().unwrap();
    let gold = issues.iter().find(|issue| issue["plan"]["name"] == "gold").unwrap();
    let plan = serde_json::json!({
        "name": "gold", "entitlements": ["uhd", "dvr"], "term_seconds": 30 * 86_400, "lease_seconds": 6 * 3_600,
    });
    assert_eq!((&gold["plan"], &gold["reseller"], &gold["issued"]), (&plan, &"kiosk".into(), &2.into()));

    let spares = burn_lot(&desk.dir.join("spares"), &stage.public, 1, |_| ()).unwrap();
    import(&stage.cluster.api, &spares).await.unwrap();
    let spare = spares.terminals[0].device.to_string();
    let licenses = desk.done(&["license", "list"]);
    let (id, owner) = (licenses[0]["license"].as_str().unwrap(), licenses[0]["device"].as_str().unwrap());
    let taken = licenses[1]["device"].as_str().unwrap();

    let done = desk.license(&["hold", id, "unpaid"]);
    assert_eq!(done["license"]["term"]["status"], "on_hold", "{done}");
    assert_eq!(desk.license(&["hold", id, "unpaid"])["duplicate"], true);
    assert_eq!(desk.license(&["lift", id, "unpaid"])["license"]["term"]["status"], "active");

    desk.refused(&["assign", id, "--to", taken], "without a license");
    let done = desk.license(&["assign", id, "--to", &spare]);
    assert_eq!(done["license"]["device"], spare.as_str(), "{done}");
    assert_ne!(spare, owner);

    let done = desk.license(&["reissue", id, "--out", "again.csv"]);
    assert_eq!(done["duplicate"], false, "{done}");
    assert_eq!(desk.license(&["reissue", id, "--out", "again.csv"])["duplicate"], true, "the same code");
    desk.refused(&["reissue", id, "--out", "late.csv"], "check the current state");

    // Two commands told a terminal to delete the token of a license that it had lost.
    let orders = desk.done(&["operation", "list"]);
    let kinds: Vec<_> = orders.as_array().unwrap().iter().map(|order| &order["directive"]["kind"]).collect();
    assert_eq!(kinds, ["suspend-license", "suspend-license"], "{orders}");
    desk.done(&["device", "notify", taken, "--reason", "look at it"]);
    assert_eq!(desk.done(&["operation", "list", "--kind", "notify"]).as_array().unwrap().len(), 1);
    let none = desk.done(&["flag", "list", "--all", "--rule", "clone", "--device", taken]);
    assert_eq!(none.as_array().unwrap().len(), 0, "{none}");
}

/// Waits until the agent's response on this socket satisfies `holds`.
async fn until_player_hears(socket: &Path, what: &str, holds: impl Fn(&Value) -> bool) {
    let state = || -> anyhow::Result<Value> {
        let (mut stream, mut line) = (UnixStream::connect(socket)?, String::new());
        stream.write_all(b"{\"ask\":\"state\"}\n")?;
        BufReader::new(stream).read_line(&mut line)?;
        Ok(serde_json::from_str(&line)?)
    };
    let is_heard = || Ok(state().is_ok_and(|state| holds(&state)));
    ops_demo::wait::until(what, Duration::from_mins(1), is_heard).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_terminal_stops_when_its_license_is_cancelled_or_its_order_voided_and_works_with_a_new_code() {
    let mut staged = tests::staged_on(1, &tests::programs(), 10).await;
    let desk =
        CommandLine { dir: staged.dir.path(), context: staged.stage.context_file.display().to_string() };
    let (home, agent) = &mut staged.stage.agents[0];
    agent.stop().await.unwrap();
    let folder = desk.dir.join("socket");
    std::fs::DirBuilder::new().mode(0o700).create(&folder).unwrap();
    let (socket, user) = (folder.join("license"), folder.metadata().unwrap().uid());
    let mut config = std::fs::OpenOptions::new().append(true).open(home.config()).unwrap();
    writeln!(config, "[license]\nsocket = {socket:?}\napps = {{ player = [{user}] }}").unwrap();
    *agent = home.run().unwrap();
    let plays = async |play: bool| {
        until_player_hears(&socket, &format!("play = {play}"), |state| state["play"] == play).await
    };
    let device = home.device.to_string();
    let reason = || desk.done(&["device", "show", &device])["summary"]["service"]["reason"].take();
    let license = desk.done(&["license", "statement", "--device", &device]);
    let id = license["license"].as_str().unwrap();
    plays(true).await;

    let ends = desk.license(&["cancellation", id, "--on", "2h"])["license"]["term"]["ends"].as_u64().unwrap();
    let ends_then = |state: &Value| state["until"].as_u64().is_some_and(|until| until.abs_diff(ends) < 1_000);
    until_player_hears(&socket, "a token that ends with the license", ends_then).await;
    desk.license(&["cancellation", id, "--now"]);
    plays(false).await;
    assert_eq!(reason(), "cancelled");
    desk.license(&["cancellation", id, "--withdraw"]);
    plays(true).await;

    desk.done(&["code", "issue", "--count", "1", "--out", "lost.csv", "--order", "order 9"]);
    let replace = ["code", "replace", "--order", "order 9", "--out", "new.csv", "--reason", "lost"];
    assert_eq!([&desk.done(&replace)["duplicate"], &desk.done(&replace)["duplicate"]], [false, true]);
    desk.done(&["license", "reference", id, "order 8"]);
    let void = serde_json::json!({ "reference": "order 8", "reason": "refund" });
    let voided: Value = staged.stage.cluster.api.post("/v1/sales/void", &void).await.unwrap();
    assert_eq!(voided["licenses"], 1);
    plays(false).await;
    let code = provisioning::codes::read_codes(&desk.dir.join("new.csv")).unwrap().remove(0);
    home.activate(&code.to_string()).await.unwrap();
    plays(true).await;
    let sold = desk.done(&["code", "list", "--order", "order 9"]);
    assert_eq!([&sold[0]["fate"], &sold[1]["redeemed"]["device"]], ["void", &device]);
    assert_eq!(reason(), Value::Null);

    let renewed = sold[1]["license"].as_str().unwrap();
    desk.license(&["pay", renewed, "--reference", "invoice", "--credit", "30d"]);
    assert_eq!(desk.done(&["code", "void", "--order", "order 9", "--reason", "refund"])["licenses"], 0);
    let statement = desk.done(&["license", "statement", renewed]);
    assert_eq!(statement["payments"][0]["refunded"], true);
    assert_eq!(statement["term"]["status"], "active");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_command_line_runs_a_subscription_and_loses_no_paid_time() {
    let staged = tests::staged_on(1, &tests::programs(), 8).await;
    let desk =
        CommandLine { dir: staged.dir.path(), context: staged.stage.context_file.display().to_string() };
    let words = |line: &'static str| Vec::from_iter(line.split(' '));
    let first = desk.done(&["license", "list"])[0].take();
    let (id, device, paid) = (
        first["license"].as_str().unwrap(),
        first["device"].as_str().unwrap(),
        first["expires"].as_u64().unwrap(),
    );
    let change = |verb, flags: &[&str]| desk.license(&[&[verb, id], flags].concat())["license"].take();
    let days =
        |license: Value| (license["term"]["ends"].as_u64().unwrap() - paid) / ops_present::times::DAY_MILLIS;

    let last_day = &events::time::Timestamp::from_millis(paid).to_string()[..10];
    assert_eq!(change("cancellation", &["--on", last_day])["term"]["ends"], paid);
    change("cancellation", &["--now"]);
    change("cancellation", &["--withdraw"]);
    assert_eq!(days(change("pay", &["--reference", "a", "--credit", "30d"])), 30);

    let issued = desk.done(&words(
        "code issue --count 2 --out cards.csv --top-up --for 10d --plan sports --entitlement football",
    ));
    let batch = issued["batch"].as_str().unwrap();
    assert_eq!(
        desk.done(&words("code issue --resume cards.csv"))["duplicate"],
        true,
        "the file keeps the kind"
    );
    let cards = desk.done(&["code", "list", "--batch", batch]);
    let [card, spare] = [0, 1].map(|at| cards[at]["license"].as_str().unwrap());
    assert_eq!(days(change("pay", &["--code", card])), 40);
    assert_eq!(change("set", &["--plan", "sports", "--yes"])["entitlements"][0], "football");
    assert_eq!(change("hold", &["pause", "--until", "60d"])["term"]["status"], "paused");
    assert_eq!(days(change("undo", &[])), 40);
    assert_eq!(change("cancel", &["--now", "--keep-code", "rest.csv"])["cancellation"]["repaid"], true);
    let again =
        desk.ran(&["license", "cancel", id, "--now", "--keep-code", "twice.csv", "--reason", "again"]);
    assert!(again.stderr.contains("no paid time"), "{}", again.stderr);
    assert!(!desk.dir.join("twice.csv").exists(), "a refused code must not stay in a file");
    assert_eq!(days(change("undo", &[])), 40);
    assert_eq!(days(change("pay", &["--reference", "b", "--credit", "5d"])), 45);

    desk.done(&["code", "void", "--batch", batch, "--reason", "lost in the mail"]);
    assert_eq!(desk.done(&["code", "restore", "--id", spare, "--reason", "it came"])["duplicate"], false);
    assert_eq!(desk.done(&words("code list --reseller DIRECT"))["batches"][0]["used"], 1);
    assert_eq!(desk.done(&words("code list --resellers"))[1]["issued"], 2);

    let all = first["batch"].as_str().unwrap();
    std::fs::write(desk.dir.join("list.csv"), format!("license;action;ends\n{id};Suspend;\n")).unwrap();
    desk.license(&["change", "--list", "list.csv", "--hold", "fraud"]);
    assert_eq!(change("lift", &["fraud"])["holds"].as_array().unwrap().last().unwrap()["name"], "fraud");
    let renewed = desk.license(&["change", "--batch", all, "--action", "renew", "--ends", "2099-12-31"]);
    assert_eq!(renewed.as_array().unwrap().len(), 8);
    let large = desk.done(&words("bulk-change list"))[0]["id"].to_string();
    let table = desk.ran(&words("bulk-change list")).stdout;
    assert!(table.lines().nth(1).unwrap().split("  ").any(|cell| cell.trim() == "8"), "{table}");
    let undo = |flag| desk.done(&["bulk-change", "undo", &large, "--reason", "the wrong year", flag]);
    assert_eq!(undo("--dry-run")["count"], 8);
    assert_ne!(days(desk.done(&["license", "statement", id])), 45, "a dry run changes nothing");
    undo("--yes");
    assert_eq!(days(desk.done(&["license", "statement", id])), 45);

    desk.done(&["device", "mark-stolen", device, "--reason", "gone"]);
    assert_eq!(desk.done(&words("device list --reason stolen"))[0]["device"], device);
    desk.done(&["device", "mark-found", device, "--reason", "back"]);
    assert_eq!(desk.done(&words("device list --may-play false")), serde_json::json!([]));

    let callers = desk.done(&words("access list --roles"))["callers"].take();
    assert!(
        callers.as_array().unwrap().iter().any(|it| it["name"] == "operator" && it["role"] == "admin"),
        "{callers}"
    );
    let entry = muster(desk.dir, &words("node token --name kim --user-role support,Billing")).stdout;
    assert!(entry.contains("name = \"kim\"\njobs = [\"support\", \"billing\"]\n"), "{entry}");
}
