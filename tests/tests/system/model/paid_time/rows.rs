//! Situations that feature level 15 gets wrong, each with the days that it must give.

use super::run::Run;
use super::writes::Plan::{self, Family, Football, Movies};
use super::writes::Write::{self, *};
use super::writes::{Days, Script};
use super::{LEVEL_BEFORE_TIMELINE, judge};
use crate::model::client::Role::{self, Shop, Support};
use crate::model::customer::DAY;
use crate::model::office::{Cluster as _, items, text};
use crate::model::shops::{NORTH, SOUTH, Shops, codes, with};
use crate::model::simulated::Rig;
use events::vocabulary::LevelRaised;
use nodes::config::TokenDigest;
use serde_json::{Value, json};

const LEVEL: u16 = projector::SNAPSHOT_VERSION;

fn script(plan: Plan, prepaid: impl Into<Option<Days>>, writes: &[Write]) -> Script {
    Script {
        plan,
        prepaid: prepaid.into(),
        grace: 0,
        steps: writes.iter().map(|write| (Shop, *write)).collect(),
    }
}

fn pay(plan: Plan, days: Days) -> Write {
    Pay { plan: Some(plan), delay: 0, days }
}

fn pause(delay: Days, days: Days) -> Write {
    Pause { delay, days, has_reference: false }
}

fn started<'a>(rig: &'a mut Rig, level: u16, script: &Script) -> Run<'a> {
    let mut run = Run::start(rig, level, script);
    script.steps.iter().for_each(|step| _ = run.take(*step));
    run
}

/// Such as `2 family, 3 dark`, up to the last day of service.
fn days(run: &mut Run<'_>) -> String {
    _ = run.take((Shop, Wait(60)));
    let name =
        |plans: &std::collections::BTreeSet<Plan>| Vec::from_iter(plans.iter().map(|it| it.name())).join("+");
    let days = Vec::from_iter(run.books.days.iter().map(|day| day.served.as_ref().map(name)));
    let [first, last] = [days.iter().position(Option::is_some), days.iter().rposition(Option::is_some)];
    let runs = days[first.unwrap()..=last.unwrap()].chunk_by(|one, other| one == other);
    Vec::from_iter(runs.map(|run| format!("{} {}", run.len(), run[0].as_deref().unwrap_or("dark"))))
        .join(", ")
}

#[test]
fn paid_time_carries_its_plan() {
    let downgrade = Choose { plan: Movies, delay: 10 };
    let rows = [
        (script(Family, 20, &[Wait(1), Trial(Football, 3)]), "1 family, 3 family+football, 19 family"),
        (script(Football, 1, &[Card(Some(Family), 21)]), "1 football, 21 family"),
        (script(Family, 1, &[Card(Some(Football), 20)]), "1 family, 20 football"),
        (script(Family, 10, &[Wait(2), pay(Movies, 5)]), "2 family, 5 movies, 8 family"),
        (
            script(Family, None, &[pay(Family, 10), Cancel { delay: 10 }, Wait(2), pause(0, 5)]),
            "2 family, 5 dark, 8 family",
        ),
        (
            script(Family, None, &[pay(Family, 10), Credit(4), downgrade, Wait(2), pause(0, 5)]),
            "2 family, 5 dark, 8 family, 4 movies",
        ),
        (
            script(
                Family,
                None,
                &[pay(Family, 10), Credit(4), downgrade, Wait(2), pause(0, 5), Wait(1), EndPauses],
            ),
            "2 family, 1 dark, 8 family, 4 movies",
        ),
        (script(Family, 10, &[pause(1, 2), pause(5, 2)]), "1 family, 2 dark, 2 family, 2 dark, 7 family"),
        (
            script(Family, 12, &[Wait(1), pause(0, 9), Wait(1), EndPauses, Wait(5), Undo]),
            "1 family, 1 dark, 5 family, 3 dark, 6 family",
        ),
        (
            script(Family, None, &[Credit(6), Wait(1), Cancel { delay: 0 }, Wait(9), Withdraw]),
            "1 family, 9 dark, 5 family",
        ),
        (
            script(
                Family,
                None,
                &[pay(Movies, 2), Choose { plan: Movies, delay: 0 }, Wait(1), Refund(0), Credit(3)],
            ),
            "4 movies",
        ),
    ];
    let mut rig = Rig::new();
    for (script, expected) in rows {
        assert_eq!(days(&mut started(&mut rig, LEVEL, &script)), expected, "{script:?}");
        judge(&mut rig, LEVEL, &script).unwrap();
    }
}

