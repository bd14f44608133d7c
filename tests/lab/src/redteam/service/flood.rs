//! Genuine terminals flood the service.

use super::legitimate::Legitimate;
use super::people::Operator;
use super::player::{Player, Tally};
use super::report::AttackOutcome;
use super::world::{Layout, MINUTE, World};
use super::{START, Script};
use nodes::api::FEW_DEVICES_AT_ONCE;
use projector::view::FlagSubject;
use std::ops::Range;

const ZOMBIES: usize = 50;
const REQUESTS_A_SECOND: u32 = 200;
const DEADLINE: u32 = START + 15 * MINUTE;
/// The flood counts as stopped after this long without a served request.
const QUIET_SECONDS: u32 = 5;

/// 50 terminals send 200 requests a second each, until all are restricted.
pub(super) struct Flood {
    terminals: Range<usize>,
    players: Vec<Player>,
    operator: Operator,
    /// The terminals that were restricted before the operator released anything.
    restricted_automatically: usize,
    last_second: u32,
}

impl Flood {
    pub fn new(layout: &mut Layout) -> Self {
        let terminals = layout.households(ZOMBIES);
        let players = terminals.clone().map(|terminal| Player::on(terminal, layout.home(terminal))).collect();
        Flood {
            terminals,
            players,
            operator: Operator::default(),
            restricted_automatically: 0,
            last_second: 0,
        }
    }

    fn restricted(&self, world: &World) -> usize {
        self.terminals.clone().filter(|terminal| world.is_restricted(*terminal)).count()
    }

    fn is_stopped(&self) -> bool {
        Tally::of(&self.players).last_served.is_some_and(|last| self.last_second >= last + QUIET_SECONDS)
    }
}

impl Script for Flood {
    fn step(&mut self, world: &mut World, _: &Legitimate) -> bool {
        self.last_second = world.second;
        for player in &mut self.players {
            player.send(world, REQUESTS_A_SECOND);
        }
        if self.operator.released == 0 {
            self.restricted_automatically = self.restricted(world);
        }
        let subjects = self.suspects(world);
        self.operator.step(world, &subjects);
        !self.is_stopped() && world.second < DEADLINE
    }

    fn suspects(&self, world: &World) -> Vec<FlagSubject> {
        self.terminals.clone().map(|terminal| world.subject(terminal)).collect()
    }

    fn judge(&self, world: &World, outcome: &mut AttackOutcome) {
        outcome.detection(world.flagged_at("service-flood", &self.suspects(world)), 2 * MINUTE);
        outcome.requests(Tally::of(&self.players), self.is_stopped());
        let limit = world.edge.authorizer.config().limits.requests;
        let is_limited = |tally: Tally| {
            let seconds = tally.last_served.map_or(0, |last| last + 1 - START);
            tally.served <= u64::from(limit.burst + limit.per_second * seconds)
        };
        let tallies = || self.players.iter().map(|player| player.tally);
        outcome.require(tallies().all(is_limited), "a terminal was served more than its limit");
        let is_prompt = |tally: Tally| tally.first_refused.is_some_and(|first| first <= START + 1);
        outcome.require(tallies().all(is_prompt), "a terminal was not limited within two seconds");
        let (automatic, released) = (self.restricted_automatically, self.operator.released);
        let allowed = world
            .fleet
            .projector()
            .read(|fold| fold.rule_breakers().first().map_or(0, |rule| rule.breaker.limit))
            as usize;
        outcome.require(
            automatic <= allowed && automatic + released == ZOMBIES,
            "the circuit breaker did not hold the restrictions above its limit",
        );
        outcome.require(self.restricted(world) == ZOMBIES, "not all terminals are restricted");
        outcome.note =
            format!("{automatic} restricted automatically, {released} after the operator's release");
    }
}

/// More terminals than a member of staff may change in one request send twice their limit, until all are flagged.
pub(super) struct ShortFlood {
    terminals: Range<usize>,
    players: Vec<Player>,
}

impl ShortFlood {
    pub fn new(layout: &mut Layout) -> Self {
        let terminals = layout.households(FEW_DEVICES_AT_ONCE + 5);
        let players = terminals.clone().map(|terminal| Player::on(terminal, layout.home(terminal))).collect();
        ShortFlood { terminals, players }
    }

    fn flagged_at(&self, world: &World) -> Option<u32> {
        world.flagged_at("service-flood", &self.suspects(world))
    }
}

impl Script for ShortFlood {
    fn step(&mut self, world: &mut World, _: &Legitimate) -> bool {
        let requests = 2 * world.edge.authorizer.config().limits.requests.per_second;
        self.players.iter_mut().for_each(|player| player.send(world, requests));
        self.flagged_at(world).is_none() && world.second < START + 3 * MINUTE
    }

    fn suspects(&self, world: &World) -> Vec<FlagSubject> {
        self.terminals.clone().map(|terminal| world.subject(terminal)).collect()
    }

    fn judge(&self, world: &World, outcome: &mut AttackOutcome) {
        outcome.detection(self.flagged_at(world), 2 * MINUTE);
        let tally = Tally::of(&self.players);
        outcome.requests = tally.sent;
        outcome.served = tally.served;
    }
}
