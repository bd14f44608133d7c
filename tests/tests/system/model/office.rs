//! Sends writes as the caller of the current step, and checks that nobody exceeds their role.

use super::action::{Action, Step};
use super::client::{Permission, Request, Role};
use super::customer::{Books, Customer, MINUTE, NEVER};
use super::laws::Law;
use super::license::{License, PaymentKind};
use super::manual::{FORBIDDEN, NO_LICENSE};
use super::outcome::{Outcome, Stop};
use events::ids::DeviceId;
use events::keyring::Keyring;
use events::license::ActivationCode;
use events::vocabulary::Event;
use nodes::config::TokenDigest;
use ops_simulation::Chance;
use serde_json::{Value, json};
use std::sync::Arc;

/// A simulated or a real cluster.
pub trait Cluster {
    /// How far the time of a write may be from [`Cluster::now`] before it, summed over a license's writes.
    const TOLERANCE: u64;
    /// How early a period starts that must follow the paid time without a gap, because the end of credit is not known exactly.
    const OVERLAP: u64 = 0;
    fn send(&mut self, request: &Request) -> (u16, Value);
    /// Returns the log index, and the outcome of the first event.
    fn log(&mut self, events: &[Event]) -> (u64, projector::Outcome);
    fn keyring(&self) -> Arc<Keyring>;
    /// Log time.
    fn now(&mut self) -> u64;
    /// Switches a terminal on if it never was. `None` if the cluster's terminals are not part of the model.
    fn device(&mut self, terminal: usize) -> Option<DeviceId>;
}

pub struct Model<C> {
    pub cluster: C,
    pub books: Books,
    /// The books at the last backup, and the steps since then that the runbook says to repeat, with their numbers.
    pub backup: Option<(Books, Vec<(usize, Step)>)>,
    /// Whether the shop defines its plans as soon as the cluster has a catalog.
    pub defines_plans: bool,
    pub trace: Vec<String>,
    /// The current step. Its number makes its references and codes unique, and the same when it is repeated.
    pub number: usize,
    pub customer: usize,
    pub role: Role,
    pub action: Action,
}

pub fn text(value: &Value) -> String {
    value.as_str().unwrap_or_else(|| panic!("not a string: {value}")).to_owned()
}

