//! A simulator farm: one or a few machines that simulate many terminals.

use super::terminal::{Network, Terminal};
use super::town::{FARM_MAX, Town, network};
use events::ids::DeviceId;
use ops_simulation::Chance;
use serde::Serialize;

const HOUR: u64 = 3_600_000;
/// The minimum number of terminals in a farm.
const FARM_MIN: u32 = 5;
/// The maximum number of addresses that a farm uses.
const ADDRESSES_MAX: u32 = 8;
/// Its terminals start within one of these times.
const STARTS_WITHIN: [u64; 2] = [HOUR, 7 * 24 * HOUR];
/// The numbers of the farms' networks begin here.
const NETWORKS: u64 = 1 << 32;

/// Where a farm got its terminal identities.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Origin {
    /// Copies of terminals that are now switched off, taken before their last boot.
    OldCopies,
    /// Copies of terminals that stay in use in households, cafés and shops.
    CopiesOfMany,
    /// Copies of terminals that stay in use, all from one shop.
    CopiesOfOneShop,
    /// Genuine OTP records with paid codes, on machines with different components.
    OtherHardware,
}

impl Origin {
    pub const ALL: [Origin; 4] =
        [Origin::OldCopies, Origin::CopiesOfMany, Origin::CopiesOfOneShop, Origin::OtherHardware];

    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Origin::OldCopies => "copies of switched-off terminals",
            Origin::CopiesOfMany => "copies of terminals in use, from many sites",
            Origin::CopiesOfOneShop => "copies of terminals in use, from one shop",
            Origin::OtherHardware => "genuine OTP records on other hardware",
        }
    }
}

/// The size of a farm and how it hides.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct Farm {
    pub origin: Origin,
    pub terminals: u32,
    pub addresses: u32,
    /// All of them are started within this time.
    pub starts_within_hours: u64,
}

/// A simulated terminal, and when it starts.
pub(super) struct FarmTerminal {
    pub terminal: Terminal,
    pub starts: u64,
    pub runs: bool,
}

impl Farm {
    /// Picks a random farm. Each order of magnitude is equally likely.
    pub fn draw(chance: &mut Chance) -> Self {
        let origin = Origin::ALL[chance.index(Origin::ALL.len())];
        let terminals = chance.spread(FARM_MIN.into(), FARM_MAX.into()) as u32;
        let addresses = (chance.spread(1, ADDRESSES_MAX.into()) as u32).min(terminals);
        let starts_within_hours = chance.spread(STARTS_WITHIN[0], STARTS_WITHIN[1]) / HOUR;
        Farm { origin, terminals, addresses, starts_within_hours }
    }

    /// Copies the terminals. A single shop may have fewer than the farm wants.
    pub(super) fn copy_from(&mut self, town: &Town, chance: &mut Chance) -> Vec<FarmTerminal> {
        let wanted = self.terminals as usize;
        let among = |chance: &mut Chance, from: &[Terminal]| -> Vec<Terminal> {
            chance.distinct(wanted, from.len()).into_iter().map(|at| from[at].clone()).collect()
        };
        let copies = match self.origin {
            Origin::OldCopies => among(chance, &town.old_copies),
            Origin::CopiesOfMany => among(chance, &town.honest),
            Origin::CopiesOfOneShop => {
                let shops: Vec<_> = town.places.iter().filter(|place| place.len() >= wanted).collect();
                let largest = town.places.iter().max_by_key(|place| place.len());
                let shop = shops.get(chance.index(shops.len())).copied().or(largest).cloned();
                among(chance, &town.honest[shop.unwrap_or_default()])
            }
            Origin::OtherHardware => among(chance, &town.unsold),
        };
        self.terminals = copies.len() as u32;
        let networks = self.networks();
        let within = self.starts_within_hours.max(1) * HOUR;
        let place = |(number, mut terminal): (usize, Terminal)| {
            terminal.network = networks[number % networks.len()];
            FarmTerminal { terminal, starts: chance.number() % within, runs: false }
        };
        copies.into_iter().enumerate().map(place).collect()
    }

    pub(super) fn networks(&self) -> Vec<Network> {
        (0..u64::from(self.addresses)).map(|number| network(NETWORKS + number)).collect()
    }
}

impl FarmTerminal {
    pub fn device(&self) -> DeviceId {
        self.terminal.session.id
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn farms_have_all_sizes_and_keep_their_bounds() {
        let mut chance = Chance::new(5);
        let farms: Vec<_> = (0..1_000).map(|_| Farm::draw(&mut chance)).collect();
        assert!(farms.iter().all(|farm| (FARM_MIN..=FARM_MAX).contains(&farm.terminals)));
        assert!(farms.iter().all(|farm| (1..=ADDRESSES_MAX.min(farm.terminals)).contains(&farm.addresses)));
        assert!(
            farms.iter().any(|farm| farm.terminals < 10) && farms.iter().any(|farm| farm.terminals > 150)
        );
        assert!(Origin::ALL.iter().all(|origin| farms.iter().any(|farm| farm.origin == *origin)));
    }
}
