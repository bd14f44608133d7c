//! The actions of shops and billing staff. They need only the API, so they also run against a real cluster.

use super::action::Action::{self, *};
use super::action::Version::{self, V1, V2};
use super::action::{Days, Review};
use super::client::{ADMINISTER, LICENSE, LICENSE_BY_STAFF, Role, SELL};
use super::customer::{DAY, LastChange, MINUTE, NEVER};
use super::laws::Law;
use super::license::{Hold as LicenseHold, License, PaymentKind};
use super::manual::*;
use super::office::{Cluster, Model, items, pending_change, text};
use super::outcome::{Outcome, Stop, require};
use events::ids::LicenseId;
use serde_json::{Value, json};

pub const RESELLER: &str = "north";

impl<C: Cluster> Model<C> {
    /// Skips the actions of others.
    pub fn bill(&mut self, action: Action) -> Outcome {
        let now = self.cluster.now();
        match action {
            Subscribe(days) => self.subscribe(0, days, now),
            SubscribeLater(days) => self.subscribe(3, days, now),
            IssueByPlanName => {
                [false, true].into_iter().try_for_each(|it| self.sell(30, it, false).map(drop))
            }
            EditPlan => self.define_plans(self.books.has_catalog && !self.books.plans_have_news),
            SetGrace(days) => self.set_grace(days),
            Import(size) => self.import(size, now),
            PayMany(size) => self.pay_many(size, now),
            SuspendMany(size, review) => self.suspend_many(size, review, now),
            Undo => {
                let LastChange { version, index, mut before, .. } =
                    self.books.customers[self.customer].undo.clone().ok_or(Stop::Skipped(NO_CHANGE))?;
                self.change(version, "undo", json!({ "change": index }))?;
                let undone = self.license()?;
                let ends_cancellation = version == V2 && undone.cancels_at != before.cancels_at;
                before.interruptions.extend(undone.interruption(now).filter(|_| ends_cancellation));
                self.store(self.customer, before);
                Ok(())
            }
            _ => {
                let before = self.license()?;
                let mut license = before.clone();
                let undo = self.edit(action, &mut license, now)?;
                self.store(self.customer, license);
                self.books.customers[self.customer].undo =
                    undo.map(|(version, index)| LastChange { version, index, at: now, before });
                Ok(())
            }
        }
    }

    /// Posts to a route of the customer's license. Returns what an undo needs, if anything changed.
    pub fn change(&mut self, version: Version, route: &str, body: Value) -> Outcome<Option<(Version, u64)>> {
        let license = self.license()?;
        let is_kept = matches!(route, "reissue" | "convert-to-code");
        if version == V1 && !is_kept && !self.books.has_timeline() {
            return Ok(self.log_request(route, &body)?.map(|index| (version, index)));
        }
        let path = format!("/v{}/licenses/{}/{route}", if is_kept { 1 } else { 2 }, license.id);
        let is_for_staff = match route {
            "device" => license.is_attached,
            "detach" => license.has_hold("fraud", self.cluster.now()),
            _ => false,
        };
        let done = self.write(if is_for_staff { &LICENSE[1..] } else { LICENSE }, &path, body)?;
        Ok(done["index"].as_u64().filter(|_| done["duplicate"] == false).map(|index| (version, index)))
    }

    /// Returns the code and its ID.
    pub fn sell(&mut self, days: Days, has_sports: bool, is_top_up: bool) -> Outcome<(String, String)> {
        let code = self.code(has_sports.into());
        let (name, mut entitlements) = self.books.plan(has_sports);
        if matches!(self.action, BuyByPlanName(_) | IssueByPlanName) && self.books.knows_plan(has_sports) {
            entitlements.clear();
        }
        let plan = json!({ "name": name, "entitlements": entitlements, "term_seconds": days * 86_400, "lease_seconds": 259_200 });
        let order = json!({ "plan": plan, "reseller": RESELLER, "codes": [code], "reference": self.name("order"),
            "top_up": is_top_up.then_some("any_plan") });
        self.arrange(SELL, "/v1/codes", order)?;
        self.books.sold_plans.insert(has_sports);
        Ok((code.clone(), self.code_id(&code)))
    }

