//! The console's totals and labels, and its forms for plans and codes.

use events::ids::DeviceId;
use nodes_api::{DevicePage, FindCode, PlainCode, endpoints};
use ops_present::listing::pages;
use projector::view::LicenseDetails;
use reqwest::Method;
use serde_json::{Value, json};
use tests::team::{TeamConsole, Visitor, add_tokens, small_cluster};

const PEOPLE: [(&str, &str); 2] = [("lee", "jobs = [\"billing\"]"), ("kim", "jobs = [\"support\"]")];

fn all_between<'a>(text: &'a str, before: &'a str, after: &str) -> Vec<&'a str> {
    text.split(before).skip(1).filter_map(|rest| Some(rest.split_once(after)?.0)).collect()
}

/// Sends a form, and returns the page that follows.
async fn submit(visitor: &mut Visitor, path: &str, fields: &[(&str, &str)]) -> String {
    let response = visitor.post(path, fields).await.unwrap();
    visitor.get(response.location()).await.unwrap().text
}

fn is_refused(page: &str) -> bool {
    page.contains("class=\"said bad\" id=\"said\"")
}

fn codes_in(page: &str) -> Vec<&str> {
    all_between(page, "<li><code>", "</code>")
}

#[tokio::test(flavor = "multi_thread")]
async fn the_overview_counts_every_device_without_service_and_lists_show_labels() {
    let mut staged = tests::staged_on(1, &tests::programs(), 16).await;
    add_tokens(&mut staged.stage.cluster, &PEOPLE).await.unwrap();
    let mut console = TeamConsole::lay_out(&staged.stage.cluster, staged.dir.path()).unwrap();
    console.start("").await.unwrap();
    let mut kim = console.logged_in("kim").await.unwrap();
    let api = &staged.stage.cluster.api;
    let devices: Vec<DeviceId> = staged.stage.devices().collect();
    let labels =
        Vec::from_iter(devices.iter().map(|it| json!({ "device": it, "label": format!("SN {it}") })));
    let _: Value = api.post("/v1/labels", &json!({ "labels": labels })).await.unwrap();

    // A bulk change and a small one: the impact of neither is the total.
    for (some, reason) in [(&devices[..7], "a stolen pallet"), (&devices[7..9], "two more")] {
        let order =
            json!({ "devices": some, "order": { "kind": "restrict", "by": "ada", "reason": reason } });
        let _: Value = api.post("/v1/operations", &order).await.unwrap();
    }
    let overview = kim.get("/").await.unwrap().text;
    assert!(overview.contains("href=\"/large-change/"), "{overview}");
    assert!(all_between(&overview, "<h1>", "</h1>")[0].starts_with("7 of 16 "), "{overview}");
    assert_eq!(all_between(&overview, "href=\"/device?reason=restricted\">", "<"), ["9"]);
    assert!(overview.contains("id=\"no-requests\""), "there is no authorizer: {overview}");

    let commands = kim.get("/orders").await.unwrap().text;
    assert!(devices[..9].iter().all(|device| commands.contains(&format!("SN {device}"))), "{commands}");
    assert!(!commands.contains("id=\"missing-labels\""));
    let unknown = DeviceId::from_bytes([9; 16]);
    let path = format!("/v1/devices?ids={},{unknown},{}", devices[12], devices[3]);
    let found: DevicePage = api.get(&path).await.unwrap();
    assert_eq!(found.devices.len(), 2);
    assert!(found.devices.iter().all(|it| [devices[12], devices[3]].contains(&it.device)));
    assert!(api.get::<DevicePage>("/v1/devices?ids=SN1").await.is_err());

    let list = kim.get("/device?rule=clone").await.unwrap().text;
    let rules = all_between(&list, "<select name=\"rule\">", "</select>")[0];
    assert!(rules.contains("value=\"clone\" selected") && !list.contains("code_reuse"), "{list}");

    let licenses = api.get(endpoints::LIST_LICENSE_DETAILS).await.unwrap().licenses;
    let credit = |it: &LicenseDetails| json!({ "license": it.license, "reference": format!("gift {}", it.license), "credit_seconds": 60 });
    let payments = Vec::from_iter(licenses[..3].iter().map(credit));
    let _: Value =
        api.post("/v2/payments", &json!({ "payments": payments, "reason": "outage" })).await.unwrap();
    assert_eq!(api.get(endpoints::LIST_AUDIT).await.unwrap().changes[0].license_count, 3);
}

