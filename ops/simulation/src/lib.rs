//! Simulates a legitimate fleet with many faults. It runs the agent's state machine, the real ingress and the projector
//! in virtual time, without a network. There are no attackers, so any terminal that is restricted, flagged or without
//! service indicates a defect in muster.
//!
//! ```text
//!   factory ─▶ fleet (built once) ─┬─▶ world of seed S      ─┐
//!                                  ├─▶ world of seed S + 1   ├─▶ report
//!                                  └─▶ …, on all cores      ─┘
//! ```
//!
//! A *world* is one simulation run with one seed. All worlds have the same size, and as many are simulated as the
//! requested number of faults needs.

mod chance;
mod clock;
mod cluster;
mod driven;
mod driver;
mod factory;
mod fault;
mod fleet;
mod life;
pub mod parallel;
mod report;
mod rules;
mod subscribers;
mod terminal;
mod world;

pub use chance::Chance;
pub use driven::{Backup, DrivenFleet, Identity};
pub use driver::AgentDriver;
pub use fault::{Fault, FaultCounts};
pub use life::Life;
pub use report::{Harm, Report, RuleHits, Story};
pub use rules::Rules;

use fleet::{Fleet, Size};
use std::sync::OnceLock;
use std::sync::atomic::AtomicBool;
use world::World;

/// The default number of terminals in a world.
pub const TERMINALS: usize = 2_000;
/// The size of the world that tests rules before they are adopted, which must take only seconds.
const TERMINALS_BEFORE_ADOPTION: usize = 240;

/// Simulates worlds with consecutive seeds starting at `seed`, until they total `faults` faults. `progress` receives
/// the running total after each world.
#[must_use]
pub fn simulate(
    terminals: usize,
    rules: &Rules,
    faults: u64,
    seed: u64,
    progress: impl FnMut(u64),
) -> Report {
    simulate_worlds(&Fleet::new(Size::of(terminals)), rules, faults, seed, progress)
}

/// Simulates one small world with rules that somebody is about to adopt. It is the same world each time.
#[must_use]
pub fn judge(rules: &Rules) -> Report {
    static FLEET: OnceLock<Fleet> = OnceLock::new();
    let fleet = FLEET.get_or_init(|| Fleet::new(Size::of(TERMINALS_BEFORE_ADOPTION)));
    let mut report = Report::new(fleet, rules, 1);
    let world = World::new(&fleet.base, &fleet.start, report.seed);
    world.live(rules, &AtomicBool::new(false)).into_iter().for_each(|outcome| report.add(outcome));
    report
}

fn simulate_worlds(
    fleet: &Fleet,
    rules: &Rules,
    faults: u64,
    seed: u64,
    mut progress: impl FnMut(u64),
) -> Report {
    let mut report = Report::new(fleet, rules, seed);
    parallel::in_order(
        |number, stop| World::new(&fleet.base, &fleet.start, seed.wrapping_add(number)).live(rules, stop),
        |outcome| {
            report.add(outcome);
            progress(report.faults_total);
            report.faults_total < faults
        },
    );
    report
}

#[cfg(test)]
mod tests {
    use super::*;
    use events::vocabulary::shared::OperationKind;
    use projector::rule::RuleSet;

    #[test]
    fn the_same_seed_reproduces_the_log_byte_for_byte_and_another_seed_does_not() {
        let (fleet, rules) = (Fleet::new(Size { terminals: 60, new: 6 }), Rules::shipped());
        let live =
            |seed| World::new(&fleet.base, &fleet.start, seed).live(&rules, &AtomicBool::new(false)).unwrap();
        let (first, again, other) = (live(7), live(7), live(8));
        assert_eq!(first, again);
        assert_ne!(first.digest, other.digest);
        assert!(first.faults.total() > 500, "{:?}", first.faults);
    }

    #[test]
    fn a_report_does_not_depend_on_the_thread_count() {
        let fleet = Fleet::new(Size { terminals: 20, new: 2 });
        let report = || simulate_worlds(&fleet, &Rules::shipped(), 1_000, 3, |_| ());
        let first = report();
        assert_eq!(first, report());
        assert!(first.faults_total >= 1_000 && first.worlds > 1);
    }

