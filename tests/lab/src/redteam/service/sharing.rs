//! One identity serves several players. The owner is one of them, and types the activation code when asked.

use super::legitimate::Legitimate;
use super::people::{Operator, Owner};
use super::player::{Player, Proofs, Tally};
use super::report::AttackOutcome;
use super::world::{Layout, MINUTE, World};
use super::{QUIET_SECONDS, START, Script};
use projector::view::FlagSubject;
use std::net::IpAddr;

const DEADLINE: u32 = START + 25 * MINUTE;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Method {
    /// Each player has the device key and the license token, and never contacts the cluster.
    Copies,
    /// The terminal signs the nonces of the other players, also after the code was typed.
    Relay,
    /// The terminal passes on each of its access tokens. Once it is confined, its owner moves to another network.
    Token,
}

pub(super) struct Sharing {
    method: Method,
    terminal: usize,
    owner: Owner,
    own_player: Player,
    addresses: Vec<IpAddr>,
    pirates: Vec<Player>,
    operator: Operator,
    /// Requests that were served after the code, with a copy or an access token from before it.
    served_after_code: u64,
    /// The owner's refused requests before the code was typed.
    refused_until_code: u64,
    /// When the device was confined, and the owner's refused requests until then.
    confined: Option<(u32, u64)>,
    second_home: IpAddr,
    last_second: u32,
}

impl Sharing {
    pub fn new(layout: &mut Layout, method: Method, players: usize) -> Self {
        let terminal = layout.households(1).start;
        Sharing {
            method,
            terminal,
            owner: Owner::default(),
            own_player: Player::on(terminal, layout.home(terminal)),
            addresses: (1..players).map(|_| layout.ipv4()).collect(),
            pirates: Vec::new(),
            operator: Operator::default(),
            served_after_code: 0,
            refused_until_code: 0,
            confined: None,
            second_home: layout.ipv4(),
            last_second: 0,
        }
    }

    fn recruit(&mut self, world: &mut World) {
        for (number, address) in self.addresses.iter().enumerate() {
            let proofs = match self.method {
                Method::Copies => {
                    world.copy(self.terminal).map_or(Proofs::None, |copy| Proofs::Copy(copy.into()))
                }
                Method::Relay => Proofs::Agent(self.terminal),
                Method::Token => Proofs::None,
            };
            self.pirates.push(Player::new(proofs, *address, number));
        }
    }

    fn is_stopped(&self) -> bool {
        Tally::of(&self.pirates).last_served.is_some_and(|last| self.last_second >= last + QUIET_SECONDS)
    }
}

impl Script for Sharing {
    fn step(&mut self, world: &mut World, _: &Legitimate) -> bool {
        self.last_second = world.second;
        if world.second == START {
            self.recruit(world);
        }
        if self.confined.is_none() && world.is_confined(self.terminal) {
            self.confined = Some((world.second, self.own_player.tally.refused()));
        }
        if self.method == Method::Token && self.confined.is_some_and(|(at, _)| world.second == at + MINUTE) {
            self.own_player.address = self.second_home;
        }
        // In the worst case, offline copies take both sessions before the owner starts to play.
        if self.method != Method::Copies || world.second >= START + 10 {
            self.own_player.stream(world);
        }
        let second = world.second;
        for pirate in self.pirates.iter_mut().filter(|pirate| pirate.is_segment_due(second)) {
            if self.method == Method::Token {
                pirate.token.clone_from(&self.own_player.token);
            }
            let before = pirate.tally.served;
            pirate.send(world, 1);
            let is_old = |typed| {
                self.method == Method::Copies
                    || pirate.token.as_ref().is_some_and(|token| token.issued <= typed)
            };
            if self.owner.typed.is_some_and(is_old) {
                self.served_after_code += pirate.tally.served - before;
            }
        }
        self.owner.step(world, self.terminal);
        if self.owner.typed == Some(second) {
            self.refused_until_code = self.own_player.tally.refused();
            if self.own_player.token.is_none() {
                // An owner who was locked out presses play again instead of waiting for the player's next retry.
                self.own_player.forget();
            }
        }
        let subjects = self.suspects(world);
        self.operator.step(world, &subjects);
        !(second.is_multiple_of(10) && self.is_stopped()) && second < DEADLINE
    }

    fn suspects(&self, world: &World) -> Vec<FlagSubject> {
        vec![world.subject(self.terminal)]
    }

    fn judge(&self, world: &World, outcome: &mut AttackOutcome) {
        outcome.detection(world.flagged_at("service-shared-identity", &self.suspects(world)), 5 * MINUTE);
        outcome.requests(Tally::of(&self.pirates), self.is_stopped());
        outcome.require(self.served_after_code == 0, "old credentials worked after the code was entered");
        let Some((confined, refused_before)) = self.confined else {
            return outcome.require(false, "the device was not confined");
        };
        if self.method == Method::Token {
            let is_asked = self.owner.typed.is_some() || world.fleet.asks_for_code(self.terminal);
            outcome.require(!is_asked && !world.is_restricted(self.terminal), "confinement was not enough");
            // Until then, the other players use up the device's request limit.
            outcome.owner_requests_lost = self.own_player.tally.refused() - refused_before;
            outcome.note = format!(
                "confined after {} s; the owner lost {refused_before} requests before that",
                confined - START
            );
            return;
        }
        let Some(typed) = self.owner.typed else {
            return outcome.require(false, "the owner was not asked for the code");
        };
        outcome.note = format!("code typed after {} s", typed - START);
        if self.method == Method::Copies {
            // The design accepts that the owner loses service until the code is typed.
            outcome.owner_requests_lost = self.own_player.tally.refused() - self.refused_until_code;
            outcome.note += &format!("; the owner lost {} requests before that", self.refused_until_code);
        } else {
            outcome.require(
                world.is_restricted(self.terminal),
                "the terminal that kept sharing is not restricted",
            );
            outcome.note += if self.operator.released > 0 {
                "; restricted after the operator's release"
            } else {
                "; restricted automatically"
            };
        }
    }
}