    pub fn code_id(&self, code: &str) -> String {
        LicenseId::from_bytes(*self.cluster.keyring().code_digest(&code.parse().unwrap()).as_bytes())
            .to_string()
    }

    fn edit(&mut self, action: Action, license: &mut License, now: u64) -> Outcome<Option<(Version, u64)>> {
        let reference = self.name("invoice");
        let caller = self.caller(LICENSE);
        let last_paid = Some(license.last_paid(now)).filter(|end| *end != NEVER).unwrap_or(now);
        let in_days = |days: Days| (days > 0).then_some(now + days * DAY);
        match action {
            Pay { gap, days } => {
                let starts =
                    last_paid.saturating_add_signed(gap * DAY as i64) - if gap == 0 { C::OVERLAP } else { 0 };
                let until = starts + days * DAY;
                license.add_period(PaymentKind::Recurring, Some(reference.clone()), now, starts..until);
                self.change(
                    V2,
                    "payments",
                    json!({ "reference": reference, "starts": starts, "until": until }),
                )
            }
            PayOtherPlan { .. } | AllowTime(_) | CancelAtPeriodEnd | GiveAddOn(_) | AddPause | LiftLatest => {
                self.edit_terms(action, license, now)
            }
            Credit(days) => {
                license.add_credit(PaymentKind::Once, Some(reference.clone()), now, days * DAY);
                self.change(
                    V2,
                    "payments",
                    json!({ "reference": reference, "credit_seconds": days * 86_400 }),
                )
            }
            Refund(back) => {
                let recent = license.payments.iter().rev().filter(|it| now < it.recorded + 400 * DAY);
                let reference = recent.filter_map(|it| it.reference.clone()).take(back + 1).last();
                require(reference.is_some(), NO_PAYMENT)?;
                license.refund_one(&reference);
                self.change(V2, "refunds", json!({ "reference": reference }))
            }
            Card(version) => {
                if version == V1 {
                    license.restart(now);
                }
                let (code, id) = self.sell(30, false, true)?;
                license.add_credit(PaymentKind::Card, self.books.has_ledgers().then_some(id), now, 30 * DAY);
                self.change(version, "top-up", json!({ "code": code }))
            }
            Renew(days) | RenewUntil(days) => {
                let expires = if action == Renew(days) { last_paid } else { now } + days * DAY;
                let kind = if self.books.has_ledgers() { PaymentKind::Recurring } else { PaymentKind::Once };
                license.restart(now);
                license.renew(kind, now, expires, self.books.level >= 15);
                self.change(V1, "renew", json!({ "expires": expires }))
            }
            VoidOrder => {
                let order = license.order.clone().ok_or(Stop::Skipped(NO_ORDER))?;
                // The books would use up merged credit earlier than the ledger does.
                let merged = license.payments.iter().filter(|it| now >= it.recorded + 400 * DAY);
                let has_old_code = merged.clone().any(|it| it.kind == PaymentKind::FirstCode);
                let has_later_payment = license.invoices.iter().any(|it| it.is_recurring);
                let credit = merged.map(|it| it.credit.min(400 * DAY)).sum::<u64>();
                // Nor does the ledger charge merged credit for the time between a voided code and a later invoice.
                require(
                    credit <= 365 * DAY && !(credit > 0 && has_old_code && has_later_payment),
                    NO_PAYMENT,
                )?;
                license.import = None;
                license.void(now);
                let body = json!({ "reference": order });
                self.write(LICENSE, "/v1/sales/void", body).map(|_| None)
            }
            Pause(V1, days) => {
                license.lift(now, |hold| hold.is_v1_pause());
                license.hold("pause", None, now..now + days * DAY);
                self.change(V1, "pause", json!({ "until": in_days(days) })).map(|_| None)
            }
            Pause(..) | PauseLater => {
                let time = if let Pause(_, days) = action {
                    now..now + days * DAY
                } else {
                    now + 3 * DAY..now + 9 * DAY
                };
                let replaces_any = !license.has_timeline;
                let is_replaced = |hold: &LicenseHold| {
                    let overlaps = hold.time.start < time.end && time.start < hold.time.end;
                    hold.name == "pause"
                        && hold.index.is_none()
                        && hold.may_be_lifted_by(caller)
                        && (overlaps || replaces_any)
                };
                license.pause(now, LicenseHold::new("pause", Some(caller), time.clone()), is_replaced);
                self.change(V2, "holds", json!({ "name": "pause", "starts": time.start, "until": time.end }))
                    .map(|_| None)
            }
            Hold(name) => {
                license.hold(name, Some(caller), now..NEVER);
                self.change(V2, "holds", json!({ "name": name }))
            }
            Lift(name) => {
                license.lift(now, |hold| hold.name == name && hold.may_be_lifted_by(caller));
                self.change(V2, "holds/lift", json!({ "name": name }))?;
                self.check_holds_remain(license, now).map(|()| None)
            }
            Suspend => {
                let was_paused = license.has_hold("pause", now);
                license.lift(now, |hold| hold.is_v1_pause());
                license.hold("suspension", None, now..NEVER);
                Ok(self.change(V1, "suspend", json!({}))?.filter(|_| !was_paused))
            }
            Resume => {
                license.lift(now, |hold| hold.time.contains(&now) && hold.may_be_lifted_by(caller));
                self.change(V1, "resume", json!({}))?;
                self.check_holds_remain(license, now).map(|()| None)
            }
            Cancel(version, days) => {
                let mut ends = now + days * DAY;
                // In version 1, a cancellation on the last paid day keeps the end time.
                if version == V1 && (license.ends(now)..=license.ends(now) + DAY).contains(&ends) {
                    ends = license.ends(now);
                }
                // It can only shorten a license, so it leaves one alone that has ended for good.
                let shortens = license.cancels_at != Some(ends)
                    && (license.service_ends(now) > now || license.resumes_at(now).is_some());
                // Without the timeline, canceling a canceled license changes nothing.
                let is_repeated =
                    !license.has_timeline && license.cancels_at.is_some_and(|it| it.max(now) == ends);
                if version == V2 && !is_repeated || version == V1 && shortens {
                    let shortens_pause = version == V1 && license.service_ends(now) > now;
                    license.cancel(now, Some(ends));
                    license.lift(ends, |hold| shortens_pause && hold.is_v1_pause());
                }
                self.change(
                    version,
                    if version == V1 { "cancel" } else { "cancellation" },
                    json!({ "ends": in_days(days) }),
                )
            }
            WithdrawCancellation => {
                license.cancel(now, None);
                self.change(V2, "cancellation/withdraw", json!({}))
            }
            ChangePlan(version, days) => {
                let has_sports = license.name_other_plan();
                license.choices.retain(|at| *at <= now);
                license.choices.push(now + days * DAY);
                let (name, entitlements) = self.books.plan(has_sports);
                let mut body = match version {
                    V1 => {
                        json!({ "name": name, "entitlements": entitlements })
                    }
                    V2 => json!({ "plan": name }),
                };
                body["starts"] = json!(in_days(days));
                self.change(version, "plan", body)
            }
            ToggleAddOn => {
                license.has_add_on ^= true;
                license.add_on_until = 0;
                self.change(
                    V2,
                    "add-ons",
                    json!({ "add_ons": license.has_add_on.then_some("kids").as_slice() }),
                )
            }
            Rename => {
                license.name = Some(self.name("renamed"));
                license.import = None;
                self.change(V2, "customer", json!({ "customer": license.name })).map(|_| None)
            }
            Erase => {
                let name = license.name.take().ok_or(Stop::Skipped(NO_NAME))?;
                self.write(ADMINISTER, "/v1/erasures", json!({ "name": name, "confirm": true }))?;
                self.books.reasons.erase(&license.id);
                self.books
                    .erased
                    .extend([Some(name), license.order.take(), license.import.take()].into_iter().flatten());
                Ok(None)
            }
            ImportAgain => {
                // A newer export names the end of the last invoice, which adds no time.
                let invoices = || license.payments.iter().filter(|it| it.kind == PaymentKind::Recurring);
                let last = invoices().max_by_key(|it| it.period.end).ok_or(Stop::Skipped(NO_EXPORT))?;
                let billed = License { payments: invoices().cloned().collect(), ..License::default() };
                require(
                    license.import.is_some() && license.is_attached && billed.paid_again_at(now).is_none(),
                    NO_EXPORT,
                )?;
                let row = json!({ "customer": license.name, "reference": license.import, "plan": "basic", "paid_until": last.period.end });
                self.write(SELL, "/v2/license-imports", json!({ "licenses": [row] })).map(|_| None)
            }
            _ => panic!("`World::take` has no arm for {action:?}"),
        }
    }

