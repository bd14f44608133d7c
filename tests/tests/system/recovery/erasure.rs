//! After an erasure, no route and no command shows the customer's text, and the files lose it when they expire.

use super::expiry::{files, with_archive};
use super::site::{Shared, Site};
use crate::released::programs::released;
use axum::http::StatusCode;
use nodes::config::TokenDigest;
use nodes_api::endpoints;
use nodes_client::context::Context;
use ops_demo::programs::Programs;
use parking_lot::Mutex;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tests::team::{SERVICE, TeamConsole, token_of};
use tests::wait::{until, until_true};
use tokio::net::TcpListener;

/// Part of every text that the erasure covers. No letter repeats, so that it stays legible in a compressed Parquet file.
const ERASED: &str = "Zqxjvwk";
/// Part of the texts of another customer, and of those that are written after the erasure.
const KEPT: &str = "Ypfgbhm";
const DATA: &str = "--data cluster/nodes/1/data";
const READING_VERBS: [&str; 11] = [
    "list",
    "show",
    "status",
    "explain",
    "statement",
    "audit",
    "report",
    "export",
    "bans",
    "verify",
    "replay",
];
const RULE: &str = r#"
[rule.holds]
status = "stable"
on = "license_changed"
where = { change = "hold_placed" }
group_by = "customer"
capacity = 1
leak_every = "1d"
"#;

/// What each route or command has returned.
type Outputs = BTreeMap<String, String>;

/// A webhook receiver that fails on the erased text until it is told to accept it.
#[derive(Default)]
struct Receiver {
    accepts_all: AtomicBool,
    has_failed: AtomicBool,
    accepted: Mutex<String>,
}

impl Receiver {
    async fn start() -> (Arc<Receiver>, String) {
        let receiver = Arc::new(Receiver::default());
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}/", listener.local_addr().unwrap());
        let own = receiver.clone();
        let receive = move |body: String| async move { own.receive(&body) };
        tokio::spawn(axum::serve(listener, axum::Router::new().fallback(receive)).into_future());
        (receiver, url)
    }

    fn receive(&self, body: &str) -> StatusCode {
        if body.contains(ERASED) && !self.accepts_all.load(Ordering::SeqCst) {
            self.has_failed.store(true, Ordering::SeqCst);
            return StatusCode::SERVICE_UNAVAILABLE;
        }
        self.accepted.lock().push_str(body);
        StatusCode::OK
    }
}

struct Scene {
    shared: Shared,
    site: Site,
    http: reqwest::Client,
    receiver: Arc<Receiver>,
    /// The customer's first terminal, which is the one that fraud detection knows.
    device: String,
    license: String,
    flag: String,
    bulk_change: String,
    /// The last entry with the customer's text.
    planted: u64,
}

impl Scene {
    async fn start(programs: &Programs) -> Scene {
        let (receiver, url) = Receiver::start().await;
        let mut settings = format!(
            "\n[[webhooks]]\nname = \"slow\"\nurl = \"{url}\"\nsecret_file = \"../../hook.secret\"\n"
        );
        let admin = "jobs = [\"admin\"]";
        let callers = [
            ("kim", admin),
            ("lee", admin),
            ("edge", "role = \"authorizer\""),
            (SERVICE, "role = \"console\""),
        ];
        for (name, role) in callers {
            let digest = TokenDigest::of(&token_of(name));
            settings += &format!("\n[[api.tokens]]\nname = \"{name}\"\n{role}\nsha256 = \"{digest}\"\n");
        }
        let (shared, mut site) = Shared::start_with(1, programs, &settings).await;
        site.cut_power();
        site.edit_configs(|text| text.replace("[api]\n", "[api]\nsecond_person_above = 5\n"));
        site.start().await;
        for name in ["kim", "lee"] {
            nodes_client::files::write_secret(&site.path(name), token_of(name).as_bytes()).unwrap();
            let context = Context { token: Some(site.path(name)), ..site.context() };
            context.save(&site.path(&format!("{name}.json"))).unwrap();
        }
        nodes_client::tls::install_provider();
        let root = reqwest::Certificate::from_pem(&std::fs::read(site.context().ca).unwrap()).unwrap();
        let http = reqwest::Client::builder().tls_certs_only([root]).no_proxy().build().unwrap();
        let device = shared.staged.stage.devices().next().unwrap().to_string();
        let license = text(&site.json(&format!("device show {device}"))["license"]["license"]);
        let (flag, bulk_change) = Default::default();
        Scene { shared, site, http, receiver, device, license, flag, bulk_change, planted: 0 }
    }

