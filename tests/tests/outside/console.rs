//! Tests the console in a browser: an operator finds clones, inspects them and decides their cases without the CLI.

use crate::browser::Browser;
use events::ids::{DeviceId, GATE};
use events::vocabulary::shared::{FlagKind, Legitimacy};
use nodes_api::{DeviceDetail, DeviceLabel, Done, HeldPage, LabelUnits};
use nodes_client::Api;
use ops_console::{Console, Guard};
use ops_demo::dev::attacks;
use ops_demo::dev::stage::Stage;
use platform::entropy::OsEntropy;
use serde_json::json;
use std::path::PathBuf;
use std::time::{Duration, Instant};
use tokio::net::TcpListener;

/// The page load limit in milliseconds. On a busy machine, the limit is a multiple of an empty page's load time.
const OPENS_WITHIN_MILLIS: f64 = 300.0;
const TIMES_OF_A_PAGE_WITHOUT_DATA: f64 = 20.0;
const ATTEMPTS: u32 = 10;
/// The time after which a request to one node fails.
const A_NODE_HAS_TO_ANSWER: Duration = Duration::from_secs(10);
const SCREENS: [&str; 7] = ["/", "/cases", "/orders", "/device", "/scenarios", "/rollouts", "/report"];
/// Text that would be harmful if it were not escaped.
const HOSTILE: &str = "<img src=x onerror=alert(1)>\"'&";

/// Finds text whose contrast with its background is below the WCAG AA requirement.
pub(crate) const LOW_CONTRAST: &str = r#"(() => {
  const parts = (color) => color.match(/[\d.]+/g).map(Number);
  const light = ([r, g, b]) => [r, g, b].map((c) => c / 255)
    .map((c) => (c <= 0.04045 ? c / 12.92 : ((c + 0.055) / 1.055) ** 2.4))
    .reduce((sum, c, i) => sum + c * [0.2126, 0.7152, 0.0722][i], 0);
  const ground = (element) => {
    for (let at = element; at; at = at.parentElement) {
      const color = parts(getComputedStyle(at).backgroundColor);
      if (color.length === 3 || color[3] === 1) return color;
    }
    return [255, 255, 255];
  };
  const low = [];
  for (const element of document.querySelectorAll("body *")) {
    const own = [...element.childNodes].some((node) => node.nodeType === 3 && node.data.trim());
    if (!own || !element.offsetParent) continue;
    const style = getComputedStyle(element);
    const [one, other] = [light(parts(style.color)), light(ground(element))].sort((a, b) => b - a);
    const wanted = parseFloat(style.fontSize) >= 24 ? 3 : 4.5;
    if ((one + 0.05) / (other + 0.05) < wanted) low.push(element.outerHTML.slice(0, 120));
  }
  return low;
})()"#;

/// About how many letters the search field shows.
const LETTERS_OF_THE_SEARCH: &str = r##"(() => {
  const field = document.querySelector("#words"), style = getComputedStyle(field);
  return (field.clientWidth - parseFloat(style.paddingLeft) - parseFloat(style.paddingRight)) / (0.55 * parseFloat(style.fontSize));
})()"##;

/// The path for a screenshot of this run.
pub(crate) fn picture(name: &str) -> PathBuf {
    tests::root().join("target/outside").join(name)
}

fn devices() -> u32 {
    let named = std::env::var("MUSTER_OUTSIDE_DEVICES").ok();
    named.map_or(100, |devices| devices.parse().unwrap())
}

pub(crate) async fn console_of(stage: &Stage) -> String {
    console_with(stage.cluster.api.clone()).await
}

/// Serves the console, and returns its single-use URL.
pub(crate) async fn console_with(api: Api) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let guard = Guard::new(listener.local_addr().unwrap().port(), &OsEntropy);
    let address = guard.address().to_string();
    tokio::spawn(Console::new(api, "ada".to_owned(), guard).serve(listener));
    address
}

