//! One machine simulates 100 copied identities that send no heartbeats. The owners are at other addresses.

use super::legitimate::{BOOT_SECONDS, Legitimate};
use super::people::Operator;
use super::player::{Player, Proofs, Tally};
use super::report::AttackOutcome;
use super::world::{Layout, MINUTE, World};
use super::{QUIET_SECONDS, START, Script};
use projector::view::FlagSubject;
use std::net::IpAddr;
use std::ops::Range;

const IDENTITIES: usize = 100;
/// Of the owners who are switched off, one in five returns at this time, while the challenge is open. The others return
/// after their devices were restricted.
const EARLY_RETURN: u32 = START + 15 * MINUTE;
const LATE_RETURN: u32 = START + 40 * MINUTE;

/// The state of the original terminals when the attack starts.
#[derive(Clone, Copy)]
pub(super) enum Owners {
    On,
    Off,
    /// They switch off a minute later, when only some of them have fetched a new token.
    Leave,
}

pub(super) struct Simulator {
    /// The second in which the owners switch off.
    off_at: Option<u32>,
    terminals: Range<usize>,
    owners: Vec<Player>,
    machine: IpAddr,
    copies: Vec<Player>,
    operator: Operator,
    /// The copies' last served request before the last owners returned.
    served_while_off: Option<u32>,
    last_second: u32,
}

impl Simulator {
    pub fn new(layout: &mut Layout, owners: Owners) -> Self {
        let terminals = layout.households(IDENTITIES);
        Simulator {
            off_at: match owners {
                Owners::On => None,
                Owners::Off => Some(START),
                Owners::Leave => Some(START + MINUTE),
            },
            owners: terminals.clone().map(|terminal| Player::on(terminal, layout.home(terminal))).collect(),
            terminals,
            machine: layout.ipv4(),
            copies: Vec::new(),
            operator: Operator::default(),
            served_while_off: None,
            last_second: 0,
        }
    }

    fn address(&self, world: &World) -> FlagSubject {
        FlagSubject::Address(world.digest(self.machine))
    }

    fn devices(&self, world: &World) -> Vec<FlagSubject> {
        self.terminals.clone().map(|terminal| world.subject(terminal)).collect()
    }
}

/// A player for an offline copy of each terminal.
pub(super) fn copies_of(world: &mut World, terminals: Range<usize>, machine: IpAddr) -> Vec<Player> {
    let player = |terminal| Some(Player::new(Proofs::Copy(world.copy(terminal)?.into()), machine, terminal));
    terminals.filter_map(player).collect()
}

impl Script for Simulator {
    fn step(&mut self, world: &mut World, _: &Legitimate) -> bool {
        let second = world.second;
        self.last_second = second;
        if second == START {
            self.copies = copies_of(world, self.terminals.clone(), self.machine);
        }
        for (terminal, owner) in self.terminals.clone().zip(&mut self.owners) {
            let returns = if terminal % 5 == 0 { EARLY_RETURN } else { LATE_RETURN };
            if self.off_at.is_none_or(|off_at| second < off_at) || second >= returns + BOOT_SECONDS {
                owner.stream(world);
            } else if Some(second) == self.off_at {
                owner.forget();
                world.fleet.cut_power(terminal);
            } else if second == returns {
                world.fleet.switch_on(terminal);
            }
        }
        for copy in &mut self.copies {
            copy.stream(world);
        }
        if self.off_at.is_none() {
            return second < START + 10 * MINUTE;
        }
        if second == LATE_RETURN {
            self.served_while_off = Tally::of(&self.copies).last_served;
        }
        if second.is_multiple_of(10) {
            let devices = self.devices(world);
            self.operator.step(world, &devices);
        }
        second < LATE_RETURN + QUIET_SECONDS
    }

    /// The devices of owners who are online must not be flagged.
    fn suspects(&self, world: &World) -> Vec<FlagSubject> {
        let devices = self.devices(world).into_iter().filter(|_| self.off_at.is_some());
        devices.chain([self.address(world)]).collect()
    }

    fn judge(&self, world: &World, outcome: &mut AttackOutcome) {
        let (copies, owners) = (Tally::of(&self.copies), Tally::of(&self.owners));
        // If the owners leave, both rules apply, and the first one raises the address's only flag.
        let rules = [
            ("service-simulator", self.off_at != Some(START)),
            ("service-simulator-silent", self.off_at.is_some()),
        ];
        let rules = rules.into_iter().filter(|(_, applies)| *applies);
        outcome.detection(
            rules.filter_map(|(rule, _)| world.flagged_at(rule, &[self.address(world)])).min(),
            10 * MINUTE,
        );
        outcome.requests(
            copies,
            copies.last_served.is_some_and(|last| self.last_second >= last + QUIET_SECONDS),
        );
        outcome.require(self.copies.len() == IDENTITIES, "not all identities were copied");
        outcome.owner_requests_lost = owners.refused();
        let is_restricted = self.terminals.clone().any(|terminal| world.is_restricted(terminal));
        outcome.require(!is_restricted, "an owner is still restricted");
        if self.off_at.is_some() {
            let is_early = self.served_while_off.is_some_and(|last| last + MINUTE < LATE_RETURN);
            outcome.require(is_early, "the copies were served until their owners returned");
            outcome.note = format!("the operator released {} restrictions", self.operator.released);
        }
    }
}
