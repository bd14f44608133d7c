//! Runs the support calls in a team console, using only the keyboard.

mod calls;
mod subscriptions;

use crate::browser::Browser;
use crate::console::{faults_of_the_page, until_old};
use crate::steering::{NO_SPACE, muster, prepare};
use calls::{Calls, Desk, finds, label, says};
use events::ids::GATE;
use events::vocabulary::shared::Legitimacy;
use serde_json::json;
use tests::TemporaryStage;
use tests::team::{TeamConsole, add_tokens, token_of};
use tests::wait::until_true;

/// Every page that it visits is checked for contrast and width, and saved as a screenshot.
struct InBrowser {
    browser: Browser,
    url: String,
    /// The file name prefix of its screenshots.
    name: &'static str,
    seen: Vec<String>,
    faults: Vec<String>,
}

fn form(button: &str) -> String {
    format!("form[data-button='{button}']")
}

fn link(words: &str) -> String {
    format!("[...document.querySelectorAll('a')].find((it) => it.innerText.includes({words:?}))")
}

impl InBrowser {
    fn new(console: &TeamConsole, name: &'static str) -> Self {
        let mut desk = InBrowser {
            browser: Browser::open(),
            url: console.url.clone(),
            name,
            seen: Vec::new(),
            faults: Vec::new(),
        };
        desk.log_in("kim");
        desk
    }

    /// Marks the form that has this button, and returns a selector for it.
    fn mark_form(&mut self, button: &str) -> String {
        let found = format!(
            "[...document.querySelectorAll('main button')].find((it) => it.textContent === {button:?})"
        );
        self.browser.ask(&format!("{found}.form.dataset.button = {button:?}"));
        form(button)
    }

    fn look(&mut self) -> String {
        let text = self.browser.text();
        // Treat pages that differ only in numbers and IDs as the same.
        let shape = "[...document.querySelectorAll('h1, #said, #next :is(button, samp, .question)')].map((it) => it.className + it.innerText.replace(/\\S*\\d\\S*/g, '').slice(0, 30)).join()";
        let shape = self.browser.ask(shape).to_string();
        if !self.seen.contains(&shape) {
            self.seen.push(shape);
            self.faults.extend(faults_of_the_page(
                &mut self.browser,
                &format!("{}-{:02}", self.name, self.seen.len()),
            ));
        }
        text
    }
}

impl Desk for InBrowser {
    fn find(&mut self, words: &str) -> String {
        self.browser.fill("#words", words);
        self.browser.enter();
        self.look()
    }

    fn press(&mut self, button: &str, fields: &[(&str, &str)]) -> String {
        let form = self.mark_form(button);
        let browser = &mut self.browser;
        let fold = format!("details:not([open]):has({form}) > summary");
        while browser.ask(&format!("document.querySelector({fold:?}) !== null")) == true {
            browser.tab_to(&fold);
            browser.press("Enter", "\r", 13);
        }
        for (name, text) in fields {
            browser.fill(&format!("{form} [name={name}]"), text);
        }
        browser.follow(&format!("{form} button"));
        self.look()
    }

    fn next_buttons(&mut self) -> Vec<String> {
        let buttons = "[...document.querySelectorAll('#next button')].filter((it) => it.checkVisibility()).map((it) => it.innerText)";
        serde_json::from_value(self.browser.ask(buttons)).unwrap()
    }

    fn typed(&mut self, button: &str, field: &str) -> String {
        let field = format!("{} [name={field}]", self.mark_form(button));
        let value = format!("((it) => it.checkVisibility() && it.value)(document.querySelector({field:?}))");
        self.browser.ask(&value).as_str().unwrap().to_owned()
    }

    fn open(&mut self, words: &str) -> String {
        self.browser.ask(&format!("{}.id = 'wanted'", link(words)));
        self.browser.follow("#wanted");
        self.look()
    }

    fn download(&mut self, words: &str) -> String {
        let text = self.browser.ask(&format!("fetch({}.href).then((answer) => answer.text())", link(words)));
        text.as_str().unwrap().to_owned()
    }

