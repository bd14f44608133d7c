//! A reseller's token can neither read nor change another reseller's data, nor tell that it exists.

use super::client::Role;
use super::customer::DAY;
use super::office::{Cluster as _, items, text};
use super::shops::{NORTH, SOUTH, Shops, codes, with};
use super::simulated::Rig;
use events::ids::{CodeBatchId, DeviceId, LicenseId};
use events::license::ActivationCode;
use nodes_api::endpoint::{ForResellers, Permission};
use ops_simulation::Chance;
use serde_json::{Value, json};

/// The names of one reseller's data.
struct Data {
    reseller: &'static str,
    names: [(&'static str, String); 10],
}

impl Data {
    fn fill(&self, template: &str) -> String {
        let names = self.names.iter().cloned().chain([("RESELLER", self.reseller.to_owned())]);
        names.fold(template.to_owned(), |text, (name, value)| text.replace(name, &value))
    }
}

/// South's unused, used and void cards, and a subscription.
fn sell(shops: &mut Shops<'_>) -> Data {
    let issued = shops.ok(
        SOUTH,
        "/v1/codes",
        with(codes("south", "basic", 30, 3), json!({ "reference": "order-77" })),
    );
    shops.type_code(0, &issued["codes"][1]);
    shops.ok(SOUTH, "/v1/codes/void", json!({ "code": issued["codes"][2] }));
    let sold = shops.ok(SOUTH, "/v1/sales?reference=order-77", Value::Null)["codes"].take();
    assert_eq!(Vec::from_iter(items(&sold).map(|it| &it["fate"])), ["unused", "used", "void"]);
    let device = shops.cluster.fleet.device(1).to_string();
    shops.admin("/v1/labels", json!({ "labels": [{ "device": device, "label": "box-77" }]  }));
    let created = json!({ "reference": "sub-77", "customer": "cus-77", "plan": "basic", "device": device });
    let license = text(&shops.ok(SOUTH, "/v2/licenses", created)["license"]["license"]);
    shops.ok(
        SOUTH,
        &format!("/v2/licenses/{license}/payments"),
        json!({ "reference": "inv-77", "credit_seconds": 999 }),
    );
    // An ended license keeps its device too.
    shops.cluster.fleet.sleep(86_400);
    let [card, _, void] = [0, 1, 2].map(|at| text(&issued["codes"][at]));
    Data {
        reseller: "south",
        names: [
            ("CARD", card),
            ("VOID", void),
            ("UNUSED", text(&sold[0]["license"])),
            ("LICENSE", license),
            ("BATCH", text(&issued["batch"])),
            ("DEVICE", device),
            ("LABEL", "box-77".into()),
            ("ORDER", "order-77".into()),
            ("CUSTOMER", "cus-77".into()),
            ("INVOICE", "inv-77".into()),
        ],
    }
}

fn nobodys() -> Data {
    let code = |seed| ActivationCode::generate(&mut Chance::new(seed)).to_string();
    let id = |byte| LicenseId::from_bytes([byte; LicenseId::BYTES]).to_string();
    Data {
        reseller: "nowhere",
        names: [
            ("CARD", code(1)),
            ("VOID", code(2)),
            ("UNUSED", id(1)),
            ("LICENSE", id(2)),
            ("BATCH", CodeBatchId::from_bytes([3; CodeBatchId::BYTES]).to_string()),
            ("DEVICE", DeviceId::from_bytes([4; 16]).to_string()),
            ("LABEL", "box-78".into()),
            ("ORDER", "order-78".into()),
            ("CUSTOMER", "cus-78".into()),
            ("INVOICE", "inv-78".into()),
        ],
    }
}

/// A route, its ID and query, and its body. `OWN` is a license of the caller.
#[rustfmt::skip]
const PROBES: &[(&str, &str, &str)] = &[
    ("/v1/me", "", ""), ("/v1/openapi.json", "", ""), ("/v2/plans", "", ""), ("/v1/resellers", "", ""),
    ("/v1/codes", "", ""), ("/v1/codes", "?reseller=RESELLER", ""), ("/v1/code-batches/{id}", "BATCH", ""),
    ("/v1/sales", "?reference=ORDER&limit=1", ""), ("/v1/sales", "?reference=ORDERx", ""),
    ("/v2/licenses", "", ""), ("/v2/licenses", "?customer=CUSTOMER&limit=1", ""), ("/v2/licenses", "?reference=ORDER", ""),
    ("/v2/licenses", "?device=DEVICE", ""), ("/v2/licenses", "?device=LABEL", ""), ("/v2/licenses", "?payment=INVOICE", ""),
    ("/v2/licenses", "?reseller=RESELLER", ""), ("/v2/licenses", "?one_per_customer=true", ""), ("/v2/licenses/{id}", "LICENSE", ""),
    ("/v1/codes", "", r#"{"reseller": "RESELLER", "count": 1, "plan": {"name": "basic", "entitlements": [], "term_seconds": 9, "lease_seconds": 259200}}"#),
    ("/v1/codes/find", "", r#"{"code": "CARD"}"#),
    ("/v1/codes/void", "", r#"{"code": "CARD"}"#),
    ("/v1/codes/void-many", "", r#"{"codes": [{"code": "CARD", "reason": "r"}]}"#),
    ("/v1/codes/restore", "", r#"{"code": "VOID"}"#),
    ("/v1/codes/replace", "", r#"{"license": "UNUSED"}"#),
    ("/v1/codes/replace", "", r#"{"license": "UNUSED", "dry_run": true}"#),
    ("/v1/license-changes", "", r#"{"changes": [{"license": "UNUSED", "action": "void"}]}"#),
    ("/v1/license-changes", "", r#"{"changes": [{"license": "LICENSE", "action": "suspend"}]}"#),
    ("/v1/sales/void", "", r#"{"reference": "ORDER"}"#),
    ("/v1/sales/void", "", r#"{"reference": "ORDER", "reseller": "RESELLER"}"#),
    ("/v2/licenses", "", r#"{"reference": "new", "customer": "c", "plan": "basic", "reseller": "RESELLER"}"#),
    ("/v2/licenses", "", r#"{"reference": "new", "customer": "c", "plan": "basic", "device": "DEVICE"}"#),
    ("/v2/licenses/{id}/device", "OWN", r#"{"device": "DEVICE", "swap": true}"#),
    ("/v2/licenses/{id}/device", "OWN", r#"{"device": "LABEL"}"#),
    ("/v2/licenses/{id}/top-up", "OWN", r#"{"code": "CARD"}"#),
    ("/v2/licenses/{id}/top-up", "OWN", r#"{"code_id": "UNUSED", "dry_run": true}"#),
    ("/v2/licenses/{id}/top-up", "LICENSE", r#"{"code": "CARD"}"#),
    ("/v2/licenses/{id}/device", "LICENSE", r#"{"device": "LABEL"}"#),
    ("/v2/licenses/{id}/detach", "LICENSE", r#"{"issue_code": true}"#),
    ("/v2/licenses/{id}/code", "LICENSE", "{}"),
    ("/v2/licenses/{id}/customer", "LICENSE", r#"{"customer": "mine"}"#),
    ("/v2/licenses/{id}/payments", "LICENSE", r#"{"reference": "INVOICE", "credit_seconds": 5}"#),
    ("/v2/licenses/{id}/refunds", "LICENSE", r#"{"reference": "INVOICE", "dry_run": true}"#),
    ("/v2/licenses/{id}/holds", "LICENSE", r#"{"name": "fraud"}"#),
    ("/v2/licenses/{id}/holds/lift", "LICENSE", r#"{"name": "fraud", "index": 1}"#),
    ("/v2/licenses/{id}/cancellation", "LICENSE", "{}"),
    ("/v2/licenses/{id}/cancellation/withdraw", "LICENSE", "{}"),
];

fn state_of_south(shops: &mut Shops<'_>) -> [Value; 2] {
    ["/v2/licenses?reseller=south", "/v1/sales?reference=order-77"].map(|path| shops.admin(path, Value::Null))
}

#[test]
fn every_route_treats_another_resellers_data_as_if_it_did_not_exist() {
    let mut rig = Rig::new();
    let mut shops = Shops::new(&mut rig);
    let south = sell(&mut shops);
    let own =
        shops.ok(NORTH, "/v2/licenses", json!({ "reference": "own", "customer": "c", "plan": "basic" }));
    let (own, before) = (text(&own["license"]["license"]), state_of_south(&mut shops));
    for route in nodes_api::endpoints::ALL.iter().filter(|route| route.permission != Permission::Open) {
        let is_post = route.method == "post";
        let probes =
            Vec::from_iter(PROBES.iter().filter(|it| it.0 == route.path && it.2.is_empty() != is_post));
        assert_eq!(
            probes.is_empty(),
            route.resellers == ForResellers::Closed,
            "{route:?} needs probes, or none"
        );
        if probes.is_empty() {
            let path = Vec::from_iter(route.path.split(['{', '}']).step_by(2)).join(&south.fill("LICENSE"));
            let (status, _) = shops.send(NORTH, &path, if is_post { json!({}) } else { Value::Null }, None);
            assert_eq!(status, 403, "{route:?}");
        }
        for (path, id, body) in probes {
            let path = if path.contains("{id}") { path.replace("{id}", id) } else { format!("{path}{id}") };
            let [real, unknown] = [&south, &nobodys()].map(|data| {
                let (path, body) = (data.fill(&path).replace("OWN", &own), data.fill(body));
                let (status, mut response) =
                    shops.send(NORTH, &path, serde_json::from_str(&body).unwrap_or_default(), None);
                assert_ne!(status, 422, "{path}: {response}");
                response.as_object_mut().unwrap().remove("index");
                let sent =
                    data.names.iter().filter(|(_, value)| path.contains(value) || body.contains(value));
                (status, sent.fold(response.to_string(), |text, (name, value)| text.replace(value, name)))
            });
            assert_eq!(real, unknown, "{path} {body}");
            assert!(south.names.iter().all(|(_, value)| !real.1.contains(value)), "{path}: {}", real.1);
            assert!(path.contains("openapi") || !real.1.contains("south"), "{path}: {}", real.1);
        }
    }
    assert_eq!(state_of_south(&mut shops), before);
}

#[test]
fn resellers_and_the_operator_can_use_the_same_references_and_keys() {
    let mut rig = Rig::new();
    let mut shops = Shops::new(&mut rig);
    let direct = Role::Shop.token();
    let sellers = [("north", NORTH), ("south", SOUTH), ("direct", &direct)];
    for (reseller, token) in sellers {
        let order = with(codes(reseller, "basic", 30, 1), json!({ "reference": "order-1" }));
        let (status, issued) = shops.send(token, "/v1/codes", order, Some("1"));
        assert_eq!((status, &issued["duplicate"]), (200, &json!(false)));
        for is_repeated in [false, true] {
            let created = shops.ok(
                token,
                "/v2/licenses",
                json!({ "reference": "sub-1", "customer": reseller, "plan": "basic" }),
            );
            assert_eq!(
                [&created["duplicate"], &created["license"]["reseller"]],
                [&json!(is_repeated), &json!(reseller)]
            );
        }
    }
    let fates = |shops: &mut Shops<'_>| {
        let sold = shops.admin("/v1/sales?reference=order-1", Value::Null);
        Vec::from_iter(items(&sold["codes"]).map(|it| text(&it["fate"])))
    };
    let order = json!({ "reference": "order-1" });
    assert!(shops.ok(&direct, "/v1/sales/void", order.clone())["warning"].is_string());
    assert_eq!(fates(&mut shops), ["unused", "unused", "void"]);
    shops.ok(SOUTH, "/v1/sales/void", order.clone());
    assert_eq!(fates(&mut shops), ["unused", "void", "void"]);
    shops.admin("/v1/sales/void", with(order, json!({ "reseller": "north" })));
    assert_eq!(fates(&mut shops), ["void"; 3]);
}

#[test]
fn a_known_code_of_another_reseller_cannot_be_taken_over() {
    let mut rig = Rig::new();
    let mut shops = Shops::new(&mut rig);
    let south = sell(&mut shops);
    let before = state_of_south(&mut shops);
    let mine = with(codes("north", "basic", 30, 1), json!({ "reference": "mine" }));
    for taken in
        [json!({ "count": null, "codes": [south.fill("CARD")] }), json!({ "batch": south.fill("BATCH") })]
    {
        assert_eq!(shops.refused(NORTH, "/v1/codes", with(mine.clone(), taken)), "code_conflict");
    }
    assert_eq!(state_of_south(&mut shops), before);
}

#[test]
fn a_token_keeps_its_reseller_and_needs_a_role_that_sells() {
    let mut rig = Rig::new();
    let mut shops = Shops::new(&mut rig);
    let (admin, expires) = (Role::Admin.token(), shops.cluster.now() + DAY);
    let token = json!({ "name": "shop", "role": "shop", "sha256": nodes::config::TokenDigest::of(NORTH).to_string(), "expires": expires });
    assert_eq!(shops.refused(&admin, "/v1/tokens", token.clone()), "token_exists");
    assert_eq!(
        shops.refused(&admin, "/v1/tokens", with(token, json!({ "role": "viewer", "reseller": "north" }))),
        "malformed"
    );
    assert_eq!(shops.ok(NORTH, "/v1/me", Value::Null)["reseller"], "north");
}

#[test]
fn a_reseller_cannot_stop_the_time_of_another_resellers_card() {
    let mut rig = Rig::new();
    let mut shops = Shops::new(&mut rig);
    let first =
        shops.ok(NORTH, "/v1/codes", with(codes("north", "basic", 30, 1), json!({ "reference": "o" })));
    let card =
        shops.ok(SOUTH, "/v1/codes", with(codes("south", "basic", 90, 1), json!({ "top_up": "same_plan" })));
    for issued in [&first, &card] {
        shops.type_code(0, &issued["codes"][0]);
    }
    let found = shops.admin(&format!("/v1/search?words={}", text(&card["codes"][0])), Value::Null);
    assert_eq!(found["found"][0]["license"]["reseller"], "south");
    let license = shops.ok(NORTH, "/v2/licenses", Value::Null)["licenses"][0].take();
    let path = format!("/v2/licenses/{}", text(&license["license"]));
    for (route, body) in [
        ("refunds", json!({ "reference": license["payments"][1]["reference"] })),
        ("cancellation", json!({})),
        ("holds", json!({ "name": "unpaid" })),
        ("detach", json!({})),
    ] {
        assert_eq!(shops.refused(NORTH, &format!("{path}/{route}"), body), "paid_elsewhere", "{route}");
    }
    shops.ok(NORTH, "/v1/sales/void", json!({ "reference": "o", "use_ledger": true }));
    shops.ok(NORTH, &format!("{path}/cancellation"), json!({ "at_period_end": true }));
    assert_eq!(shops.outlook(&[0], 130).iter().filter(|day| !day[0].is_empty()).count(), 90);
}