    fn check_holds_remain(&mut self, license: &License, now: u64) -> Outcome {
        for hold in license.open_holds(now + C::TOLERANCE).filter(|hold| hold.owner.is_some()) {
            let found = &self.get(&format!("/v2/licenses/{}", license.id))["holds"];
            let is_open =
                |it: &Value| it["name"] == hold.name && it["until"].as_u64().is_none_or(|until| until > now);
            Law::Roles.check(items(found).any(is_open), || format!("{hold:?} was lifted"))?;
        }
        Ok(())
    }

    pub fn define_plans(&mut self, with_news: bool) -> Outcome {
        let mut edited = self.books.clone();
        edited.plans_have_news = with_news;
        edited.has_catalog = true;
        for (name, entitlements) in [false, true].map(|has_sports| edited.plan(has_sports)) {
            let grace = self.books.has_timeline().then_some(self.books.grace / 1_000);
            self.write(
                SELL,
                "/v2/plans",
                json!({ "name": name, "entitlements": entitlements, "grace_seconds": grace }),
            )?;
        }
        self.books = edited;
        Ok(())
    }

    fn subscribe(&mut self, gap: i64, days: Days, now: u64) -> Outcome {
        require(self.license().ok().is_none_or(|old| !old.could_play(now)), HAS_LICENSE)?;
        let device = self.cluster.device(self.books.customers[self.customer].terminal);
        let name = Some(self.name("customer"));
        let body = json!({ "reference": self.name("subscription"), "customer": name, "plan": "basic", "device": device });
        let id = text(&self.write(SELL, "/v2/licenses", body)?["license"]["license"]);
        let mut license = License {
            id,
            name,
            order: Some(self.name("subscription")),
            is_attached: device.is_some(),
            has_timeline: self.books.has_timeline(),
            ..License::default()
        };
        self.store(self.customer, license.clone());
        self.edit(Pay { gap, days }, &mut license, now)?;
        self.store(self.customer, license);
        Ok(())
    }

