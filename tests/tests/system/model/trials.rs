//! What follows a trial, and how a shop's trial counts.

use super::client::Role;
use super::customer::DAY;
use super::office::{Cluster as _, items, text};
use super::shops::{Shops, codes, with};
use super::simulated::Rig;
use ops_simulation::Rules;
use serde_json::{Value, json};

/// The entitlements of the first terminal from now on, each with its number of days.
fn service(shops: &mut Shops<'_>) -> Vec<(String, usize)> {
    let days = Vec::from_iter(
        shops.outlook(&[0], 450).into_iter().map(|day| Vec::from_iter(day[0].clone()).join("+")),
    );
    let runs = days.chunk_by(|one, other| one == other).filter(|run| !run[0].is_empty());
    runs.map(|run| (run[0].clone(), run.len())).collect()
}

fn start_trial(shops: &mut Shops<'_>, plan: &str) -> String {
    shops.admin("/v2/plans", json!({ "name": plan, "entitlements": ["tv", "all"] }));
    let trial = shops.admin("/v1/codes", codes("direct", plan, 2, 1))["codes"][0].take();
    shops.type_code(0, &trial);
    text(&shops.admin("/v2/licenses", Value::Null)["licenses"][0]["license"])
}

fn card(shops: &mut Shops<'_>, plan: &str, days: u64, kind: Option<&str>) -> Value {
    shops.admin("/v1/codes", with(codes("direct", plan, days, 1), json!({ "top_up": kind })))["codes"][0]
        .take()
}

fn redeem(shops: &mut Shops<'_>, license: &str, code: &Value, is_typed: bool) {
    if is_typed {
        return shops.type_code(0, code);
    }
    let done = shops.admin(&format!("/v2/licenses/{license}/top-up"), json!({ "code": code }));
    assert_eq!(done["warning"], Value::Null);
}

#[test]
fn the_plan_of_a_card_follows_the_trial() {
    let mut rig = Rig::new();
    for kind in [None, Some("any_plan"), Some("same_plan")] {
        for is_typed in [true, false] {
            let mut shops = Shops::new(&mut rig);
            let license = start_trial(&mut shops, "all-trial");
            let year = card(&mut shops, "basic", 365, kind);
            redeem(&mut shops, &license, &year, is_typed);
            assert_eq!(
                service(&mut shops),
                [("all+tv".into(), 2), ("tv".into(), 365)],
                "{kind:?} {is_typed}"
            );
            let month = card(&mut shops, "basic", 30, Some("same_plan"));
            shops.type_code(0, &month);
            assert_eq!(
                service(&mut shops),
                [("all+tv".into(), 2), ("tv".into(), 395)],
                "{kind:?} {is_typed}"
            );
        }
    }
}

#[test]
fn an_undo_makes_the_card_unused_and_withdraws_its_plan() {
    let mut rig = Rig::new();
    for is_typed in [true, false] {
        let mut shops = Shops::new(&mut rig);
        let license = start_trial(&mut shops, "trial");
        let year = card(&mut shops, "basic", 365, None);
        redeem(&mut shops, &license, &year, is_typed);
        let change = shops.admin(&format!("/v2/licenses/{license}"), Value::Null)["undoable"].take();
        shops.admin(&format!("/v2/licenses/{license}/undo"), json!({ "change": change }));
        assert_eq!(shops.admin("/v1/codes/find", json!({ "code": year }))["fate"], "unused", "{is_typed}");
        let sports = card(&mut shops, "sports", 30, None);
        shops.type_code(0, &sports);
        assert_eq!(service(&mut shops), [("all+tv".into(), 2), ("sports+tv".into(), 30)], "{is_typed}");
    }
}

#[test]
fn other_licenses_and_second_trials_keep_the_rules_for_cards() {
    let mut rig = Rig::new();
    for (running, bought) in [("industrial", "basic"), ("trial", "trial")] {
        let mut shops = Shops::new(&mut rig);
        start_trial(&mut shops, running);
        let code = card(&mut shops, bought, 365, None);
        shops.type_code(0, &code);
        assert_eq!(service(&mut shops), [("all+tv".into(), 2)]);
    }
}

#[test]
fn a_shops_trial_plays_its_plan_without_grace_and_counts_for_the_rules() {
    let mut rig = Rig::new();
    let mut shops = Shops::new(&mut rig);
    shops.cluster.fleet.adopt(&Rules::shipped_for(projector::SNAPSHOT_VERSION));
    let (shop, now) = (Role::Shop.token(), shops.cluster.now());
    let mut flags = Vec::new();
    for terminal in 0..4 {
        let body = json!({ "reference": format!("sub-{terminal}"), "customer": "c", "plan": "basic" });
        let path =
            format!("/v2/licenses/{}", text(&shops.ok(&shop, "/v2/licenses", body)["license"]["license"]));
        let trial = json!({ "reference": "trial", "until": now + 7 * DAY, "plan": "sports", "trial": true });
        assert_eq!(
            shops.ok(&shop, &format!("{path}/payments"), trial)["license"]["payments"][0]["trial"],
            true
        );
        shops.ok(&shop, &format!("{path}/device"), json!({ "device": shops.cluster.fleet.device(terminal) }));
        flags.push(items(&shops.admin("/v1/flags", Value::Null)["flags"]).count());
    }
    assert_eq!((service(&mut shops), flags), (vec![("sports+tv".into(), 7)], vec![0, 0, 0, 1]));
}
