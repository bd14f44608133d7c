//! Counts the terminals that each rule flagged in a world, and the steps that followed.

use super::World;
use crate::report::RuleHits;
use events::ids::DeviceId;
use events::vocabulary::shared::OperationKind;
use projector::view::FlagSubject;
use projector::{Flag, Projector};
use std::collections::{BTreeMap, BTreeSet};

/// The terminals in the flags of one rule. Each counts once.
#[derive(Default)]
struct Found {
    findings: u64,
    is_stable: bool,
    named: BTreeSet<DeviceId>,
    steps: BTreeMap<OperationKind, BTreeSet<DeviceId>>,
    held: BTreeSet<DeviceId>,
    asked: u64,
}

impl World<'_> {
    /// The hits of each rule, and the number of terminals that got a restrictive step, or would have without the
    /// circuit breaker.
    pub(super) fn hits(&self, fold: &Projector) -> (BTreeMap<String, RuleHits>, u64) {
        let mut by_rule = BTreeMap::<&str, Found>::new();
        for flag in fold.flags() {
            self.count(fold, flag, by_rule.entry(flag.rule()).or_default());
        }
        let mut hit = BTreeSet::<&DeviceId>::new();
        for found in by_rule.values() {
            let taking = found.steps.iter().filter(|(step, _)| super::harm::takes_by(**step));
            hit.extend(taking.flat_map(|(_, devices)| devices).chain(&found.held));
        }
        let hits = by_rule.iter().map(|(rule, found)| ((*rule).to_owned(), self.in_numbers(found)));
        (hits.collect(), hit.len() as u64)
    }

    fn count(&self, fold: &Projector, flag: &Flag, found: &mut Found) {
        found.findings += 1;
        found.is_stable |= !flag.reports_only();
        found.named.extend(flag.devices().chain(flag.subject.device()));
        let concerned = || match (&flag.subject, flag.subject.device()) {
            (_, Some(device)) => vec![device],
            (FlagSubject::Source(_), None) => flag.devices().collect(),
            _ => Vec::new(),
        };
        for step in fold.step_hits(&flag.id).into_iter().filter(|step| step.taken && step.terminals > 0) {
            found.steps.entry(step.step).or_default().extend(step.devices.into_iter().chain(concerned()));
        }
        if self.held.contains(&flag.id) {
            found.held.extend(concerned());
        }
        let cases = fold.cases_of(&flag.subject);
        found.asked += u64::from(cases.iter().any(|case| case.flag == flag.id && case.asks.is_some()));
    }

    fn in_numbers(&self, found: &Found) -> RuleHits {
        let mut lives = BTreeMap::new();
        for (one, life) in self.terminals.iter().zip(&self.base.lives) {
            if found.named.contains(&one.device) {
                *lives.entry(*life).or_default() += 1;
            }
        }
        let was_taken = |device: &&DeviceId| {
            found.steps.iter().any(|(step, hit)| super::harm::takes_by(*step) && hit.contains(device))
        };
        RuleHits {
            stable: found.is_stable,
            findings: found.findings,
            lives,
            steps: found.steps.iter().map(|(step, devices)| (*step, devices.len() as u64)).collect(),
            held: found.held.iter().filter(|device| !was_taken(device)).count() as u64,
            asked: found.asked,
        }
    }
}
