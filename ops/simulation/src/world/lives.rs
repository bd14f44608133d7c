//! Generates the events of each usage profile ([`Life`]). This module simulates customers and networks; the signals
//! come from the agents and the projector.

use super::days::{EVENING, Incident, SPREAD};
use super::{Event, World};
use crate::clock::{DAY, HOUR, MINUTE, SECOND};
use crate::cluster::NODES;
use crate::fault::Fault;
use crate::life::{EVENINGS, Life, Site};
use crate::terminal::Terminal;
use events::license::ActivationCode;

/// The number of terminals per thousand whose flash loses its last writes when the power fails.
const LOSE_WRITES: usize = 15;
/// When the ferry reaches the other region.
const CROSSINGS: [u64; 3] = [40 * MINUTE, 110 * MINUTE, 180 * MINUTE];
/// When the hotel's power fails, and for how long.
const POWER_CUT: [u64; 2] = [SPREAD + 5 * MINUTE, 5 * MINUTE];
/// How often a card is typed before its code is issued, and the time between two tries.
const EARLY_TRIES: [u64; 2] = [13, 45 * SECOND];

/// A scheduled event of a usage profile.
#[derive(Clone, Debug)]
pub(super) enum LifeEvent {
    FerryArrives(usize),
    HotelLosesPower,
    TypesEarlyCard(usize, ActivationCode),
    TypesOwnCard(usize),
}

