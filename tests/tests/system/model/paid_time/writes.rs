//! What can be asked of the license, and the random choice of it.

use crate::model::client::Role;
use ops_simulation::Chance;

pub type Days = u64;

/// Each has one entitlement of its own name, and `tv`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Plan {
    Family,
    Football,
    Movies,
}

impl Plan {
    pub const ALL: [Plan; 3] = [Plan::Family, Plan::Football, Plan::Movies];

    pub fn name(self) -> String {
        format!("{self:?}").to_lowercase()
    }
}

/// A `delay` counts days from today.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Write {
    Pay {
        plan: Option<Plan>,
        delay: i64,
        days: Days,
    },
    Trial(Plan, Days),
    Goodwill(Days),
    Credit(Days),
    /// Without a plan, it is a card for any plan.
    Card(Option<Plan>, Days),
    Choose {
        plan: Plan,
        delay: Days,
    },
    Pause {
        delay: Days,
        days: Days,
        has_reference: bool,
    },
    EndPauses,
    Hold,
    Lift,
    Cancel {
        delay: Days,
    },
    Withdraw,
    /// Counts back from the latest payment.
    Refund(usize),
    /// Of the latest write.
    Undo,
    Wait(Days),
}

#[derive(Clone, Debug)]
pub struct Script {
    pub plan: Plan,
    /// The term of the code that creates the license. Otherwise a shop creates it.
    pub prepaid: Option<Days>,
    pub grace: Days,
    pub steps: Vec<(Role, Write)>,
}

fn pick<T: Copy>(chance: &mut Chance, all: &[T]) -> T {
    all[chance.index(all.len())]
}

/// Each seed enables a random subset of the writes, so that rare combinations occur in some runs.
pub fn draw(seed: u64) -> Script {
    use Write::*;
    let chance = &mut Chance::new(seed);
    let share = pick(chance, &[300, 500, 900]);
    let enabled = Vec::from_iter((0..11).filter(|kind| *kind == 0 || chance.happens(share)));
    let mut steps = Vec::new();
    for _ in 0..pick(chance, &[4, 8, 12]) {
        let (plan, days, delay) =
            (pick(chance, &Plan::ALL), pick(chance, &[1, 3, 6, 12]), pick(chance, &[0, 0, 2, 5]));
        let named = pick(chance, &[Some(plan), Some(plan), None]);
        let (coin, wait) = (chance.happens(500), Wait(pick(chance, &[1, 2, 5])));
        let writes = match pick(chance, &enabled) {
            0 => vec![Pay { plan: named, delay: pick(chance, &[-2, 0, 0, 3, 6]), days }],
            1 => vec![Trial(plan, days)],
            2 => vec![if coin { Goodwill(days) } else { Credit(days) }],
            3 => vec![Card(named, days)],
            4 => vec![Choose { plan, delay }],
            5 => vec![Pause { delay, days, has_reference: coin }],
            6 => vec![Pause { delay: 0, days: 12, has_reference: coin }, wait, EndPauses],
            7 => vec![pick(chance, &[Hold, Lift, EndPauses])],
            8 => vec![pick(chance, &[Cancel { delay }, Cancel { delay }, Withdraw])],
            9 => vec![Refund(chance.index(3))],
            _ => vec![Wait(pick(chance, &[0, 1, 5])), Undo],
        };
        let role = pick(chance, &[Role::Shop, Role::Shop, Role::Support]);
        steps
            .extend(writes.into_iter().chain(chance.happens(400).then_some(wait)).map(|write| (role, write)));
    }
    let prepaid = pick(chance, &[None, None, Some(1), Some(15)]);
    Script { plan: pick(chance, &Plan::ALL), prepaid, grace: pick(chance, &[0, 0, 2]), steps }
}