    /// Writes every kind of text that an erasure covers.
    async fn plant(&mut self) {
        let Scene { site, device, license, .. } = &*self;
        let others = Vec::from_iter(self.shared.staged.stage.devices().skip(1));
        std::fs::write(site.path("holds.toml"), RULE).unwrap();
        site.json("plan set basic --entitlement tv --yes --reason test");
        site.json("rule add holds.toml --yes --reason test");
        site.json(&format!("device label {} {KEPT}-label", others[0]));
        site.json(&format!("device notify {} --reason {KEPT}-reason", others[0]));
        for other in &others {
            site.json(&format!("device restrict {other} --yes --reason test --context lee.json"));
        }
        let second = format!("license create --reference {ERASED}-second --customer {ERASED} --plan basic");
        let second = text(&site.json(&format!("{second} --reason {ERASED}-created"))["license"]["license"]);
        site.json(&format!("code issue --count 1 --order {ERASED} --out unused.csv"));
        let records = site.json(&format!("customer erase {ERASED} --dry-run"));
        let mut ids = records["records"]["licenses"].as_array().unwrap().iter().map(text);
        let code = ids.find(|id| *id != second).unwrap();
        for line in [
            format!("device label {device} {ERASED}-label"),
            format!("license set {license} --customer {ERASED}"),
            format!("license reference {license} {ERASED}-order"),
        ] {
            site.json(&line);
        }
        for (number, line) in [
            format!("device notify {device}"),
            format!("device restrict {device} --for 1h"),
            format!("device reinstate {device}"),
            format!("device mark-stolen {device}"),
            format!("device mark-found {device}"),
            format!("license pay {license} --reference {ERASED}-invoice --credit 7d"),
            format!("license refund {license} --reference {ERASED}-invoice --yes"),
            format!("license hold {license} unpaid --reference {ERASED}-debt --yes"),
            format!("license lift {license} unpaid --reference {ERASED}-debt"),
            format!("license hold {second} unpaid --yes"),
            format!("license hold {second} fraud --yes"),
            format!("license pay {second} --reference {ERASED}-payment --credit 7d"),
            format!("code void --id {code} --yes"),
            format!("code restore --id {code}"),
            format!("rule allow {device} --for 1h"),
            format!("rule allow {second} --for 1h"),
        ]
        .iter()
        .enumerate()
        {
            site.json(&format!("{line} --reason {ERASED}-{number}"));
        }
        let flags = site.json("flag list --rule holds");
        let (flag, customer) = (text(&flags[0]["id"]), text(&flags[0]["about"]["id"]));
        site.json(&format!("flag confirm {flag} --reason {ERASED}-confirmed"));
        site.json(&format!("flag clear {flag} --reason {ERASED}-cleared"));
        site.json(&format!("rule allow {customer} --for 1h --reason {ERASED}-exempt"));
        site.run(&format!(
            "license hold {license} fraud --reference {ERASED}-case --yes --reason {ERASED}-waits --context lee.json"
        ));
        let changes = site.json("bulk-change list");
        let waiting = changes.as_array().unwrap().iter().find(|it| it["standing"] == "waiting");
        let bulk_change = waiting.unwrap_or_else(|| panic!("nothing waits: {changes}"))["id"].to_string();
        // The address is only a value in a report. Nothing is sent to it.
        let violation = json!({ "device": device, "limit": "requests", "amount": 9_000, "lease": 1, "address": "192.0.2.1" });
        let report = json!({ "instance": "edge", "window_seconds": 30, "violations": [violation] });
        assert_eq!(self.request("edge", "/v1/authorizer/usage", Some(report)).await.0, 200);
        (self.flag, self.bulk_change) = (flag, bulk_change);
        self.planted = self.site.applied().await;
    }

    /// A stream is read until it pauses.
    async fn request(&self, caller: &str, path: &str, body: Option<Value>) -> (u16, String) {
        let url = format!("{}{path}", self.site.context().apis[0]);
        let request = body.map_or_else(|| self.http.get(&url), |body| self.http.post(&url).json(&body));
        let mut response = request.bearer_auth(token_of(caller)).send().await.unwrap();
        let is_stream = response.headers().get("content-type").is_some_and(|it| it == "text/event-stream");
        let pause = Duration::from_secs(if is_stream { 1 } else { 60 });
        let mut bytes = Vec::new();
        while let Ok(Ok(Some(chunk))) = tokio::time::timeout(pause, response.chunk()).await {
            bytes.extend(chunk);
        }
        (response.status().as_u16(), String::from_utf8_lossy(&bytes).into_owned())
    }

