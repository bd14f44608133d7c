//! Sends the writes of a script, and keeps the books. Writes happen just after a day begins, and service is read at noon.

use super::books::{Books, Change, Day, Grant, Terms};
use super::laws::{self, Law, Violation};
use super::writes::{Days, Plan, Script, Write};
use crate::model::client::Role;
use crate::model::customer::DAY;
use crate::model::office::{Cluster as _, items, text};
use crate::model::shops::{Shops, codes, with};
use crate::model::simulated::Rig;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::ops::Range;

/// It leaves room for periods that began in the past.
const FIRST_DAY: u64 = 2;

pub struct Run<'a> {
    pub shops: Shops<'a>,
    pub books: Books,
    pub license: String,
    level: u16,
    /// The time at which day 0 began.
    epoch: u64,
    last: Option<LastWrite>,
}

struct LastWrite {
    write: Write,
    index: u64,
    day: u64,
    terms: Terms,
    /// The position of the grant that it added or refunded.
    grant: Option<usize>,
}

impl<'a> Run<'a> {
    pub fn start(rig: &'a mut Rig, level: u16, script: &Script) -> Self {
        let mut shops = Shops::of_level(rig, level);
        for name in Plan::ALL.map(Plan::name) {
            let plan =
                json!({ "name": name, "entitlements": ["tv", name], "grace_seconds": script.grace * 86_400 });
            shops.admin("/v2/plans", plan);
        }
        let epoch = shops.cluster.now() - FIRST_DAY * DAY;
        let plan = script.plan.name();
        if let Some(days) = script.prepaid {
            let code = shops.admin("/v1/codes", codes("direct", &plan, days, 1))["codes"][0].take();
            shops.type_code(0, &code);
            shops.cluster.fleet.cut_power(0);
        } else {
            shops
                .admin("/v2/licenses", json!({ "reference": "subscription", "customer": "c", "plan": plan }));
        }
        let license = text(&shops.admin("/v2/licenses", Value::Null)["licenses"][0]["license"]);
        let card = script.prepaid.map(|credit| Grant {
            reference: license.clone(),
            plan: Some(script.plan),
            recorded: FIRST_DAY,
            period: 0..0,
            credit,
            is_gift: false,
            removed: None,
        });
        let books = Books {
            sold: script.plan,
            grace: script.grace,
            grants: Vec::from_iter(card),
            changes: Vec::new(),
            terms: Terms::default(),
            recalculated: 0,
            days: vec![Day::default(); FIRST_DAY as usize],
        };
        Run { shops, books, license, level, epoch, last: None }
    }

    pub fn details(&mut self) -> Value {
        self.shops.admin(&format!("/v2/licenses/{}", self.license), Value::Null)
    }

    pub fn time(&self, day: u64) -> u64 {
        self.epoch + day * DAY
    }

    pub fn post(&mut self, role: Role, route: &str, body: Value) -> (u16, Value) {
        self.shops.send(&role.token(), &format!("/v2/licenses/{}/{route}", self.license), body, None)
    }

    /// Ends all holds and the cancellation, lets the license run out, and judges the totals.
    pub fn finish(&mut self) -> Result<(), Violation> {
        for write in [Write::Lift, Write::EndPauses, Write::Withdraw] {
            self.take((Role::Support, write))?;
        }
        loop {
            self.take((Role::Shop, Write::Wait(1)))?;
            let term = self.details()["term"].take();
            if term["status"] != "active" && term["paid_again_at"].is_null() {
                return laws::judge_totals(&self.books);
            }
        }
    }

    pub fn take(&mut self, (role, write): (Role, Write)) -> Result<(), Violation> {
        if let Write::Wait(days) = write {
            return (0..days).map(|_| self.pass_day()).fold(Ok(()), Result::and);
        }
        self.sleep_until(self.time(self.books.today()));
        let Some((route, body)) = self.request(write) else { return Ok(()) };
        // A shop cannot lift the holds of staff.
        let role =
            if matches!(write, Write::Lift | Write::EndPauses | Write::Undo) { Role::Support } else { role };
        let role = if matches!(write, Write::Pause { .. } | Write::Hold) { Role::Shop } else { role };
        let version = self.details()["version"].take();
        let (status, response) = self.post(role, route, body.clone());
        if status != 200 {
            return self.judge_refusal((role, write), &body, &version, &response);
        }
        let terms = self.books.terms.clone();
        let grant = self.record(role, write, &response)?;
        let (index, day) = (response["index"].as_u64().unwrap(), self.books.today());
        let is_undoable = response["duplicate"] == false && write != Write::Undo;
        self.last = is_undoable.then_some(LastWrite { write, index, day, terms, grant });
        Ok(())
    }

