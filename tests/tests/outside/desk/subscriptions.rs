//! Support calls about subscriptions. Each runs with the least privileged role that should suffice, and finally
//! checks the status on a real agent's socket.

use super::calls::{Calls, Desk, code_in, finds, label, says};
use events::ids::GATE;
use events::time::Timestamp;
use nodes_api::{CodeFate, CodesDone};
use ops_demo::agents::{AgentHome, RunningAgent};
use ops_demo::cluster::sales::import;
use ops_demo::dev::stage::Stage;
use ops_demo::factory::burn_lot;
use ops_present::times::{DAY_MILLIS, now};
use serde_json::{Value, json};
use std::io::{BufRead as _, BufReader, Write as _};
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use tests::wait::until_true;

pub(crate) const PEOPLE: [(&str, &str); 5] = [
    ("ada", "jobs = [\"admin\"]"),
    super::calls::KIM,
    ("lee", "jobs = [\"billing\"]"),
    ("sam", "jobs = [\"reader\"]"),
    ("olu", "jobs = [\"operator\"]"),
];
/// The hotel has more boxes than support may change at once.
pub(crate) const DEVICES: u32 = 30;
const HOUR_SECONDS: u64 = 3_600;
const REASON: (&str, &str) = ("reason", "a call");

/// A terminal with a real agent.
struct Terminal {
    /// Its place in [`Calls::boxes`].
    at: usize,
    home: AgentHome,
    socket: PathBuf,
}

pub(crate) struct Subscriptions {
    calls: Calls,
    /// Three licensed terminals, and two that are switched on and ask for a code.
    terminals: Vec<Terminal>,
    _spares: Vec<RunningAgent>,
}

impl Terminal {
    fn state(&self) -> Option<Value> {
        let (mut socket, mut line) = (UnixStream::connect(&self.socket).ok()?, String::new());
        socket.write_all(b"{\"ask\":\"state\"}\n").ok()?;
        BufReader::new(socket).read_line(&mut line).ok()?;
        serde_json::from_str(&line).ok()
    }

    /// Waits until its socket answers with these fields.
    async fn says(&self, fields: Value) {
        let has_fields =
            |state: Value| fields.as_object().unwrap().iter().all(|(name, value)| state[name] == *value);
        until_true(&format!("{fields} from terminal {}", self.at), async || {
            self.state().is_some_and(has_fields)
        })
        .await;
    }

    /// Waits until it can play for this many hours without a network.
    async fn plays_for(&self, hours: u64) {
        let left = |state: Value| Some(state["seconds_left"].as_u64()?.div_ceil(HOUR_SECONDS));
        until_true(&format!("{hours} hours at terminal {}", self.at), async || {
            self.state().and_then(left) == Some(hours)
        })
        .await;
    }

    fn label(&self) -> String {
        label(self.at)
    }
}

fn day_in(days: u64) -> (String, Timestamp) {
    let begin = Timestamp::from_millis((now().as_millis() / DAY_MILLIS + days) * DAY_MILLIS);
    (begin.to_string()[..10].to_owned(), begin)
}

impl Subscriptions {
    pub(crate) async fn of(stage: &mut Stage) -> Self {
        let mut calls = Calls::of(stage).await;
        let burned = burn_lot(&stage.dir.join("spares"), &stage.public, 2, |_| ()).unwrap();
        import(&stage.cluster.api, &burned).await.unwrap();
        let (mut terminals, mut spares) = (Vec::new(), Vec::new());
        let with_socket = |at: usize, home: &AgentHome| {
            let socket = stage.dir.join(format!("{at}.sock"));
            home.enable_license_socket(&socket).unwrap();
            (Terminal { at, home: home.clone(), socket }, home.run().unwrap())
        };
        for (at, (home, running)) in stage.agents.iter_mut().enumerate() {
            running.stop().await.unwrap();
            let terminal;
            (terminal, *running) = with_socket(at, home);
            terminals.push(terminal);
        }
        let plan =
            ops_demo::agents::AgentPlan { firmware: burned.firmware.clone(), ..stage.agent_plan.clone() };
        for spare in &burned.terminals {
            let at = calls.boxes.len();
            calls.boxes.push(spare.device);
            calls
                .post("/v1/labels", json!({ "labels": [{ "device": spare.device, "label": label(at) }] }))
                .await;
            let (terminal, running) =
                with_socket(at, &AgentHome::set_up(&plan, spare, &stage.users[GATE]).unwrap());
            terminals.push(terminal);
            spares.push(running);
        }
        Subscriptions { calls, terminals, _spares: spares }
    }