    fn import(&mut self, size: usize, now: u64) -> Outcome {
        let new = Vec::from_iter((0..size).filter(|at| self.books.customers[*at].license.is_none()));
        require(!new.is_empty(), HAS_LICENSE)?;
        let rows = Vec::from_iter(new.iter().map(|at| {
            json!({ "customer": self.name(&format!("customer-{at}")), "reference": self.name(&format!("row-{at}")), "plan": "basic",
                "paid_until": now + 300 * DAY, "device": self.cluster.device(self.books.customers[*at].terminal) })
        }));
        let done = self.write(SELL, "/v2/license-imports", json!({ "licenses": rows }))?;
        for ((at, row), done) in new.into_iter().zip(rows).zip(items(&done["rows"])) {
            if !done["refused"].is_null() {
                let device = &self.books.devices[self.books.customers[at].terminal];
                let has_cause = !self.books.has_catalog || device.is_revoked || device.is_stolen;
                Law::ResponsesAreTrue
                    .check(has_cause, || format!("a row is refused without cause: {done}"))?;
                continue;
            }
            let mut license = License {
                id: text(&done["license"]),
                name: Some(text(&row["customer"])),
                order: Some(text(&row["reference"])),
                import: Some(text(&row["reference"])),
                is_attached: row["device"].is_string(),
                ..License::default()
            };
            license.add_period(PaymentKind::Recurring, None, now, now..now + 300 * DAY);
            self.store(at, license);
        }
        Ok(())
    }

