//! Tries the writes that can affect many customers with each limited role, below and above its limit.

use crate::api_flag_groups::{self, faulty_app, restricted, until};
use crate::api_large_changes::{ORDERS, fleet, post, revoke};
use crate::support::device::{burned, heartbeats, resume_with_key};
use crate::support::members::lot;
use crate::support::served::{Served, TOKEN, served_with, token_of, token_of_job};
use events::ids::{DeviceId, LicenseId, StationId};
use events::vocabulary::{LargeChangeUndone, LicenseAssigned};
use nodes_api::roles::{AccessRole, Job};
use serde_json::{Value, json};

const BELOW: usize = 6;
/// Above the limit of `support`, and above the configured limit for a single approver.
const ABOVE: usize = 26;
const ROLES: [&str; 5] = ["support", "billing", "analyst", "operator", "shop"];

#[derive(Clone, Copy, Debug, PartialEq)]
enum Answer {
    Done,
    Waits,
    /// Forbidden above the limit.
    Limited,
    /// Forbidden at any size.
    Never,
}
use Answer::{Done, Limited, Never, Waits};

/// The answer to each of [`ROLES`] above the limit.
type Answers = [Answer; ROLES.len()];
const GRANTS: Answers = [Limited, Done, Never, Done, Done];
const REMOVES: Answers = [Limited, Waits, Never, Waits, Done];
const OPERATES: Answers = [Never, Never, Never, Waits, Never];
const LICENSE_WRITES: [(&str, Answers); 12] = [
    ("pay", GRANTS),
    ("renew", GRANTS),
    ("resume", GRANTS),
    ("reference", GRANTS),
    ("cancel", REMOVES),
    ("suspend", REMOVES),
    ("pause", REMOVES),
    ("void_sale", REMOVES),
    ("undo", [Limited, Waits, Never, Waits, Never]),
    ("change_plan", [Limited, Waits, Never, Waits, Waits]),
    ("edit_plan", [Never, Waits, Never, Never, Waits]),
    ("import", [Never, Done, Never, Never, Done]),
];
const DEVICE_WRITES: [(&str, Answers); 7] = [
    ("revoke", OPERATES),
    ("restrict", OPERATES),
    ("throttle", OPERATES),
    ("rekey", OPERATES),
    ("retire", OPERATES),
    ("label", [Limited, Done, Never, Done, Never]),
    ("void_codes", [Waits, Waits, Never, Waits, Done]),
];

const ASSISTS: Answers = [Limited, Never, Done, Done, Never];
/// These affect a whole fleet under attack, with the default limits.
const FLEET_WRITES: [(&str, Answers); 14] = [
    ("rules", [Never, Never, Waits, Waits, Never]),
    ("push", OPERATES),
    ("station", [Never; ROLES.len()]),
    ("bind", OPERATES),
    ("unbind", OPERATES),
    ("challenge", OPERATES),
    ("policies", OPERATES),
    // A reset releases only as many steps as the breaker allows.
    ("reset", [Never, Never, Never, Done, Never]),
    ("ban", OPERATES),
    ("rollout", OPERATES),
    ("release", OPERATES),
    ("uphold", OPERATES),
    ("unban", ASSISTS),
    ("reverse", ASSISTS),
];

impl Answer {
    fn below_limit(self) -> Answer {
        if self == Never { Never } else { Done }
    }

    fn matches(self, status: u16, answer: &Value) -> bool {
        match self {
            Done => status == 200 && answer["rows"][0]["refused"].is_null(),
            Waits => answer["reason"] == "needs_second_person",
            Limited | Never => status == 403,
        }
    }
}

fn token(role: &str) -> String {
    Job::named(role).map_or_else(|| token_of(AccessRole::Shop), token_of_job)
}

/// Customers with a plan of their own, which is named after them.
struct Customers<'a> {
    served: &'a Served,
    name: String,
    devices: &'a [DeviceId],
    licenses: Vec<Value>,
}

impl<'a> Customers<'a> {
    async fn new(served: &'a Served, name: String, devices: &'a [DeviceId], are_attached: bool) -> Self {
        let mut customers = Customers { served, name, devices, licenses: Vec::new() };
        customers
            .prepare((
                "/v2/plans".into(),
                json!({ "name": customers.name, "entitlements": ["tv"], "reason": "new" }),
            ))
            .await;
        let done = customers.prepare(customers.import("2090-01-01", are_attached)).await;
        customers.licenses =
            done["rows"].as_array().unwrap().iter().map(|row| row["license"].clone()).collect();
        customers
    }