    pub(crate) async fn play(&self, desk: &mut impl Desk) {
        let [first, second, third, spare, new] = &self.terminals[..] else { panic!("five terminals") };
        desk.log_in("kim");
        self.upgrade_my_plan(desk, first).await;
        self.i_bought_a_top_up_card(desk, new).await;
        self.pause_for_two_months(desk, second).await;
        self.what_have_i_paid_for(desk, second, first).await;
        self.my_box_was_stolen(desk, third, spare).await;
        self.i_sold_my_box(desk, first, third).await;
        self.somebody_saw_my_card(desk, first).await;
        self.one_end_date_for_the_hotel(desk, new).await;
        self.how_many_of_my_cards_were_used(desk, second).await;
        self.the_shop_missed_me(desk, third).await;
        self.two_pauses_and_a_fraud_hold(desk, third).await;
        self.send_me_my_data_and_forget_me(desk).await;
    }

    async fn the_shop_missed_me(&self, desk: &mut impl Desk, terminal: &Terminal) {
        self.calls.post("/v2/plans", json!({ "name": "family", "entitlements": ["tv"], "grace_seconds": 604_800, "reason": "new" })).await;
        desk.log_in("lee");
        desk.find(&terminal.label());
        desk.press("Detach the device", &[("next", "none"), REASON]);
        desk.open("Customers");
        desk.press(
            "Create a license",
            &[
                ("customer", "K-7"),
                ("reference", "sub_7"),
                ("plan", "family"),
                ("to", &terminal.label()),
                REASON,
            ],
        );

        desk.log_in("kim");
        assert!(!desk.open("Customers").contains("Create a license"));
        says(&desk.open("Plans"), "7 days");
        desk.open("Licenses");
        desk.open("sub_7");
        desk.confirm("Allow time to pay", &[("until", &day_in(4).0), REASON]);
        terminal.says(json!({ "play": true, "plan": "family" })).await;
        assert_eq!(self.calls.license(terminal.at).await.grace_until, None);
        desk.confirm("Record a payment", &[("reference", "INV-77"), ("until", &day_in(30).0), REASON]);
        assert!(self.calls.license(terminal.at).await.expires.to_string().starts_with(&day_in(30).0));
        says(&desk.find("inv-77"), "K-7");
        desk.confirm(
            "Give an add-on until a date",
            &[("add_ons", "football"), ("until", &day_in(2).0), REASON],
        );
        terminal.says(json!({ "entitlements": ["tv", "football"] })).await;
    }

    async fn two_pauses_and_a_fraud_hold(&self, desk: &mut impl Desk, terminal: &Terminal) {
        let end = self.calls.license(terminal.at).await.expires;
        let added_days =
            async || self.calls.license(terminal.at).await.expires.millis_since(end) / DAY_MILLIS;
        desk.confirm("Suspend", &[("name", "fraud"), REASON]);
        for first in [5, 15] {
            says(
                &desk
                    .press("Pause", &[("starts", &day_in(first).0), ("until", &day_in(first + 3).0), REASON]),
                &day_in(first).0,
            );
            desk.press("Confirm", &[]);
        }
        assert_eq!(added_days().await, 6);
        desk.log_in("lee");
        desk.find("inv-77");
        desk.confirm("Change the pause", &[("until", &day_in(16).0), REASON]);
        assert_eq!(added_days().await, 4);
        desk.confirm("Lift", &[REASON]);
        assert_eq!((added_days().await, self.calls.may_play(terminal.at).await), (3, false));
    }

