//! Assigns a usage profile (`Life`) to each terminal. `world/lives.rs` generates the events of each profile.

use crate::fleet::Size;
use crate::terminal::ConnectionOrigin;
use events::ids::GATE;
use events::vocabulary::network::{NetworkFacts, NetworkKind};
use serde::{Serialize, Serializer};

/// The maximum number of terminals that the repair center gets in one day.
const REPAIRS_A_DAY_MAX: usize = 10;
/// The maximum number of new terminals that the shop sells. Each comes with a voided card.
pub(crate) const SOLD_IN_SHOP_MAX: usize = 20;
pub(crate) const EVENINGS: usize = 3;

/// A terminal's usage profile. Each one somewhat resembles an attack.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, strum::IntoStaticStr)]
#[strum(serialize_all = "snake_case", const_into_str)]
pub enum Life {
    /// Half of the fleet shares one address, which the carrier changes at night.
    Carrier,
    /// A fifth of the fleet. The hotel changes its provider, and has a power cut that evening.
    Hotel,
    /// It changes its region three times a day.
    Ferry,
    /// Point-of-sale terminals, and new terminals that are activated next to them. Each buyer types a voided card
    /// first.
    ShopSale,
    /// It gets another flash chip, and is activated at the repair center.
    Repair,
    /// A terminal is resold, and the buyer tries its card on a new terminal.
    SecondHand,
    /// The card of one terminal is typed on two new ones.
    Family,
    /// A card was sold before its code was issued, and is typed again and again.
    EarlyCard,
    /// It has an address of its own. Half of these addresses change every night.
    Home,
}

impl Life {
    pub(crate) const ALL: [Life; 9] = [
        Life::Carrier,
        Life::Hotel,
        Life::Ferry,
        Life::ShopSale,
        Life::Repair,
        Life::SecondHand,
        Life::Family,
        Life::EarlyCard,
        Life::Home,
    ];

    #[must_use]
    pub const fn as_str(self) -> &'static str {
        self.into_str()
    }

    /// The usage profile of each terminal. New terminals come last.
    pub(crate) fn of_all(size: Size) -> Vec<Life> {
        let fill = |count: usize, lives: &[(Life, usize)], others: Life| {
            let lives = lives.iter().flat_map(|(life, count)| std::iter::repeat_n(*life, *count));
            lives.chain(std::iter::repeat(others)).take(count).collect::<Vec<_>>()
        };
        let activated = [
            (Life::Family, 1),
            (Life::SecondHand, 1),
            (Life::Ferry, 2),
            (Life::ShopSale, 3),
            (Life::Repair, EVENINGS * (size.terminals / 50).min(REPAIRS_A_DAY_MAX)),
            (Life::Hotel, size.terminals / 5),
            (Life::Carrier, size.terminals / 2),
        ];
        let new = [
            (Life::Family, 2),
            (Life::SecondHand, 1),
            (Life::EarlyCard, 1),
            (Life::ShopSale, SOLD_IN_SHOP_MAX),
        ];
        [fill(size.terminals - size.new, &activated, Life::Home), fill(size.new, &new, Life::Carrier)]
            .concat()
    }

    /// A terminal's initial location. With `gate`, it logs in through the NATS auth callout; otherwise it uses its
    /// site's NATS user.
    pub(crate) fn home(self, terminal: usize, is_new: bool, gate: bool) -> ConnectionOrigin {
        match self {
            Life::Carrier => Site::Carrier.place(0, gate),
            Life::Hotel => Site::Hotel.place(1, gate),
            Life::Ferry => Site::Port(0).place(0, gate),
            // A shop has a login of its own in every cluster.
            Life::ShopSale if !is_new => Site::Shop.place(0, false),
            Life::Family => Site::Family.place(0, gate),
            Life::SecondHand if is_new => Site::Buyer.place(0, gate),
            Life::ShopSale | Life::Repair | Life::SecondHand | Life::EarlyCard | Life::Home => {
                Site::Home(terminal).place(terminal % 2, gate)
            }
        }
    }
}

impl Serialize for Life {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.as_str())
    }
}

/// A location with its own network address.
#[derive(Clone, Copy)]
pub(crate) enum Site {
    Carrier,
    Hotel,
    Port(usize),
    Shop,
    RepairCentre,
    Family,
    Buyer,
    Guest(usize),
    Home(usize),
}

/// The first byte of a site's network.
const CARRIER: u8 = 1;
const PORT: u8 = 3;
const GUEST: u8 = 8;

impl Site {
    pub fn place(self, region: usize, gate: bool) -> ConnectionOrigin {
        let (name, kind, number) = match self {
            Site::Carrier => ("carrier", CARRIER, 0),
            Site::Hotel => ("hotel", 2, 0),
            Site::Port(number) => ("port", PORT, number),
            Site::Shop => ("shop", 4, 0),
            Site::RepairCentre => ("repair", 5, 0),
            Site::Family => ("family", 6, 0),
            Site::Buyer => ("buyer", 7, 0),
            Site::Guest(number) => ("guest", GUEST, number),
            Site::Home(number) => ("home", 9, number),
        };
        let source = if gate { GATE.into() } else { format!("{name}-{}", number + 1).into() };
        ConnectionOrigin { region, source, network: ((number as u64) << 8 | u64::from(kind)).to_le_bytes() }
    }
}

impl ConnectionOrigin {
    /// The same location after its ISP assigned it a new address.
    pub fn renumbered(&self) -> ConnectionOrigin {
        let mut renumbered = self.clone();
        renumbered.network[7] += 1;
        renumbered
    }
}

/// What an MMDB file would say about the network of a [`Site`].
pub(crate) fn network_facts([site, number, ..]: [u8; 8]) -> NetworkFacts {
    let is_abroad = matches!(site, PORT | GUEST) && number % 2 == 1;
    NetworkFacts {
        country: if is_abroad { "DK" } else { "DE" }.parse().ok(),
        asn: Some(64_512 + 8 * u32::from(site) + u32::from(number % 8)),
        kind: Some(if matches!(site, CARRIER | PORT) { NetworkKind::Mobile } else { NetworkKind::Fixed }),
    }
}