    async fn prepare(&self, (path, body): (String, Value)) -> Value {
        self.served.done(&path, &body).await
    }

    fn import(&self, day: &str, are_attached: bool) -> (String, Value) {
        let rows = Vec::from_iter(self.devices.iter().map(|device| {
            json!({ "customer": device, "reference": device, "plan": self.name, "paid_until": format!("{day}T00:00:00Z"),
                "device": are_attached.then_some(device) })
        }));
        ("/v2/license-imports".into(), json!({ "licenses": rows, "reason": self.name }))
    }

    fn rows(&self, mut row: Value) -> Value {
        let with_license = |license: &Value| {
            row["license"] = license.clone();
            row.clone()
        };
        self.licenses.iter().map(with_license).collect()
    }

    /// The path and body of a write, after an admin has made the changes that it builds on.
    async fn request(&self, write: &str) -> (String, Value) {
        let Customers { name, devices, .. } = self;
        let prepare = async |write| self.prepare(Box::pin(self.request(write)).await).await;
        let changes = |row| ("/v1/license-changes", json!({ "changes": self.rows(row), "reason": name }));
        let (path, body) = match write {
            "pay" => (
                "/v2/payments",
                json!({ "payments": self.rows(json!({ "reference": "in-1", "endless": true })), "reason": name }),
            ),
            "renew" => changes(json!({ "action": write, "ends": 0 })),
            "cancel" | "suspend" => changes(json!({ "action": write })),
            "resume" => {
                // Every role may lift a shop's hold.
                let (path, body) = Box::pin(self.request("suspend")).await;
                assert_eq!(post(self.served, &token("shop"), &path, None, &body).await.0, 200);
                changes(json!({ "action": write }))
            }
            "pause" => changes(json!({ "action": write, "ends": "2080-01-01T00:00:00Z" })),
            "change_plan" => changes(json!({ "action": write, "plan": "radio" })),
            "reference" => {
                ("/v1/references", json!({ "references": self.rows(json!({ "reference": name })) }))
            }
            "void_sale" => {
                prepare("reference").await;
                ("/v1/sales/void", json!({ "reference": name, "reason": name }))
            }
            "void_codes" => {
                let plan = json!({ "name": name, "entitlements": ["tv"], "term_seconds": 864_000, "lease_seconds": 86_400 });
                let order =
                    json!({ "plan": plan, "reseller": "shop", "count": devices.len(), "reference": name });
                let issue = self.served.http.post(format!("{}/v1/codes", self.served.url)).bearer_auth(TOKEN);
                let issued = issue
                    .header("Idempotency-Key", format!("{name:0>32}"))
                    .json(&order)
                    .send()
                    .await
                    .unwrap();
                assert_eq!(issued.status(), 200, "{:?}", issued.text().await);
                ("/v1/sales/void", json!({ "reference": name, "reason": name }))
            }
            "undo" => {
                return (
                    format!("/v1/large-changes/{}/undo", prepare("pay").await["index"]),
                    json!({ "reason": name }),
                );
            }
            "edit_plan" => ("/v2/plans", json!({ "name": name, "entitlements": [], "reason": name })),
            "import" => return self.import("2091-01-01", false),
            "retire" => {
                ("/v1/retirements", json!({ "devices": devices, "detach_license": true, "reason": name }))
            }
            "label" => {
                let labels =
                    Vec::from_iter(devices.iter().map(|device| json!({ "device": device, "label": device })));
                ("/v1/labels", json!({ "labels": labels }))
            }
            kind => {
                let mut order = revoke(devices, name);
                order["order"]["kind"] = kind.into();
                (ORDERS, order)
            }
        };
        (path.to_owned(), body)
    }
}

