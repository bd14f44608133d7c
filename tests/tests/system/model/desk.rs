//! What customers, support staff and operators do with terminals and codes.

use super::action::Action::{self, *};
use super::action::Version::{V1, V2};
use super::client::{ASSIST, LICENSE, OPERATE};
use super::customer::{DAY, License, MINUTE, NEVER};

use super::office::{Cluster as _, items};
use super::promise::{Outcome, Stop, require, was_taken};
use super::world::World;
use events::identity::hardware_key::SoftwareKey;
use serde_json::{Value, json};

impl World<'_> {
    pub fn assist(&mut self, action: Action) -> Outcome {
        let terminal = self.terminal();
        let device = self.cluster.fleet.device(terminal);
        if matches!(action, Buy(_) | TypeCard | TypeVoidCode | Attach { by_code: true } | Reissue | Bind) {
            // A customer types a code once the screen is up to date.
            self.settle(&[terminal])?;
            require(self.books.devices[terminal].is_free(self.cluster.now()))?;
        }
        let now = self.cluster.now();
        match action {
            Buy(days) => {
                require(
                    self.license()
                        .ok()
                        .is_none_or(|old| old.last_paid(now).max(old.service_ends(now)) == now),
                )?;
                let has_sports = self.customer == 1;
                let (code, id) = self.sell(days, has_sports, false)?;
                let mut license = License {
                    id: id.clone(),
                    order: Some(self.name("order")),
                    has_sports,
                    ..License::default()
                };
                let at = self.type_code(terminal, &code);
                let reference = (self.books.level >= 13).then_some(id);
                license.add_prepaid(reference, at, at..if days == 0 { NEVER } else { at + days * DAY });
                self.attach(terminal, License { code: Some(code), ..license });
            }
            TypeCard => {
                let mut license = self.license()?;
                require(license.is_attached && (now + 5 * MINUTE..NEVER).contains(&license.ends(now)))?;
                self.avoid_card_defect(&license, now)?;
                let (code, id) = self.sell(30, false, true)?;
                let at = self.type_code(terminal, &code);
                license.add_credit((self.books.level >= 13).then_some(id), at, 30 * DAY);
                self.store(self.customer, License { cancels_at: None, ..license });
            }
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
                require(!license.is_attached)?;
                if by_code {
                    require(license.plays(now) && license.plays(now + 5 * MINUTE))?;
                    self.change(V2, "code", json!({ "code": self.code(0) }))?;
                    self.type_code(terminal, license.code.insert(self.code(0)));
                } else {
                    self.change(V2, "device", json!({ "device": device }))?;
                }
                self.attach(terminal, license);
            }
            ReplaceTerminal(version) => {
                let new = self.spare()?;
                let to = self.cluster.device(new);
                match version {
                    V1 => self.change(V1, "transfer", json!({ "from": device, "to": to }))?,
                    V2 => self.change(V2, "device", json!({ "device": to }))?,
                };
                self.attach(new, self.license()?);
            }
            SellTerminal => self.sell_terminal()?,
            Reissue => {
                require(self.books.entitlements(terminal, now).is_some())?;
                self.change(V1, "reissue", json!({ "code": self.code(0) }))?;
                self.type_code(terminal, &self.code(0));
                self.store(self.customer, License { code: Some(self.code(0)), ..self.license()? });
            }
            Bind => {
                require(self.books.level >= 13 && self.books.entitlements(terminal, now).is_some())?;
                let chip = SoftwareKey::from_seed(self.name("chip").as_bytes());
                let body = json!({ "key": chip.public(), "replace": self.books.devices[terminal].is_bound });
                self.cluster.terminal(terminal).chip = Some(chip.clone());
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
                self.cluster.forget_copies(Some(terminal));
            }
            Command(kind) => {
                self.command(terminal, kind, (kind == "throttle").then_some(120))?;
                self.cluster.heal_within(if kind == "throttle" { 12 } else { 3 } * MINUTE);
            }
            Restrict(days) => {
                self.command(terminal, "restrict", (days > 0).then_some(days * 86_400))?;
                // While a decided clone flag is open, the command affects only the copies.
                let flags = self.get(&format!("/v1/flags?device={device}&kind=clone&open=true"));
                if items(&flags["flags"]).next().is_none() {
                    self.books.devices[terminal].restricted_until =
                        if days > 0 { now + days * DAY } else { NEVER };
                }
            }
            Revoke => {
                self.command(terminal, "revoke", None)?;
                self.books.devices[terminal].is_revoked = true;
            }
            Reinstate => {
                self.avoid_reinstatement_defect(terminal, now)?;
                self.command(terminal, "reinstate", None)?;
                self.note_reinstatement(terminal);
            }
            MarkStolen => {
                self.write(ASSIST, &self.device_path(terminal, "/stolen"), json!({}))?;
                self.books.devices[terminal].is_stolen = true;
            }
            MarkFound => {
                require(self.books.devices[terminal].is_stolen)?;
                self.write(OPERATE, &self.device_path(terminal, "/found"), json!({}))?;
                self.books.devices[terminal].is_stolen = false;
                if !self.books.devices[terminal].is_revoked {
                    self.note_reinstatement(terminal);
                }
            }
            Retire => {
                require(self.books.level >= 13)?;
                let license = self.license()?;
                let new = self.spare()?;
                let done = self.write(
                    OPERATE,
                    "/v1/retirements",
                    json!({ "devices": [device], "detach_license": true }),
                )?;
                require(done["devices"][0]["refused"].is_null())?;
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
        require(
            old.open_holds(now).count() == 0 && old.paid_again_at(now).is_none() && !old.has_add_on_at(now),
        )?;
        let code = self.code(0);
        self.change(V1, "convert-to-code", json!({ "code": code }))?;
        let mut license =
            License { id: self.code_id(&code), has_sports: old.has_sports_at(now), ..License::default() };
        let at = self.type_code(new, &code);
        license.add_prepaid(None, at, at..NEVER.min(at + old.paid_until(now) - now));
        self.attach(new, License { code: Some(code), ..license });
        Ok(())
    }

    fn spare(&self) -> Outcome<usize> {
        self.books.spares.clone().next().ok_or(Stop::Skipped)
    }

    fn attach(&mut self, terminal: usize, license: License) {
        self.books.spares.start += usize::from(terminal == self.books.spares.start);
        self.books.customers[self.customer].terminal = terminal;
        self.store(self.customer, License { is_attached: true, ..license });
        self.cluster.forget_copies(Some(terminal));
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
        let refusal = self.cluster.fleet.screen(terminal).and_then(|screen| screen.code_refused);
        self.trace.push(format!("    a code is typed at terminal {terminal}; refused: {refusal:?}"));
        self.cluster.now()
    }

    pub fn command(&mut self, terminal: usize, kind: &str, seconds: Option<u64>) -> Outcome<Value> {
        let permission = if matches!(kind, "challenge" | "rekey" | "reinstate") { ASSIST } else { OPERATE };
        let body = json!({ "kind": kind, "by": "model", "for_seconds": seconds });
        let done = self.write(permission, &self.device_path(terminal, "/operations"), body)?;
        require(done["duplicate"] != true).map(|()| done)
    }

    fn avoid_reinstatement_defect(&self, terminal: usize, now: u64) -> Outcome {
        self.corrected_at_level_14(
            self.books.license_on(terminal).is_some_and(|it| it.has_hold("suspension", now)),
        )
    }

    pub fn note_reinstatement(&mut self, terminal: usize) {
        let device = &mut self.books.devices[terminal];
        device.restricted_until = 0;
        device.is_revoked = false;
        device.has_confirmed_owner = false;
        self.cluster.forget_copies(Some(terminal));
        self.cluster.lenient_until = self.cluster.now() + 61 * MINUTE;
    }
}
