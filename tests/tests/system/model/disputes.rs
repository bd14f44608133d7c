//! Copies of terminals, and what their owners and support do about them. Only the attacker switches a copy off.

use super::action::Review;
use super::client::{ASSIST, OPERATE};
use super::customer::{DAY, Dispute, MINUTE, NEVER};
use super::gaps::Gap;
use super::laws::Law;
use super::manual::NO_SERVICE;
use super::office::{Cluster as _, items, text};
use super::outcome::{Outcome, Stop, require};
use super::world::{RESET_COOLDOWN, World};
use serde_json::json;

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
        device.dispute = match device.dispute {
            Dispute::Open if !is_first || dispute == Dispute::Open => Dispute::Open,
            _ if device.is_bound => Dispute::Decided,
            _ if is_first => dispute,
            _ => Dispute::Open,
        };
        self.cluster.terminal(copy).copy_of = Some(owner);
        self.cluster.terminal(owner).disputed_until = NEVER;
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

    pub fn end_old_disputes(&mut self) {
        let now = self.cluster.now();
        for (terminal, device) in self.books.devices.iter_mut().enumerate() {
            if self.cluster.terminals.get(&terminal).is_some_and(|it| it.disputed_until <= now) {
                device.dispute = Dispute::None;
            }
        }
    }

    /// Takes the result of a check of a customer's service. The books cannot follow an owner who is locked out, so that
    /// expected failure ends the run.
    pub fn check_owner(&mut self, terminal: usize, result: Outcome) -> Outcome {
        let is_served = result.is_ok();
        let now = self.cluster.now();
        let known = &self.cluster.terminals[&terminal];
        let waits =
            now < known.suspect_until && known.resets.last().is_some_and(|last| now < last + RESET_COOLDOWN);
        self.expect(self.ownership_gap(terminal).or(waits.then_some(Gap::SuspectWaits)), result)?;
        if is_served { Ok(()) } else { Err(Stop::Known) }
    }

    pub fn ownership_gap(&self, terminal: usize) -> Option<Gap> {
        (self.books.devices.get(terminal)?.dispute == Dispute::Open).then_some(Gap::OwnerLosesService)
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
                Law::NothingElsePlays.check(
                    self.ownership_gap(owner).is_some() || self.cluster.request(copy, copy).is_err(),
                    || format!("the access token of terminal {owner}'s copy outlasts the code"),
                )?;
                break;
            }
        }
        if self.books.devices[owner].dispute == Dispute::Open {
            return self.watch(false);
        }
        self.flags_since(owner, began)?;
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