async fn fleet_request(served: &Served, write: &str, size: u32) -> (String, Value) {
    let prepare = async |write| {
        let (path, body) = Box::pin(fleet_request(served, write, size)).await;
        served.done::<Value>(&path, &body).await
    };
    let ids = async |path, list, field| {
        let page: Value = served.get(path).await;
        Value::from_iter(page[list].as_array().unwrap().iter().map(|item: &Value| item[field].clone()))
    };
    let commit = async |events: Vec<_>| {
        let index = served.members.core(1).proposer().propose_events(&events).await.unwrap().index;
        until(served, "the events", |projector| projector.applied() >= index).await;
    };
    let (devices, _) = burned(size);
    if matches!(write, "bind" | "challenge") {
        commit(devices.iter().copied().flat_map(resume_with_key).collect()).await;
    }
    let mut body = json!({ "by": "kim", "reason": "reviewed" });
    let path = match write {
        "rollout" => return ("/v1/updates".into(), crate::api_updates::create(lot(1), 2)),
        "uphold" => {
            return ("/v1/flag-groups/decide".into(), api_flag_groups::request(served, "upheld").await);
        }
        "challenge" => {
            body["kind"] = write.into();
            return (ORDERS.into(), json!({ "devices": devices, "order": body }));
        }
        "bind" | "unbind" => {
            if write == "unbind" {
                prepare("bind").await;
            }
            body["devices"] = json!(devices);
            body["bound"] = (write == "bind").into();
            "/v1/bindings"
        }
        "policies" => {
            body["text"] =
                "[policy.strict]\nwhen = { flag = 'flood' }\nladder = [{ restrict = '1h' }]".into();
            body["beyond_breaker"] = true.into();
            "/v1/policies"
        }
        "reset" => "/v1/breaker/reset",
        "push" => {
            let started = prepare("rollout").await;
            return (format!("/v1/updates/{}/push", started["rollout"].as_str().unwrap()), body);
        }
        "station" => {
            return (
                format!("/v1/stations/{}/revoke", StationId::from_bytes([9; 4])),
                json!({ "reason": "stolen" }),
            );
        }
        // Makes an experimental rule stable, after it has flagged every device.
        "rules" => {
            let rule = "[scenario.shared]\nstatus = 'experimental'\non = 'service_shared'\ngroup_by = 'device'\n\
                        capacity = 0\nleak_every = '5m'\nraises = 'simulator'";
            let policy = "[policy.strict]\nwhen = { flag = 'simulator' }\nladder = [{ restrict = '1h' }]";
            for (path, text) in [("/v1/scenarios", rule), ("/v1/policies", policy)] {
                body["text"] = text.into();
                served.done::<Value>(path, &body).await;
            }
            let violation =
                |device| json!({ "device": device, "limit": "sessions", "amount": 9, "lease": 1 });
            let violations = Vec::from_iter(devices.iter().map(violation));
            let report = json!({ "instance": "edge", "window_seconds": 30, "violations": violations });
            post(served, &token_of(AccessRole::Authorizer), "/v1/authorizer/usage", None, &report).await;
            body["text"] = rule.replace("experimental", "stable").into();
            "/v1/scenarios"
        }
        "release" => {
            body["flags"] = ids("/v1/operations/held", "steps", "flag").await;
            "/v1/operations/held/release"
        }
        "reverse" => {
            prepare("release").await;
            until(served, "the restrictions", |projector| restricted(projector) == size).await;
            body["cases"] = ids("/v1/cases", "cases", "case").await;
            body["decision"] = "reversed".into();
            "/v1/cases/decide"
        }
        "unban" => {
            prepare("ban").await;
            "/v1/sources/home.shop/unban"
        }
        _ => {
            commit(heartbeats(&devices, "home.shop")).await;
            "/v1/sources/home.shop/ban"
        }
    };
    (path.into(), body)
}

async fn cluster(limits_plans: bool, devices: usize) -> (Served, Vec<DeviceId>) {
    let served = served_with(|api| {
        api.limits.second_person_above = 20;
        api.limits.second_person_for_plans = limits_plans;
    })
    .await;
    let devices = fleet(&served, devices as u32).await;
    let _: Value = served
        .done("/v2/plans", &json!({ "name": "radio", "entitlements": ["radio"], "reason": "new" }))
        .await;
    (served, devices)
}

