//! Copies of terminals, and what their owners and support do about them. Only the attacker switches a copy off.

use super::action::Review;
use super::client::{ASSIST, OPERATE};
use super::customer::{Customer, DAY, Dispute, Home, MINUTE, NEVER};
use super::laws::{self, Law};
use super::manual::{NEW_CODE, NO_COPY, NO_HOME, NO_SERVICE};
use super::office::{Cluster as _, items, text};
use super::outcome::{Outcome, Stop, require, was_taken};
use super::simulated::address;
use super::world::{RESET_COOLDOWN, World};
use serde_json::{Value, json};
use tests_lab::simulated::network_digest;

/// A dispute is over this long after the last sign of a copy: docs/fraud/clones.md#copies-and-their-owners.
pub const DISPUTE_LASTS: u64 = 30 * DAY;

impl World<'_> {
    pub fn start_copy(&mut self) -> Outcome {
        let owner = self.terminal();
        let copy = self.cluster.fleet.copy(owner);
        self.switch_on_copy(owner, copy, Dispute::Open);
        Ok(())
    }

    fn switch_on_copy(&mut self, owner: usize, copy: usize, dispute: Dispute) {
        let is_first = !self.cluster.has_copy(owner);
        let device = &mut self.books.devices[owner];
        device.was_copied_since_confirmation = true;
        device.dispute = match device.dispute {
            Dispute::Open if !is_first || dispute == Dispute::Open => Dispute::Open,
            _ if device.is_bound => Dispute::Decided,
            _ if is_first => dispute,
            _ => Dispute::Open,
        };
        self.cluster.terminal(copy).copy_of = Some(owner);
        // Every second copy also has the owner's session at the authorizer.
        if self.number.is_multiple_of(2) {
            self.cluster.terminal(copy).access_token = self.cluster.terminal(owner).access_token.clone();
            // A hardware key protects only the renewal of an access token.
            if self.books.devices[owner].is_bound {
                self.cluster.terminal(copy).keeps_token_until = self.cluster.now() + 5 * MINUTE;
            }
        }
        self.cluster.terminal(owner).disputed_until = NEVER;
        if is_first {
            self.cluster.terminal(owner).copied_at = self.cluster.now();
        }
    }

    pub fn stop_copies(&mut self) -> Outcome {
        let cluster = &mut self.cluster;
        for (copy, terminal) in Vec::from_iter(cluster.terminals.extract_if(.., |_, it| it.copy_of.is_some()))
        {
            cluster.fleet.cut_power(copy);
            cluster.terminal(terminal.copy_of.unwrap()).disputed_until = cluster.now() + DISPUTE_LASTS;
        }
        Ok(())
    }

    /// A reset, a reinstatement, another license, an unbinding or a restore lets the copies compete again.
    pub fn end_decision(&mut self, owner: usize) {
        if self.cluster.has_copy(owner) {
            self.books.devices[owner].dispute = Dispute::Open;
        }
    }

    /// Ends what has lapsed while all terminals, including copies, were switched off for so many seconds.
    pub fn end_old_disputes(&mut self, silence: u64) {
        let now = self.cluster.now();
        for owner in (0..self.books.devices.len()).filter(|_| silence >= DISPUTE_LASTS) {
            if !self.books.devices[owner].is_bound {
                self.end_decision(owner);
            }
        }
        for (terminal, device) in self.books.devices.iter_mut().enumerate() {
            if self.cluster.terminals.get(&terminal).is_some_and(|it| it.disputed_until <= now) {
                device.dispute = Dispute::None;
                device.has_code_from_dispute = false;
            }
        }
    }

    /// Takes the result of a check of a customer's service. The books cannot follow an owner who is lawfully locked out, so
    /// that ends the run.
    pub fn check_owner(&mut self, terminal: usize, result: Outcome) -> Outcome {
        let Err(Stop::Broken(Law::PaidServiceStays, evidence)) = result else { return result };
        let now = self.cluster.now();
        let known = &self.cluster.terminals[&terminal];
        let waits =
            now < known.suspect_until && known.resets.last().is_some_and(|last| now < last + RESET_COOLDOWN);
        if self.may_lose_to_copy(terminal) || waits && !self.books.protects_owners() {
            return Err(Stop::Known);
        }
        Err(Stop::Broken(
            if self.is_undecided(terminal) { Law::CopiesHarmNoOwner } else { Law::PaidServiceStays },
            evidence,
        ))
    }

    pub fn is_undecided(&self, terminal: usize) -> bool {
        self.books.devices.get(terminal).is_some_and(|it| it.dispute == Dispute::Open)
    }

    pub fn may_lose_to_copy(&mut self, terminal: usize) -> bool {
        let copies = self.cluster.terminals.values().filter(|it| it.copy_of == Some(terminal)).count();
        let days = (self.cluster.now() - self.cluster.terminals[&terminal].copied_at) / DAY;
        self.is_undecided(terminal)
            && (!self.books.protects_owners()
                || laws::a_copy_may_cost_service(self.is_at_home(terminal), copies, days))
    }

    /// The network of the terminal's home, unless that has expired, or its license or customer has changed.
    fn home(&mut self, terminal: usize) -> Option<usize> {
        let (home, license) =
            (self.books.devices.get(terminal)?.home.as_ref()?, self.books.license_on(terminal)?);
        (home.holder == (license.id.clone(), license.name.clone()) && self.cluster.now() < home.until)
            .then_some(home.network)
    }

    fn is_at_home(&mut self, terminal: usize) -> bool {
        self.home(terminal) == Some(self.cluster.network(terminal))
    }

    pub fn settle_at_home(&mut self) -> Outcome {
        let terminal = self.terminal();
        // Nothing is learned while the identity may be disputed, and authorizers report nothing about a bound device.
        let mut is_learned = self.cluster.now() >= self.cluster.terminals[&terminal].disputed_until
            && !self.books.devices[terminal].is_bound;
        for _ in 0..3 {
            self.wait(1)?;
            self.settle(&[terminal])?;
            for _ in 0..30 {
                is_learned &= self.cluster.open_session(terminal).is_some_and(|it| it.is_ok());
                self.cluster.pass(30);
            }
        }
        if let Some(license) = self.books.license_on(terminal).filter(|_| is_learned) {
            let holder = (license.id.clone(), license.name.clone());
            // Its last use is recorded once a week.
            let until = self.cluster.now() + 50 * DAY;
            self.books.devices[terminal].home =
                Some(Home { network: self.cluster.network(terminal), holder, until });
        }
        Ok(())
    }

    pub fn move_terminals(&mut self, are_copies: bool) -> Outcome {
        let owner = self.terminal();
        let copies =
            self.cluster.terminals.iter().filter(|(_, it)| it.copy_of == Some(owner)).map(|(at, _)| *at);
        for terminal in if are_copies { Vec::from_iter(copies) } else { vec![owner] } {
            self.cluster.terminal(terminal).moves += 1;
            self.cluster.connect(terminal);
            self.cluster.reboot(terminal);
        }
        Ok(())
    }

    pub fn type_code_on_copy(&mut self) -> Outcome {
        let owner = self.terminal();
        require(self.is_at_home(owner), NO_HOME)?;
        require(!self.books.devices[owner].has_code_from_dispute, NEW_CODE)?;
        let copy =
            self.cluster.terminals.iter().rfind(|(_, it)| it.copy_of == Some(owner)).map(|(at, _)| *at);
        let (copy, code) = copy.zip(self.license()?.code).ok_or(Stop::Skipped(NO_COPY))?;
        self.type_code(copy, &code);
        self.end_decision(owner);
        Ok(())
    }

    /// Checks the locations in a device's explanation.
    pub fn check_locations(&mut self, owner: usize, terminals: &Value) -> Outcome {
        let home = self.home(owner);
        let digest = |network| json!(network_digest(&self.cluster.fleet, address(network)));
        let owners = [owner, owner + 16 * 256].map(digest);
        items(terminals).filter(|it| !it["network"].is_null()).try_for_each(|it| {
            let is_home = home.is_some_and(|home| it["network"] == digest(home));
            laws::a_location_is_true(it["at_home"] == true, is_home, owners.contains(&it["network"]))
        })
    }

    pub fn clone_terminal(&mut self, owner_reboots: bool, review: Review) -> Outcome {
        let owner = self.terminal();
        let playing = self.prepare_attack()?;
        require(playing.contains(&owner), NO_SERVICE)?;
        let began = self.cluster.now();
        let code = self.license()?.code;
        let copy = self.cluster.fleet.copy(owner);
        if owner_reboots {
            self.cluster.reboot(owner);
            self.cluster.pass(120);
        }
        self.switch_on_copy(owner, copy, Dispute::Attended);
        if self.books.devices[owner].is_bound {
            return self.watch(false);
        }
        for _ in 0..40 {
            self.attack_round(&playing)?;
            let _served_until_decided = self.cluster.play(copy);
            if let Some(code) = code.as_ref().filter(|_| self.cluster.fleet.asks_for_code(owner)) {
                self.type_code(owner, code);
                self.cluster.pass(5);
                Law::NothingElsePlays
                    .check(self.is_undecided(owner) || self.cluster.request(copy, copy).is_err(), || {
                        format!("the access token of terminal {owner}'s copy outlasts the code")
                    })?;
                break;
            }
        }
        if self.books.devices[owner].dispute == Dispute::Open {
            return self.watch(false);
        }
        self.flags_since(owner, began)?;
        let terminals = self.get(&self.device_path(owner, ""))["explanation"]["holders"].take();
        let device = self.get(&self.device_path(owner, ""));
        for case in
            items(&device["cases"]).filter(|it| it["rule_name"] == "clone" && it["standing"] != "ended")
        {
            let shown = self.get(&format!("/v1/cases/{}", text(&case["case"])))["terminals"].take();
            Law::AllAgree.check(items(&shown).eq(items(&terminals)), || format!("the case shows {shown}"))?;
        }
        // A home decides only until there is other evidence, and the owner has done nothing.
        if items(&terminals).any(|it| it["at_home"] == true) {
            let is_refused = self.cluster.play(copy).is_err();
            Law::NothingElsePlays
                .check(is_refused, || format!("terminal {owner}'s copy plays: {terminals}"))?;
            self.books.devices[owner].dispute = Dispute::Open;
            return self.watch(false);
        }
        self.books.devices[owner].dispute = Dispute::Decided;
        if code.is_none() {
            self.decide(owner, review)?;
        }
        self.cluster.lenient_until = self.cluster.now() + 61 * MINUTE;
        self.cluster.heal_within(5 * MINUTE);
        self.watch(false)
    }

    fn decide(&mut self, owner: usize, review: Review) -> Outcome {
        let device = self.get(&self.device_path(owner, ""));
        let asked = items(&device["cases"])
            .find(|case| case["asks"]["settled"] == false)
            .filter(|_| review != Review::Keep);
        let Some(case) = asked.map(|case| text(&case["case"])) else { return self.confirm_owner(owner) };
        let verb = if review == Review::Reject { "reject" } else { "approve" };
        self.write(OPERATE, &format!("/v1/cases/{case}/{verb}"), json!({ "by": "model" }))?;
        self.cluster.pass(70);
        if review == Review::Reject {
            return self.confirm_owner(owner);
        }
        Law::NothingElsePlays
            .check(self.cluster.play(owner).is_err(), || format!("case {case} has stopped nobody"))?;
        self.note_reinstatement(owner);
        self.command(owner, "reinstate", None).map(drop)
    }

    /// An operator's restriction in an undecided dispute must stop somebody. That may be the owner, so support lifts it.
    pub fn review_restriction(&mut self, owner: usize) -> Outcome {
        self.cluster.pass(70);
        let terminals = self.cluster.terminals.iter().filter(|(_, it)| it.copy_of == Some(owner));
        let terminals = Vec::from_iter(terminals.map(|(at, _)| *at).chain([owner]));
        let playing = terminals.iter().filter(|it| self.cluster.play(**it).is_ok()).count();
        let device = self.get(&self.device_path(owner, ""));
        Law::NothingElsePlays.check(playing < terminals.len().max(2), || {
            format!("terminal {owner} and all its copies play although it is restricted\n{device}")
        })?;
        self.command(owner, "reinstate", None)?;
        self.note_reinstatement(owner);
        Ok(())
    }

    /// Support asks the caller to restart the terminal, and confirms the newest epoch.
    fn confirm_owner(&mut self, owner: usize) -> Outcome {
        self.cluster.fleet.cut_power(owner);
        self.cluster.pass(120);
        self.cluster.fleet.switch_on(owner);
        self.cluster.pass(10);
        let device = self.get(&self.device_path(owner, ""));
        let epoch = items(&device["explanation"]["holders"]).filter_map(|it| it["epoch"].as_u64()).max();
        self.write(ASSIST, &self.device_path(owner, "/confirm-owner"), json!({ "epoch": epoch }))?;
        self.books.devices[owner].has_confirmed_owner = true;
        self.books.devices[owner].was_copied_since_confirmation = false;
        Ok(())
    }

    /// docs/fraud/clones.md#customers-without-a-code: support confirms a terminal again after its reset, once it has a license.
    pub fn confirm_reset_terminal(&mut self) -> Outcome {
        let Customer { terminal, ref license, .. } = self.books.customers[self.customer];
        let has_license = license.as_ref().is_some_and(|license| license.is_attached);
        if !has_license || !std::mem::take(&mut self.books.devices[terminal].awaits_confirmation) {
            return Ok(());
        }
        let path = self.device_path(terminal, "/confirm-owner");
        was_taken(self.arrange(ASSIST, &path, json!({})))?;
        // A terminal that is listed beside others needs its epoch.
        let is_restricted = self.cluster.fleet.screen(terminal).is_some_and(|it| it.case.is_some());
        if let Some(epoch) = self.cluster.fleet.epoch(terminal).filter(|_| is_restricted) {
            was_taken(self.arrange(ASSIST, &path, json!({ "epoch": epoch })))?;
        }
        Ok(())
    }

    pub fn reset_copies(&mut self) -> Outcome {
        for (copy, _) in self.cluster.terminals.iter().filter(|(_, it)| it.copy_of.is_some()) {
            self.cluster.fleet.reset(*copy);
            self.cluster.fleet.switch_on(*copy);
        }
        Ok(())
    }
}