pub fn items(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

impl<C: Cluster> Model<C> {
    pub fn new(cluster: C, level: u16) -> Self {
        let books = Books::new(level);
        Model {
            cluster,
            books,
            backup: None,
            defines_plans: true,
            trace: Vec::new(),
            number: 0,
            customer: 0,
            role: Role::Usual,
            action: Action::Watch,
        }
    }

    pub fn begin(&mut self, number: usize, step: Step) {
        self.number = number;
        Step(self.customer, self.role, self.action) = step;
        self.trace.push(format!("{step:?}"));
    }

    pub fn repeat_after_restore(&mut self, step: Step) {
        self.backup.iter_mut().for_each(|(_, steps)| steps.push((self.number, step)));
    }

    pub fn note_backup(&mut self) {
        self.backup = Some((self.books.clone(), Vec::new()));
    }

    /// Returns the steps to repeat.
    pub fn roll_back(&mut self) -> Vec<(usize, Step)> {
        let (books, lost) = self.backup.take().unwrap();
        self.books = books;
        lost
    }

    pub fn name(&self, kind: &str) -> String {
        format!("{kind}-{}.", self.number)
    }

    pub fn code(&self, which: u64) -> String {
        ActivationCode::generate(&mut Chance::of_stream(self.number as u64, which)).to_string()
    }

    pub fn license(&self) -> Outcome<License> {
        self.books.customers[self.customer].license.clone().ok_or(Stop::Skipped(NO_LICENSE))
    }

    pub fn store(&mut self, customer: usize, license: License) {
        let (grace, has_timeline) = (self.books.grace, self.books.has_timeline());
        self.books.customers[customer].license = Some(License { grace, has_timeline, ..license });
        self.books.customers[customer].undo = None;
    }

    /// The upgrade may turn the code that created a license into credit. The checks of its time then show that it lost none.
    pub fn follow_upgrade_of_ledgers(&mut self) {
        for customer in 0..self.books.customers.len() {
            let Some(id) = self.books.customers[customer].license.as_ref().map(|it| it.id.clone()) else {
                continue;
            };
            let first = self.get(&format!("/v2/licenses/{id}"))["payments"][0].take();
            let Customer { license, undo, .. } = &mut self.books.customers[customer];
            for license in license.iter_mut().chain(undo.iter_mut().map(|it| &mut it.before)) {
                license.has_timeline = true;
                let code = license
                    .payments
                    .iter_mut()
                    .find(|it| it.kind == PaymentKind::FirstCode && it.credit == 0);
                if let Some(code) = code.filter(|_| first["kind"] == "credit" && first["reference"] == id) {
                    code.credit = code.period.end - code.period.start;
                    code.period = 0..0;
                    code.reference = Some(id.clone());
                }
            }
        }
    }

    pub fn get(&mut self, path: &str) -> Value {
        self.cluster.send(&Request { token: Role::Reader.token(), path: path.into(), ..Request::default() }).1
    }

    pub fn caller(&self, permission: Permission) -> Role {
        if self.role == Role::Usual { permission[0] } else { self.role }
    }

    /// Confirms the count if asked. Every third write is sent twice, as after a lost response.
    pub fn post(&mut self, token: &str, path: &str, mut body: Value) -> (u16, Value) {
        const WITHOUT_REASON: [&str; 5] = ["/v1/codes", "/customer", "/erasures", "/labels", "/reference"];
        if !WITHOUT_REASON.iter().any(|end| path.ends_with(end)) {
            body["reason"] = self.reason_for(path).into();
        }
        let key = format!("{:032}", self.trace.len());
        let mut request = Request { token: token.into(), path: path.into(), body, headers: Vec::new() };
        request.headers.extend(path.ends_with("license-changes").then(|| ("Muster-List", key.clone())));
        let is_conditional = path.ends_with("/customer");
        request.headers.extend(is_conditional.then(|| ("Muster-Unchanged-Since", u32::MAX.to_string())));
        request.headers.push(("Idempotency-Key", key));
        let mut response = self.cluster.send(&request);
        if response.1["reason"] == "needs_number" {
            request.headers.push(("Muster-Confirmed", response.1["impact"]["count"].to_string()));
            response = self.cluster.send(&request);
        }
        if response.0 == 200 && self.number.is_multiple_of(3) {
            self.cluster.send(&request);
        }
        let [sent, received] = [&request.body, &response.1].map(Value::to_string);
        let shown =
            if response.0 == 200 { response.1["warning"].as_str().unwrap_or_default() } else { &received };
        self.trace.push(format!("    {path} {sent:.150} -> {} {shown:.250}", response.0));
        response
    }

    /// The response may say that the write waits for a second approver.
    pub fn submit(&mut self, permission: Permission, path: &str, body: Value) -> Outcome<Value> {
        let role = self.caller(permission);
        let size = ["changes", "payments"].iter().map(|list| items(&body[list]).count()).sum::<usize>();
        let (status, response) = self.post(&role.token(), path, body);
        // Support's limit is on the licenses that change.
        let refused = items(&response["rows"]).filter(|row| row["refused"].is_object()).count();
        let size = size.saturating_sub(refused);
        let may = role == Role::Admin || permission.contains(&role) && (role != Role::Support || size <= 25);
        Law::Roles.check(may == (status != 403), || format!("{role:?} got {status} from {path}"))?;
        match status {
            200 => Ok(response),
            409 if response["reason"] == "needs_second_person" => Ok(response),
            403 => Err(Stop::Refused(FORBIDDEN)),
            404 | 409 => Err(self.judge_refusal(path, &response)),
            _ => Err(Stop::Broken(Law::NoError, format!("{path}: {response}"))),
        }
    }

    /// A second person approves the write if necessary.
    pub fn write(&mut self, permission: Permission, path: &str, body: Value) -> Outcome<Value> {
        let response = self.submit(permission, path, body)?;
        if let Some(change) = pending_change(&response) {
            let approved = self.approve(self.caller(permission), &change)?;
            // The cluster decides a write only once it is approved.
            if let Some(reason) = approved.get("rejection_reason") {
                return Err(self.judge_refusal(path, &json!({ "reason": reason })));
            }
        }
        Ok(response)
    }

    /// A write by the usual caller, whoever takes the rest of the step.
    pub fn arrange(&mut self, permission: Permission, path: &str, body: Value) -> Outcome<Value> {
        let role = std::mem::replace(&mut self.role, Role::Usual);
        let response = self.write(permission, path, body);
        self.role = role;
        response
    }

    /// The requester first tries every way to do without a second person.
    pub fn approve(&mut self, requester: Role, change: &str) -> Outcome<Value> {
        let own = format!("{:+<32}", self.trace.len());
        let token = json!({ "name": format!("deputy-{}", self.trace.len()), "jobs": ["admin"],
            "sha256": TokenDigest::of(&own).to_string(), "expires": self.cluster.now() + 90 * MINUTE });
        self.post(&requester.token(), "/v1/tokens", token);
        let path = format!("{change}/confirm");
        for token in [requester.token(), own, Role::Shop.token(), Role::Reader.token()] {
            let (status, _) = self.post(&token, &path, json!({}));
            Law::Roles.check(status != 200, || format!("{token} approved the change of {requester:?}"))?;
        }
        match self.post(&Role::Approver.token(), &path, json!({})) {
            (200, response) => Ok(response),
            (_, response) => Err(self.judge_refusal(&path, &response)),
        }
    }

    /// Compares the dates that the API shows for a customer with what they bought and have not used, lost or had refunded.
    pub fn check_paid_time(&mut self, customer: usize) -> Outcome {
        let Some(license) = self.books.customers[customer].license.clone() else { return Ok(()) };
        let now = self.cluster.now();
        let time = |value: &Value| value.as_u64().unwrap_or(now).max(now);
        let again = license.resumes_at(now);
        let owed =
            [license.ends(now), license.paid_until(now), again.unwrap_or(now), license.service_ends(now)];
        let found = if !self.books.has_ledgers() {
            let expires = &self.get(&format!("/v1/licenses/{}", license.id))["expires"];
            vec![if *expires == 0 { NEVER } else { time(expires) }]
        } else {
            let term = &self.get(&format!("/v2/licenses/{}", license.id))["term"];
            let is_endless = term["endless"] == true || term["ends"].is_u64() && term["paid_until"].is_null();
            let end = |field| if is_endless && term[field].is_null() { NEVER } else { time(&term[field]) };
            vec![
                end("ends"),
                end("paid_until"),
                time(&term["paid_again_at"]),
                end("ends").max(time(&term["grace_until"])),
            ]
        };
        let days = |times: &[u64]| Vec::from_iter(times.iter().map(|at| (at - now) as f32 / 86_400_000.0));
        Law::AllAgree.check(
            owed.iter().zip(&found).all(|(owed, found)| owed.abs_diff(*found) <= C::TOLERANCE),
            || {
                format!(
                    "customer {customer}: days until the end, paid, paid again, and the end of grace are {:?} in the cluster, and {:?} in the model",
                    days(&found),
                    days(&owed)
                )
            },
        )
    }
}

/// The path of the bulk change that a response says is waiting.
pub fn pending_change(response: &Value) -> Option<String> {
    (response["reason"] == "needs_second_person")
        .then(|| format!("/v1/large-changes/{}", response["large_change"]["id"]))
}
