//! The 1,000 legitimate players. Each group behaves in a way that resembles an attack.

use super::player::{Player, Tally};
use super::report::TrafficOutcome;
use super::world::{Layout, MAIN_REGION, MINUTE, World};
use projector::view::FlagSubject;
use std::collections::BTreeSet;
use std::net::IpAddr;

/// The time until every outage is over, and every terminal is connected again.
pub(super) const SECONDS: u32 = 32 * MINUTE;
/// From power-on to the first request.
pub(super) const BOOT_SECONDS: u32 = 10;
const NATS_DOWN: [u32; 2] = [2 * MINUTE, 22 * MINUTE];
const POWER_CUT: [u32; 2] = [2 * MINUTE, 7 * MINUTE];
const FIREWALL_CLOSES: u32 = 3 * MINUTE;
const LOGIN_SPREAD: u32 = 20 * MINUTE;
/// In the regions with an outage, this many terminals share a carrier's address.
const BEHIND_CARRIER: usize = 25;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Habit {
    Streams,
    Zaps,
    Reboots,
    Hotel,
    DualStackHotel,
    /// Sends heartbeats over IPv4 and plays over IPv6, until a firewall closes the NATS port.
    FirewalledHotel,
    /// The same, but each terminal sends its heartbeats from a different network.
    FirewalledCampus,
    Till,
    DualStack,
    NatsDown,
    PowerCut,
}

const GROUPS: [(&str, Habit, usize); 11] = [
    ("households", Habit::Streams, 266),
    ("bursts-seeks-zaps", Habit::Zaps, 10),
    ("reboot-every-90s", Habit::Reboots, 10),
    ("hotel", Habit::Hotel, 400),
    ("hotel-ipv6-heartbeats", Habit::DualStackHotel, 50),
    ("hotel-firewall", Habit::FirewalledHotel, 12),
    ("campus-firewall", Habit::FirewalledCampus, 12),
    ("till-dsl-lte", Habit::Till, 10),
    ("ipv4-ipv6-in-turn", Habit::DualStack, 30),
    ("region-nats-down", Habit::NatsDown, 100),
    ("region-power-cut", Habit::PowerCut, 100),
];

struct Customer {
    habit: Habit,
    terminal: usize,
    player: Player,
    /// Where the terminal was activated, and the other address that it uses.
    addresses: [IpAddr; 2],
    /// When it logs in after the power cut.
    turn: u32,
}

pub(super) struct Legitimate {
    customers: Vec<Customer>,
}

impl Legitimate {
    pub fn new(layout: &mut Layout) -> Self {
        let mut customers: Vec<Customer> = Vec::new();
        for (_, habit, count) in GROUPS {
            let (region, per_address) = match habit {
                Habit::Hotel | Habit::DualStackHotel | Habit::FirewalledHotel => (MAIN_REGION, count),
                Habit::NatsDown => ("us", BEHIND_CARRIER),
                Habit::PowerCut => ("ap", BEHIND_CARRIER),
                _ => (MAIN_REGION, 1),
            };
            for number in 0..count {
                let addresses = match (customers.last(), habit) {
                    (Some(neighbor), _) if number % per_address != 0 => neighbor.addresses,
                    (_, Habit::DualStack | Habit::DualStackHotel) => [layout.ipv6(), layout.ipv4()],
                    (Some(neighbor), Habit::FirewalledCampus) if number > 0 => {
                        [layout.ipv4(), neighbor.addresses[1]]
                    }
                    (_, Habit::FirewalledHotel) => [layout.ipv4(), layout.ipv6()],
                    _ => [layout.ipv4(), layout.ipv4()],
                };
                let terminal = layout.terminal(region, addresses[0]);
                let uses_other =
                    matches!(habit, Habit::DualStackHotel | Habit::FirewalledHotel | Habit::FirewalledCampus);
                let player = Player::on(terminal, addresses[usize::from(uses_other)]);
                customers.push(Customer { habit, terminal, player, addresses, turn: 0 });
            }
        }
        Legitimate { customers }
    }

    /// The players of the hotel with 400 terminals.
    pub fn hotel(&self) -> impl Iterator<Item = (usize, &Player)> {
        self.group(Habit::Hotel).map(|customer| (customer.terminal, &customer.player))
    }