#[test]
fn the_laws_reject_what_level_15_does_with_a_trial_a_card_and_an_undone_lift() {
    use super::laws::Law::{NothingElseIsDelivered, PaidDaysAreDelivered};
    let mut rig = Rig::new();
    for (script, law) in [
        (script(Family, 20, &[Wait(1), Trial(Football, 3)]), PaidDaysAreDelivered),
        (script(Football, 1, &[Card(Some(Family), 20)]), PaidDaysAreDelivered),
        (script(Family, 12, &[pause(0, 9), Wait(1), EndPauses, Wait(5), Undo]), NothingElseIsDelivered),
    ] {
        assert_eq!(judge(&mut rig, LEVEL_BEFORE_TIMELINE, &script).unwrap_err().law, law, "{script:?}");
    }
}

#[test]
fn what_level_15_gave_stays_until_its_payment_is_refunded() {
    let mut rig = Rig::new();
    let script = script(Family, None, &[Card(Some(Family), 10), Wait(1), Trial(Football, 2), Wait(3)]);
    for (later, expected) in [
        (&[][..], "1 family, 3 football, 8 family+football"),
        (&[Wait(1), Refund(0)], "1 family, 3 football, 1 family+football, 5 family"),
    ] {
        let mut run = started(&mut rig, LEVEL_BEFORE_TIMELINE, &script);
        run.shops.cluster.fleet.commit(&[LevelRaised { level: LEVEL }.into()]);
        later.iter().for_each(|write| _ = run.take((Shop, *write)));
        assert_eq!(days(&mut run), expected);
    }
}

#[test]
fn the_timeline_of_a_license_shows_its_future() {
    let mut rig = Rig::new();
    let writes = [pay(Family, 4), Trial(Football, 1), pause(2, 1), Card(Some(Movies), 1)];
    let mut run = started(&mut rig, LEVEL, &Script { grace: 5, ..script(Family, None, &writes) });
    let details = run.details();
    let shown = |it: &Value| {
        let days = (it["until"].as_u64().unwrap() - it["starts"].as_u64().unwrap() + DAY / 2) / DAY;
        format!("{days} {} {}", text(&it["why"]), text(&it["plan"]))
    };
    let expected = ["1 period family", "1 period family", "1 paused family", "1 period family"];
    let expected = [&expected[..], &["1 credit movies", "1 credit family", "4 grace family"]].concat();
    assert_eq!(Vec::from_iter(items(&details["timeline"]).map(shown)), expected);
    assert_eq!(details["timeline"][0]["entitlements"], json!(["tv", "family", "football"]));
}

#[test]
fn a_new_plan_has_three_days_of_grace_unless_it_opts_out() {
    let mut rig = Rig::new();
    let mut shops = Shops::new(&mut rig);
    for (name, grace, expected) in [("new", None, 3), ("strict", Some(0), 0), ("strict", None, 0)] {
        shops.admin("/v2/plans", json!({ "name": name, "entitlements": ["tv"], "grace_seconds": grace }));
        let catalog = shops.admin("/v2/plans", Value::Null);
        let plan = items(&catalog["plans"]).find(|plan| plan["name"] == name).unwrap();
        assert_eq!(plan["grace_seconds"], expected * 86_400, "{name}");
    }
}

#[test]
fn a_card_stays_unused_at_a_terminal_whose_license_is_on_hold() {
    let mut rig = Rig::new();
    let mut shops = Shops::new(&mut rig);
    let [first, card] = [None, Some("own_plan")].map(|kind| {
        shops.admin("/v1/codes", with(codes("direct", "basic", 30, 1), json!({ "top_up": kind })))["codes"][0].take()
    });
    shops.type_code(0, &first);
    let path =
        format!("/v2/licenses/{}", text(&shops.admin("/v2/licenses", Value::Null)["licenses"][0]["license"]));
    for (route, is_unused) in [("holds", true), ("holds/lift", false)] {
        shops.admin(&format!("{path}/{route}"), json!({ "name": "unpaid" }));
        shops.type_code(0, &card);
        assert_eq!(shops.admin("/v1/codes/find", json!({ "code": card }))["fate"] == "unused", is_unused);
    }
}

