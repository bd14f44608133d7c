//! Attacks, and the responses that the manual describes. Legitimate devices play beside them.

use super::action::REGULARS;
use super::client::{DETECT, OPERATE, Role};
use super::customer::MINUTE;
use super::disputes::DISPUTE_LASTS;
use super::laws::Law;
use super::manual::NO_SERVICE;
use super::office::{Cluster as _, items, text};
use super::outcome::{Outcome, require, was_taken};
use super::world::World;
use serde_json::{Value, json};

impl World<'_> {
    /// Waits until detection is active. Returns the terminals that should play for the next hour.
    pub fn prepare_attack(&mut self) -> Outcome<Vec<usize>> {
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
            let result = Law::PaidServiceStays
                .check(served.is_ok(), || format!("terminal {terminal} is interrupted: {served:?}"));
            self.check_owner(terminal, result)
        })
    }

    /// Like [`World::play`]. A fault may then strike the current customer's terminal, which gets time to recover.
    pub fn attack_round(&mut self, terminals: &[usize]) -> Outcome {
        self.play(terminals)?;
        let Some(fault) = self.cluster.interruption.take() else { return Ok(()) };
        self.trace.push(format!("    {fault:?} interrupts the attack"));
        let terminal = self.terminal();
        self.disturb(fault)?;
        while self.cluster.play(terminal).is_err() && self.cluster.now() < self.cluster.heals_by {
            self.cluster.pass(30);
            self.answer_prompt(terminal)?;
        }
        self.play(terminals)
    }

    /// The flags that have evidence against a device from this time on.
    pub fn flags_since(&mut self, terminal: usize, since: u64) -> Outcome<Vec<Value>> {
        let device = self.cluster.fleet.device(terminal);
        let page = self.get(&format!("/v1/flags?device={device}"));
        let flags = Vec::from_iter(
            items(&page["flags"]).filter(|it| it["last_seen"].as_u64() >= Some(since)).cloned(),
        );
        let refused = &self.cluster.refused_report;
        Law::AttacksAreFound.check(!flags.is_empty(), || {
            format!("terminal {terminal} has no new flag; refused report: {refused:?}")
        })?;
        Ok(flags)
    }

    pub fn share_token(&mut self) -> Outcome {
        let owner = self.terminal();
        let playing = self.prepare_attack()?;
        require(playing.contains(&owner), NO_SERVICE)?;
        let began = self.cluster.now();
        let shared = self.cluster.terminal(owner);
        shared.disputed_until = shared.disputed_until.max(began + DISPUTE_LASTS);
        let mut served = 0;
        for _ in 0..30 {
            self.attack_round(&playing)?;
            served =
                (200..212).cycle().take(36).filter(|home| self.cluster.request(owner, *home).is_ok()).count();
            if served == 0 {
                break;
            }
        }
        let flags = self.flags_since(owner, began)?;
        Law::NothingElsePlays.check(served == 0, || format!("other homes still play as terminal {owner}"))?;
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
        require(!zombies.is_empty(), NO_SERVICE)?;
        let began = self.cluster.now();
        let by = json!({ "by": "model" });
        if is_long {
            self.write(OPERATE, "/v1/breaker/trip", by.clone())?;
        }
        // The violations of a bound device are reported only once they have lasted.
        let is_bound = zombies.iter().any(|zombie| self.books.devices[*zombie].is_bound);
        let rounds = if is_long || is_bound { 23 } else { 3 };
        // The flood rests during an interruption, and then starts over.
        for _ in 0..rounds + usize::from(self.cluster.interruption.is_some()) {
            for &zombie in zombies {
                let _limited = self.cluster.play(zombie);
                let served = (0..510).filter(|_| self.cluster.request(zombie, zombie).is_ok()).count();
                Law::AttacksAreFound
                    .check(served <= 200, || format!("a burst of {served} requests was served"))?;
            }
            self.attack_round(others)?;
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
            self.attack_round(others)?;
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
            let mut separate = Value::Null;
            let decided = self.write(DETECT, "/v1/flag-groups/decide", decision);
            was_taken(decided.map(|mut it| separate = it["group"]["separate_cases"].take()))?;
            // A group leaves out the cases of disputed devices: docs/fraud/responding.md#decide-a-whole-rule.
            for case in items(&separate) {
                let device = self.get(&format!("/v1/cases/{}", text(case)))["case"]["device"].take();
                let mut terminals = 0..self.books.devices.len();
                let terminal = terminals.find(|it| json!(self.cluster.fleet.device(*it)) == device).unwrap();
                self.command(terminal, "reinstate", None)?;
                self.note_reinstatement(terminal);
            }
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