    fn first_licenses(
        &self,
        size: usize,
        is_wanted: impl Fn(usize, &License) -> bool,
    ) -> Outcome<Vec<(usize, License)>> {
        let all = self.books.customers.iter().enumerate();
        let wanted = all.filter_map(|(at, it)| {
            Some((at, it.license.clone().filter(|license| is_wanted(it.terminal, license))?))
        });
        Some(Vec::from_iter(wanted.take(size))).filter(|all| !all.is_empty()).ok_or(Stop::Skipped(NO_LICENSE))
    }

    fn pay_many(&mut self, size: usize, now: u64) -> Outcome {
        let licenses = self.first_licenses(size, |_, _| true)?;
        let reference = self.name("run");
        let until = now + 400 * DAY;
        let rows = licenses.iter().map(
            |(_, it)| json!({ "license": it.id, "reference": reference, "starts": now, "until": until }),
        );
        let done = self.write(LICENSE, "/v2/payments", json!({ "payments": Value::from_iter(rows) }))?;
        for (row, (at, mut license)) in licenses.into_iter().enumerate() {
            let refused = &done["rows"][row]["refused"];
            if !refused.is_null() {
                let is_useless = license.paid_until(now) >= until || license.cancels_at.is_some();
                Law::ResponsesAreTrue.check(is_useless && self.caller(LICENSE) != Role::Shop, || {
                    format!("a row is refused without cause: {refused}")
                })?;
                continue;
            }
            license.add_period(PaymentKind::Recurring, Some(reference.clone()), now, now..until);
            self.store(at, license);
        }
        Ok(())
    }

    fn suspend_many(&mut self, size: usize, review: Review, now: u64) -> Outcome {
        let licenses =
            self.first_licenses(size, |terminal, _| self.books.entitlements(terminal, now).is_some())?;
        let caller = self.caller(LICENSE_BY_STAFF);
        let rows = licenses.iter().map(|(_, it)| json!({ "license": it.id, "action": "suspend" }));
        let response = self.submit(
            LICENSE_BY_STAFF,
            "/v1/license-changes",
            json!({ "changes": Value::from_iter(rows) }),
        )?;
        let pending = pending_change(&response);
        match &pending {
            Some(change) if review == Review::Reject => {
                return self.arrange(ADMINISTER, &format!("{change}/reject"), json!({})).map(drop);
            }
            Some(change) => drop(self.approve(caller, change)?),
            None if caller == Role::Shop => {}
            None => {
                self.books.removals.extend(licenses.iter().map(|_| (caller, now)));
                let recent = self
                    .books
                    .removals
                    .iter()
                    .filter(|(role, at)| *role == caller && now < at + 60 * MINUTE)
                    .count();
                Law::Roles.check(recent <= 50, || {
                    format!("{caller:?} alone stopped {recent} customers in an hour")
                })?;
            }
        }
        let is_undone = review == Review::Revert && licenses.len() > 5;
        if is_undone {
            let change = pending.unwrap_or(format!("/v1/large-changes/{}", response["index"]));
            self.arrange(ADMINISTER, &format!("{change}/undo"), json!({}))?;
        }
        for (at, mut license) in licenses {
            license.hold("unpaid", Some(caller), now..if is_undone { now } else { NEVER });
            self.store(at, license);
        }
        Ok(())
    }
}