    /// A stable rule that flags each device with more than `capacity` such signals.
    fn rule_text(name: &str, on: &str, condition: &str, capacity: u32) -> String {
        let condition =
            if condition.is_empty() { String::new() } else { format!("where = {{ {condition} }}") };
        format!(
            "[scenario.{name}]\nstatus = \"stable\"\non = \"{on}\"\n{condition}\ngroup_by = \"device\"\n\
             capacity = {capacity}\nleak_every = \"30d\"\nraises = \"simulator\"\n"
        )
    }

    fn judged(rules: &str, policies: Option<&str>) -> Report {
        judged_among(100, rules, policies)
    }

    fn judged_among(terminals: usize, rules: &str, policies: Option<&str>) -> Report {
        let rules = RuleSet::read_adopted(rules).unwrap();
        let rules = Rules { rules, policies: policies.map(str::to_owned) };
        let fleet = Fleet::new(Size { terminals, new: 20 });
        let mut report = Report::new(&fleet, &rules, 1);
        report.add(World::new(&fleet.base, &fleet.start, 1).live(&rules, &AtomicBool::new(false)).unwrap());
        report
    }

    #[test]
    fn each_customer_profile_emits_signals_that_trigger_a_careless_rule() {
        let careless = [
            ("forks", "fork", "new_address = true", 0, &[Life::Carrier, Life::Hotel][..]),
            ("moves", "moved", "", 4, &[Life::Ferry]),
            ("parts", "activated", "mismatched = true", 0, &[Life::Repair]),
            ("void", "code_reused", "reason = \"void\"", 0, &[Life::ShopSale]),
            ("used", "code_reused", "reason = \"used\"", 0, &[Life::Family, Life::SecondHand]),
            ("guesses", "code_refused", "known = false", 5, &[Life::EarlyCard]),
        ];
        let text: String = careless
            .iter()
            .map(|(name, on, condition, capacity, _)| rule_text(name, on, condition, *capacity))
            .collect();
        let report = judged(&text, None);
        for (name, .., lives) in careless {
            let found = report.rules.get(name).map(|hits| &hits.lives);
            assert!(
                lives.iter().all(|life| found.is_some_and(|found| found.contains_key(life))),
                "{name}: {found:?}"
            );
        }
        assert_eq!((report.hit, report.without_service), (0, 0));
    }

    #[test]
    fn playback_billing_and_address_changes_reach_the_rules() {
        let careless = [
            ("zaps", "service_rate_limited", "", 0),
            ("pays", "license_changed", "change = \"paid\"", 0),
            ("nightly", "network_changed", "change = \"address\", network = \"fixed\"", 1),
        ];
        let text =
            careless.map(|(name, on, condition, capacity)| rule_text(name, on, condition, capacity)).concat();
        // In a fleet of 100, no terminal has the `Home` profile.
        let report = judged_among(200, &text.replace("raises = \"simulator\"", ""), None);
        assert_eq!(Vec::from_iter(report.rules.keys()), ["nightly", "pays", "zaps"]);
    }

    #[test]
    fn a_rule_that_flags_every_new_customer_counts_all_of_them_even_if_the_breaker_holds_steps() {
        let rules = rule_text("new", "activated", "first = true", 0)
            + &rule_text("pallet", "activated", "lot = \"lot_g40r40g\"", 0);
        let policy = |ladder| format!("[policy.new]\nwhen = {{ scenario = \"new\" }}\nladder = [{ladder}]\n");
        let report = judged(&rules, Some(&policy("{ restrict = \"30d\" }")));
        let hits = &report.rules["new"];
        assert_eq!((hits.findings, report.hit), (20, 20));
        assert_eq!(hits.steps[&OperationKind::Restrict] + hits.held, 20);
        assert_eq!(report.not_judged, ["rule pallet"]);

        let asks_first = policy("{ challenge = [\"otp\"], within = \"1d\" }, { restrict = \"30d\" }");
        let report = judged(&rules, Some(&asks_first));
        assert_eq!(
            report.rules["new"].steps,
            [(OperationKind::Challenge, 20)].into(),
            "honest terminals answer"
        );
        assert_eq!(report.hit, 0);
    }
}
