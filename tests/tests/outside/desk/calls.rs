//! Support calls that are resolved in the console, and their expected outcome in the cluster. They run in Chromium
//! here, and with a plain HTTP client in the system tests.

use events::ids::{DeviceId, LicenseId};
use nodes_api::{CodeFate, CodeFound, CodesDone, DeviceDetail};
use nodes_client::Api;
use ops_demo::dev::stage::Stage;
use projector::view::{LicenseState, LicenseView};
use serde_json::{Value, json};
use std::time::{Duration, Instant};
use tests::wait::until_true;

/// A user whose only role is support.
pub(crate) const KIM: (&str, &str) = ("kim", "jobs = [\"support\"]");
const PATIENCE: Duration = Duration::from_mins(2);
/// Text that would be read as markup or as a button name if it were not escaped.
const HOSTILE: &str = "<b>\"rent\"</b> & `muster case list`";

/// A user's actions in the console. Each step returns the text of the resulting page.
pub(crate) trait Desk {
    fn find(&mut self, words: &str) -> String;
    /// Types into the form with this button, and presses it.
    fn press(&mut self, button: &str, fields: &[(&str, &str)]) -> String;
    /// As `press`, for a change that is previewed first.
    fn confirm(&mut self, button: &str, fields: &[(&str, &str)]) -> String {
        self.press(button, fields);
        self.press("Confirm", &[])
    }
    /// The visible buttons in the next-step panel.
    fn next_buttons(&mut self) -> Vec<String>;
    /// The value of a field in the form with this button.
    fn typed(&mut self, button: &str, field: &str) -> String;
    /// Follows the first link whose text contains these words.
    fn open(&mut self, link: &str) -> String;
    /// Downloads the file behind the first link whose text contains these words.
    fn download(&mut self, link: &str) -> String;
    /// Continues as the user with this name.
    fn log_in(&mut self, name: &str);
}

/// The boxes have the labels `SN 0070-10`, `SN 0070-11` …, and the first three are real agents.
pub(crate) struct Calls {
    pub(crate) api: Api,
    pub(crate) boxes: Vec<DeviceId>,
    codes: String,
}

pub(crate) fn label(at: usize) -> String {
    format!("SN 0070-{}", 10 + at)
}

#[track_caller]
pub(crate) fn says(page: &str, words: &str) {
    assert!(page.contains(words), "no “{words}” in: {page}");
}

/// The first activation code in a text.
pub(crate) fn code_in(text: &str) -> String {
    let mut words = text.split(|letter: char| !letter.is_ascii_alphanumeric() && letter != '-');
    words.find(|word| word.len() == 25 && word.matches('-').count() == 4).unwrap().to_owned()
}

/// Searches again until the page has these words: the node that answers may be a moment behind.
pub(crate) async fn finds(desk: &mut impl Desk, words: &str, wanted: &str) -> String {
    let (deadline, mut page) = (Instant::now() + PATIENCE, desk.find(words));
    while !page.contains(wanted) && Instant::now() < deadline {
        tokio::time::sleep(Duration::from_millis(200)).await;
        page = desk.find(words);
    }
    says(&page, wanted);
    let own_text = page.replace(HOSTILE, "");
    let commands = ["`", "muster device", "muster license", "muster case", "muster source"];
    assert!(!commands.iter().any(|it| own_text.contains(it)), "a command in: {page}");
    page
}

impl Calls {
    pub(crate) async fn of(stage: &Stage) -> Calls {
        let codes = std::fs::read_to_string(stage.dir.join("codes.csv")).unwrap();
        let calls = Calls { api: stage.cluster.api.clone(), boxes: stage.devices().collect(), codes };
        let labels = calls
            .boxes
            .iter()
            .enumerate()
            .map(|(at, device)| json!({ "device": device, "label": label(at) }));
        calls.post("/v1/labels", json!({ "labels": labels.collect::<Vec<_>>() })).await;
        calls
    }