    /// Every GET route of the endpoint table, with each ID of the customer, and the back-test.
    async fn routes(&self) -> Outputs {
        let mut outputs = Outputs::new();
        for route in endpoints::ALL.iter().filter(|route| route.method.eq_ignore_ascii_case("get")) {
            let query = match route.path {
                "/v1/events" => "?after=0".to_owned(),
                "/v1/events/past" => "?after=0&limit=1000".to_owned(),
                "/v1/audit" => "?limit=1000".to_owned(),
                "/v1/search" => format!("?words={}", self.device),
                "/v1/sales" => "?reference=none".to_owned(),
                _ => String::new(),
            };
            let with_id = |id: &String| route.path.replace("{id}", id).replace("{number}", id) + &query;
            let ids = [&self.device, &self.license, &self.flag, &self.bulk_change];
            let caller = if route.path.starts_with("/v1/authorizer/") { "edge" } else { "kim" };
            for path in BTreeSet::from_iter(ids.map(with_id)) {
                let (status, body) = self.request(caller, &path, None).await;
                // `proofs` covers the last one.
                assert!(status == 200 || route.path.contains('{') || path == "/v1/proofs", "{path}: {body}");
                outputs.insert(path, body);
            }
        }
        let rule = json!({ "text": RULE.replace("holds", "other-holds") });
        let (status, report) = self.request("kim", endpoints::BACK_TEST.route.path, Some(rule)).await;
        assert_eq!(status, 200, "{report}");
        outputs.insert("back-test".to_owned(), report);
        outputs
    }

    /// Every reading command among the examples of `--help`.
    fn examples(&self) -> Vec<String> {
        let examples = std::fs::read_to_string(tests::root().join("ops/src/cli/examples.txt")).unwrap();
        let reads = |line: &&str| {
            line.split(' ').take(3).any(|word| READING_VERBS.contains(&word))
                && !["--watch", "--out", "$rollout"].iter().any(|word| line.contains(word))
        };
        let filled = |line: &str| {
            line.trim_start_matches("muster ")
                .replace("--data /var/lib/muster", DATA)
                .replace("$device", &self.device)
                .replace("$license", &self.license)
                .replace("$flag", &self.flag)
                .replace("4711", &self.bulk_change)
        };
        examples.lines().filter(reads).map(filled).collect()
    }

    /// The commands that show the text before the erasure. Each of them stops before it, if it can.
    fn history_commands(&self) -> Vec<String> {
        let Scene { device, planted, .. } = self;
        let mut lines = vec![
            format!("log cat {DATA} --until {planted} --json"),
            format!("log tail {DATA} -n 10000 --json"),
            format!("replay at {planted} {DATA} --device {device} --json"),
            format!("replay {DATA} --device {device} --until {planted}"),
            format!("replay diff 20 {planted} {DATA} --json"),
            format!("device explain {device} {DATA}"),
            format!("device explain {device} --whole"),
            "backup fence writes --json --data cluster/nodes/1/data --against before/data".to_owned(),
        ];
        for table in ["events", "flags", "operations", "licenses"] {
            let export = format!("replay export {DATA} --table {table} --until {planted}");
            lines.extend(["jsonl", "csv", "parquet"].map(|format| format!("{export} --out export.{format}")));
        }
        lines
    }

    /// Standard output and error, and the exported file.
    fn run(&self, lines: impl IntoIterator<Item = String>) -> Outputs {
        let run = |line: String| {
            let ran = self.site.run(&line);
            let file =
                line.split_once("--out ").map(|(_, name)| std::fs::read(self.site.path(name)).unwrap());
            let file = String::from_utf8_lossy(&file.unwrap_or_default()).into_owned();
            (line, format!("exit {}\n{}{}{file}", ran.code, ran.stdout, ran.stderr))
        };
        lines.into_iter().map(run).collect()
    }

    /// The pages of the console that are at most one link away from the customer's.
    async fn console(&self) -> Outputs {
        let mut console =
            TeamConsole::lay_out_for(&self.site.context(), self.shared.staged.dir.path()).unwrap();
        console.start("").await.unwrap();
        let mut kim = console.logged_in("kim").await.unwrap();
        let Scene { device, license, flag, bulk_change, .. } = self;
        let mut paths = BTreeSet::from([
            "/changes".to_owned(),
            format!("/device/{device}"),
            format!("/license/{license}"),
            format!("/flag/{flag}"),
            format!("/large-change/{bulk_change}"),
        ]);
        let mut outputs = Outputs::new();
        for _ in 0..2 {
            for path in std::mem::take(&mut paths) {
                let page = kim.get(&path).await.unwrap().text;
                let links =
                    page.split("<a href=\"/").skip(1).filter_map(|rest| rest.split(['"', '#']).next());
                paths.extend(links.map(|link| format!("/{}", link.replace("&amp;", "&"))));
                outputs.insert(path, page);
            }
            paths.retain(|path| !outputs.contains_key(path));
        }
        outputs
    }

