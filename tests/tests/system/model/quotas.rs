//! A reseller with a quota tries every way of granting time. The law looks only at what its customers can play.

use super::client::Role;
use super::customer::DAY;
use super::laws;
use super::office::{Cluster as _, items, text};
use super::outcome::Outcome;
use super::shops::{GRACE_DAYS, NORTH, Shops, codes, with};
use super::simulated::Rig;
use ops_simulation::Chance;
use serde_json::{Value, json};

const TERMINALS: [usize; 3] = [0, 1, 2];
const PLANS: [&str; 2] = ["basic", "sports"];

struct Run<'a> {
    shops: Shops<'a>,
    chance: Chance,
    /// By plan, in days.
    granted: [u64; 2],
    played: [u64; 2],
    codes: Vec<Value>,
}

impl Run<'_> {
    fn pick<T: Clone>(&mut self, options: &[T]) -> T {
        options[self.chance.below(options.len() as u64) as usize].clone()
    }

    fn top_up(&mut self, plan: usize, days: u64) {
        self.shops.admin("/v2/quotas", json!({ "reseller": "North", "plan": PLANS[plan], "add_days": days }));
        self.granted[plan] += days;
    }

    fn play(&mut self, days: u64) {
        for entitlements in self.shops.outlook(&TERMINALS, days).iter().flatten().filter(|it| !it.is_empty())
        {
            self.played[usize::from(entitlements.contains("sports"))] += 1;
        }
    }

    fn issue(&mut self) {
        let mut body = codes("north", self.pick(&PLANS), self.pick(&[1, 3, 3, 10, 0]), self.pick(&[1, 2]));
        body["top_up"] = self.pick(&[Value::Null, Value::Null, json!("same_plan"), json!("any_plan")]);
        body["plan"]["entitlements"] = self.pick(&[json!([]), json!([]), json!(["tv", "sports"])]);
        body["reference"] = self.pick(&["a", "b"]).into();
        let (_, issued) = self.shops.send(NORTH, "/v1/codes", body, None);
        self.codes.extend(items(&issued["codes"]).cloned());
    }

    fn change_code(&mut self, code: Value) {
        let staff = Role::Admin.token();
        let id = text(&json!(events::ids::LicenseId::from_bytes(
            *self.shops.cluster.keyring().code_digest(&text(&code).parse().unwrap()).as_bytes()
        )));
        let (token, path, body) = match self.chance.below(8) {
            0 => (NORTH, "/v1/codes/void", json!({ "code": code })),
            1 => (&*staff, "/v1/codes/void", json!({ "code": code })),
            2 | 3 => (NORTH, "/v1/codes/restore", json!({ "code": code })),
            4 => (NORTH, "/v1/codes/replace", json!({ "license": id })),
            5 => {
                (NORTH, "/v1/sales/void", json!({ "reference": self.pick(&["a", "b"]), "use_ledger": true }))
            }
            _ => {
                let terminal = self.pick(&TERMINALS);
                return self.shops.type_code(terminal, &code);
            }
        };
        let (status, done) = self.shops.send(token, path, body, None);
        self.codes.extend(done.get("code").filter(|_| status == 200).cloned());
    }

    fn change_license(&mut self, step: u64) {
        let terminal = self.pick(&TERMINALS);
        let device = self.shops.cluster.fleet.device(terminal);
        let Some(license) =
            self.shops.ok(NORTH, &format!("/v2/licenses?device={device}"), Value::Null)["licenses"]
                .get(0)
                .cloned()
        else {
            let body = json!({ "reference": format!("sub-{step}"), "customer": "c", "plan": self.pick(&PLANS), "device": device });
            return drop(self.shops.send(NORTH, "/v2/licenses", body, None));
        };
        let now = self.shops.cluster.now();
        let starts = now - 3 * DAY + self.chance.below(8) * DAY;
        let period = json!({ "reference": step.to_string(), "starts": starts, "until": starts + self.pick(&[DAY / 24, DAY, 5 * DAY]) });
        let paid = license["payments"].get(self.chance.below(3) as usize).map(|it| it["reference"].clone());
        let (route, body) = match self.chance.below(13) {
            0..=2 => ("payments", period),
            3 => ("payments", with(period, json!({ "plan": self.pick(&PLANS) }))),
            4 => ("payments", with(period, json!({ "goodwill": true }))),
            5 => ("payments", with(period, json!({ "trial": true, "plan": self.pick(&PLANS) }))),
            6 => ("payments", json!({ "reference": step.to_string(), "credit_seconds": 3 * 86_400 })),
            7 => ("payments", json!({ "reference": step.to_string(), "endless": true })),
            8 => ("refunds", json!({ "reference": paid })),
            9 => ("holds", json!({ "name": "pause", "until": now + 4 * DAY })),
            10 => ("top-up", json!({ "code": self.codes.last() })),
            11 => ("plan", json!({ "plan": "sports" })),
            _ => ("detach", json!({})),
        };
        self.shops.send(NORTH, &format!("/v2/licenses/{}/{route}", text(&license["license"])), body, None);
    }

    /// What the unused codes would add, by plan.
    fn unused_days(&mut self) -> [u64; 2] {
        let mut days = [0; 2];
        for code in self.codes.clone() {
            let found = self.shops.admin("/v1/codes/find", json!({ "code": code }));
            let has_sports = items(&found["plan"]["entitlements"]).any(|it| it == "sports");
            let term = found["plan"]["term_seconds"].as_u64().filter(|it| *it > 0).unwrap_or(u32::MAX.into());
            days[usize::from(has_sports)] += if found["fate"] == "unused" { term / 86_400 } else { 0 };
        }
        days
    }
}