    /// Runs eight support calls, using the third and later terminals.
    pub(crate) async fn about_licenses_and_bans(&self, desk: &mut impl Desk) {
        self.it_does_not_work(desk).await;
        self.my_code_is_refused(desk).await;
        self.i_lost_the_card(desk).await;
        self.cancel(desk).await;
        self.it_does_not_work_in_the_holiday_flat(desk).await;
        self.i_paid(desk).await;
        self.the_order_was_refunded(desk).await;
        self.i_have_a_new_box(desk).await;
    }

    async fn it_does_not_work(&self, desk: &mut impl Desk) {
        let order = json!({ "kind": "restrict", "reason": HOSTILE });
        self.post(&format!("/v1/devices/{}/operations", self.boxes[3]), order).await;
        let page = finds(desk, "sn 007013", "Restricted by ").await;
        says(&page, &format!(": {HOSTILE}"));
        assert!(!page.contains("Revoke"), "support may not revoke: {page}");
        assert_eq!(desk.next_buttons(), ["Reinstate"]);
        desk.press("Reinstate", &[("reason", "the rent came")]);
        until_true("the service", async || self.may_play(3).await).await;
    }

    async fn my_code_is_refused(&self, desk: &mut impl Desk) {
        let code = self.sell("order 1", 1).await.remove(0);
        let mistyped = format!("{}{}", if code.starts_with('7') { '8' } else { '7' }, &code[1..]);
        let page = finds(desk, &mistyped.to_lowercase(), "is valid and has not been used").await;
        says(&page, &format!("group 1 is {}", &code[..5]));
        says(
            &desk.find(&self.code_of(4)),
            &format!("This code has been used. Its license is on {}", label(4)),
        );
    }

    async fn i_lost_the_card(&self, desk: &mut impl Desk) {
        let unused = self.sell("order 2", 1).await.remove(0);
        for (words, old, fate) in
            [(label(4), self.code_of(4), CodeFate::Used), ("order 2".to_owned(), unused, CodeFate::Unused)]
        {
            if fate == CodeFate::Unused {
                finds(desk, &words, "1 code").await;
                desk.open("code lic_");
            } else {
                finds(desk, &words, "Payments and changes").await;
            }
            let new = code_in(&desk.press("Send a new code", &[("reason", "the receipt")]));
            until_true("the end of the old code", async || self.fate(&old).await == Some(CodeFate::Void))
                .await;
            until_true("the new code", async || self.fate(&new).await == Some(fate)).await;
            assert!(!desk.find(&words).contains(&new), "a code is shown once");
        }
    }

    async fn cancel(&self, desk: &mut impl Desk) {
        let day = ops_present::times::now().plus_millis(30 * ops_present::times::DAY_MILLIS).to_string()
            [..10]
            .to_owned();
        desk.find(&label(4));
        says(
            &desk.confirm("Cancel the license", &[("until", &day), ("reason", "moves abroad")]),
            "The cancellation was recorded",
        );
        until_true("the cancellation", async || self.license(4).await.cancellation.is_some()).await;
        let last_moment = self.license(4).await.expires.as_millis() - 1;
        assert!(events::time::Timestamp::from_millis(last_moment).to_string().starts_with(&day));
        assert!(self.may_play(4).await, "it plays until that day");
    }

    async fn it_does_not_work_in_the_holiday_flat(&self, desk: &mut impl Desk) {
        let source = events::ids::SourceId::of_terminal(self.boxes[2]);
        self.post(&format!("/v1/sources/{source}/ban"), json!({ "reason": "a strange place" })).await;
        finds(desk, &label(2), "Its connection is banned").await;
        assert_eq!(desk.next_buttons(), ["Lift the ban"]);
        says(&desk.press("Lift the ban", &[("reason", "on holiday")]), &label(2));
        until_true("the end of the ban", async || self.may_play(2).await).await;
    }

