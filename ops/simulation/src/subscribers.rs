//! Customers who have no activation code. The shop assigns their licenses, and records their payments.

use crate::chance::Chance;
use crate::clock::DAY;
use crate::fleet::SharedSetup;
use crate::life::Life;
use events::ids::LicenseId;
use events::time::Timestamp;
use events::vocabulary::billing::{Actor, End, HoldAuthority, LedgerChange, derived_license_id};
use events::vocabulary::{Event, LedgerChanged, LicenseCreated, PlanDefined, WriteAttributed};

/// New subscribers start with the second.
const PLANS: [&str; 2] = ["monthly", "trial"];
const LEASE_SECONDS: u32 = 90 * 86_400;
/// Per thousand subscribers and day.
const INVOICES: u64 = 33;
const DOUBLE_CHARGES: u64 = 2;
const CREDITS: u64 = 2;

/// The hotel's rooms, and a third of the terminals in homes and at the carrier.
pub(crate) fn among(lives: &[Life]) -> Vec<bool> {
    let is_subscriber = |(terminal, life): (usize, &Life)| match life {
        Life::Hotel => true,
        Life::Home | Life::Carrier => terminal % 3 == 1,
        _ => false,
    };
    lives.iter().enumerate().map(is_subscriber).collect()
}

fn license(terminal: usize) -> LicenseId {
    derived_license_id(&terminal.to_string())
}

/// The plan and the licenses of either the new subscribers or the others.
pub(crate) fn sales(base: &SharedSetup, are_new: bool, now: Timestamp) -> Vec<Event> {
    let name = PLANS[usize::from(are_new)];
    let sale = |terminal: usize| {
        Event::from(LicenseCreated {
            license: license(terminal),
            reference: String::new(),
            customer: if base.lives[terminal] == Life::Hotel {
                "hotel".to_owned()
            } else {
                format!("customer-{terminal}")
            },
            plan: name.to_owned(),
            reseller: "web".to_owned(),
            device: Some(base.units[terminal].device),
            paid_until: Some(End::At(now.plus_millis(30 * DAY))),
            by: "shop".to_owned(),
            reason: String::new(),
        })
    };
    let define = |name: &str| {
        Event::from(PlanDefined {
            name: name.to_owned(),
            entitlements: vec!["tv".into()],
            lease_seconds: LEASE_SECONDS,
            by: "shop".to_owned(),
            reason: String::new(),
        })
    };
    let plans = PLANS.into_iter().filter(|_| !are_new && base.is_subscriber.contains(&true)).map(define);
    let buyers =
        (0..base.size.terminals).filter(|at| base.is_subscriber[*at] && base.size.is_new(*at) == are_new);
    plans.chain(buyers.map(sale)).collect()
}

/// The API writes of one day.
pub(crate) fn billing(base: &SharedSetup, now: Timestamp, chance: &mut Chance) -> Vec<[Event; 2]> {
    let reference = |what: &str| format!("{what}-{}", now.as_millis());
    let payment = |what| LedgerChange::PayPeriod {
        reference: reference(what),
        starts: None,
        until: End::At(now.plus_millis(60 * DAY)),
    };
    let mut writes = Vec::new();
    for terminal in (0..base.size.terminals).filter(|at| base.is_subscriber[*at]) {
        let mut write = |role: &str, change| {
            let actor = Actor { name: role.to_owned(), authority: HoldAuthority::None };
            writes.push([
                LedgerChanged {
                    license: license(terminal),
                    change,
                    actor,
                    by: role.to_owned(),
                    reason: String::new(),
                }
                .into(),
                WriteAttributed { name: role.to_owned(), role: role.to_owned(), is_person: role != "shop" }
                    .into(),
            ]);
        };
        if chance.happens(INVOICES) {
            write("shop", payment("invoice"));
        }
        // The hotel gets one invoice for all of its rooms.
        if base.lives[terminal] != Life::Hotel && chance.happens(DOUBLE_CHARGES) {
            write("shop", payment("double"));
            write("shop", LedgerChange::Refund { reference: reference("double") });
        }
        if chance.happens(CREDITS) {
            write("support", LedgerChange::AddCredit { reference: reference("credit"), seconds: 7 * 86_400 });
        }
    }
    writes
}