    fn sleep_until(&mut self, time: u64) {
        let cluster = &mut self.shops.cluster;
        let seconds = time.saturating_sub(cluster.now()) / 1_000;
        if seconds > 0 {
            cluster.fleet.sleep(seconds);
        }
        cluster.pass(1);
    }

    fn pass_day(&mut self) -> Result<(), Violation> {
        let today = self.books.today();
        self.sleep_until(self.time(today) + DAY / 2);
        let served = served(&self.details());
        let terms = &self.books.terms;
        let is_canceled = terms.cancels_at.is_some_and(|day| day <= today)
            && !(terms.cancellation_may_move && served.is_some());
        let day = Day { served, is_held: terms.is_held, is_canceled };
        let result = laws::judge_day(&self.books, &day);
        self.books.days.push(day);
        result
    }

    fn days_from(&self, delay: i64, days: Days) -> Range<u64> {
        let starts = self.books.today().saturating_add_signed(delay);
        starts..starts + days
    }

    fn period(&self, write: Write) -> Range<u64> {
        match write {
            Write::Pay { delay, days, .. } => self.days_from(delay, days),
            Write::Pause { delay, days, .. } => self.days_from(delay.cast_signed(), days),
            Write::Trial(_, days) | Write::Goodwill(days) => self.days_from(0, days),
            _ => 0..0,
        }
    }

    fn refunded(&self, back: usize) -> Option<usize> {
        (0..self.books.grants.len()).rev().filter(|at| self.books.grants[*at].removed.is_none()).nth(back)
    }

    fn request(&mut self, write: Write) -> Option<(&'static str, Value)> {
        let reference = format!("payment-{}", self.shops.trace.len());
        let (days, today) = (self.period(write), self.books.today());
        let period =
            json!({ "reference": reference, "starts": self.time(days.start), "until": self.time(days.end) });
        Some(match write {
            Write::Pay { plan, .. } => ("payments", with(period, json!({ "plan": plan.map(Plan::name) }))),
            Write::Trial(plan, _) => {
                ("payments", with(period, json!({ "plan": plan.name(), "trial": true })))
            }
            Write::Goodwill(_) => ("payments", with(period, json!({ "goodwill": true }))),
            Write::Credit(days) => {
                ("payments", json!({ "reference": reference, "credit_seconds": days * 86_400 }))
            }
            Write::Card(plan, days) => {
                let has_own_kind = self.level >= projector::features::TIMELINE && days % 2 == 1;
                let kind = if plan.is_none() { Some("any_plan") } else { has_own_kind.then_some("own_plan") };
                let order = codes("direct", &plan.unwrap_or(Plan::Movies).name(), days, 1);
                let code =
                    self.shops.admin("/v1/codes", with(order, json!({ "top_up": kind })))["codes"][0].take();
                ("top-up", json!({ "code": code }))
            }
            Write::Choose { plan, delay } => {
                ("plan", json!({ "plan": plan.name(), "starts": self.time(today + delay) }))
            }
            Write::Pause { has_reference, .. } => (
                "holds",
                with(period, json!({ "name": "pause", "reference": has_reference.then_some(reference) })),
            ),
            Write::EndPauses => ("holds/lift", json!({ "name": "pause" })),
            Write::Hold => ("holds", json!({ "name": "unpaid" })),
            Write::Lift => ("holds/lift", json!({ "name": "unpaid" })),
            Write::Cancel { delay } => ("cancellation", json!({ "ends": self.time(today + delay) })),
            Write::Withdraw => ("cancellation/withdraw", json!({})),
            Write::Refund(back) => {
                ("refunds", json!({ "reference": self.books.grants[self.refunded(back)?].reference }))
            }
            Write::Undo => ("undo", json!({ "change": self.last.as_ref()?.index })),
            Write::Wait(_) => return None,
        })
    }