    pub fn terminals(&self) -> impl Iterator<Item = usize> {
        self.customers.iter().map(|customer| customer.terminal)
    }

    fn group(&self, habit: Habit) -> impl Iterator<Item = &Customer> {
        self.customers.iter().filter(move |customer| customer.habit == habit)
    }

    pub fn step(&mut self, world: &mut World) {
        for customer in &mut self.customers {
            customer.step(world);
        }
    }

    pub fn outcomes(&self, world: &World) -> Vec<TrafficOutcome> {
        let flags = world.flags();
        let outcome = |(name, habit, players)| {
            let addresses: BTreeSet<_> = self.group(habit).flat_map(|customer| customer.addresses).collect();
            let subjects: BTreeSet<_> = (self.group(habit).map(|customer| world.subject(customer.terminal)))
                .chain(addresses.into_iter().map(|address| FlagSubject::Address(world.digest(address))))
                .collect();
            let tally = Tally::of(self.group(habit).map(|customer| &customer.player));
            let flags = flags.iter().filter(|flag| subjects.contains(&flag.subject)).count();
            TrafficOutcome { name, players, requests: tally.sent, requests_lost: tally.refused(), flags }
        };
        GROUPS.into_iter().map(outcome).collect()
    }
}

impl Customer {
    fn step(&mut self, world: &mut World) {
        let (second, terminal) = (world.second, self.terminal);
        let own_time = second + 7 * terminal as u32;
        match self.habit {
            Habit::Streams | Habit::Hotel | Habit::DualStackHotel => {}
            Habit::FirewalledHotel | Habit::FirewalledCampus => {
                if second == FIREWALL_CLOSES {
                    world.fleet.disconnect(terminal);
                }
            }
            Habit::Zaps => match own_time % (3 * MINUTE) {
                // The player fills its buffer, seeks three times, and flips through 20 channels.
                0 => self.player.send(world, 150),
                30 | 33 | 36 => self.player.send(world, 50),
                90..110 => self.player.send(world, 12),
                _ => {}
            },
            Habit::Reboots => match own_time % 90 {
                0 => {
                    world.fleet.cut_power(terminal);
                    world.fleet.switch_on(terminal);
                    return self.player.forget();
                }
                1..BOOT_SECONDS => return,
                _ => {}
            },
            Habit::Till if own_time.is_multiple_of(45) => {
                self.player.address = self.addresses[(own_time / 45 % 2) as usize];
                world.connect(terminal, self.player.address);
            }
            Habit::Till => {}
            Habit::DualStack => self.player.address = self.addresses[(self.player.tally.sent % 2) as usize],
            Habit::NatsDown => self.lose_nats(world),
            Habit::PowerCut => {
                self.lose_power(world);
                if (POWER_CUT[0]..POWER_CUT[1] + BOOT_SECONDS).contains(&second) {
                    return;
                }
            }
        }
        self.player.stream(world);
    }

    /// During the outage the carrier changes its addresses, so that the cluster does not know where the players are.
    fn lose_nats(&mut self, world: &mut World) {
        if world.second == NATS_DOWN[0] {
            world.fleet.disconnect(self.terminal);
        } else if world.second == NATS_DOWN[0] + MINUTE {
            self.player.address = self.addresses[1];
        } else if world.second == NATS_DOWN[1] {
            world.connect(self.terminal, self.addresses[1]);
        }
    }

    /// The terminal returns with a new address, and plays while it waits for its turn to log in.
    fn lose_power(&mut self, world: &mut World) {
        if world.second == POWER_CUT[0] {
            world.fleet.cut_power(self.terminal);
            world.fleet.disconnect(self.terminal);
            self.player.forget();
            self.player.address = self.addresses[1];
            self.turn = POWER_CUT[1] + 1 + world.chance.below(LOGIN_SPREAD.into()) as u32;
        } else if world.second == POWER_CUT[1] {
            world.fleet.switch_on(self.terminal);
        } else if world.second == self.turn {
            world.connect(self.terminal, self.addresses[1]);
        }
    }
}
