//! Visits every page of the console, after the demo and with a large fleet, and takes the pictures of the manual. Run
//! it with `./ops/test pictures`.

use crate::browser::Browser;
use crate::console::{console_with, picture};
use crate::page_checks::{DESKTOP, inspect};
use nodes_api::{CaseQuery, CodesDone, Done, FlagQuery, endpoints};
use nodes_client::Api;
use nodes_client::context::Context;
use ops_demo::dev::sample_data;
use ops_demo::{children, wait};
use ops_present::listing::pages;
use serde_json::json;
use std::collections::{BTreeSet, VecDeque};
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;
use tests::team::TeamConsole;
use tests_lab::generated::cluster::GeneratedCluster;

const PATIENCE: Duration = Duration::from_mins(15);
const LARGE_DEVICES: u32 = 100_000;
const LARGE_CASES: usize = 500;

/// Follows the console's links, and inspects one page of each route.
struct Tour {
    browser: Browser,
    origin: String,
    folder: PathBuf,
    unvisited: BTreeSet<&'static str>,
    links: VecDeque<String>,
    faults: Vec<String>,
}

/// The routes that return a page. They are read from the router, so that a new page cannot be forgotten.
fn page_routes() -> BTreeSet<&'static str> {
    let routes = include_str!("../../../ops/console/src/lib.rs").split(".route(").skip(1);
    let pages =
        routes.filter(|route| route.contains("get(pages::")).filter_map(|route| route.split('"').nth(1));
    pages.filter(|path| !path.contains('.')).collect()
}

fn route_matches(route: &str, link: &str) -> bool {
    let path = link.split(['?', '#']).next().unwrap();
    match route.split_once('{') {
        Some((prefix, _)) => path.strip_prefix(prefix).is_some_and(|id| !id.contains('/')),
        None => route == path,
    }
}

impl Tour {
    async fn start(api: &Api, scene: &str) -> Self {
        let address = console_with(api.clone()).await;
        let folder = std::env::var_os("MUSTER_SCREENSHOTS").map_or_else(|| picture("pages"), PathBuf::from);
        let mut browser = Browser::open();
        browser.scheme("light");
        browser.go(&address);
        Tour {
            browser,
            origin: address.split("/enter").next().unwrap().to_owned(),
            folder: folder.join(scene),
            unvisited: page_routes(),
            links: VecDeque::from(["/".to_owned()]),
            faults: Vec::new(),
        }
    }

    fn go(&mut self, path: &str) {
        self.browser.go(&format!("{}{path}", self.origin));
    }

    fn find(&mut self, words: &str) {
        self.browser.type_into("#words", words);
        self.browser.enter();
    }

    /// Inspects the current page, and notes its links.
    fn inspect(&mut self, name: &str) {
        eprintln!("inspecting {name}");
        let links =
            "[...document.querySelectorAll('a[href^=\"/\"]')].map((link) => link.getAttribute('href'))";
        self.links.extend(serde_json::from_value::<Vec<String>>(self.browser.ask(links)).unwrap());
        for fault in inspect(&mut self.browser, &self.folder, name) {
            eprintln!("  {fault}");
            self.faults.push(fault);
        }
    }

    fn follow_links(&mut self) {
        while let Some(link) = self.links.pop_front() {
            let Some(&route) = self.unvisited.iter().find(|route| route_matches(route, &link)) else {
                continue;
            };
            self.unvisited.remove(route);
            // A fragment of the current page would load nothing.
            self.go(if route.contains('{') { link.split('#').next().unwrap() } else { route });
            let status = self.browser.ask("performance.getEntriesByType('navigation')[0].responseStatus");
            self.faults.extend((status != 200).then(|| format!("{link}: status {status}")));
            let name = route.trim_start_matches('/').replace(['{', '}'], "").replace('/', "-");
            self.inspect(if name.is_empty() { "overview" } else { &name });
        }
    }

    /// Saves the top of a page for the manual.
    fn illustrate(&mut self, name: &str, path: &str, height: u32) {
        self.browser.size(DESKTOP.0, height);
        self.go(path);
        self.browser.photograph(&picture(&format!("console-{name}.png")));
    }

