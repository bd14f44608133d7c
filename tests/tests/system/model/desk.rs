//! What customers, support staff and operators do with terminals and codes.

use super::action::Action::{self, *};
use super::action::Version::{V1, V2};
use super::client::{ASSIST, LICENSE, OPERATE};
use super::customer::{DAY, MINUTE, NEVER};
use super::laws::Law;
use super::license::{License, PaymentKind};
use super::manual::*;
use super::office::{Cluster as _, items};
use super::outcome::{Outcome, Stop, require, was_taken};
use super::world::World;
use events::identity::hardware_key::SoftwareKey;
use serde_json::{Value, json};
use std::collections::BTreeSet;

impl World<'_> {
    pub fn assist(&mut self, action: Action) -> Outcome {
        let terminal = self.terminal();
        let device = self.cluster.fleet.device(terminal);
        if matches!(
            action,
            Buy(_) | BuyByPlanName(_) | TypeCard | TypeVoidCode | Attach { by_code: true } | Reissue | Bind
        ) {
            // A customer types a code once the screen is up to date.
            self.settle(&[terminal])?;
            require(self.books.devices[terminal].is_free(self.cluster.now()), CALLS_SUPPORT)?;
        }
        let now = self.cluster.now();
        match action {
            Buy(days) | BuyByPlanName(days) => self.buy(terminal, days, false)?,
            TypeCard => self.buy(terminal, 30, true)?,
            TypeVoidCode => {
                let (code, id) = self.sell(30, false, false)?;
                self.write(LICENSE, "/v1/codes/void", json!({ "code": code }))?;
                self.write(LICENSE, "/v1/codes/restore", json!({ "code": code }))?;
                self.write(LICENSE, "/v1/codes/replace", json!({ "license": id, "code": self.code(1) }))?;
                self.type_code(terminal, &code);
            }
            Detach => {
                self.change(V2, "detach", json!({}))?;
                self.store(self.customer, License { is_attached: false, ..self.license()? });
            }
            Attach { by_code } => {
                let mut license = self.license()?;
                require(!license.is_attached, HAS_DEVICE)?;
                if by_code {
                    self.change(V2, "code", json!({ "code": self.code(0) }))?;
                    license.code = Some(self.code(0));
                    self.store(self.customer, license.clone());
                    self.enter_code(terminal, &self.code(0))?;
                } else {
                    self.change(V2, "device", json!({ "device": device }))?;
                }
                self.attach(terminal, license);
            }
            ReplaceTerminal(version) => {
                let new = self.spare()?;
                let to = self.cluster.device(new);
                let from = self.get(&format!("/v1/licenses/{}", self.license()?.id))["device"].take();
                match version {
                    V1 => self.change(V1, "transfer", json!({ "from": from, "to": to }))?,
                    V2 => self.change(V2, "device", json!({ "device": to }))?,
                };
                self.attach(new, self.license()?);
            }
            SellTerminal => self.sell_terminal()?,
            Reissue => {
                self.change(V1, "reissue", json!({ "code": self.code(0) }))?;
                self.books.devices[terminal].has_code_from_dispute =
                    now < self.cluster.terminal(terminal).disputed_until;
                if self.books.entitlements(terminal, now).is_some() {
                    self.type_code(terminal, &self.code(0));
                }
                self.store(self.customer, License { code: Some(self.code(0)), ..self.license()? });
            }
            Bind => {
                require(self.books.entitlements(terminal, now).is_some(), NO_SESSION)?;
                let chip = SoftwareKey::from_seed(self.name("chip").as_bytes());
                let body = json!({ "key": chip.public(), "replace": self.books.devices[terminal].is_bound });
                self.cluster.terminal(terminal).chip = Some(chip.clone());
                self.cluster.terminal(terminal).has_new_chip = true;
                self.cluster.fleet.set_chip(terminal, Some(chip));
                self.cluster.reboot(terminal);
                self.cluster.pass(150);
                self.books.devices[terminal].is_bound |=
                    was_taken(self.arrange(ASSIST, &self.device_path(terminal, "/bind"), body))?;
                self.cluster.heal_within(6 * MINUTE);
                self.settle(&[terminal])?;
            }
            Unbind => {
                self.write(ASSIST, &self.device_path(terminal, "/unbind"), json!({}))?;
                self.books.devices[terminal].is_bound = false;
                self.end_decision(terminal);
            }
            Command(kind) => {
                self.command(terminal, kind, (kind == "throttle").then_some(120))?;
                self.cluster.heal_within(if kind == "throttle" { 12 } else { 3 } * MINUTE);
            }
            Restrict(days) => {
                self.command(terminal, "restrict", (days > 0).then_some(days * 86_400))?;
                // While a decided clone flag is open, the command affects only the copies.
                let flags = self.get(&format!("/v1/flags?device={device}&rule=clone&open=true"));
                if items(&flags["flags"]).next().is_none() {
                    self.books.devices[terminal].restricted_until =
                        if days > 0 { now + days * DAY } else { NEVER };
                } else if self.is_undecided(terminal) {
                    self.review_restriction(terminal)?;
                }
            }
            Revoke => {
                self.command(terminal, "revoke", None)?;
                self.books.devices[terminal].is_revoked = true;
            }
            Reinstate => {
                self.command(terminal, "reinstate", None)?;
                self.note_reinstatement(terminal);
            }
            MarkStolen => {
                self.write(ASSIST, &self.device_path(terminal, "/stolen"), json!({}))?;
                self.books.devices[terminal].is_stolen = true;
            }
            MarkFound => {
                self.write(OPERATE, &self.device_path(terminal, "/found"), json!({}))?;
                if std::mem::take(&mut self.books.devices[terminal].is_stolen)
                    && !self.books.devices[terminal].is_revoked
                {
                    self.note_reinstatement(terminal);
                }
            }
            Retire => {
                let license = self.license()?;
                let new = self.spare()?;
                let done = self.write(
                    OPERATE,
                    "/v1/retirements",
                    json!({ "devices": [device], "detach_license": true }),
                )?;
                let refused = &done["devices"][0]["refused"];
                if !refused.is_null() {
                    return Err(self.judge_refusal("/v1/retirements", refused));
                }
                self.books.devices[terminal].is_retired = true;
                self.cluster.fleet.cut_power(terminal);
                self.attach(new, license);
                self.store(self.customer, License { is_attached: false, ..self.license()? });
            }
            _ => self.bill(action)?,
        }
        Ok(())
    }

    /// The remaining paid time becomes a code, which the customer types at a new terminal.
    fn sell_terminal(&mut self) -> Outcome {
        let old = self.license()?;
        let new = self.spare()?;
        self.cluster.terminal(new);
        self.settle(&[new])?;
        let now = self.cluster.now();
        let code = self.code(0);
        let plan = self.get(&format!("/v1/licenses/{}", old.id))["plan"].take();
        let has_sports = plan["name"] == "sports";
        let has = |name: &&str| items(&plan["entitlements"]).any(|it| it == name);
        let entitlements =
            BTreeSet::from_iter(["tv", "basic", "sports", "news", "kids"].into_iter().filter(has));
        self.change(V1, "convert-to-code", json!({ "code": code }))?;
        Law::NothingElsePlays.check(!old.loses_add_on_within_paid_time(now), || {
            "the code has one plan for time that had two".into()
        })?;
        let mut license = License {
            id: self.code_id(&code),
            is_prepaid: true,
            has_sports,
            has_timeline: self.books.has_timeline(),
            special_order: Some(entitlements).filter(|all| *all != self.books.plan(has_sports).1),
            ..License::default()
        };
        let at = self.enter_code(new, &code)?;
        // A renewal has paid until its date, so the code may also hold what ending the pauses would give.
        let mut resumed = old.clone();
        resumed.lift(now, |_| true);
        let [least, most] = [&old, &resumed].map(|it| NEVER.min(at + it.unused(now)));
        let ends = self.get(&format!("/v1/licenses/{}", license.id))["expires"].as_u64().unwrap_or_default();
        license.add_first_code(None, at, ends.min(most).max(least));
        self.attach(new, License { code: Some(code), ..license });
        Ok(())
    }

    /// The customer buys a code and types it, whatever the terminal has. docs/customers/codes.md has the results.
    fn buy(&mut self, terminal: usize, days: u64, is_top_up: bool) -> Outcome {
        let has_sports = self.customer == 1;
        let (code, id) = self.sell(days, has_sports, is_top_up)?;
        let old = self.books.license_on(terminal).cloned();
        let old_plan =
            old.as_ref().map(|old| self.get(&format!("/v1/licenses/{}", old.id))["plan"]["name"].take());
        let has_same_plan = old_plan.is_some_and(|name| name == self.books.plan(has_sports).0);
        let keeps_device = |old: &License, at| old.service_ends(at) > at || old.resumes_at(at).is_some();
        let at = self.enter_code(terminal, &code)?;
        let stays_unused = old.as_ref().is_some_and(|old| {
            if is_top_up && !old.blocks_cards(at) { old.ends(at) == NEVER } else { keeps_device(old, at) }
        });
        let fate =
            self.get(&format!("/v1/sales?reference={}", self.name("order")))["codes"][0]["fate"].take();
        let result =
            Law::PaidServiceStays.check((fate == "unused") == stays_unused, || format!("the code is {fate}"));
        self.check_owner(terminal, result)?;
        if stays_unused {
            return Err(Stop::Refused(CODE_STAYS_UNUSED));
        }
        let reference = self.books.has_ledgers().then_some(id.clone());
        let is_extended = |old: &License| {
            is_top_up
                && !old.blocks_cards(at)
                && (keeps_device(old, at) || old.cancels_at.is_none() && has_same_plan)
        };
        if let Some(mut license) = old.filter(is_extended) {
            license.restart(at);
            license.add_credit(PaymentKind::Card, reference, at, days * DAY);
            self.store(self.customer, license);
        } else {
            let order = Some(self.name("order"));
            let mut license =
                License { id, order, code: Some(code), is_prepaid: true, has_sports, ..License::default() };
            license.has_timeline = self.books.has_timeline();
            if is_top_up {
                license.add_credit(PaymentKind::FirstCode, reference, at, days * DAY);
            } else {
                license.add_first_code(reference, at, if days == 0 { NEVER } else { at + days * DAY });
            }
            self.attach(terminal, license);
        }
        Ok(())
    }

    fn spare(&self) -> Outcome<usize> {
        self.books.spares.clone().next().ok_or(Stop::Skipped(NO_SPARE))
    }

    fn attach(&mut self, terminal: usize, license: License) {
        self.books.spares.start += usize::from(terminal == self.books.spares.start);
        self.books.customers[self.customer].terminal = terminal;
        self.cluster.terminal(terminal).activated_with = None;
        self.store(self.customer, License { is_attached: true, ..license });
        self.end_decision(terminal);
    }

    /// Like [`World::type_code`], for a code that the cluster must answer.
    fn enter_code(&mut self, terminal: usize, code: &str) -> Outcome<u64> {
        let at = self.type_code(terminal, code);
        let screen = self.cluster.fleet.screen(terminal).unwrap();
        let result = Law::PaidServiceStays
            .check(!screen.code_pending, || format!("a code gets no answer\n{screen:?}"));
        self.check_owner(terminal, result).map(|()| at)
    }

    /// Returns the time at which the cluster answered.
    pub fn type_code(&mut self, terminal: usize, code: &str) -> u64 {
        self.cluster.fleet.type_this_code(terminal, code.parse().unwrap());
        // Several activations in a row wait for the device's rate limit.
        for attempt in 0..800 {
            self.cluster.pass(if attempt < 5 { 1 } else { 5 });
            if self.cluster.fleet.screen(terminal).is_some_and(|screen| !screen.code_pending) {
                break;
            }
        }
        self.trace.push(format!("    a code is typed at terminal {terminal}"));
        self.cluster.now()
    }

    pub fn command(&mut self, terminal: usize, kind: &str, seconds: Option<u64>) -> Outcome<Value> {
        let permission = if matches!(kind, "challenge" | "rekey" | "reinstate") { ASSIST } else { OPERATE };
        let body = json!({ "kind": kind, "by": "model", "for_seconds": seconds });
        self.write(permission, &self.device_path(terminal, "/operations"), body)
    }

    pub fn note_reinstatement(&mut self, terminal: usize) {
        let device = &mut self.books.devices[terminal];
        device.restricted_until = 0;
        device.is_revoked = false;
        device.has_confirmed_owner = false;
        self.end_decision(terminal);
        self.cluster.lenient_until = self.cluster.now() + 61 * MINUTE;
    }
}