#[tokio::test(flavor = "multi_thread")]
async fn billing_creates_a_plan_and_its_codes_once() {
    let dir = tempfile::tempdir().unwrap();
    let cluster = small_cluster(dir.path(), &PEOPLE).await.unwrap();
    let api = &cluster.nodes.api;
    let mut console = TeamConsole::lay_out(&cluster.nodes, dir.path()).unwrap();
    console.start("").await.unwrap();
    let mut lee = console.logged_in("lee").await.unwrap();
    let mut kim = console.logged_in("kim").await.unwrap();

    let plan = |entitlements| {
        [
            ("form", "plan-create"),
            ("name", " family "),
            ("entitlements", entitlements),
            ("grace", "7 days"),
            ("reason", "new"),
        ]
    };
    assert!(is_refused(&submit(&mut kim, "/plans", &plan("tv")).await), "support may not sell");
    for _ in 0..2 {
        let page = submit(&mut lee, "/plans", &plan("tv,  kids,")).await;
        assert!(!is_refused(&page), "{page}");
    }
    let page = submit(&mut lee, "/plans", &plan("<b>")).await;
    assert!(is_refused(&page) && page.contains("value=\"&lt;b&gt;\""), "it would edit the plan: {page}");
    let plans = api.get(endpoints::LIST_PLANS).await.unwrap().plans;
    assert_eq!(json!(plans[0].entitlements), json!(["kids", "tv"]));
    assert_eq!((plans.len(), plans[0].grace_seconds), (1, 7 * 86_400));
    for path in ["/plans", "/sales"] {
        let form = format!("method=\"post\" action=\"{path}\"");
        assert!(lee.get(path).await.unwrap().text.contains(&form));
        assert!(!kim.get(path).await.unwrap().text.contains(&form));
        let from_elsewhere = lee.request(Method::POST, path).header("origin", "https://shop.example");
        assert_eq!(lee.send(from_elsewhere).await.unwrap().status, 403);
    }

    let bare = [("form", "plan-create"), ("name", "bare"), ("reason", "new")];
    let page = submit(&mut lee, "/plans", &bare).await;
    assert!(!is_refused(&page) && page.contains("class=\"said warn\""), "it grants nothing: {page}");

    let key_in = |page: &str| all_between(page, "name=\"key\" value=\"", "\"")[0].to_owned();
    let key = key_in(&lee.get("/sales").await.unwrap().text);
    let form = |count, term| {
        let fields = [("form", "code-issue"), ("plan", "family"), ("reseller", "=Süd"), ("order", "A-17")];
        [&fields[..], &[("key", key.as_str()), ("count", count), ("term", term)]].concat()
    };
    assert!(is_refused(&submit(&mut kim, "/sales", &form("3", "30")).await));
    for (count, term) in [("0", "30"), ("1001", "30"), ("three", "30"), ("3", "soon"), ("3", "99999999999d")]
    {
        let page = submit(&mut lee, "/sales", &form(count, term)).await;
        assert!(is_refused(&page) && key_in(&page) == key, "{count} {term}: {page}");
    }
    let batches = async || pages::all(api, endpoints::CODES).await.unwrap();
    assert!(batches().await.is_empty());

    let first = submit(&mut lee, "/sales", &form(" 3 ", "30 days")).await;
    let codes = codes_in(&first);
    assert_eq!(codes.len(), 3, "{first}");
    let batch = batches().await[0].batch;
    assert!(
        !lee.get(&format!("/batch/{batch}")).await.unwrap().text.contains(codes[0]),
        "they are shown once"
    );
    assert_eq!(codes_in(&submit(&mut lee, "/sales", &form("3", "30d")).await), codes);
    let file = lee.post("/sales", &[form("3", "30"), vec![("download", "csv")]].concat()).await.unwrap();
    assert_eq!(file.headers["cache-control"], "no-store");
    let rows = Vec::from_iter(file.text.lines().skip(1).map(|row| row.split(',').next().unwrap()));
    assert!(rows == codes && file.text.contains(",'=Süd,"), "{}", file.text);
    let changed = submit(&mut lee, "/sales", &form("4", "30")).await;
    assert!(is_refused(&changed) && key_in(&changed) != key, "{changed}");
    assert_eq!(Vec::from_iter(batches().await.iter().map(|batch| batch.issued)), [3]);

    let code = PlainCode(codes[0].to_owned().into());
    let found = api.look_up(endpoints::FIND_CODE, &FindCode { code }).await.unwrap();
    assert_eq!((found.plan.term_seconds, found.reference.as_deref()), (30 * 86_400, Some("A-17")));
    assert_eq!(found.plan.entitlements, plans[0].entitlements);
    assert!(!std::fs::read_to_string(console.dir.join("console.log")).unwrap().contains(codes[0]));

    let row = |customer| json!({ "customer": customer, "plan": "family", "unpaid": true });
    let import = json!({ "licenses": [row("C-1"), row("C-2")], "reason": "migration" });
    let _: Value = api.post("/v2/license-imports", &import).await.unwrap();
    assert_eq!(api.get(endpoints::LIST_AUDIT).await.unwrap().changes[0].license_count, 2);
    for listed in batches().await {
        let page = lee.get(&format!("/batch/{}", listed.batch)).await.unwrap().text;
        let term = all_between(&page, "<dt>Plan</dt><dd><bdi>family</bdi>", "</dd>")[0];
        assert_eq!(term.is_empty(), listed.batch != batch, "only codes have a term: {term}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_plan_warns_of_earlier_codes_that_keep_other_entitlements() {
    let dir = tempfile::tempdir().unwrap();
    let cluster = small_cluster(dir.path(), &PEOPLE).await.unwrap();
    let mut console = TeamConsole::lay_out(&cluster.nodes, dir.path()).unwrap();
    console.start("").await.unwrap();
    let mut lee = console.logged_in("lee").await.unwrap();

    for (name, entitlements, warns) in [("same", "tv", false), ("larger", "tv, kids", true)] {
        let plan =
            json!({ "name": name, "entitlements": ["tv"], "term_seconds": 0, "lease_seconds": 86_400 });
        let codes = json!({ "plan": plan, "reseller": "direct", "count": 1 });
        let _: Value = cluster.nodes.api.post("/v1/codes", &codes).await.unwrap();
        let form =
            [("form", "plan-create"), ("name", name), ("entitlements", entitlements), ("reason", "new")];
        let page = submit(&mut lee, "/plans", &form).await;
        assert!(!is_refused(&page), "{page}");
        assert_eq!(page.contains("class=\"said warn\""), warns, "{page}");
    }
}
