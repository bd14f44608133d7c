//! The console's pages of cases and flags.

use crate::support::muster;
use nodes_api::{CasePage, DevicePage, Done, RulesInForce};
use nodes_client::Api;
use ops_console::{Console, Guard};
use platform::entropy::OsEntropy;
use reqwest::header::{COOKIE, LOCATION, ORIGIN, SET_COOKIE};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use tests::attacked::AttackedCluster;

struct Visitor {
    http: reqwest::Client,
    origin: String,
    cookie: String,
}

impl Visitor {
    async fn of(api: &Api) -> Self {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let guard = Guard::new(listener.local_addr().unwrap().port(), &OsEntropy);
        let address = guard.address().to_string();
        tokio::spawn(Console::new(api.clone(), "ada".to_owned(), guard).serve(listener));
        let http = reqwest::Client::builder().no_proxy().redirect(reqwest::redirect::Policy::none());
        let http = http.build().unwrap();
        let entered = http.get(&address).send().await.unwrap();
        let cookie = entered.headers()[SET_COOKIE].to_str().unwrap().split(';').next().unwrap().to_owned();
        Visitor { http, origin: address.split("/enter").next().unwrap().to_owned(), cookie }
    }

    async fn get(&self, path: &str) -> String {
        let request = self.http.get(format!("{}{path}", self.origin)).header(COOKIE, &self.cookie);
        request.send().await.unwrap().error_for_status().unwrap().text().await.unwrap()
    }

    /// Returns the path that the console redirects to.
    async fn post(&self, path: &str, form: String) -> String {
        let request = self.http.post(format!("{}{path}", self.origin)).header(COOKIE, &self.cookie);
        let answer = request.header(ORIGIN, &self.origin).body(form).send().await.unwrap();
        answer.headers()[LOCATION].to_str().unwrap().to_owned()
    }
}

/// The text between each `begin` and the next `end`.
fn parts<'a>(html: &'a str, begin: &'a str, end: &'a str) -> impl Iterator<Item = &'a str> {
    html.split(begin).skip(1).filter_map(move |rest| rest.split(end).next())
}

#[tokio::test(flavor = "multi_thread")]
async fn many_cases_have_true_totals_pages_and_a_page_each() {
    const COPIED: usize = 130;
    let dir = tempfile::tempdir().unwrap();
    let cluster = AttackedCluster::start(dir.path(), 2_200, 130).await.unwrap();
    let visitor = Visitor::of(&cluster.api).await;

    let overview = visitor.get("/cases").await;
    let totals = parts(&overview, "<p class=\"big\">", "<").map(|total| total.parse::<usize>().unwrap());
    assert_eq!(totals.sum::<usize>(), COPIED, "{overview}");
    assert!(overview.matches("<tr>").count() < 15, "{overview}");

    let mut listed = Vec::new();
    for list in ["asking", "held", "taken", "findings"] {
        let mut next = Some(format!("/cases?rule=clone&list={list}"));
        while let Some(path) = next {
            let page = visitor.get(&path).await;
            let devices =
                Vec::from_iter(parts(&page, "aria-label=\"Select device ", "\"").map(str::to_owned));
            assert!(devices.len() <= 50, "{page}");
            listed.extend(devices);
            next = parts(&page, "rel=\"next\" href=\"", "\"").next().map(|to| to.replace("&amp;", "&"));
        }
    }
    assert_eq!((listed.len(), BTreeSet::from_iter(&listed).len()), (COPIED, COPIED));

    // The whole fleet runs one firmware version, but most of it uses other sources than the clones.
    let page = visitor.get("/cases?rule=clone").await;
    let common = parts(&page, "id=\"common\"", "</section>").next().unwrap();
    assert!(common.contains("/device?source=") && !common.contains("firmware"), "{common}");
    let flagged: DevicePage =
        cluster.api.get("/v1/devices?rule=clone&with_total=true&limit=1").await.unwrap();
    assert_eq!(flagged.total, Some(130));

    let open = async || cluster.api.get::<CasePage>("/v1/cases?open=true").await.unwrap().cases;
    let case = open().await[0].case;
    let path = format!("/case/{case}");
    let page = visitor.get(&path).await;
    assert!(
        page.contains("value=\"reversed\"") && !page.contains('`') && !page.contains("<code>muster"),
        "{page}"
    );
    let form = format!("case={case}&case_page={case}&decision=reversed&reason=a+%3Cb%3Ereceipt");
    assert_eq!(visitor.post("/act/decide", form).await, path);
    assert!(open().await.iter().all(|it| it.case != case));
    let page = visitor.get(&path).await;
    assert!(page.contains("a &lt;b&gt;receipt") && !page.contains("value=\"reversed\""), "{page}");
    assert!(visitor.get("/cases?decided=yes").await.contains(&path));
}

