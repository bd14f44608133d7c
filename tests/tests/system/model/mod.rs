//! The model test: random actions of shops, staff, customers and attackers meet in virtual time, and `laws.rs` says
//! what must follow. See "The model test" in docs/internals/contributing.md.

mod action;
mod attacks;
mod billing;
mod checks;
mod chores;
mod client;
mod coverage;
mod customer;
mod desk;
mod disputes;
mod erased;
mod exemptions;
mod known;
mod known_disputes;
mod late_payment;
mod laws;
mod license;
mod live;
mod manual;
mod office;
mod outcome;
mod outlook;
mod paid_time;
mod quotas;
mod refusals;
mod resellers;
mod rollbacks;
mod rollouts;
mod search;
mod shops;
mod simulated;
mod stripe;
mod sweep;
mod tally;
mod terms;
mod trials;
mod version_1;
mod world;

pub use billing::RESELLER;
pub use client::logins;
pub use live::Workload;

use search::Search;
use std::time::{Duration, Instant};

#[test]
fn fixed_seeds_keep_every_law() {
    let mut search = Search::new();
    for seed in 1..=24 {
        search.try_seed(seed).unwrap_or_else(|failure| panic!("{failure}"));
    }
    eprintln!("{}", search.rig.tally);
}

#[test]
#[ignore = "`./ops/test model` runs it"]
fn fresh_seeds_keep_every_law() {
    let first = setting("MUSTER_MODEL_SEED", u64::MAX).unwrap_or_else(|| getrandom::u32().unwrap().into());
    let deadline =
        Instant::now() + Duration::from_secs(setting("MUSTER_MODEL_SECONDS", u32::MAX.into()).unwrap_or(0));
    let mut search = Search::new();
    let mut failed = Vec::new();
    for seed in first..=u64::MAX {
        let result = search.try_seed(seed).and_then(|()| rollouts::try_seed(seed));
        let result = result.and_then(|()| rollbacks::try_seed(seed));
        let result = result.and_then(|()| paid_time::try_seed(&mut search.rig, seed));
        if let Err(failure) = result.and_then(|()| quotas::try_seed(&mut search.rig, seed)) {
            eprintln!("{failure}\n");
            failed.push(seed);
        }
        if Instant::now() >= deadline {
            eprintln!("{}ran the seeds {first} to {seed}", search.rig.tally);
            break;
        }
    }
    assert!(failed.is_empty(), "these seeds broke a law: {failed:?}");
}

fn setting(name: &str, max: u64) -> Option<u64> {
    let text = std::env::var(name).ok().filter(|text| !text.is_empty())?;
    let value = text.parse().ok().filter(|value| *value <= max);
    Some(value.unwrap_or_else(|| panic!("{name} must be a number from 0 to {max}, not {text:?}")))
}
