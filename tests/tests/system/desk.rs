//! Runs the support calls without a browser: the test reads the forms from the pages, fills them in and
//! submits them.

#[path = "../outside/desk/calls.rs"]
mod calls;
#[path = "../outside/desk/subscriptions.rs"]
mod subscriptions;

use calls::{Calls, Desk};
use events::time::Timestamp;
use ops_present::times::{DAY_MILLIS, now};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use tests::team::{TeamConsole, Visitor, add_tokens};

struct OverHttp<'a> {
    console: &'a TeamConsole,
    visitor: Visitor,
    page: String,
}

/// The text between each `begin` and the next `end`.
fn parts<'a>(html: &'a str, begin: &'a str, end: &'a str) -> impl Iterator<Item = &'a str> {
    html.split(begin).skip(1).filter_map(move |rest| rest.split(end).next())
}

fn unescaped(html: &str) -> String {
    html.replace("&lt;", "<").replace("&gt;", ">").replace("&quot;", "\"").replace("&amp;", "&")
}

fn attribute(tag: &str, name: &str) -> String {
    unescaped(parts(tag, &format!(" {name}=\""), "\"").next().unwrap_or_default())
}

fn wait<T>(work: impl Future<Output = anyhow::Result<T>>) -> T {
    tokio::task::block_in_place(|| tokio::runtime::Handle::current().block_on(work)).unwrap()
}

/// The visible text of a page, without the collapsed technical details. A block element ends a word, as it does on
/// screen.
fn text_of(html: &str) -> String {
    let mut sections = html.split("<details class=\"technical\">");
    let first = sections.next().unwrap_or_default();
    let shown: String = [first]
        .into_iter()
        .chain(sections.filter_map(|rest| Some(rest.split_once("</details>")?.1)))
        .collect();
    unescaped(&parts(&shown.replace("</p>", "</p> "), ">", "<").collect::<String>())
}

impl<'a> OverHttp<'a> {
    fn of(console: &'a TeamConsole) -> Self {
        OverHttp { console, visitor: wait(console.logged_in("kim")), page: String::new() }
    }

    fn send(&mut self, path: &str, fields: &[(&str, &str)]) -> String {
        let answer = wait(self.visitor.post(path, fields));
        self.page =
            if answer.location().is_empty() { answer } else { wait(self.visitor.get(answer.location())) }
                .text;
        text_of(&self.page)
    }

    fn behind(&mut self, link: &str) -> String {
        let found = parts(&self.page, "<a ", "</a>").find(|tag| text_of(&format!("{tag}<")).contains(link));
        let address = attribute(
            &format!(" {}", found.unwrap_or_else(|| panic!("no link “{link}” in {}", self.page))),
            "href",
        );
        wait(self.visitor.get(&address)).text
    }

    /// The action and the fields of the form with this button.
    fn form(&self, button: &str) -> (String, Vec<(String, String)>) {
        let form =
            parts(&self.page, "<form", "</form>").find(|form| form.contains(&format!(">{button}</button>")));
        let form = form.unwrap_or_else(|| panic!("no button “{button}” in {}", self.page));
        let pressed =
            parts(form, "<button", "</button>").filter(|tag| tag.ends_with(button) && tag.contains(" name="));
        let inputs = parts(form, "<input", ">")
            .filter(|input| !input.contains("type=\"checkbox\"") && !input.contains(" disabled"));
        let fields = inputs.chain(pressed).map(|input| (attribute(input, "name"), attribute(input, "value")));
        (attribute(form, "action"), fields.collect())
    }
}