    async fn send_me_my_data_and_forget_me(&self, desk: &mut impl Desk) {
        assert!(!desk.find("k-7").contains("Erase"));
        let data: Value = serde_json::from_str(&desk.download("Export")).unwrap();
        assert_eq!(data["licenses"][0]["payments"][1]["reference"], "INV-77");
        desk.log_in("ada");
        desk.find("k-7");
        says(&desk.press("Erase the customer", &[("customer", "K-8")]), "K-7");
        desk.press("Erase the customer", &[("customer", "K-7")]);
        assert!(!desk.open("Customers").contains("K-7"));
        says(&desk.find("INV-77"), "No match");
    }

    async fn upgrade_my_plan(&self, desk: &mut impl Desk, terminal: &Terminal) {
        self.sell(json!({ "name": "sports", "entitlements": ["tv", "football"] }), json!({})).await;
        let end = self.calls.license(terminal.at).await.expires;
        let page = finds(desk, &terminal.label(), "may play").await.to_lowercase();
        assert!(!["epoch", "log index", "burned", "orders"].iter().any(|word| page.contains(word)), "{page}");
        says(&desk.confirm("Change the plan", &[("plan", "sports"), REASON]), "tv, football");
        terminal.says(json!({ "play": true, "plan": "sports", "entitlements": ["tv", "football"] })).await;
        assert_eq!(self.calls.license(terminal.at).await.expires, end);
        desk.open("Payments and changes");
        says(&desk.confirm("Undo", &[REASON]), "The change was undone");
        terminal.says(json!({ "play": true, "plan": "basic", "entitlements": ["tv"] })).await;
    }

    async fn i_bought_a_top_up_card(&self, desk: &mut impl Desk, terminal: &Terminal) {
        let hours = |hours: u64| json!({ "term_seconds": hours * HOUR_SECONDS });
        terminal.home.activate(&self.sell(hours(2), json!({})).await[0]).await.unwrap();
        terminal.plays_for(2).await;
        terminal
            .home
            .activate(&self.sell(hours(10), json!({ "top_up": "any_plan" })).await[0])
            .await
            .unwrap();
        terminal.plays_for(12).await;

        let ordinary = self.sell(hours(5), json!({ "count": 2 })).await;
        assert!(terminal.home.activate(&ordinary[0]).await.is_err());
        finds(desk, &ordinary[0], "which already has a license").await;
        let page = finds(desk, &terminal.label(), "because it already has a license").await;
        assert!(!page.contains("Wrong"), "{page}");
        assert_eq!(desk.next_buttons(), ["Apply the code"]);
        desk.confirm("Apply the code", &[REASON]);
        terminal.plays_for(17).await;
        let end = self.calls.license(terminal.at).await.expires;
        terminal.says(json!({ "code_refused": null, "license_ends": end })).await;
        desk.confirm("Top up with a code", &[("code", &ordinary[1].to_lowercase()), REASON]);
        terminal.plays_for(22).await;
    }

    async fn pause_for_two_months(&self, desk: &mut impl Desk, terminal: &Terminal) {
        let ((day, begin), end) = (day_in(61), self.calls.license(terminal.at).await.expires);
        desk.find(&terminal.label());
        let path = format!("/v2/licenses/{}", self.calls.license_id(terminal.at).await);
        self.calls
            .post("/v2/plans", json!({ "name": "nothing", "entitlements": [], "reason": "a call" }))
            .await;
        self.calls
            .post(&format!("{path}/plan"), json!({ "plan": "nothing", "starts": end, "reason": "a call" }))
            .await;
        self.calls.post(&format!("{path}/cancellation"), json!({ "ends": end, "reason": "a call" })).await;
        says(&desk.confirm("Pause", &[("until", &day), REASON]), "The license is paused");
        let license = self.calls.license(terminal.at).await;
        assert_eq!(license.next_plan.map(|next| next.starts), Some(license.expires));
        desk.confirm("Withdraw the cancellation", &[REASON]);
        terminal
            .says(json!({ "play": false, "reason": "paused", "action": "wait", "resumes_at": begin }))
            .await;
        assert_eq!(self.calls.license(terminal.at).await.expires.millis_since(end) / DAY_MILLIS, 60);
        assert_eq!(desk.next_buttons(), ["Resume"]);
        desk.confirm("Resume", &[REASON]);
        let license = self.calls.license(terminal.at).await;
        assert_eq!(license.next_plan.map(|next| next.starts), Some(license.expires));
        terminal.says(json!({ "play": true, "reason": null })).await;
    }

