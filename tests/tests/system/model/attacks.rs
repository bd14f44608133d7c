//! Attacks, and the responses that the manual describes. Legitimate devices play beside them.

use super::action::{REGULARS, Review};
use super::client::{ASSIST, DETECT, OPERATE, Role};
use super::customer::MINUTE;
use super::office::{Cluster as _, items, text};
use super::promise::{Outcome, Promise, require, was_taken};
use super::world::World;
use serde_json::{Value, json};

impl World<'_> {
    /// Waits until detection is active. Returns the terminals that should play for the next hour.
    fn prepare_attack(&mut self) -> Outcome<Vec<usize>> {
        require(self.books.level >= 14)?;
        self.role = Role::Usual;
        self.watch(false)?;
        let pause = self.cluster.lenient_until.saturating_sub(self.cluster.now());
        self.cluster.fleet.sleep(pause / 1_000);
        self.cluster.pass(70);
        self.watch(true)?;
        let now = self.cluster.now();
        let plays = |terminal: &usize| {
            [now, now + 60 * MINUTE].iter().all(|at| self.books.entitlements(*terminal, *at).is_some())
        };
        Ok(self.books.customers.iter().map(|customer| customer.terminal).filter(plays).collect())
    }

    /// Half a minute, after which the first few of these terminals must be served.
    pub fn play(&mut self, terminals: &[usize]) -> Outcome {
        self.cluster.pass(30);
        terminals.iter().take(REGULARS).try_for_each(|&terminal| {
            let served = self.cluster.play(terminal);
            Promise::CustomerPlays
                .check(served.is_ok(), || format!("terminal {terminal} is interrupted: {served:?}"))
        })
    }

    /// The flags that have evidence against a device from this time on.
    fn flags_since(&mut self, terminal: usize, since: u64) -> Outcome<Vec<Value>> {
        let device = self.cluster.fleet.device(terminal);
        let page = self.get(&format!("/v1/flags?device={device}"));
        let flags = Vec::from_iter(
            items(&page["flags"]).filter(|it| it["last_seen"].as_u64() >= Some(since)).cloned(),
        );
        let refused = &self.cluster.refused_report;
        Promise::AttacksAreFound.check(!flags.is_empty(), || {
            format!("terminal {terminal} has no new flag; refused report: {refused:?}")
        })?;
        Ok(flags)
    }

    pub fn clone_terminal(&mut self, owner_reboots: bool, review: Review) -> Outcome {
        let owner = self.terminal();
        let playing = self.prepare_attack()?;
        require(playing.contains(&owner))?;
        self.cluster.forget_copies(Some(owner));
        let began = self.cluster.now();
        let code = self.license()?.code;
        let copy = self.cluster.fleet.copy(owner);
        if owner_reboots {
            self.cluster.reboot(owner);
            self.cluster.pass(120);
        }
        self.cluster.terminal(copy).copy_of = Some(owner);
        if self.books.devices[owner].is_bound {
            return self.watch(false);
        }
        for _ in 0..40 {
            self.play(&playing)?;
            let _served_until_decided = self.cluster.play(copy);
            if let Some(code) = code.as_ref().filter(|_| self.cluster.fleet.asks_for_code(owner)) {
                self.type_code(owner, code);
                self.books.devices[owner].has_proven_owner = true;
                self.cluster.pass(5);
                Promise::NobodyElsePlays.check(self.cluster.request(copy, copy).is_err(), || {
                    format!("the access token of terminal {owner}'s copy outlasts the code")
                })?;
                break;
            }
        }
        self.flags_since(owner, began)?;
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
        Promise::NoError.needs(self.write(
            OPERATE,
            &format!("/v1/cases/{case}/{verb}"),
            json!({ "by": "model" }),
        ))?;
        self.cluster.pass(70);
        if review == Review::Reject {
            return self.confirm_owner(owner);
        }
        Promise::NobodyElsePlays
            .check(self.cluster.play(owner).is_err(), || format!("case {case} has stopped nobody"))?;
        self.note_reinstatement(owner);
        Promise::CustomerPlays.needs(self.command(owner, "reinstate", None)).map(drop)
    }

    /// Support asks the caller to restart the terminal, and confirms the newest epoch.
    fn confirm_owner(&mut self, owner: usize) -> Outcome {
        self.cluster.fleet.cut_power(owner);
        self.cluster.pass(120);
        self.cluster.fleet.switch_on(owner);
        self.cluster.pass(10);
        let device = self.get(&self.device_path(owner, ""));
        let epoch = items(&device["explanation"]["holders"]).filter_map(|it| it["epoch"].as_u64()).max();
        Promise::CustomerPlays.needs(self.write(
            ASSIST,
            &self.device_path(owner, "/confirm-owner"),
            json!({ "epoch": epoch }),
        ))?;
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

    pub fn share_token(&mut self) -> Outcome {
        let owner = self.terminal();
        let playing = self.prepare_attack()?;
        require(playing.contains(&owner))?;
        let began = self.cluster.now();
        let mut served = 0;
        for _ in 0..30 {
            self.play(&playing)?;
            served =
                (200..212).cycle().take(36).filter(|home| self.cluster.request(owner, *home).is_ok()).count();
            if served == 0 {
                break;
            }
        }
        let flags = self.flags_since(owner, began)?;
        Promise::NobodyElsePlays
            .check(served == 0, || format!("other homes still play as terminal {owner}"))?;
        self.cluster.pass(60);
        for verb in ["confirm", "confirm/withdraw", "clear"] {
            was_taken(self.write(
                DETECT,
                &format!("/v1/flags/{}/{verb}", text(&flags[0]["id"])),
                json!({ "by": "model" }),
            ))?;
        }
        self.reverse_all()
    }

    pub fn flood(&mut self, size: usize, is_long: bool) -> Outcome {
        let playing = self.prepare_attack()?;
        let (others, zombies) = playing.split_at(playing.len().saturating_sub(size));
        require(!zombies.is_empty())?;
        let began = self.cluster.now();
        let by = json!({ "by": "model" });
        if is_long {
            self.write(OPERATE, "/v1/breaker/trip", by.clone())?;
        }
        // The violations of a bound device are reported only once they have lasted.
        let is_bound = zombies.iter().any(|zombie| self.books.devices[*zombie].is_bound);
        for _ in 0..if is_long || is_bound { 23 } else { 3 } {
            for &zombie in zombies {
                let _limited = self.cluster.play(zombie);
                let served = (0..510).filter(|_| self.cluster.request(zombie, zombie).is_ok()).count();
                Promise::AttacksAreFound
                    .check(served <= 200, || format!("a burst of {served} requests was served"))?;
            }
            self.play(others)?;
        }
        zombies.iter().try_for_each(|zombie| self.flags_since(*zombie, began).map(drop))?;
        if is_long {
            let held = self.get("/v1/operations/held");
            for (step, verb) in items(&held["steps"]).zip(["release", "drop"]) {
                self.write(
                    OPERATE,
                    &format!("/v1/operations/held/{verb}"),
                    json!({ "by": "model", "flags": [step["flag"]] }),
                )?;
            }
            self.play(others)?;
            self.write(OPERATE, "/v1/breaker/reset", by)?;
        }
        self.reverse_all()
    }

    /// The abuse has ended, and the analyst decides all of its flags and cases in the customers' favor.
    fn reverse_all(&mut self) -> Outcome {
        let page = self.get("/v1/flag-groups");
        for rule in ["service-flood", "service-flood-continues", "service-shared-identity"] {
            let decision =
                json!({ "by": "model", "rule": rule, "through": page["through"], "decision": "reversed" });
            was_taken(self.write(DETECT, "/v1/flag-groups/decide", decision))?;
        }
        self.cluster.lenient_until = self.cluster.now() + 61 * MINUTE;
        self.cluster.heal_within(2 * MINUTE);
        self.watch(true)
    }

    /// Replays and corrupts the customer's messages.
    pub fn forge(&mut self) -> Outcome {
        let victim = self.terminal();
        for round in 0..40 {
            self.cluster
                .fleet
                .resend(victim, |bytes| bytes.last_mut().into_iter().for_each(|last| *last ^= round % 4));
            self.cluster.pass(2);
        }
        Ok(())
    }
}
