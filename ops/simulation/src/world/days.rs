//! The daily schedule of a world. On each of the first evenings, customers switch their terminals on and faults occur.
//! One day without faults follows, within which each terminal must regain service.

use super::packets::PacketFaults;
use super::{Event, Outcome, World};
use crate::clock::{DAY, HOUR, MINUTE, SECOND, WallClock, at};
use crate::cluster::{LAG_USUAL, NODES};
use crate::fault::Fault;
use crate::fleet::{self, Size};
use crate::life::{EVENINGS, Life, Site};
use crate::rules::Rules;
use crate::subscribers;
use crate::terminal::{ConnectionOrigin, Power};
use std::sync::atomic::{AtomicBool, Ordering};

/// People switch their terminals on within this time.
pub(super) const SPREAD: u64 = 90 * MINUTE;
/// How long a terminal stays on.
const STAYS_ON: [u64; 2] = [40 * MINUTE, 150 * MINUTE];
pub(super) const EVENING: u64 = SPREAD + STAYS_ON[1];
/// Within this time after the last fault each terminal must have its service.
const RECOVERY_MAX: u64 = DAY;
/// The number of flash and network steps from the start of a boot to the first heartbeats.
const STEPS_OF_A_BOOT: u64 = 40;
/// The times of clocks without a battery at boot: the beginning of 1970 and of 2000.
const RESET_CLOCKS: [u64; 2] = [0, 946_684_800_000];
/// The number of new customers per thousand who type a wrong code first.
const WRONG_CODES: u64 = 30;
const DECADES: u64 = 40 * 365 * DAY;

/// Fault rates per thousand boots.
mod of_boots {
    pub const POWER_FAILS: u64 = 250;
    pub const LOST_STATE: u64 = 4;
    pub const REPAIRED: u64 = 1;
    pub const FELL_BACK: u64 = 2;
}

/// Fault rates per thousand terminal-evenings.
mod of_evenings {
    pub const RESTARTS: u64 = 300;
    pub const POWER_CUTS: u64 = 300;
    pub const ROAMS: u64 = 20;
    pub const SHORT_STANDBY: u64 = 200;
    pub const ENDS_IN_STANDBY: u64 = 300;
    pub const BLOCKED_PORT: u64 = 30;
}

/// A scheduled event.
#[derive(Clone, Copy, Debug)]
pub(super) enum Incident {
    Restart(usize),
    PowerCut(usize),
    Roams(usize),
    Standby(usize),
    PortIsBlocked(usize),
    /// After an outage or a stay at another place.
    ReturnsHome(usize),
    /// The region's servers do not answer, so the agent uses another region's.
    FailsOver(usize),
    LeaderFails,
    NodeIsBack(usize),
    NodeLags(usize),
    NodeLagsNoMore(usize),
    RegionIsCutOff(usize),
    RegionIsBack(usize),
}