    /// Every event before the erasure, with its index and its number in the entry.
    fn items(&self) -> Vec<(u64, u64, String)> {
        let rows = self.site.run(&format!("replay export {DATA} --until {}", self.planted)).stdout;
        let item = |line: &str| {
            let row: Value = serde_json::from_str(line).unwrap();
            (row["index"].as_u64().unwrap(), row["ordinal"].as_u64().unwrap(), line.to_owned())
        };
        rows.lines().map(item).collect()
    }

    /// `items` are from before the erasure.
    async fn assert_proofs_are_refused(&self, items: &[(u64, u64, String)], erased: &[String]) {
        self.site.json("log checkpoint");
        let is_erased = |row: &str| erased.iter().any(|text| row.contains(text));
        for (index, item, row) in items.iter().filter(|(.., row)| is_erased(row) || row.contains(KEPT)) {
            let (status, _) =
                self.request("kim", &format!("/v1/proofs?index={index}&item={item}"), None).await;
            assert_eq!(status, if is_erased(row) { 409 } else { 200 }, "{row}");
        }
        for (marker, code) in [(ERASED, 5), (KEPT, 0)] {
            let (index, item, _) = items.iter().find(|(.., row)| row.contains(marker)).unwrap();
            assert_eq!(self.site.run(&format!("log prove {index} --item {item} {DATA}")).code, code);
            assert_eq!(self.site.run(&format!("log prove {index} {DATA}")).code, 0);
        }
    }
}

fn text(value: &Value) -> String {
    value.as_str().unwrap_or_else(|| panic!("not a string: {value}")).to_owned()
}

/// The IDs with this prefix in `output`.
fn ids_in(output: &str, prefix: &str) -> BTreeSet<String> {
    let words = output.split(|letter: char| !letter.is_ascii_alphanumeric() && letter != '_');
    words.filter(|word| word.starts_with(prefix)).map(str::to_owned).collect()
}

#[track_caller]
fn assert_absent(outputs: &Outputs, erased: &[String]) {
    let leak = |(source, output): (&String, &String)| {
        let at = erased.iter().find_map(|text| output.find(text))?;
        let around = output.floor_char_boundary(at.saturating_sub(150))..output.floor_char_boundary(at + 50);
        Some(format!("{source}: {}", &output[around]))
    };
    let leaks = Vec::from_iter(outputs.iter().filter_map(leak));
    assert!(leaks.is_empty(), "erased text is shown by:\n{}", leaks.join("\n"));
}