#[tokio::test(flavor = "multi_thread")]
async fn each_role_keeps_to_its_limit_in_each_bulk_write_with_and_without_devices() {
    let with_devices = LICENSE_WRITES.iter().chain(&DEVICE_WRITES).map(|write| (write, true));
    let mut wrong = Vec::new();
    for ((write, answers), are_attached) in
        with_devices.chain(LICENSE_WRITES.iter().map(|write| (write, false)))
    {
        let (served, devices) = cluster(true, ROLES.len() * (BELOW + ABOVE)).await;
        for ((role, above), devices) in ROLES.iter().zip(answers).zip(devices.chunks(BELOW + ABOVE)) {
            let token = token(role);
            let below = above.below_limit();
            for (devices, expected) in [(&devices[..BELOW], below), (&devices[BELOW..], *above)] {
                let customers =
                    Customers::new(&served, format!("{role}-{}", devices.len()), devices, are_attached).await;
                let (path, body) = customers.request(write).await;
                let (status, answer) = post(&served, &token, &path, Some(devices.len() as u32), &body).await;
                if !expected.matches(status, &answer) {
                    wrong.push(format!(
                        "{write}, {}, attached {are_attached}: not {expected:?}: {:.200}",
                        customers.name,
                        answer.to_string()
                    ));
                }
            }
        }
    }
    for (write, answers) in FLEET_WRITES {
        for (size, answers) in [(20, answers.map(Answer::below_limit)), (70, answers)] {
            // A forbidden request changes nothing, so those roles go first and share a cluster.
            let mut roles = Vec::from_iter(ROLES.iter().zip(answers));
            roles.sort_by_key(|(_, expected)| matches!(expected, Done | Waits));
            let mut unchanged = None;
            for (role, expected) in roles {
                let ((path, body), served) = match unchanged.take() {
                    Some(prepared) => prepared,
                    None => {
                        let served = faulty_app(size).await;
                        (fleet_request(&served, write, size).await, served)
                    }
                };
                let (status, answer) = post(&served, &token(role), &path, Some(size), &body).await;
                unchanged = (status == 403).then_some(((path, body), served));
                if !expected.matches(status, &answer) {
                    wrong.push(format!(
                        "{write}, {role}-{size}: not {expected:?}: {:.200}",
                        answer.to_string()
                    ));
                }
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[tokio::test(flavor = "multi_thread")]
async fn licenses_without_devices_count_toward_the_hourly_limit() {
    let (served, devices) = cluster(false, 225).await;
    for (round, devices) in devices.chunks(25).enumerate() {
        let (path, body) =
            Customers::new(&served, format!("round-{round}"), devices, false).await.request("pay").await;
        let (status, _) = post(&served, &token_of_job(Job::Support), &path, None, &body).await;
        assert_eq!(status, if round < 8 { 200 } else { 403 });
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_shop_edits_plans_alone_on_an_existing_cluster_and_its_routine_billing_never_waits() {
    for limits_plans in [false, true] {
        let (served, devices) = cluster(limits_plans, ABOVE).await;
        let customers = Customers::new(&served, "basic".into(), &devices, true).await;
        let send = async |(path, body): (String, Value)| {
            post(&served, &token_of(AccessRole::Shop), &path, None, &body).await.0
        };
        assert_eq!(send(customers.request("edit_plan").await).await, if limits_plans { 409 } else { 200 });
        assert_eq!(send(customers.request("pay").await).await, 200);
        for license in &customers.licenses {
            let path = format!("/v2/licenses/{}/plan", license.as_str().unwrap());
            assert_eq!(send((path, json!({ "plan": "radio", "reason": "a downgrade" }))).await, 200);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_retirement_is_never_undone() {
    let (served, devices) = cluster(false, BELOW).await;
    let customers = Customers::new(&served, "scrapped".into(), &devices, true).await;
    let retired = customers.prepare(customers.request("retire").await).await;
    let path = format!("/v1/large-changes/{}", retired["devices"][0]["done"]["index"]);
    assert_eq!(served.post(&format!("{path}/undo"), &json!({ "reason": "a mistake" })).await.0, 409);
    let change: Value = served.get(&path).await;
    assert_eq!(
        json!([change["standing"], change["can_be_undone"], change["actions"]]),
        json!(["done", false, []])
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn an_undo_whose_parts_are_all_rejected_leaves_the_change_in_force() {
    let (served, devices) = cluster(false, BELOW).await;
    let customers = Customers::new(&served, "unpaid".into(), &devices, true).await;
    let large_change = customers.prepare(customers.request("suspend").await).await["index"].as_u64().unwrap();
    let text = || "a test".to_owned();
    let undo = [
        LargeChangeUndone { large_change, is_complete: true, by: text(), reason: text() }.into(),
        LicenseAssigned {
            license: LicenseId::from_bytes([0; 16]),
            device: None,
            swap: false,
            code: None,
            by: text(),
            reason: text(),
        }
        .into(),
    ];
    let index = served.members.core(1).proposer().propose_events(&undo).await.unwrap().index;
    let change: Value = served.get(&format!("/v1/large-changes/{large_change}?min_index={index}")).await;
    assert_eq!(json!([change["standing"], change["can_be_undone"]]), json!(["done", true]));
}