    fn judge_refusal(
        &mut self,
        step: (Role, Write),
        body: &Value,
        version: &Value,
        response: &Value,
    ) -> Result<(), Violation> {
        let evidence = || format!("{step:?} is refused: {response}");
        let is_unused = body["code"].is_null()
            || self.shops.admin("/v1/codes/find", json!({ "code": body["code"] }))["fate"] == "unused";
        Law::MoneyBuysService.check(is_unused && self.details()["version"] == *version, evidence)?;
        let terms = &self.books.terms;
        let has_cause = match (response["reason"].as_str().unwrap_or_default(), step) {
            ("license_suspended", (_, Write::Card(..))) => terms.is_held,
            ("license_cancelled", (_, Write::Card(..)) | (Role::Support, _)) => terms.cancels_at.is_some(),
            ("adds_nothing", (Role::Support, write)) => self.period(write).all(|day| {
                self.books.live_grants().any(|it| (it.period.start..=it.period.end).contains(&day))
            }),
            ("changed_since" | "nothing_to_undo", (_, Write::Undo)) => {
                self.last.as_ref().is_some_and(|last| {
                    matches!(last.write, Write::Choose { .. }) && last.day < self.books.today()
                })
            }
            _ => false,
        };
        Law::WritesHaveTheirEffect.check(has_cause, evidence)
    }

    /// Returns the position of the grant that the write adds or refunds.
    fn record(&mut self, role: Role, write: Write, response: &Value) -> Result<Option<usize>, Violation> {
        let (period, today) = (self.period(write), self.books.today());
        let refunded = if let Write::Refund(back) = write { self.refunded(back) } else { None };
        let Books { grants, changes, terms, .. } = &mut self.books;
        let (plan, credit) = match write {
            Write::Pay { plan, .. } => (plan, 0),
            Write::Trial(plan, _) => (Some(plan), 0),
            Write::Goodwill(_) => (None, 0),
            Write::Credit(days) => (None, days),
            Write::Card(plan, days) => {
                Law::MoneyBuysService
                    .check(!terms.is_held, || "a card is used up under a hold".to_owned())?;
                (plan, days)
            }
            Write::Choose { plan, delay } => {
                let change = Change { plan, requested: today, starts: today + delay, may_move: false };
                changes.push(change);
                terms.promise = Some(change);
                return Ok(None);
            }
            Write::Refund(_) => {
                refunded.into_iter().for_each(|at| grants[at].removed = Some(today));
                terms.promise = None;
                return Ok(refunded);
            }
            _ => {
                self.record_terms(write);
                return Ok(None);
            }
        };
        // Staff always name a plan.
        terms.promise.take_if(|_| plan.is_some() || role != Role::Shop);
        let reference = text(&items(&response["license"]["payments"]).last().unwrap()["reference"]);
        let is_gift = matches!(write, Write::Trial(..) | Write::Goodwill(_));
        grants.push(Grant { reference, plan, recorded: today, period, credit, is_gift, removed: None });
        Ok(Some(grants.len() - 1))
    }

    fn record_terms(&mut self, write: Write) {
        let (period, today) = (self.period(write), self.books.today());
        let Books { grants, changes, terms, recalculated, .. } = &mut self.books;
        match write {
            Write::Pause { has_reference, .. } => {
                // Without a reference, it changes the dates of a pause that it overlaps.
                let overlaps = |other: &Range<u64>| other.start < period.end && period.start < other.end;
                terms.pauses.retain(|(time, is_named)| has_reference || *is_named || !overlaps(time));
                terms.pauses.push((period, has_reference));
                terms.cancellation_may_move |= terms.cancels_at > Some(today);
            }
            Write::EndPauses => terms.pauses.clear(),
            Write::Hold | Write::Lift => terms.is_held = write == Write::Hold,
            Write::Cancel { delay } => {
                (terms.cancels_at, terms.cancellation_may_move) = (Some(today + delay), false);
            }
            Write::Withdraw => terms.cancels_at = None,
            _ => {
                let last = self.last.take().unwrap();
                *terms = Terms { promise: None, ..last.terms };
                last.grant
                    .into_iter()
                    .for_each(|at| grants[at].removed = grants[at].removed.xor(Some(today)));
                let recalculates =
                    matches!(last.write, Write::Refund(_) | Write::Withdraw | Write::Cancel { .. });
                *recalculated += if recalculates { today - last.day } else { 0 };
            }
        }
        if matches!(write, Write::Pause { .. } | Write::EndPauses | Write::Undo) {
            let scheduled =
                changes.iter_mut().chain(&mut terms.promise).filter(|change| change.starts > today);
            scheduled.for_each(|change| change.may_move = true);
        }
    }
}

/// The plans whose entitlement a license has, unless it does not play.
pub fn served(license: &Value) -> Option<BTreeSet<Plan>> {
    let has = |plan: &Plan| items(&license["entitlements"]).any(|it| *it == plan.name());
    (license["term"]["status"] == "active").then(|| Plan::ALL.into_iter().filter(has).collect())
}