impl Desk for OverHttp<'_> {
    fn find(&mut self, words: &str) -> String {
        self.send("/find", &[("words", words)])
    }

    fn press(&mut self, button: &str, typed: &[(&str, &str)]) -> String {
        let (action, fields) = self.form(button);
        let mut fields: Vec<_> = fields.iter().map(|(name, value)| (name.as_str(), value.as_str())).collect();
        for (name, text) in typed {
            assert!(self.page.contains(&format!(" name=\"{name}\"")), "no field {name} in {}", self.page);
            match fields.iter_mut().find(|(field, _)| field == name) {
                Some((_, value)) => *value = text,
                None => fields.push((name, text)),
            }
        }
        self.send(&action, &fields)
    }

    fn next_buttons(&mut self) -> Vec<String> {
        let next = parts(&self.page, "id=\"next\"", "</section>").next().unwrap();
        parts(next, "<form", ">").map(|form| attribute(form, "aria-label")).collect()
    }

    fn typed(&mut self, button: &str, field: &str) -> String {
        self.form(button).1.into_iter().find(|(name, _)| name == field).unwrap().1
    }

    fn open(&mut self, link: &str) -> String {
        self.page = self.behind(link);
        text_of(&self.page)
    }

    fn download(&mut self, link: &str) -> String {
        self.behind(link)
    }

    fn log_in(&mut self, name: &str) {
        self.visitor = wait(self.console.logged_in(name));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn console_forms_resolve_support_calls_about_licenses_and_bans() {
    let mut staged = tests::staged_on(1, &tests::programs(), 8).await;
    add_tokens(&mut staged.stage.cluster, &[calls::KIM]).await.unwrap();
    let mut console = TeamConsole::lay_out(&staged.stage.cluster, staged.dir.path()).unwrap();
    console.start("").await.unwrap();
    Calls::of(&staged.stage).await.about_licenses_and_bans(&mut OverHttp::of(&console)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn console_forms_resolve_support_calls_about_subscriptions() {
    let mut staged = tests::staged_on(1, &tests::programs(), subscriptions::DEVICES).await;
    add_tokens(&mut staged.stage.cluster, &subscriptions::PEOPLE).await.unwrap();
    let mut console = TeamConsole::lay_out(&staged.stage.cluster, staged.dir.path()).unwrap();
    console.start("").await.unwrap();
    subscriptions::Subscriptions::of(&mut staged.stage).await.play(&mut OverHttp::of(&console)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn console_forms_change_filtered_licenses_and_ranges_of_cards() {
    let mut staged = tests::staged_on(1, &tests::programs(), 4).await;
    add_tokens(&mut staged.stage.cluster, &subscriptions::PEOPLE).await.unwrap();
    let mut console = TeamConsole::lay_out(&staged.stage.cluster, staged.dir.path()).unwrap();
    console.start("").await.unwrap();
    let api = &staged.stage.cluster.api;
    let post = async |path: &str, mut body: Value| -> Value {
        body["reason"] = "a call".into();
        api.post(path, &body).await.unwrap()
    };
    let day = |days: u64| Timestamp::from_millis(now().as_millis() + days * DAY_MILLIS);
    let mut paths = Vec::new();
    for (name, plan, days) in
        [("soon", "gold", 3), ("later", "gold", 30), ("other", "silver", 3), ("leaving", "gold", 4)]
    {
        post("/v2/plans", json!({ "name": plan, "entitlements": [plan] })).await;
        let created =
            post("/v2/licenses", json!({ "reference": name, "customer": name, "plan": plan })).await;
        paths.push(format!("/v2/licenses/{}", created["license"]["license"].as_str().unwrap()));
        let payment = json!({ "reference": format!("INV-{name}"), "until": day(days) });
        post(&format!("{}/payments", paths.last().unwrap()), payment).await;
    }
    post(&format!("{}/cancellation", paths[3]), json!({ "at_period_end": true })).await;
    let unpaid =
        post("/v2/licenses", json!({ "reference": "unpaid", "customer": "u", "plan": "gold" })).await;
    let ends = async || {
        let mut ends = [0; 4];
        for (end, path) in ends.iter_mut().zip(&paths) {
            *end = api.get::<Value>(path.as_str()).await.unwrap()["term"]["ends"].as_u64().unwrap();
        }
        ends
    };
    let mut desk = OverHttp::of(&console);
    desk.log_in("lee");

    let before = ends().await;
    let filter = format!("/licenses?plan=Gold&status=active&ends_until={}", &day(7).to_string()[..10]);
    desk.page = desk.visitor.get(&filter).await.unwrap().text;
    let export = desk.download("Licenses as CSV");
    assert_eq!(
        Vec::from_iter(export.lines().skip(1).map(|line| line.split(',').nth(1))),
        [Some("soon"), Some("leaving")]
    );
    desk.press("Apply", &[("every", "yes"), ("action", "add_days"), ("days", "3"), ("reason", "an outage")]);
    assert_eq!(ends().await, before, "the change waits for its number");
    let confirmation = desk.page.clone();
    for _ in 0..2 {
        desk.page.clone_from(&confirmation);
        desk.press("Apply the change", &[("number", "2")]);
        assert_eq!(
            ends().await,
            [before[0] + 3 * DAY_MILLIS, before[1], before[2], before[3] + 3 * DAY_MILLIS]
        );
    }
    desk.page = desk.visitor.get("/licenses?plan=gold").await.unwrap().text;
    desk.press("Apply", &[("every", "yes"), ("action", "add_days"), ("days", "1"), ("reason", "an outage")]);
    desk.press("Apply the change", &[("number", "3")]);
    assert_eq!(ends().await[1], before[1] + DAY_MILLIS);
    let unpaid = format!("/v2/licenses/{}", unpaid["license"]["license"].as_str().unwrap());
    assert_eq!(api.get::<Value>(unpaid.as_str()).await.unwrap()["term"]["status"], "not_started");

    post(&format!("{}/holds", paths[1]), json!({ "name": "unpaid", "reference": "dunning-4" })).await;
    desk.find("INV-later");
    desk.page = desk.visitor.get(&paths[1].replace("/v2/licenses", "/customer")).await.unwrap().text;
    let statement = text_of(desk.page.split_once("class=\"statement\"").unwrap().1);
    assert!(["INV-later", "dunning-4"].iter().all(|name| statement.contains(name)), "{statement}");

    let plan =
        json!({ "name": "gold", "entitlements": ["gold"], "term_seconds": 86_400, "lease_seconds": 86_400 });
    let order = json!({ "count": 6, "reseller": "north", "reference": "box-12", "plan": plan });
    let issued: Value = api.post("/v1/codes", &order).await.unwrap();
    post(&format!("{}/top-up", paths[0]), json!({ "code": issued["codes"][3] })).await;
    desk.find("box-12");
    desk.open("box-12");
    desk.press("Apply", &[("serials", "2-3, 6"), ("action", "void"), ("reason", "stolen")]);
    desk.press("Apply the change", &[("number", "3")]);
    let export = desk.download("Statuses as CSV");
    let void =
        export.lines().filter(|line| line.contains(",void,")).map(|line| line.rsplit(',').nth(2).unwrap());
    assert_eq!(BTreeSet::from_iter(void), ["2", "3", "6"].into());

    desk.page = desk.visitor.get("/sales?reseller=north&serial=4").await.unwrap().text;
    desk.open("cba_");
    assert!(!desk.page.contains("name=\"every\""), "a page with one card must not select its batch");
    assert!(desk.open("extended license").contains("INV-soon"));
    for (first, codes, used) in [(0, 6, 1), (2, 0, 0)] {
        let [from, until] =
            [Timestamp::from_millis(day(first).as_millis() - DAY_MILLIS), day(9)].map(|it| it.to_string());
        let path = format!("/statement.csv?reseller=North&from={}&until={}", &from[..10], &until[..10]);
        let statement = desk.visitor.get(&path).await.unwrap().text;
        let rows = Vec::from_iter(statement.lines().skip(1));
        assert_eq!((rows.len(), rows.iter().filter(|row| !row.ends_with(',')).count()), (codes, used));
    }
}