    async fn i_paid(&self, desk: &mut impl Desk) {
        self.post(
            &format!("/v1/devices/{}/operations", self.license(5).await.device),
            json!({ "kind": "suspend-license", "reason": "unpaid" }),
        )
        .await;
        finds(desk, &label(5), "The license is suspended").await;
        assert_eq!(desk.next_buttons(), ["Resume"]);
        says(&desk.confirm("Resume", &[("reason", "paid today")]), "The license is active");
        until_true("the service", async || self.may_play(5).await).await;
        let by = self.license(5).await.moves.pop().unwrap().by;
        assert!(by.starts_with("kim"), "the log has the person's name: {by}");
    }

    async fn the_order_was_refunded(&self, desk: &mut impl Desk) {
        let codes = self.sell("order 4711", 2).await;
        self.post(
            &format!("/v1/licenses/{}/reference", self.license_id(6).await),
            json!({ "reference": "order 4711" }),
        )
        .await;
        finds(desk, "ORDER 4711", "This voids 2 unused codes, and ends 1 license now").await;
        says(&desk.press("Void the order", &[("reason", "refunded")]), "ended 2 codes and 1 license");
        until_true("the end of the license", async || self.license(6).await.state == LicenseState::Expired)
            .await;
        for code in codes {
            until_true("a void code", async || self.fate(&code).await == Some(CodeFate::Void)).await;
        }
    }

    /// The box of the refunded order has no license any more.
    async fn i_have_a_new_box(&self, desk: &mut impl Desk) {
        let license = self.license_id(7).await;
        desk.find(&label(7));
        says(
            &desk.press("Move the license", &[("to", "SN 0070"), ("reason", HOSTILE)]),
            "No device matches this name",
        );
        assert_eq!(["to", "reason"].map(|field| desk.typed("Move the license", field)), ["SN 0070", HOSTILE]);
        says(&desk.press("Move the license", &[("to", &label(6))]), "The license was moved to");
        until_true("the move", async || self.detail(6).await.summary.license == Some(license)).await;
        finds(desk, &label(7), "has no license").await;
        assert_eq!(desk.next_buttons(), ["Move the license"]);
        desk.press("Move the license", &[("from", &label(6)), ("reason", "the wrong way round")]);
        until_true("the move back", async || self.detail(7).await.summary.license == Some(license)).await;
    }

    pub(crate) async fn post(&self, path: &str, mut body: Value) {
        body["by"] = json!("ada");
        // The nodes may still elect a leader after their restart. Each of these writes may be repeated.
        until_true(path, async || match self.api.post::<_, Value>(path, &body).await {
            Err(error) if ops_present::exit_code::code_of(&error) == nodes_client::exit::UNREACHABLE => false,
            answer => answer.map(|_| true).unwrap(),
        })
        .await;
    }

    pub(crate) async fn detail(&self, at: usize) -> DeviceDetail {
        self.api.get(&format!("/v1/devices/{}", self.boxes[at])).await.unwrap()
    }

    /// The code with which a box was activated.
    pub(crate) fn code_of(&self, at: usize) -> String {
        code_in(self.codes.lines().nth(at + 1).unwrap())
    }

    pub async fn may_play(&self, at: usize) -> bool {
        self.detail(at).await.summary.service.unwrap().may_play
    }

    pub(crate) async fn license(&self, at: usize) -> LicenseView {
        self.detail(at).await.license.unwrap()
    }

    pub(crate) async fn license_id(&self, at: usize) -> LicenseId {
        self.license(at).await.license
    }

    pub(crate) async fn fate(&self, code: &str) -> Option<CodeFate> {
        let found: CodeFound = self.api.look_up("/v1/codes/find", &json!({ "code": code })).await.ok()?;
        Some(found.fate)
    }

    async fn sell(&self, reference: &str, count: u32) -> Vec<String> {
        let plan = json!({ "name": "tv", "entitlements": ["hd"], "term_seconds": 31_536_000, "lease_seconds": 259_200 });
        let order = json!({ "count": count, "reseller": "north", "reference": reference, "plan": plan });
        let done: CodesDone = self.api.post("/v1/codes", &order).await.unwrap();
        done.codes.iter().map(|code| code.0.to_string()).collect()
    }
}
