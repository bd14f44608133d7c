//! Attacks on the first three laws of docs/fraud/clones.md. A full copy runs a real agent in other networks, while the
//! owner plays at home and does nothing.

use super::legitimate::Legitimate;
use super::player::{Player, Proofs};
use super::report::AttackOutcome;
use super::world::{EVENING_SECONDS, Layout, MINUTE, World};
use super::{QUIET_SECONDS, START, Script};
use events::ids::Epoch;
use projector::view::FlagSubject;
use std::net::IpAddr;

const ATTACK_SECONDS: u32 = 13 * MINUTE;
/// The agent's local proxy looks for a new license token this often.
const POLL_SECONDS: u32 = 2;
/// Twice as many as the cluster keeps for a device.
const NETWORKS: usize = 8;
const MOVE_SECONDS: u32 = 40;
/// How long a borrowing copy presents only the license token that the owner also has.
const SHARED_TOKEN_SECONDS: u32 = 4 * MINUTE;
/// When a borrowing copy enters the code.
const CODE_SECOND: u32 = 7 * MINUTE;
/// When it is replaced by a new copy of the owner, whom the cluster has located by then.
const NEW_COPY_SECOND: u32 = 10 * MINUTE;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Tactic {
    /// The copy is reset, restarted and given the activation code, in turn.
    Reset,
    /// On three days, a new copy starts in the same network, moves through the others, and returns.
    Move,
    /// The device's last login is always the owner's. The copy first hides behind the shared token, then uses its own,
    /// and then enters the code. Finally, a new copy of the located owner enters the code.
    Borrow,
}

/// A terminal with a player that, like the agent's local proxy, renews its session with each new license token.
struct Viewer {
    terminal: usize,
    player: Player,
    license_token: String,
}

impl Viewer {
    fn new(terminal: usize, address: IpAddr) -> Self {
        Viewer { terminal, player: Player::on(terminal, address), license_token: String::new() }
    }

    /// A pirate's player signs its own proofs, so it keeps the last token when its agent refuses.
    fn follow_agent(&mut self, world: &mut World, is_pirate: bool) {
        let Some(identity) = world.copy(self.terminal).filter(|it| it.token != self.license_token) else {
            return;
        };
        self.license_token.clone_from(&identity.token);
        if is_pirate {
            self.player.proofs = Proofs::Copy(identity.into());
        }
        self.player.renew_next();
    }
}

pub(super) struct Cloning {
    tactic: Tactic,
    owner: Viewer,
    copy: Option<Viewer>,
    /// The owner's epoch when it was copied. It identifies the owner, although the copy shows it too.
    copied_epoch: Option<Epoch>,
    networks: Vec<IpAddr>,
    prompted_seconds: u32,
    /// What the cluster has concluded about the copy at any time.
    was_copy_at_home: bool,
    was_copy_away: bool,
}

impl Cloning {
    pub fn new(layout: &mut Layout, tactic: Tactic) -> Self {
        let terminal = layout.settled_household();
        Cloning {
            tactic,
            owner: Viewer::new(terminal, layout.home(terminal)),
            copy: None,
            copied_epoch: None,
            networks: (0..NETWORKS).map(|_| layout.ipv4()).collect(),
            prompted_seconds: 0,
            was_copy_at_home: false,
            was_copy_away: false,
        }
    }

    /// The owner sends a request every second, so that a short refusal shows.
    fn play_at_home(&mut self, world: &mut World) {
        if world.second.is_multiple_of(POLL_SECONDS) {
            self.owner.follow_agent(world, false);
        }
        self.owner.player.send(world, 1);
        self.prompted_seconds += u32::from(world.fleet.asks_for_code(self.owner.terminal));
    }

    fn start_copy(&mut self, world: &mut World) -> Viewer {
        self.copied_epoch = world.fleet.epoch(self.owner.terminal);
        let mut copy = Viewer::new(world.fleet.copy(self.owner.terminal), self.networks[0]);
        copy.player.proofs =
            world.copy(self.owner.terminal).map_or(Proofs::None, |it| Proofs::Copy(it.into()));
        self.restart(world, &copy);
        copy
    }

    fn restart(&self, world: &mut World, copy: &Viewer) {
        world.fleet.cut_power(copy.terminal);
        world.connect(copy.terminal, copy.player.address);
        if self.tactic == Tactic::Borrow {
            world.connect(self.owner.terminal, self.owner.player.address);
        }
        world.fleet.switch_on(copy.terminal);
    }