    async fn my_box_was_stolen(&self, desk: &mut impl Desk, stolen: &Terminal, spare: &Terminal) {
        spare.says(json!({ "ask_code": true, "reason": "no_license" })).await;
        desk.find(&stolen.label());
        says(
            &desk.press("Mark as stolen", &[("to", &spare.label()), REASON]),
            "Your role is not allowed to use “Mark as found”",
        );
        spare.says(json!({ "play": true, "ask_code": false })).await;
        stolen
            .says(
                json!({ "play": false, "reason": "stolen", "action": "contact_support", "ask_code": false }),
            )
            .await;
        let code = self.sell(json!({}), json!({})).await.remove(0);
        assert!(stolen.home.activate(&code).await.is_err());
        assert_eq!(self.calls.fate(&code).await, Some(CodeFate::Unused));

        desk.log_in("olu");
        desk.find(&stolen.label());
        desk.press("Mark as found", &[REASON]);
        stolen.says(json!({ "play": false, "reason": "no_license", "ask_code": true })).await;
        desk.log_in("kim");
    }

    async fn i_sold_my_box(&self, desk: &mut impl Desk, sold: &Terminal, next: &Terminal) {
        let before = self.calls.license(sold.at).await;
        desk.find(&sold.label());
        let code = code_in(&desk.press("Detach the device", &[("next", "code"), REASON]));
        sold.says(json!({ "play": false, "reason": "no_license" })).await;
        next.home.activate(&code).await.unwrap();
        next.says(json!({ "play": true, "plan": "basic" })).await;
        let kept = self.calls.license(next.at).await;
        assert_eq!((kept.license, kept.expires), (before.license, before.expires));
    }

    async fn what_have_i_paid_for(&self, desk: &mut impl Desk, terminal: &Terminal, other: &Terminal) {
        const CUSTOMER: &str = "<b>K-1042";
        let end = self.calls.license(terminal.at).await.expires;
        let (last_day, _) = day_in(500);
        desk.find(&terminal.label());
        desk.open("Payments and changes");
        says(
            &desk.press("Record a payment", &[("reference", "INV-2"), ("until", &last_day), REASON]),
            &last_day[..4],
        );
        assert_eq!(self.calls.license(terminal.at).await.expires, end, "a preview changes nothing");
        says(&desk.press("Confirm", &[]), "INV-2");
        says(&desk.press("Refund", &[REASON]), "INV-2");
        desk.press("Confirm", &[]);
        desk.confirm("Add free days", &[("days", "14"), REASON]);
        terminal.says(json!({ "play": true, "license_ends": end.plus_millis(14 * DAY_MILLIS) })).await;
        desk.confirm("Suspend", &[("name", "unpaid"), REASON]);
        terminal.says(json!({ "play": false, "action": "renew" })).await;
        desk.confirm("Resume", &[REASON]);
        terminal.says(json!({ "play": true })).await;

        desk.press("Change the customer", &[("customer", "K-1042")]);
        for at in [terminal.at, other.at] {
            let license = self.calls.license_id(at).await;
            self.calls
                .post(&format!("/v2/licenses/{license}/customer"), json!({ "customer": CUSTOMER }))
                .await;
        }
        desk.find(&terminal.label());
        let page = desk.open(CUSTOMER);
        for words in [CUSTOMER, &terminal.label(), &other.label()] {
            says(&page, words);
        }
        says(&desk.press("Change all licenses", &[("action", "suspend"), REASON]), "Type 2 to continue");
        assert!(self.calls.may_play(other.at).await);
        desk.press("Apply the change", &[("number", "2")]);
        other.says(json!({ "play": false })).await;
        desk.press("Change all licenses", &[("action", "resume"), REASON]);
        other.says(json!({ "play": true })).await;
    }