#[tokio::test(flavor = "multi_thread")]
async fn reversing_a_rule_names_the_cases_that_an_earlier_decision_keeps_in_force() {
    let dir = tempfile::tempdir().unwrap();
    let cluster = AttackedCluster::start(dir.path(), 60, 30).await.unwrap();
    let text = "[policy.clone]\nwhen = { flag = \"clone\" }\nsteps = [{ restrict = \"1h\" }]\n";
    let policies = json!({ "text": text, "beyond_breaker": true, "by": "ada", "reason": "a test" });
    let _: Done = cluster.api.post("/v1/policies", &policies).await.unwrap();
    let visitor = Visitor::of(&cluster.api).await;
    let open = async || cluster.api.get::<CasePage>("/v1/cases?open=true").await.unwrap().cases;
    let case = open().await[0].case;
    visitor.post("/act/decide", format!("case={case}&decision=upheld&reason=test")).await;

    let through = cluster.api.get::<Value>("/v1/flag-groups?rule=clone").await.unwrap()["through"].take();
    let form = format!("rule=clone&through={through}&decision=reversed&reason=test");
    let page = visitor.get(&visitor.post("/act/flag-group", form).await).await;
    assert_eq!(Vec::from_iter(open().await.iter().map(|it| it.case)), [case]);
    assert!(page.contains(&format!("until you reinstate their devices: {case}")), "{page}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rule_is_shown_under_its_title() {
    let dir = tempfile::tempdir().unwrap();
    let cluster = AttackedCluster::start(dir.path(), 200, 90).await.unwrap();
    let own = "[rule.echoes]\ntitle = 'Echoes <b>'\nsummary = 'A shop repeats itself.'\non = 'replayed'\n\
               group_by = 'source'\ncapacity = 3\nleak_every = '1h'\n";
    let shipped = projector::rule::shipped();
    let request = json!({ "text": shipped.text() + own, "by": "ada", "reason": "a test" });
    let _: Done = cluster.api.post("/v1/scenarios", &request).await.unwrap();
    let known: RulesInForce = cluster.api.get("/v1/scenarios").await.unwrap();
    let visitor = Visitor::of(&cluster.api).await;
    let page = visitor.get("/scenarios").await;
    let table = parts(&page, "<tbody>", "</tbody>").next().unwrap();
    for rule in known.rules.iter().chain(&known.proven) {
        assert!(!rule.title.is_empty() && !rule.summary.is_empty(), "{rule:?}");
        let title = rule.title.replace('<', "&lt;").replace('>', "&gt;");
        assert!(table.contains(&format!(">{title}<")) && table.contains(&rule.summary), "{rule:?}");
    }
    assert!(!table.contains(['{', '`']), "{table}");
    assert!(visitor.get("/cases?rule=echoes").await.contains("<h1>Echoes &lt;b&gt;</h1>"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_flag_leads_to_its_customer_and_to_the_decision_on_its_step() {
    let staged = tests::staged_on(1, &tests::programs(), 3).await;
    let dir = staged.dir.path();
    let context = staged.stage.context_file.display().to_string();
    let run = |line: &str| -> Value {
        let ran = muster(dir, &Vec::from_iter(line.split(' ').chain(["--json", "--context", &context])));
        assert_eq!(ran.code, 0, "{line}: {}{}", ran.stdout, ran.stderr);
        serde_json::from_str(&ran.stdout).unwrap()
    };
    let rule = |name: &str, group: &str| {
        format!(
            "[rule.{name}]\nstatus = 'stable'\non = 'license_changed'\nwhere = {{ change = 'credited' }}\n\
             group_by = '{group}'\ncapacity = 0\nleak_every = '1d'\n"
        )
    };
    let policy = |name: &str, step: &str| {
        format!("[policy.{name}]\nwhen = {{ scenario = '{name}' }}\nladder = [{{ {step} }}]\n")
    };
    let rules = [rule("gifts", "customer"), rule("held", "device"), rule("asked", "device")];
    let policies = [policy("held", "restrict = '1d'"), policy("asked", "restrict = '2h', approvals = 1")];
    std::fs::write(dir.join("rules.toml"), rules.concat()).unwrap();
    std::fs::write(dir.join("policies.toml"), policies.concat()).unwrap();
    run("rule add rules.toml --skip-tests --reason test");
    run("policy adopt policies.toml --skip-tests --reason test");
    run("operation trip-breaker --reason test");
    let license = tests::wait::until("a license", || run("license list").get(0).cloned()).await;
    let license = license["license"].as_str().unwrap();
    run(&format!("license set {license} --customer C-1002"));
    run(&format!("license pay {license} --reference gift --credit 7d --reason gift"));
    let visitor = Visitor::of(&staged.stage.cluster.api).await;
    let flag_of = |rule: &str| run(&format!("flag list --rule {rule}"))[0]["id"].as_str().unwrap().to_owned();

    let page = visitor.get(&format!("/flag/{}", flag_of("gifts"))).await;
    let customer = parts(&page, "href=\"/customer/", "\"").next().unwrap();
    assert!(visitor.get(&format!("/customer/{customer}")).await.contains("C-1002"));
    assert!(!page.contains("value=\"release\""), "{page}");

    let case = tests::wait::until("a request", || run("case list --rule asked").get(0).cloned()).await;
    let page = visitor.get(&format!("/case/{}", case["case"].as_str().unwrap())).await;
    assert!(page.contains("<strong>2h</strong>"), "{page}");
    let form = parts(&page, "<form", "</form>").find(|form| form.contains("value=\"approve\"")).unwrap();
    let before_buttons = form.split("<button").next().unwrap();
    assert!(before_buttons.contains("type=\"submit\" disabled"), "Enter would approve: {form}");

    let held = flag_of("held");
    assert!(visitor.get(&format!("/flag/{held}")).await.contains("value=\"release\""));
    visitor.post("/act/held", format!("flag={held}&do=release&reason=checked")).await;
    let is_restricted = || (run("case list --rule held")[0]["step"] == "restrict").then_some(());
    tests::wait::until("the released step", is_restricted).await;
}