fn run(rig: &mut Rig, seed: u64) -> (Outcome, u64) {
    let mut run = Run {
        shops: Shops::new(rig),
        chance: Chance::new(seed),
        granted: [0; 2],
        played: [0; 2],
        codes: Vec::new(),
    };
    run.top_up(0, 15);
    for step in 0..40 {
        match run.chance.below(12) {
            0 => {
                let plan = run.pick(&[0, 0, 1]);
                run.top_up(plan, 4);
            }
            1 => {
                let days = run.pick(&[1, 3]);
                run.play(days);
                run.shops.cluster.fleet.sleep(days * 86_400);
            }
            2 | 3 => run.issue(),
            4..=6 if !run.codes.is_empty() => {
                let code = run.pick(&run.codes.clone());
                run.change_code(code);
            }
            _ => run.change_license(step),
        }
    }
    run.play(70);
    let (unused, left) = (run.unused_days(), run.shops.ok(NORTH, "/v1/me", Value::Null)["quotas"].take());
    let outcome = (0..2).try_for_each(|plan| {
        let left = items(&left)
            .find(|it| it["plan"] == PLANS[plan])
            .map_or(0, |it| it["left_days"].as_i64().unwrap());
        laws::a_quota_pays_for_all_time(run.granted[plan], run.played[plan] + unused[plan], left, || {
            run.shops.trace.join("\n")
        })
    });
    (outcome, run.played.iter().sum())
}

pub fn try_seed(rig: &mut Rig, seed: u64) -> Result<(), String> {
    run(rig, seed).0.map_err(|stop| format!("quota seed {seed}: {stop:?}").replace("\\n", "\n"))
}

#[test]
fn no_sequence_of_requests_outspends_a_quota() {
    let mut rig = Rig::new();
    let mut played = 0;
    for seed in 0..24 {
        let (outcome, days) = run(&mut rig, seed);
        outcome.unwrap();
        played += days;
    }
    assert!(played > 100, "the customers played for only {played} days");
}

fn left(shops: &mut Shops<'_>) -> Value {
    shops.ok(NORTH, "/v1/me", Value::Null)["quotas"][0]["left_days"].take()
}

#[test]
fn codes_and_payments_cost_exactly_their_days() {
    let mut rig = Rig::new();
    let mut shops = Shops::new(&mut rig);
    let earlier = shops.ok(NORTH, "/v1/codes", codes("north", "basic", 999, 1))["codes"][0].take();
    let top_up = json!({ "reseller": "north", "plan": "basic", "add_days": 100 });
    for _retry in 0..2 {
        shops.send(&Role::Billing.token(), "/v2/quotas", top_up.clone(), Some("one"));
    }
    let issue =
        |shops: &mut Shops<'_>| shops.send(NORTH, "/v1/codes", codes("north", "basic", 30, 3), Some("k")).1;
    let issued = issue(&mut shops);
    assert_eq!((&issue(&mut shops)["codes"], left(&mut shops)), (&issued["codes"], json!(10)));
    let one_more = codes("north", "basic", 30, 1);
    assert_eq!(shops.refused(NORTH, "/v1/codes", one_more.clone()), "quota_exceeded");
    assert_eq!(
        shops.refused(NORTH, "/v1/codes", with(one_more.clone(), json!({ "dry_run": true }))),
        "quota_exceeded"
    );
    assert_eq!(shops.refused(NORTH, "/v1/codes", codes("north", "sports", 1, 1)), "quota_exceeded");
    assert_eq!(shops.refused(NORTH, "/v1/codes", codes("north", "basic", 0, 1)), "outside_quota");

    let card = json!({ "code": issued["codes"][0] });
    shops.ok(NORTH, "/v1/codes/void", card.clone());
    shops.ok(NORTH, "/v1/codes/void", json!({ "code": earlier }));
    let gift = shops.admin("/v1/codes", one_more)["codes"][0].take();
    shops.admin("/v1/codes/void", json!({ "code": gift }));
    assert_eq!(left(&mut shops), 40, "only codes that were charged give days back");
    assert_eq!(shops.refused(NORTH, "/v1/codes/restore", json!({ "code": earlier })), "outside_quota");

    let license =
        shops.ok(NORTH, "/v2/licenses", json!({ "reference": "s", "customer": "c", "plan": "basic" }));
    let payments = format!("/v2/licenses/{}/payments", text(&license["license"]["license"]));
    let now = shops.cluster.now();
    for (reference, from, until) in [("1", 0, 5), ("1", 0, 5), ("2", 5, 10), ("3", 2, 9)] {
        shops.ok(
            NORTH,
            &payments,
            json!({ "reference": reference, "starts": now + from * DAY, "until": now + until * DAY }),
        );
    }
    assert_eq!(left(&mut shops), 30 - GRACE_DAYS);
    assert_eq!(shops.refused(NORTH, "/v1/codes/restore", card.clone()), "quota_exceeded");
    shops.admin("/v2/quotas", with(top_up.clone(), json!({ "add_days": GRACE_DAYS })));
    shops.ok(NORTH, "/v1/codes/restore", card);
    assert_eq!(left(&mut shops), 0);

    shops.admin("/v2/quotas", with(top_up, json!({ "add_days": null, "remove": true })));
    shops.ok(NORTH, &payments, json!({ "reference": "4", "until": now + 999 * DAY }));
}