    async fn somebody_saw_my_card(&self, desk: &mut impl Desk, terminal: &Terminal) {
        let seen = self.sell(json!({}), json!({})).await.remove(0);
        finds(desk, &seen, "is valid").await;
        says(&desk.press("Void the code", &[REASON]), "This code is void");
        says(&desk.press("Restore the code", &[REASON]), "This code is valid");
        let new = code_in(&desk.press("Send a new code", &[REASON]));
        assert!(terminal.home.activate(&seen).await.is_err());
        terminal.says(json!({ "play": false, "code_refused": "CODE_REFUSED" })).await;
        terminal.home.activate(&new).await.unwrap();
        terminal.says(json!({ "play": true, "code_refused": null })).await;
    }

    async fn one_end_date_for_the_hotel(&self, desk: &mut impl Desk, terminal: &Terminal) {
        let (rooms, mut references) =
            (Vec::from_iter((3..DEVICES as usize).chain([terminal.at])), Vec::new());
        for at in &rooms {
            references
                .push(json!({ "license": self.calls.license_id(*at).await, "reference": "Hotel Adler" }));
        }
        self.calls.post("/v1/references", json!({ "references": references })).await;
        let ((day, begin), (far_off, _)) = (day_in(400), day_in(27_000));
        let renew = |day| [("every", "yes"), ("action", "renew"), ("until", day), REASON];
        finds(desk, "hotel adler", "28 codes").await;
        says(&desk.press("Apply", &renew(&day)), "may change only 25 at once");

        desk.log_in("lee");
        desk.find("hotel adler");
        says(&desk.press("Apply", &renew(&far_off)), "73 years from now");
        terminal.plays_for(72).await;
        says(&desk.open("Overview"), "28 of 32 terminals had their license extended");
        says(&desk.press("Undo", &[("reason", "the wrong year")]), "Type 28 to continue");
        says(&desk.press("Apply the change", &[("number", "28")]), "The change was undone");
        terminal.plays_for(22).await;

        desk.find("hotel adler");
        says(&desk.press("Apply", &renew(&day)), "28 changed");
        for at in rooms {
            assert_eq!(
                self.calls.license(at).await.expires.millis_since(begin) / 1_000,
                DAY_MILLIS / 1_000 - 1
            );
        }
        assert_eq!(desk.download("Statuses as CSV").matches(",active,").count(), 28);
        terminal.plays_for(72).await;

        desk.press("Void the order", &[REASON]);
        assert_eq!(
            desk.download("Statuses as CSV").matches(",active,").count(),
            28,
            "the renewal was paid for separately"
        );
    }

    async fn how_many_of_my_cards_were_used(&self, desk: &mut impl Desk, terminal: &Terminal) {
        let cards =
            self.sell(json!({ "name": "cards" }), json!({ "count": 3, "reseller": "=Süd, Kiosk" })).await;
        let change = async |version: u8, verb: &str| {
            let license = self.calls.license_id(terminal.at).await;
            self.calls
                .post(&format!("/v{version}/licenses/{license}/{verb}"), json!({ "reason": "a call" }))
                .await;
        };
        change(2, "cancellation").await;
        terminal.home.activate(&cards[0]).await.unwrap();
        change(1, "reissue").await;
        change(1, "reissue").await;

        desk.log_in("sam");
        desk.open("Customers");
        desk.open("Codes");
        says(&desk.download("Resellers as CSV"), "\n\"'=Süd, Kiosk\",1,3,1,0,2\n");
        desk.open("=Süd, Kiosk");
        let page = desk.open("cba_");
        says(&page, "3 issued: 1 used, 0 void, 2 unused");
        assert!(page.contains(&terminal.label()) && !page.contains("Apply"), "{page}");
        terminal.says(json!({ "play": true, "plan": "cards" })).await;
    }

    /// `plan` and `order` replace fields of the usual ones.
    async fn sell(&self, plan: Value, order: Value) -> Vec<String> {
        let with = |mut usual: Value, other: Value| {
            usual.as_object_mut().unwrap().extend(other.as_object().unwrap().clone());
            usual
        };
        let usual = json!({ "name": "basic", "entitlements": ["tv"], "term_seconds": 31_536_000, "lease_seconds": 259_200 });
        let order = with(json!({ "count": 1, "reseller": "north", "plan": with(usual, plan) }), order);
        let done: CodesDone = self.calls.api.post("/v1/codes", &order).await.unwrap();
        done.codes.iter().map(|code| code.0.to_string()).collect()
    }
}