    fn finish(mut self) {
        self.faults.extend(self.unvisited.iter().map(|route| format!("{route}: no page links to it")));
        eprintln!("screenshots are in {}", self.folder.display());
        assert!(self.faults.is_empty(), "{}", self.faults.join("\n"));
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Chromium: ./ops/test pictures"]
async fn every_page_after_the_demo() {
    let dir = tempfile::tempdir().unwrap();
    let run = dir.path().join("run");
    let log = dir.path().join("demo.log");
    let mut command = Command::new(tests::muster());
    command.args(["dev", "--demo", "--dir"]).arg(&run).env("MUSTER_NATS_SERVER", tests::nats_server());
    let mut demo = children::spawn("the demo", command, &log).unwrap();
    let ending = wait::answer("the demo's story ends", PATIENCE, async || {
        demo.still_running()?;
        let text = std::fs::read_to_string(&log)?;
        Ok(text
            .lines()
            .find(|line| line.contains("] done: ") || line.contains("] FAILED: "))
            .map(str::to_owned))
    });
    let ending = ending.await.unwrap();
    let context = Context::load(Some(&run.join("context.json"))).unwrap();
    let api = Api::of(&context).unwrap();

    let clones = FlagQuery { rule: Some("clone".to_owned()), ..Default::default() };
    let clone = api.get(endpoints::FLAGS.with(&clones)).await.unwrap().flags[0].subject.device().unwrap();
    let licenses = pages::all(&api, endpoints::LIST_LICENSE_DETAILS).await.unwrap();
    let license = licenses.iter().find(|license| license.customer.is_some()).unwrap().license;
    let mut tour = Tour::start(&api, "demo").await;
    // On a busy machine, the demo misses deadlines. Its pages can be checked, but do not belong in the manual.
    tour.faults.extend(ending.contains("FAILED").then_some(ending));
    tour.illustrate("now", "/", 900);
    tour.illustrate("cases", "/cases", 900);
    tour.illustrate("device", &format!("/device/{clone}"), 1_060);
    tour.illustrate("license", &format!("/license/{license}"), 900);
    tour.illustrate("order", &format!("/sale/{license}"), 760);

    // These have more content than the pages that the first links lead to.
    tour.links.extend([format!("/device/{clone}"), format!("/license/{license}")]);
    tour.follow_links();
    tour.find("SN 001");
    tour.inspect("find");
    tour.go("/nothing-here");
    tour.inspect("error");
    tour.go("/sales");
    tour.browser.ask("document.querySelector('#code-issue').open = true");
    tour.browser.type_into("[name=count]", "12");
    tour.browser.type_into("[name=term]", "30 days");
    tour.browser.photograph(&tour.folder.join("issue-codes-form.png"));
    tour.browser.enter();
    let asks = "!dispatchEvent(new Event('beforeunload', { cancelable: true }))";
    for (copied, is_unsaved) in [(".newcodes li", true), (".newcodes", false)] {
        tour.browser.ask(&format!("getSelection().selectAllChildren(document.querySelector('{copied}'))"));
        tour.browser.ask("document.dispatchEvent(new Event('copy'))");
        assert_eq!(tour.browser.ask(asks), is_unsaved, "after copying {copied}");
    }
    tour.browser.ask("getSelection().empty()");
    tour.inspect("issued-codes");
    tour.follow_links();

    let mut team = TeamConsole::lay_out_for(&context, dir.path()).unwrap();
    team.start("").await.unwrap();
    tour.browser.go(&format!("{}/login", team.url));
    tour.inspect("login");
    tour.finish();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Chromium: ./ops/test pictures DIR"]
async fn every_page_of_a_large_fleet() {
    let dir = tempfile::tempdir().unwrap();
    let muster = tests::muster();
    let flags = format!("--devices {LARGE_DEVICES} --heartbeats 2000 --copied {LARGE_CASES} --begin 40m");
    // Without policies, clones are restricted with no challenge, which generated devices would not answer.
    let without_policies = |text: String| text.replace("adopt_shipped = true", "adopt_shipped = false");
    let cluster = GeneratedCluster::lay_out(&muster, dir.path(), &flags, without_policies).unwrap();
    let _node = cluster.start(&muster, PATIENCE).await.unwrap();
    let api = &cluster.api;
    let open = CaseQuery { open: Some(true), ..Default::default() };
    let all_open = wait::answer("every clone has a case", PATIENCE, async || {
        let count = pages::all(api, endpoints::CASES.with(&open)).await?.len();
        if count < LARGE_CASES && api.get(endpoints::STATUS).await?.breaker.open {
            let _: Done = api.post("/v1/breaker/reset", &json!({ "by": "ada", "reason": "checked" })).await?;
        }
        Ok((count >= LARGE_CASES).then_some(()))
    });
    all_open.await.unwrap();

    let plan =
        json!({ "name": "basic", "entitlements": ["tv"], "term_seconds": 86_400, "lease_seconds": 86_400 });
    let order = json!({ "count": 1_000, "reseller": "north", "plan": plan });
    let issued: CodesDone = api.post("/v1/codes", &order).await.unwrap();
    let codes = Vec::from_iter(issued.codes.iter().map(|code| code.0.to_string()));
    let first = api.get(endpoints::DEVICES).await.unwrap().devices;
    let devices = Vec::from_iter(first.iter().map(|it| it.device));
    sample_data::add(api, &devices, &codes, first[0].lot).await.unwrap();

    let mut tour = Tour::start(api, "large").await;
    tour.follow_links();
    tour.find("SN 001");
    tour.inspect("find");
    tour.go(&format!("/batch/{}", issued.batch));
    tour.inspect("batch-of-orders");
    tour.follow_links();
    tour.finish();
}