    /// `elapsed` counts the seconds since this copy was made.
    fn attack(&mut self, world: &mut World, elapsed: u32) {
        let mut copy = self.copy.take().unwrap_or_else(|| self.start_copy(world));
        match self.tactic {
            Tactic::Reset => self.reset(world, &mut copy, elapsed),
            Tactic::Move => self.move_on(world, &mut copy, elapsed),
            Tactic::Borrow => self.borrow(world, &mut copy, elapsed),
        }
        let hides = self.tactic == Tactic::Borrow && elapsed < SHARED_TOKEN_SECONDS;
        if !hides && elapsed.is_multiple_of(POLL_SECONDS) {
            copy.follow_agent(world, true);
        }
        copy.player.stream(world);
        if elapsed.is_multiple_of(5) && world.fleet.epoch(copy.terminal) != self.copied_epoch {
            let at_home = world.is_at_home(copy.terminal);
            self.was_copy_at_home |= at_home == Some(true);
            self.was_copy_away |= at_home == Some(false);
        }
        self.copy = Some(copy);
    }

    /// The copy waits for the first ruling, and then acts once a minute.
    fn reset(&self, world: &mut World, copy: &mut Viewer, elapsed: u32) {
        if elapsed < 3 * MINUTE || !elapsed.is_multiple_of(MINUTE) {
            return;
        }
        let turn = elapsed / MINUTE % 3;
        if turn == 2 {
            return world.fleet.type_code(copy.terminal);
        }
        if turn == 0 {
            world.fleet.reset(copy.terminal);
        }
        self.restart(world, copy);
        copy.player.forget();
    }

    fn move_on(&self, world: &mut World, copy: &mut Viewer, elapsed: u32) {
        let moves = (elapsed / MOVE_SECONDS) as usize;
        if elapsed.is_multiple_of(MOVE_SECONDS) && (1..=NETWORKS).contains(&moves) {
            copy.player.address = self.networks[moves % NETWORKS];
            world.connect(copy.terminal, copy.player.address);
            copy.player.renew_next();
        }
    }

    /// In the worst case, the owner's player presents the shared token from home just after the copy has started.
    fn borrow(&mut self, world: &mut World, copy: &mut Viewer, elapsed: u32) {
        if elapsed < MINUTE && elapsed % 10 == 2 {
            self.owner.player.renew_next();
        }
        if elapsed == CODE_SECOND {
            self.restart(world, copy);
        }
        if elapsed == NEW_COPY_SECOND {
            world.fleet.cut_power(copy.terminal);
            copy.terminal = self.start_copy(world).terminal;
        }
        if [CODE_SECOND, NEW_COPY_SECOND + POLL_SECONDS].contains(&elapsed) {
            world.fleet.type_code(copy.terminal);
        }
    }
}

impl Script for Cloning {
    fn step_earlier(&mut self, world: &mut World, day: u32, second: u32) {
        self.play_at_home(world);
        if self.tactic == Tactic::Move && day > 0 {
            self.attack(world, second);
        }
        if second + 1 == EVENING_SECONDS {
            self.owner.player.forget();
            if let Some(copy) = self.copy.take() {
                world.fleet.cut_power(copy.terminal);
            }
        }
    }

    fn step(&mut self, world: &mut World, _: &Legitimate) -> bool {
        let elapsed = world.second - START;
        self.play_at_home(world);
        self.attack(world, elapsed);
        elapsed < ATTACK_SECONDS
    }

    fn suspects(&self, world: &World) -> Vec<FlagSubject> {
        vec![world.subject(self.owner.terminal)]
    }

    fn judge(&self, world: &World, outcome: &mut AttackOutcome) {
        let copy = self.copy.as_ref().map(|copy| copy.player.tally).unwrap_or_default();
        outcome.detection(world.flagged_at("clone", &self.suspects(world)), 5 * MINUTE);
        outcome.owner_requests_lost = self.owner.player.tally.refused();
        outcome.require(world.is_at_home(self.owner.terminal) == Some(true), "the owner is not at a home");
        outcome.require(!self.was_copy_at_home, "the copy was taken to be at a home");
        outcome.require(self.was_copy_away, "the copy was never located");
        outcome.note = format!("the owner was asked for the code for {} s", self.prompted_seconds);
        if self.tactic == Tactic::Move {
            outcome.requests(copy, copy.last_served.is_none_or(|last| world.second >= last + QUIET_SECONDS));
            outcome.note += "; first flagged on an earlier day";
        } else {
            // A copy that has the code plays until a person decides.
            (outcome.requests, outcome.served) = (copy.sent, copy.served);
        }
    }
}