impl World<'_> {
    /// Schedules one evening for each usage profile. All terminals are off, and their usual evening is already
    /// scheduled.
    pub(super) fn plan_lives(&mut self, evening: usize) {
        match evening {
            0 => self.buy_boxes(),
            1 => {
                self.renumber(self.living(Life::Carrier));
                self.lose_writes(Life::Carrier, |_| true);
            }
            _ => {
                self.renumber(self.living(Life::Hotel));
                self.living(Life::Hotel)
                    .into_iter()
                    .for_each(|room| self.keep_on(room, SPREAD, SPREAD + 30 * MINUTE));
                self.plan(POWER_CUT[0], Event::Life(LifeEvent::HotelLosesPower));
            }
        }
        self.renumber(self.living(Life::Home).into_iter().step_by(2).collect());
        for terminal in self.living(Life::Ferry) {
            self.keep_on(terminal, 0, EVENING);
            CROSSINGS
                .into_iter()
                .for_each(|at| self.plan(at, Event::Life(LifeEvent::FerryArrives(terminal))));
        }
        for terminal in self.living(Life::Repair).into_iter().skip(evening).step_by(EVENINGS) {
            self.exchange_flash(terminal);
            self.visit(terminal, Site::RepairCentre, self.gate);
            // Without the customer's input, the agent would start a session without a code.
            self.keep_on(terminal, 0, 30 * MINUTE);
            self.plan(0, Event::Life(LifeEvent::TypesOwnCard(terminal)));
        }
    }

    pub(super) fn happens_in_life(&mut self, what: LifeEvent) {
        match what {
            LifeEvent::FerryArrives(terminal) => {
                let region = (self.terminals[terminal].home.region + 1) % NODES;
                self.terminals[terminal].home = Site::Port(region).place(region, self.gate);
                self.happens(Incident::ReturnsHome(terminal));
                self.fault(terminal, Fault::Roaming);
            }
            LifeEvent::HotelLosesPower => {
                for room in self.living(Life::Hotel) {
                    self.terminals[room].lose_power(&mut self.chance);
                    self.fault(room, Fault::PowerCut);
                    let back = POWER_CUT[1] + self.chance.below(2 * MINUTE);
                    self.plan(back, Event::SwitchOn(room));
                }
                // The rooms that look most like copies: they have connected, and their address is still new.
                let since = self.now() - 35 * MINUTE;
                self.lose_writes(Life::Hotel, |room| room.wanted_from > since.max(room.blocked_until));
            }
            LifeEvent::TypesEarlyCard(terminal, code) => {
                self.fault(terminal, Fault::WrongCode);
                self.types(terminal, code);
            }
            LifeEvent::TypesOwnCard(terminal) => {
                let code = self.base.codes[terminal].clone();
                self.terminals[terminal].codes = vec![code.clone()];
                self.types(terminal, code);
            }
        }
    }

    /// The first evening of the new terminals. Their owners type another card before their own.
    fn buy_boxes(&mut self) {
        let base = self.base;
        let is_new = |terminal: &usize| base.size.is_new(*terminal);
        for life in [Life::Family, Life::SecondHand] {
            let (new, old): (Vec<_>, Vec<_>) = self.living(life).into_iter().partition(is_new);
            let Some(&old) = old.first() else { continue };
            for terminal in new {
                self.types_first(terminal, &base.codes[old]);
                self.terminals[old].home = self.terminals[terminal].home.clone();
                self.happens(Incident::ReturnsHome(old));
            }
        }
        for (terminal, voided) in self.living(Life::ShopSale).into_iter().filter(is_new).zip(&base.voided) {
            self.types_first(terminal, voided);
            self.visit(terminal, Site::Shop, false);
        }
        for terminal in self.living(Life::EarlyCard) {
            let ([tries, every], code) = (EARLY_TRIES, ActivationCode::generate(&mut self.chance));
            self.terminals[terminal].codes.clear();
            self.keep_on(terminal, 0, HOUR);
            for number in 1..=tries {
                self.plan(number * every, Event::Life(LifeEvent::TypesEarlyCard(terminal, code.clone())));
            }
            self.plan(HOUR / 2, Event::Life(LifeEvent::TypesOwnCard(terminal)));
        }
    }

    fn living(&self, life: Life) -> Vec<usize> {
        (0..self.terminals.len()).filter(|terminal| self.base.lives[*terminal] == life).collect()
    }

    /// Keeps the terminal on at least between these two offsets from now.
    fn keep_on(&mut self, terminal: usize, from: u64, until: u64) {
        let wanted_until = self.terminals[terminal].wanted_until.max(self.now() + until);
        self.terminals[terminal].wanted_until = wanted_until;
        self.plan(from, Event::SwitchOn(terminal));
        self.plan(until, Event::SwitchOff(terminal));
    }

    /// The terminal spends this evening at another place.
    fn visit(&mut self, terminal: usize, site: Site, gate: bool) {
        self.moves(terminal, site.place(0, gate));
        self.plan(DAY / 2, Event::Incident(Incident::ReturnsHome(terminal)));
    }

    fn renumber(&mut self, terminals: Vec<usize>) {
        self.faults.count(Fault::NewAddress);
        for terminal in terminals {
            self.terminals[terminal].home = self.terminals[terminal].home.renumbered();
            self.happens(Incident::ReturnsHome(terminal));
        }
    }

    /// Makes some of these terminals, at least two, lose their writes since the last boot.
    fn lose_writes(&mut self, life: Life, is_preferred: impl Fn(&Terminal) -> bool) {
        let mut all = self.living(life);
        let count = (all.len() * LOSE_WRITES).div_ceil(1_000).max(2);
        if all.iter().filter(|at| is_preferred(&self.terminals[**at])).count() >= count {
            all.retain(|at| is_preferred(&self.terminals[*at]));
        }
        for at in self.chance.distinct(count, all.len()) {
            self.terminals[all[at]].lose_writes();
            self.fault(all[at], Fault::LostWrite);
        }
    }

    /// The customer tries this code before the right one.
    pub(super) fn types_first(&mut self, terminal: usize, code: &ActivationCode) {
        self.terminals[terminal].codes.push(code.clone());
        self.fault(terminal, Fault::WrongCode);
    }

    fn types(&mut self, terminal: usize, code: ActivationCode) {
        let now = self.now();
        self.terminals[terminal].type_code(code, now, &mut self.chance);
        self.settle(terminal);
    }
}