/// `erasing` writes the log up to the erasure, and this version reads it.
async fn erase_and_search(erasing: &Programs) {
    let mut scene = Scene::start(erasing).await;
    scene.site.json(&scene.site.backup("backups"));
    let backup =
        files(&scene.site.path("backups/node-1")).into_iter().find(|it| it.join("data").exists()).unwrap();
    std::os::unix::fs::symlink(backup, scene.site.path("before")).unwrap();
    scene.plant().await;
    until("a failed delivery", || scene.receiver.has_failed.load(Ordering::SeqCst).then_some(())).await;
    let items = scene.items();
    let rows = items.iter().map(|(.., row)| row.as_str());
    let rows: String = rows.filter(|row| row.contains(&scene.device) || row.contains(ERASED)).collect();
    let erased =
        Vec::from_iter(ids_in(&rows, "adr_").into_iter().chain(ids_in(&rows, "cst_")).chain([ERASED.into()]));
    assert_eq!(erased.len(), 3, "expected a network and a customer: {erased:?}");
    for (line, output) in scene.run(scene.history_commands()) {
        assert!(output.contains(ERASED), "the search would not notice a leak of `{line}`: {output}");
    }
    let digest = scene.site.digest(DATA, scene.planted).unwrap();

    scene.site.json(&format!("customer erase {ERASED} --yes"));
    if erasing.muster != tests::muster() {
        scene.site.cut_power();
        scene.site.nodes.program = tests::muster();
        scene.site.start().await;
        let level = projector::SNAPSHOT_VERSION;
        scene.site.until("the level is raised", |all| all[0].level_in_force == level).await;
    }
    scene.receiver.accepts_all.store(true, Ordering::SeqCst);
    let Scene { site, device, bulk_change, planted, .. } = &scene;
    site.json(&format!("approval approve change-{bulk_change} --yes --reason checked --context kim.json"));
    site.json(&format!("device notify {device} --reason {KEPT}-later"));

    let mut outputs = scene.run(scene.history_commands());
    outputs.iter().for_each(|(line, output)| assert!(output.starts_with("exit 0"), "{line}: {output}"));
    outputs.extend(scene.run(scene.examples().into_iter().flat_map(|line| [format!("{line} --json"), line])));
    std::fs::write(site.path("other.toml"), RULE.replace("holds", "other-holds")).unwrap();
    outputs.extend(scene.run([
        format!("replay what-if {DATA} --rules other.toml --until {planted} --json"),
        format!("{} --from backups --dry-run --json", site.restore_first("").replace("latest", "20")),
    ]));
    outputs.extend(scene.routes().await);
    outputs.extend(scene.console().await);
    let is_delivered = || Some(scene.receiver.accepted.lock().clone()).filter(|it| it.contains("-later"));
    outputs.insert("webhooks".to_owned(), until("the deliveries", is_delivered).await);
    assert_absent(&outputs, &erased);
    for source in ["/v1/events/past?after=0&limit=1000", "/v1/audit?limit=1000", "webhooks"] {
        assert!(["-reason", "-later"].iter().all(|end| outputs[source].contains(&format!("{KEPT}{end}"))));
    }
    scene.assert_proofs_are_refused(&items, &erased).await;
    assert_eq!(site.digest(DATA, *planted), Some(digest));

    // Now the erasure is in a replay snapshot, and a restarted node replays past events from its log.
    let end = scene.site.applied().await;
    scene.site.json(&format!("log index --before {end} {DATA}"));
    scene.site.cut_power();
    scene.site.start().await;
    let mut outputs = scene.run(scene.history_commands());
    assert!(outputs.values().any(|output| output.contains(&format!("{KEPT}-later"))));
    outputs.extend(scene.routes().await);
    assert_absent(&outputs, &erased);
}

#[tokio::test(flavor = "multi_thread")]
async fn no_route_or_command_shows_erased_text() {
    erase_and_search(&tests::programs()).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs MUSTER_RELEASED: ./ops/test released"]
async fn no_route_or_command_shows_text_that_the_last_release_erased() {
    erase_and_search(&released().expect("MUSTER_RELEASED is set")).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_history_from_before_a_restore_expires_with_the_erased_text() {
    let (shared, mut site) = with_archive(1).await;
    let device = shared.staged.stage.devices().next().unwrap();
    site.json(&format!("device label {device} {ERASED}"));
    let archive = site.path("cluster/nodes/1/archive");
    // A segment is archived once a snapshot covers it, and a restart has closed it.
    until_true("an archived label", async || {
        site.until_heartbeats().await;
        site.api().post::<_, Value>("/v1/snapshot", &()).await.unwrap();
        site.until_heartbeats().await;
        site.cut_power();
        let is_archived = !site.places_with(&archive, ERASED).is_empty();
        site.start().await;
        is_archived
    })
    .await;
    site.json(&site.backup("backups"));
    site.cut_power();
    std::fs::remove_dir_all(site.path("cluster/nodes/1/data")).unwrap();
    site.restore("--from backups");
    site.start().await;
    let earlier = archive.join("node-1.before-restore-1");
    assert!(!site.places_with(&earlier, ERASED).is_empty());

    let erase = format!("customer erase {ERASED}");
    let preview = site.json(&format!("{erase} --dry-run"));
    let erased = site.json(&format!("{erase} --yes"))["index"].as_u64().unwrap();
    site.expire_through(erased).await;
    until("the deletion", || (!earlier.exists()).then_some(())).await;
    site.stop_expiry().await;
    assert_eq!(site.places_with(&site.path("cluster/nodes"), ERASED), [] as [std::path::PathBuf; 0]);

    // Expiry was off for the first preview, and now takes a day, with a margin for its steps.
    assert_eq!(preview["files_expire_at"], Value::Null);
    let expires =
        site.json(&format!("customer erase {device} --dry-run"))["files_expire_at"].as_u64().unwrap();
    let hours = (expires - ops_present::times::now().as_millis()) / 3_600_000;
    assert!((24..27).contains(&hours), "{hours} hours");
}