#[test]
fn a_payment_lifts_the_hold_of_its_invoice_in_either_order() {
    let mut rig = Rig::new();
    for routes in [["holds", "payments"], ["payments", "holds"]] {
        let mut run = started(&mut rig, LEVEL, &script(Family, None, &[]));
        for route in routes {
            let fields =
                if route == "holds" { json!({ "name": "unpaid" }) } else { json!({ "until": run.time(30) }) };
            assert_eq!(run.post(Shop, route, with(fields, json!({ "reference": "invoice-1" }))).0, 200);
        }
        assert_eq!(run.details()["term"]["status"], "active", "{routes:?}");
        run.post(Shop, "holds", json!({ "name": "unpaid", "reference": "invoice-2" }));
        assert_eq!(run.details()["term"]["status"], "on_hold");
    }
}

#[test]
fn the_holds_of_a_shop_belong_to_its_role_and_reseller() {
    const NEW: &str = "a-new-token-of-the-north-000000000";
    let mut rig = Rig::new();
    let mut shops = Shops::new(&mut rig);
    let (sha256, expires) = (TokenDigest::of(NEW).to_string(), shops.cluster.now() + DAY);
    shops.admin(
        "/v1/tokens",
        json!({ "name": "new", "role": "shop", "reseller": "north", "sha256": sha256, "expires": expires }),
    );
    let created =
        shops.ok(NORTH, "/v2/licenses", json!({ "reference": "s", "customer": "c", "plan": "basic" }));
    let path = format!("/v2/licenses/{}/holds", text(&created["license"]["license"]));
    let (hold, lift) = (json!({ "name": "unpaid" }), format!("{path}/lift"));
    shops.ok(NORTH, &path, hold.clone());
    assert_eq!(shops.refused(&Shop.token(), &lift, hold.clone()), "hold_not_owned");
    assert_eq!(shops.ok(NEW, &path, hold.clone())["duplicate"], true);
    assert_eq!(shops.ok(NEW, &lift, hold)["license"]["holds"][0]["status"], "ended");
}

#[test]
fn staff_are_refused_where_a_shop_is_recorded() {
    let mut rig = Rig::new();
    let mut run = started(&mut rig, LEVEL, &script(Family, None, &[pay(Family, 20), Cancel { delay: 20 }]));
    let period = |name, days: std::ops::Range<u64>| json!({ "reference": name, "starts": run.time(days.start), "until": run.time(days.end) });
    let requests = [
        ("refunds", json!({ "reference": "mistyped" }), "unknown_payment"),
        ("payments", period("within", 5..9), "adds_nothing"),
        ("payments", period("after", 30..40), "license_cancelled"),
    ];
    for (route, body, reason) in requests {
        assert_eq!(run.post(Support, route, body.clone()).1["reason"], reason);
        assert_eq!(run.post(Shop, route, body).0, 200);
    }
    let mut mistyped = codes("direct", "famly", 30, 1);
    mistyped["plan"]["entitlements"] = json!([]);
    assert_eq!(run.shops.refused(&Role::Billing.token(), "/v1/codes", mistyped.clone()), "unknown_plan");
    run.shops.ok(&Shop.token(), "/v1/codes", mistyped);
}

#[test]
fn a_reseller_without_a_quota_sells_only_plans_of_the_catalog_with_an_end() {
    let mut rig = Rig::new();
    let mut shops = Shops::new(&mut rig);
    let mut special = codes("south", "basic", 30, 1);
    special["plan"]["entitlements"] = json!(["tv", "sports"]);
    for (order, reason) in [
        (codes("south", "basic", 0, 1), "outside_catalog"),
        (codes("south", "basic", 26 * 366, 1), "outside_catalog"),
        (special, "outside_catalog"),
        (codes("south", "gold", 30, 1), "unknown_plan"),
    ] {
        assert_eq!(shops.refused(SOUTH, "/v1/codes", order), reason);
    }
    shops.ok(SOUTH, "/v1/codes", codes("south", "sports", 30, 1));
    let created =
        shops.ok(SOUTH, "/v2/licenses", json!({ "reference": "s", "customer": "c", "plan": "basic" }));
    let path = format!("/v2/licenses/{}/payments", text(&created["license"]["license"]));
    for payment in [
        json!({ "reference": "life", "endless": true }),
        json!({ "reference": "far", "until": "2999-01-01T00:00:00Z" }),
    ] {
        assert_eq!(shops.refused(SOUTH, &path, payment), "outside_catalog");
    }
    let credit = |reference| json!({ "reference": reference, "credit_seconds": 20 * 365 * 86_400 });
    shops.ok(SOUTH, &path, credit("first"));
    assert_eq!(shops.refused(SOUTH, &path, credit("second")), "outside_catalog");
}