    fn log_in(&mut self, name: &str) {
        self.browser.call("Network.clearBrowserCookies", json!({}));
        self.browser.go(&format!("{}/login", self.url));
        self.browser.fill("#token", &token_of(name));
        self.browser.enter();
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Chromium: ./ops/test outside"]
async fn subscription_support_calls_are_resolved_in_the_browser() {
    let mut staged = tests::staged_on(1, &tests::programs(), subscriptions::DEVICES).await;
    add_tokens(&mut staged.stage.cluster, &subscriptions::PEOPLE).await.unwrap();
    let mut console = TeamConsole::lay_out(&staged.stage.cluster, staged.dir.path()).unwrap();
    console.start("").await.unwrap();
    let calls = subscriptions::Subscriptions::of(&mut staged.stage).await;
    let mut desk = InBrowser::new(&console, "subscription");
    // A page that updates itself would lose the marks on its forms.
    desk.browser.let_scripts_run(false);
    calls.play(&mut desk).await;
    assert_eq!(desk.faults, [""; 0]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Chromium: ./ops/test outside"]
async fn support_resolves_ten_calls_in_the_browser() {
    let mut staged = tests::staged(10).await;
    add_tokens(&mut staged.stage.cluster, &[calls::KIM]).await.unwrap();
    let mut console = TeamConsole::lay_out(&staged.stage.cluster, staged.dir.path()).unwrap();
    console.start("").await.unwrap();
    let calls = Calls::of(&staged.stage).await;
    let mut desk = InBrowser::new(&console, "call");
    desk.browser.let_scripts_run(false);
    calls.about_licenses_and_bans(&mut desk).await;
    desk.browser.let_scripts_run(true);
    the_update_broke_it(&mut desk, &calls, &mut staged).await;
    a_caller_lies(&mut desk, &calls, &staged).await;

    let hangs = console.process().unwrap();
    hangs.freeze();
    until_old(&mut desk.browser, true);
    hangs.go_on();
    until_old(&mut desk.browser, false);
    assert_eq!(desk.faults, [""; 0]);
}

async fn the_update_broke_it(desk: &mut InBrowser, calls: &Calls, staged: &mut TemporaryStage) {
    let (dir, device) = (staged.dir.path().to_owned(), calls.boxes[1].to_string());
    let key = muster(&dir, &["keys", "create", "--update-key", "--dir", "updates"])["public_key"].take();
    let (home, running) = &mut staged.stage.agents[1];
    running.stop().await.unwrap();
    std::fs::write(prepare(home, key.as_str().unwrap()).join("full"), "").unwrap();
    *running = home.run().unwrap();
    std::fs::write(dir.join("artifact"), [2; 1_000]).unwrap();
    let (url, lot) = (testkit::http::serve_file(vec![2; 1_000]), staged.stage.burned.lot);
    for line in [
        format!(
            "rollout sign --key updates/update.key --artifact artifact --kind raw --firmware 2 --lot {lot} --url {url} --out offer"
        ),
        format!(
            "rollout create offer --public-key updates/update.pub --first {device} --reason security --context context.json"
        ),
    ] {
        muster(&dir, &line.split(' ').collect::<Vec<_>>());
    }
    let page = finds(desk, &label(1), NO_SPACE).await;
    says(&page, "The update to firmware 2 failed");
    assert_eq!(desk.next_buttons(), [""; 0], "a rollout is for operators");
    let mut explain = std::process::Command::new(tests::muster());
    let told =
        explain.args(["device", "explain", &device, "--context", "context.json"]).current_dir(&dir).output();
    says(&String::from_utf8(told.unwrap().stdout).unwrap(), NO_SPACE);
}

/// A pirate and the owner both call, and say that the box is theirs.
async fn a_caller_lies(desk: &mut InBrowser, calls: &Calls, staged: &TemporaryStage) {
    crate::restrict_clones_at_once(&staged.stage).await;
    let (owner, _) = &staged.stage.agents[0];
    let copy = owner.copy_to(&staged.stage.dir.join("copy"), &staged.stage.users[GATE]).unwrap();
    let _running = copy.run().unwrap();
    until_true("the restriction", async || !calls.may_play(0).await).await;
    let page = finds(desk, &label(0), "Restricted automatically").await;
    says(&page, "Please type your activation code at the terminal.");
    assert_eq!(desk.next_buttons(), [""; 0], "no button in sight serves the copy");
    assert_eq!(desk.browser.ask("document.querySelector('button[value=reversed]')"), json!(null));

    // The owner has lost the card, and shows the receipt. The pirate has none.
    let code = calls::code_in(&desk.press("Send a new code", &[("reason", "the receipt")]));
    owner.activate(&code).await.unwrap();
    let holders = async || {
        calls
            .detail(0)
            .await
            .explanation
            .unwrap()
            .holders
            .into_iter()
            .map(|holder| holder.legitimacy)
            .collect::<Vec<_>>()
    };
    let settled = [Some(Legitimacy::Legitimate), Some(Legitimacy::Restricted)];
    until_true("the owner's service", async || holders().await == settled).await;
    let page = finds(desk, &label(0), "Another terminal with its identity is restricted").await;
    says(&page, "Please type your activation code at the terminal.");
    assert_eq!(desk.next_buttons(), [""; 0]);
}