/// Clones two terminals, the first one alongside other attacks. Returns them once both are restricted.
async fn cloned(stage: &Stage) -> [DeviceId; 2] {
    crate::restrict_clones_at_once(stage).await;
    let attacks = attacks::prepare(stage, Duration::from_secs(20), &|_| {}).await.unwrap().await.unwrap();
    let others = stage.agents.iter().map(|(home, _)| home);
    let other = others.clone().find(|home| home.device != attacks.copied).unwrap();
    let _copy = other.copy_to(&stage.dir.join("second-copy"), &stage.users[GATE]).unwrap().run().unwrap();
    let both = [attacks.copied, other.device];
    for clone in both {
        restricted(stage, clone).await;
    }
    both
}

async fn restricted(stage: &Stage, clone: DeviceId) {
    let deadline = Instant::now() + Duration::from_mins(2);
    loop {
        let found: DeviceDetail = stage.cluster.api.get(&format!("/v1/devices/{clone}")).await.unwrap();
        if found.summary.legitimacy == Legitimacy::Restricted {
            assert!(found.flags.iter().any(|flag| flag.raises == Some(FlagKind::Clone)), "{found:?}");
            return;
        }
        assert!(Instant::now() < deadline, "nobody restricts the clone: {found:?}");
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Chromium: ./ops/test outside"]
async fn a_clone_is_investigated_and_decided_by_keyboard_alone_with_and_without_javascript() {
    let staged = tests::staged(devices()).await;
    let (stage, api) = (&staged.stage, &staged.stage.cluster.api);
    let clones = cloned(stage).await;
    let labels =
        clones.map(|device| DeviceLabel { device, label: Some(format!("{HOSTILE} {device}")) }).to_vec();
    let _: Done = api.post("/v1/labels", &LabelUnits { labels, by: None }).await.unwrap();
    let address = console_of(stage).await;
    let origin = address.split("/enter").next().unwrap();
    let mut browser = Browser::open();
    browser.go(&address);
    for (clone, has_script) in clones.into_iter().zip([true, false]) {
        browser.let_scripts_run(has_script);
        decide(&mut browser, origin, clone);
        let now: DeviceDetail = api.get(&format!("/v1/devices/{clone}")).await.unwrap();
        assert_ne!(now.summary.legitimacy, Legitimacy::Restricted, "{now:?}");
    }
    browser.let_scripts_run(true);
    every_screen_is_for_everybody(&mut browser, origin);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Chromium: ./ops/test outside"]
async fn a_page_comes_from_another_node_if_one_hangs_and_says_which() {
    let staged = tests::staged(3).await;
    let cluster = &staged.stage.cluster;
    let address = console_of(&staged.stage).await;
    let origin = address.split("/enter").next().unwrap();
    let device = staged.stage.devices().next().unwrap();
    let mut browser = Browser::open();
    browser.go(&address);
    let hangs = cluster.process(1).unwrap();
    hangs.freeze();
    let began = Instant::now();
    browser.go(&format!("{origin}/device/{device}"));
    assert!(began.elapsed() < A_NODE_HAS_TO_ANSWER, "the page waited for the node that hangs");
    let name = cluster.context.apis[0].trim_start_matches("https://");
    let said = browser.text();
    assert!(
        said.contains(&format!("Node {name} did not respond in time.")) && said.contains("History"),
        "{said}"
    );
    browser.photograph(&picture("silent-node.png"));
    browser.ask("document.querySelectorAll('details:has(#label), #label').forEach((it) => it.open = true)");
    browser.type_into("form[action='/act/label'] input[name=label]", "SN 1");
    browser.click("form[action='/act/label'] button");
    assert!(browser.text().contains("The label was saved."), "{}", browser.text());
    browser.go(&format!("{origin}/"));
    assert!(browser.text().contains(&format!("{name} does not answer")), "{}", browser.text());
    hangs.go_on();
}

/// A browser opens only six connections to one server.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Chromium: ./ops/test outside"]
async fn many_pages_are_open_at_once_and_say_when_the_cluster_does_not_answer() {
    let staged = tests::staged(3).await;
    let address = console_of(&staged.stage).await;
    let origin = address.split("/enter").next().unwrap();
    let mut browser = Browser::open();
    browser.go(&address);
    for _ in 0..8 {
        browser.another_page();
        browser.go(&format!("{origin}/"));
    }
    let cluster = &staged.stage.cluster;
    let nodes: Vec<_> = (1..=3).map(|node| cluster.process(node).unwrap()).collect();
    nodes.iter().for_each(|node| node.freeze());
    until_old(&mut browser, true);
    assert!(browser.text().contains("This page is out of date"), "{}", browser.text());
    nodes.iter().for_each(|node| node.go_on());
    until_old(&mut browser, false);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Chromium: ./ops/test outside"]
async fn the_overview_keeps_updating_while_automation_is_stopped() {
    let staged = tests::staged_on(1, &tests::programs(), 3).await;
    let trip = json!({ "by": "ada", "reason": "a test" });
    let _: Done = staged.stage.cluster.api.post("/v1/breaker/trip", &trip).await.unwrap();
    let mut browser = Browser::open();
    browser.go(&console_of(&staged.stage).await);
    assert_eq!(browser.ask("document.querySelector('details[open] [value=reset]') !== null"), true);
    let is_replaced = "new Promise((done) => { const shown = document.querySelector('[data-live]'); \
                       setInterval(() => shown.isConnected || done(true), 50); setTimeout(() => done(false), 45000); })";
    assert_eq!(browser.ask(is_replaced), true);
}

/// Waits until the page's stale-data notice is shown or hidden, according to `is_old`.
pub(crate) fn until_old(browser: &mut Browser, is_old: bool) {
    let wait = "new Promise((done) => { const began = Date.now(), look = () => document.querySelector('#old').hidden !== IS_OLD \
                ? done(true) : Date.now() - began > 90000 ? done(false) : setTimeout(look, 50); look(); })";
    assert_eq!(browser.ask(&wait.replace("IS_OLD", &is_old.to_string())), true, "{}", browser.text());
}

/// Stops automation and clones a terminal. Returns the device once the circuit breaker has deferred its restriction.
async fn held(stage: &Stage) -> DeviceId {
    let api = &stage.cluster.api;
    let text = "[policy.clone]\nwhen = { flag = \"clone\" }\nladder = [{ restrict = \"24h\" }]\n";
    let policies = json!({ "text": text, "by": "ada", "reason": "a test" });
    let _: Done = api.post("/v1/policies", &policies).await.unwrap();
    let _: Done = api.post("/v1/breaker/trip", &json!({ "by": "ada", "reason": "a test" })).await.unwrap();
    let (home, _) = stage.agents.first().unwrap();
    let _copy = home.copy_to(&stage.dir.join("copy"), &stage.users[GATE]).unwrap().run().unwrap();
    let deadline = Instant::now() + Duration::from_mins(1);
    while api.get::<HeldPage>("/v1/operations/held").await.unwrap().count == 0 {
        assert!(Instant::now() < deadline, "the breaker holds no step");
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
    home.device
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Chromium: ./ops/test outside"]
async fn a_step_held_by_the_circuit_breaker_is_listed_with_the_cases_and_released_without_javascript() {
    let staged = tests::staged(10).await;
    let device = held(&staged.stage).await;
    // A report includes it regardless of the age of its flag.
    let since = ops_present::moment::Moment::END;
    let report = ops_present::views::report::read(&staged.stage.cluster.api, since).await.unwrap();
    assert!(report.found.iter().any(|found| found.held > 0), "{:?}", report.found);
    let address = console_of(&staged.stage).await;
    let origin = address.split("/enter").next().unwrap();
    let mut browser = Browser::open();
    browser.go(&address);
    browser.let_scripts_run(false);
    browser.go(&format!("{origin}/cases?all=held"));
    let said = browser.text();
    assert!(said.contains("Held by the circuit breaker") && said.contains("held: restrict"), "{said}");
    browser.photograph(&picture("held.png"));
    browser.tab_to("#held input[name=reason]");
    browser.type_in("sold on a market");
    browser.follow("#held button[value=release]");
    assert!(browser.text().contains(" released."), "{}", browser.text());
    restricted(&staged.stage, device).await;
}

/// Goes from the overview page to the decision, using only the keyboard.
fn decide(browser: &mut Browser, origin: &str, clone: DeviceId) {
    browser.go(&format!("{origin}/"));
    assert!(browser.text().contains("Open flags"), "{}", browser.text());
    assert!(browser.text().contains("Copied devices"), "the attack has a name: {}", browser.text());
    browser.follow("a[href='/cases?rule=clone']");
    let waiting = browser.text();
    assert!(waiting.contains("Two or more terminals use the identity of one device."), "{waiting}");
    assert!(waiting.contains(HOSTILE), "text of people is text: {waiting}");
    browser.photograph(&picture("cases.png"));
    browser.follow(&format!("a[href='/device/{clone}']"));
    let told = browser.text();
    assert!(told.contains("Two terminals use its identity") && told.contains("Recommended"), "{told}");
    assert_eq!(browser.ask("document.querySelectorAll('#terminals rect.lane').length"), 2, "{told}");
    browser.photograph(&picture("device.png"));
    browser.tab_to("#alternatives > summary");
    browser.press("Enter", "\r", 13);
    browser.tab_to("#reinstate summary");
    browser.press("Enter", "\r", 13);
    browser.fill("#reinstate input[name=reason]", "a spare board");
    browser.follow("#reinstate button");
    let done = browser.text();
    assert!(done.contains("reinstate") && done.contains("legitimate"), "{done}");
    browser.tab_to("#words");
    browser.type_in(&format!("{HOSTILE} {clone}"));
    browser.enter();
    assert!(browser.text().contains(&clone.to_string()), "its label finds it: {}", browser.text());
    browser.tab_to("#words");
    browser.type_in(&format!("{HOSTILE} {clone}").replace("img", "igm"));
    browser.enter();
    let similar = browser.text();
    assert!(
        similar.contains("differ by one or two typos") && similar.contains(&clone.to_string()),
        "{similar}"
    );
}

/// How long a page takes, in milliseconds: the median, since other load on the machine slows some of the attempts down.
fn opens_in(browser: &mut Browser, address: &str) -> f64 {
    let mut open = || {
        browser.go(address);
        browser.ask("performance.getEntriesByType('navigation')[0].duration").as_f64().unwrap()
    };
    let mut took: Vec<f64> = (0..ATTEMPTS).map(|_| open()).collect();
    took.sort_by(f64::total_cmp);
    took[took.len() / 2]
}

/// Lists where the page is unreadable in either color scheme or does not fit a phone, also at double text size. Saves a
/// screenshot of each variant.
#[must_use]
pub(crate) fn faults_of_the_page(browser: &mut Browser, name: &str) -> Vec<String> {
    let mut faults = Vec::new();
    for scheme in ["dark", "light"] {
        browser.scheme(scheme);
        let low = browser.ask(LOW_CONTRAST);
        faults.extend((low != json!([])).then(|| format!("{name} in {scheme}: {low}")));
        browser.photograph(&picture(&format!("{name}-{scheme}.png")));
    }
    for (width, percent) in [(360, 100), (360, 200), (1_200, 200)] {
        browser.size(width, 900);
        browser.text_size(percent);
        let name = format!("{name}-{width}-{percent}");
        browser.photograph(&picture(&format!("{name}.png")));
        let needed = browser.ask("document.documentElement.scrollWidth").as_u64().unwrap();
        faults.extend((needed > u64::from(width)).then(|| format!("{name} is {needed} pixels wide")));
        let letters = browser.ask(LETTERS_OF_THE_SEARCH).as_f64().unwrap();
        faults.extend((letters < 10.0).then(|| format!("the search of {name} shows {letters} letters")));
    }
    browser.text_size(100);
    faults
}

/// Checks that every page is fast, readable in both color schemes, and usable on a phone and with the keyboard.
fn every_screen_is_for_everybody(browser: &mut Browser, origin: &str) {
    let mut faults = Vec::new();
    for screen in SCREENS {
        let took = opens_in(browser, &format!("{origin}{screen}"));
        let without_data = opens_in(browser, &format!("{origin}/nothing-here"));
        eprintln!("{screen} opens in {took:.0} ms, a page without data in {without_data:.0} ms");
        let within = OPENS_WITHIN_MILLIS.max(TIMES_OF_A_PAGE_WITHOUT_DATA * without_data);
        assert!(took < within, "{screen} took {took} ms");
        browser.go(&format!("{origin}{screen}"));
        faults.extend(faults_of_the_page(browser, &format!("screen{}", screen.replace('/', "-"))));
    }
    assert_eq!(faults, [""; 0]);
    browser.go(&format!("{origin}/"));
    browser.tab();
    assert_eq!(
        browser.ask("document.activeElement.className"),
        "skip",
        "the keyboard begins at the way to the content"
    );
}