impl World<'_> {
    /// Simulates all days. None if `stop` was set.
    pub fn live(mut self, rules: &Rules, stop: &AtomicBool) -> Option<Outcome> {
        self.cluster.commit(&rules.adoptions());
        let began = self.now();
        self.cluster.commit(&subscribers::sales(self.base, true, at(began)));
        for evening in 0..EVENINGS {
            let starts = began + evening as u64 * DAY;
            self.pass(starts);
            self.plan_evening(evening);
            self.plan_lives(evening);
            self.plan_playback();
            for write in subscribers::billing(self.base, at(starts), &mut self.chance) {
                self.cluster.commit(&write);
            }
            // Advance in steps, so that `stop` takes effect quickly.
            for step in 1..=EVENING / (10 * MINUTE) {
                self.pass(starts + step * 10 * MINUTE);
                if stop.load(Ordering::Relaxed) {
                    return None;
                }
            }
        }
        self.pass(began + EVENINGS as u64 * DAY);
        self.end_faults();
        self.recover();
        self.judge_all();
        Some(self.outcome(began))
    }

    fn plan_evening(&mut self, evening: usize) {
        if evening == 0 {
            self.mix_up_codes();
        }
        let (lost, late, doubled) =
            (self.chance.between(20, 120), self.chance.between(20, 100), self.chance.between(20, 100));
        self.packet_faults = PacketFaults { lost, late, doubled };
        for terminal in 0..self.terminals.len() {
            if evening == 0 && !self.chance.happens(950) {
                // It stays off until a later day.
                continue;
            }
            self.plan_terminal(terminal);
        }
        for _ in 0..self.chance.between(1, 4) {
            let at = self.chance.below(EVENING);
            self.plan(at, Event::Incident(Incident::LeaderFails));
        }
        for _ in 0..self.chance.between(0, 3) {
            let (at, node) = (self.chance.below(EVENING), self.chance.index(NODES));
            self.plan(at, Event::Incident(Incident::NodeLags(node)));
        }
        if self.chance.happens(500) {
            let (at, region) = (self.chance.below(EVENING / 2), self.chance.index(NODES));
            self.plan(at, Event::Incident(Incident::RegionIsCutOff(region)));
        }
    }

    /// Some new customers type another customer's code first.
    fn mix_up_codes(&mut self) {
        let Size { terminals, new } = self.base.size;
        for terminal in terminals - new..terminals {
            if self.chance.happens(WRONG_CODES) {
                let (base, other) = (self.base, self.chance.index(terminals - new));
                if !base.is_subscriber[terminal] && !base.is_subscriber[other] {
                    self.types_first(terminal, &base.codes[other]);
                }
            }
        }
    }

    fn plan_terminal(&mut self, terminal: usize) {
        let on = self.chance.below(SPREAD);
        let lasts = self.chance.between(STAYS_ON[0], STAYS_ON[1]);
        self.terminals[terminal].wanted_from = self.now() + on;
        self.terminals[terminal].wanted_until = self.now() + on + lasts;
        self.plan(on, Event::SwitchOn(terminal));
        self.plan(on + lasts, Event::SwitchOff(terminal));
        let chances = [
            (of_evenings::RESTARTS, Incident::Restart(terminal)),
            (of_evenings::POWER_CUTS, Incident::PowerCut(terminal)),
            (of_evenings::ROAMS, Incident::Roams(terminal)),
            (of_evenings::SHORT_STANDBY, Incident::Standby(terminal)),
            (of_evenings::BLOCKED_PORT, Incident::PortIsBlocked(terminal)),
        ];
        for (permille, what) in chances {
            if self.chance.happens(permille) {
                let at = on + self.chance.below(lasts);
                self.plan(at, Event::Incident(what));
            }
        }
    }

    pub(super) fn switch_on(&mut self, terminal: usize) {
        let now = self.now();
        if self.terminals[terminal].is_on() || self.terminals[terminal].wanted_until <= now {
            return;
        }
        let one = &mut self.terminals[terminal];
        if one.end_standby(now, &mut self.chance) {
            self.cluster.note_login(one.device, one.place.network);
            return self.settle(terminal);
        }
        let has_health_issue = self.packet_faults.lost > 0;
        if has_health_issue {
            self.change_between_boots(terminal);
        }
        self.cluster.note_login(self.terminals[terminal].device, self.terminals[terminal].place.network);
        let fails = has_health_issue && self.chance.happens(of_boots::POWER_FAILS);
        let fails_in = fails.then(|| self.chance.below(STEPS_OF_A_BOOT) as u32);
        let public = self.cluster.public.clone();
        match self.terminals[terminal].boot(now, &public, fails_in, &mut self.chance) {
            Power::On => self.settle(terminal),
            Power::Failed => self.power_failed(terminal),
        }
    }

    /// Faults that happened while the terminal was off.
    fn change_between_boots(&mut self, terminal: usize) {
        let now = self.now();
        if self.terminals[terminal].clock_fails {
            let said = match self.chance.index(3) {
                2 => WallClock::right(now).now(now).as_millis() - DECADES / 2 + self.chance.below(DECADES),
                reset => RESET_CLOCKS[reset],
            };
            self.terminals[terminal].clock = WallClock::set(said, now);
            self.fault(terminal, Fault::WrongClock);
        }
        self.terminals[terminal].firmware = fleet::FIRMWARE;
        if self.chance.happens(of_boots::FELL_BACK) {
            self.terminals[terminal].firmware = fleet::FIRMWARE - 1;
            self.fault(terminal, Fault::UpdateFellBack);
        }
        if self.chance.happens(of_boots::LOST_STATE) {
            self.terminals[terminal].forget_state();
            self.fault(terminal, Fault::LostState);
        }
        if self.chance.happens(of_boots::REPAIRED) {
            self.exchange_flash(terminal);
        }
    }

    pub(super) fn exchange_flash(&mut self, terminal: usize) {
        let emmc = format!("spare-{}", self.chance.below(1 << 20));
        self.terminals[terminal].check = self.base.repaired(terminal, &emmc);
        self.terminals[terminal].forget_state();
        self.fault(terminal, Fault::HardwareExchanged);
    }

    /// Into standby, in an orderly way, or by cutting the power.
    pub(super) fn switch_off(&mut self, terminal: usize) {
        let now = self.now();
        let one = &mut self.terminals[terminal];
        if one.wanted_until > now || !one.is_on() {
            return;
        }
        if self.packet_faults.lost > 0 && self.chance.happens(of_evenings::ENDS_IN_STANDBY) {
            self.suspend(terminal);
        } else if self.chance.happens(500) || self.packet_faults.lost == 0 {
            self.terminals[terminal].stop(now, &mut self.chance);
        } else {
            self.terminals[terminal].lose_power(&mut self.chance);
            self.fault(terminal, Fault::PowerCut);
        }
    }

    fn suspend(&mut self, terminal: usize) {
        let now = self.now();
        self.terminals[terminal].suspend(now);
        self.fault(terminal, Fault::Standby);
    }

    /// A hotel's or a shop's firewall can affect all of its terminals.
    fn block_port(&mut self, terminal: usize) {
        let (until, is_shared) = (
            self.now() + self.chance.spread(2 * MINUTE, 6 * HOUR),
            self.base.lives[terminal] != Life::Carrier && self.chance.happens(100),
        );
        let network = self.terminals[terminal].place.network;
        for (at, one) in self.terminals.iter_mut().enumerate() {
            if at == terminal || is_shared && one.place.network == network {
                one.blocked_until = until;
            }
        }
        self.fault(terminal, Fault::BlockedPort);
    }

    /// The power failed while the terminal wrote or sent. It is switched on again later.
    pub(super) fn power_failed(&mut self, terminal: usize) {
        self.terminals[terminal].lose_power(&mut self.chance);
        self.fault(terminal, Fault::PowerCutWhileWriting);
        let back = self.chance.spread(2 * SECOND, 4 * MINUTE);
        self.plan(back, Event::SwitchOn(terminal));
    }

    pub(super) fn happens(&mut self, what: Incident) {
        match what {
            Incident::Restart(terminal) if self.terminals[terminal].is_on() => {
                let now = self.now();
                self.terminals[terminal].stop(now, &mut self.chance);
                self.fault(terminal, Fault::Restart);
                self.plan(20 * SECOND, Event::SwitchOn(terminal));
            }
            Incident::PowerCut(terminal) if self.terminals[terminal].is_on() => {
                self.terminals[terminal].lose_power(&mut self.chance);
                self.fault(terminal, Fault::PowerCut);
                let back = self.chance.spread(2 * SECOND, 10 * MINUTE);
                self.plan(back, Event::SwitchOn(terminal));
            }
            Incident::Standby(terminal) if self.terminals[terminal].is_on() => {
                self.suspend(terminal);
                let back = self.chance.spread(10 * SECOND, HOUR);
                self.plan(back, Event::SwitchOn(terminal));
            }
            Incident::Restart(_) | Incident::PowerCut(_) | Incident::Standby(_) => {}
            Incident::PortIsBlocked(terminal) => self.block_port(terminal),
            Incident::Roams(terminal) => {
                self.fault(terminal, Fault::Roaming);
                let region = self.chance.index(NODES);
                self.moves(terminal, Site::Guest(terminal % 50).place(region, self.gate));
                let back = self.chance.between(HOUR, 30 * HOUR);
                self.plan(back, Event::Incident(Incident::ReturnsHome(terminal)));
            }
            Incident::FailsOver(terminal) => {
                let home = self.terminals[terminal].home.clone();
                if self.cut_off[home.region] {
                    self.moves(terminal, ConnectionOrigin { region: (home.region + 1) % NODES, ..home });
                }
            }
            Incident::ReturnsHome(terminal) => {
                let home = self.terminals[terminal].home.clone();
                self.moves(terminal, home);
            }
            Incident::LeaderFails => self.leader_fails = !self.cut_off.contains(&true),
            Incident::NodeIsBack(node) => self.cluster.nodes[node].serves = !self.cut_off[node],
            Incident::NodeLags(node) => {
                self.faults.count(Fault::LaggingNode);
                self.cluster.nodes[node].lag = self.chance.spread(200, 20 * SECOND);
                let ends = self.chance.spread(30 * SECOND, 20 * MINUTE);
                self.plan(ends, Event::Incident(Incident::NodeLagsNoMore(node)));
            }
            Incident::NodeLagsNoMore(node) => self.cluster.nodes[node].lag = LAG_USUAL,
            Incident::RegionIsCutOff(region) => self.cut_off(region),
            Incident::RegionIsBack(region) => self.region_is_back(region),
        }
    }

    pub(super) fn moves(&mut self, terminal: usize, place: ConnectionOrigin) {
        let one = &mut self.terminals[terminal];
        if one.place != place {
            let (device, network) = (one.device, place.network);
            one.place = place;
            self.cluster.note_login(device, network);
        }
    }

    /// Disconnects a region's node and terminals. Agents that know servers of other regions connect there.
    fn cut_off(&mut self, region: usize) {
        if self.cluster.leader.is_none() || self.cluster.nodes.iter().any(|node| !node.serves) {
            return;
        }
        self.faults.count(Fault::RegionOutage);
        self.cut_off[region] = true;
        self.stop_node(region);
        let lasts = self.chance.spread(2 * MINUTE, 90 * MINUTE);
        self.plan(lasts, Event::Incident(Incident::RegionIsBack(region)));
        let know_others = self.chance.below(1_000);
        for terminal in 0..self.terminals.len() {
            if self.terminals[terminal].place.region == region && self.chance.happens(know_others) {
                let after = self.chance.between(5 * SECOND, 3 * MINUTE);
                self.plan(after, Event::Incident(Incident::FailsOver(terminal)));
                let home = lasts + self.chance.below(20 * MINUTE);
                self.plan(home, Event::Incident(Incident::ReturnsHome(terminal)));
            }
        }
    }

    fn region_is_back(&mut self, region: usize) {
        self.cut_off[region] = false;
        self.cluster.nodes[region].serves = true;
        self.follow(region);
    }

    fn end_faults(&mut self) {
        self.packet_faults = PacketFaults::default();
        self.leader_fails = false;
        for region in 0..NODES {
            self.region_is_back(region);
            self.cluster.nodes[region].lag = LAG_USUAL;
        }
    }

    /// Switches all terminals on, without further faults. Ends once each has its service or is restricted, or after a day.
    fn recover(&mut self) {
        let ends = self.now() + RECOVERY_MAX;
        for terminal in 0..self.terminals.len() {
            let on = self.chance.below(30 * MINUTE);
            self.terminals[terminal].wanted_until = ends + DAY;
            self.terminals[terminal].acknowledged = 0;
            self.plan(on, Event::SwitchOn(terminal));
        }
        while self.now() < ends && (0..self.terminals.len()).any(|terminal| self.waits_for_service(terminal))
        {
            self.pass(self.now() + 10 * MINUTE);
        }
    }
}
