//! A cluster with the plans `basic` and `sports`, and a shop token for each of the resellers `north` and `south`.

use super::client::{Request, Role};
use super::customer::DAY;
use super::office::Cluster as _;
use super::simulated::{Rig, Simulated};
use events::time::Timestamp;
use nodes::config::TokenDigest;
use serde_json::{Value, json};
use std::collections::BTreeSet;

pub const NORTH: &str = "north-of-the-river-000000000000000";
pub const SOUTH: &str = "south-of-the-river-000000000000000";
pub const GRACE_DAYS: u64 = 2;

pub struct Shops<'a> {
    pub cluster: Simulated<'a>,
    pub trace: Vec<String>,
}

impl<'a> Shops<'a> {
    pub fn new(rig: &'a mut Rig) -> Self {
        Shops::of_level(rig, projector::SNAPSHOT_VERSION)
    }

    pub fn of_level(rig: &'a mut Rig, level: u16) -> Self {
        let mut shops = Shops { cluster: Simulated::new(rig, level), trace: Vec::new() };
        shops.cluster.pass(30);
        for (name, entitlements) in [("basic", json!(["tv"])), ("sports", json!(["tv", "sports"]))] {
            shops.admin(
                "/v2/plans",
                json!({ "name": name, "entitlements": entitlements, "grace_seconds": GRACE_DAYS * 86_400 }),
            );
        }
        for (reseller, token) in [("north", NORTH), ("south", SOUTH)] {
            let (sha256, expires) = (TokenDigest::of(token).to_string(), shops.cluster.now() + 2_000 * DAY);
            // Both tokens have the same name.
            shops.admin("/v1/tokens", json!({ "name": "shop", "role": "shop", "reseller": reseller, "sha256": sha256, "expires": expires }));
        }
        shops
    }

    /// A null body makes it a GET request.
    pub fn send(&mut self, token: &str, path: &str, mut body: Value, key: Option<&str>) -> (u16, Value) {
        const WITHOUT_REASON: [&str; 5] = ["/v1/labels", "/v1/codes", "/customer", "/find", "/void-many"];
        if !body.is_null() && !WITHOUT_REASON.iter().any(|end| path.ends_with(end)) {
            body["reason"] = "a test".into();
        }
        let headers = Vec::from_iter(key.map(|key| ("Idempotency-Key", key.to_owned())));
        let mut request = Request { token: token.into(), path: path.into(), body, headers };
        let mut response = self.cluster.send(&request);
        if response.1["reason"] == "needs_number" {
            request.headers.push(("Muster-Confirmed", response.1["impact"]["count"].to_string()));
            response = self.cluster.send(&request);
        }
        self.trace
            .push(format!("{token:.5} {path} {} -> {} {}", request.body, response.0, response.1["reason"]));
        response
    }

    #[track_caller]
    pub fn ok(&mut self, token: &str, path: &str, body: Value) -> Value {
        let (status, response) = self.send(token, path, body, None);
        assert_eq!(status, 200, "{path}: {response}");
        response
    }

    /// The `reason` of the refusal.
    #[track_caller]
    pub fn refused(&mut self, token: &str, path: &str, body: Value) -> Value {
        let (status, mut response) = self.send(token, path, body, None);
        assert!(status >= 400, "{path}: {response}");
        response["reason"].take()
    }

    #[track_caller]
    pub fn admin(&mut self, path: &str, body: Value) -> Value {
        self.ok(&Role::Admin.token(), path, body)
    }

    pub fn type_code(&mut self, terminal: usize, code: &Value) {
        self.cluster.terminal(terminal);
        self.cluster.pass(30);
        self.cluster.fleet.type_this_code(terminal, code.as_str().unwrap().parse().unwrap());
        self.cluster.pass(60);
    }

    /// For each of the next days, the entitlements that each of these terminals will have 12 hours into it.
    pub fn outlook(&mut self, terminals: &[usize], days: u64) -> Vec<Vec<BTreeSet<String>>> {
        let (mut copy, now) = (self.cluster.fleet.back_up(), self.cluster.now());
        let devices = Vec::from_iter(terminals.iter().map(|it| self.cluster.fleet.device(*it)));
        let on_day = |day| {
            let state = copy.advance_to(Timestamp::from_millis(now + day * DAY + DAY / 2));
            let entries = devices.iter().map(|it| state.device(state.slot_of(it).unwrap()).unwrap());
            Vec::from_iter(entries.map(|device| {
                let entry = device.authorization();
                let plan = entry.license.filter(|_| entry.refusal.is_none());
                plan.iter().flat_map(|(_, plan)| plan.entitlements.iter().cloned()).collect()
            }))
        };
        (0..days).map(on_day).collect()
    }
}

/// The body of a request for generated codes.
pub fn codes(reseller: &str, plan: &str, days: u64, count: u64) -> Value {
    let plan =
        json!({ "name": plan, "entitlements": [], "term_seconds": days * 86_400, "lease_seconds": 259_200 });
    json!({ "reseller": reseller, "plan": plan, "count": count })
}

/// Adds or replaces fields.
pub fn with(mut body: Value, fields: Value) -> Value {
    body.as_object_mut().unwrap().extend(fields.as_object().unwrap().clone());
    body
}
