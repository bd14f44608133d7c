//! Tests rules for false positives on a simulated legitimate fleet before they are adopted, and formats the result for
//! the command line and the console.

use crate::output::{Table, counted, joined};
use anyhow::{Context as _, Result};
use ops_simulation::{Life, Report, RuleHits, Rules};
use serde::Serialize;
use std::collections::BTreeMap;
use tokio::sync::Mutex;

/// The effect of a set of rules on the simulated legitimate fleet.
#[derive(Clone, Debug, Serialize)]
pub struct HonestFleet {
    pub terminals: u64,
    /// Terminals that would be affected, including those that only the circuit breaker protects.
    pub hit: u64,
    pub rules: BTreeMap<String, RuleHits>,
    pub not_judged: Vec<String>,
}

impl HonestFleet {
    /// Runs the simulation, which takes a few seconds. Only one runs at a time, regardless of the number of console
    /// users.
    pub async fn judged_by(rules: Rules) -> Result<Self> {
        static TURN: Mutex<()> = Mutex::const_new(());
        let turn = TURN.lock().await;
        let judged = tokio::task::spawn_blocking(move || {
            let _until_it_ends = turn;
            HonestFleet::of(&ops_simulation::judge(&rules))
        });
        judged.await.context("the simulation of legitimate terminals ended without a report")
    }

    pub fn of(report: &Report) -> Self {
        let Report { terminals, hit, rules, not_judged, .. } = report;
        HonestFleet { terminals: *terminals, hit: *hit, rules: rules.clone(), not_judged: not_judged.clone() }
    }

    /// The number of flags that stable rules raised.
    pub fn findings(&self) -> u64 {
        self.rules.values().filter(|hits| hits.stable).map(|hits| hits.findings).sum()
    }

    /// The result in one sentence.
    pub fn verdict(&self) -> String {
        let of = format!("of {} simulated legitimate terminals", self.terminals);
        match (self.hit, self.findings()) {
            (0, 0) => format!("{of}, none is flagged by a stable rule, and none would be affected"),
            (0, findings) => format!(
                "{of}, none would be affected, but stable rules raise {}",
                counted(findings, "false positive")
            ),
            (hit, findings) => format!(
                "{of}, {hit} would be affected; stable rules raise {}",
                counted(findings, "false positive")
            ),
        }
    }

    /// What the result does not cover.
    pub fn limit(&self) -> Option<String> {
        let names = joined(&self.not_judged, ", ");
        (!names.is_empty())
            .then(|| format!("the simulation does not fully cover {names}: the simulated fleet lacks the lots, devices or locations that these rules refer to"))
    }

    /// One row per rule with its name, flags, terminals and steps. Includes every stable rule that raised a flag, and
    /// the experimental rules that `is_wanted` selects.
    pub fn rows(&self, is_wanted: impl Fn(&str) -> bool) -> Vec<[String; 4]> {
        let mut rules: Vec<_> =
            self.rules.iter().filter(|(rule, hits)| hits.stable || is_wanted(rule)).collect();
        rules.sort_by_key(|(_, hits)| (hits.steps.is_empty(), !hits.stable));
        let row = |(rule, hits): (&String, &RuleHits)| {
            let lives = hits.lives.iter().map(|(life, count)| format!("{count} {}", situation(*life)));
            [rule.clone(), hits.findings.to_string(), joined(lives, ", "), what_follows(hits)]
        };
        rules.into_iter().map(row).collect()
    }

    /// The rows as a table, followed by the one-sentence result.
    pub fn in_words(&self, is_wanted: impl Fn(&str) -> bool) -> String {
        let (rows, mut table) =
            (self.rows(is_wanted), Table::with_head(&["rule", "flags", "legitimate terminals", "response"]));
        let is_empty = rows.is_empty();
        rows.into_iter().for_each(|row| table.row(row));
        let table = if is_empty {
            String::new()
        } else {
            format!("false positives in a simulated fleet:\n{table}\n")
        };
        format!("{table}{}\n", joined(self.limit().into_iter().chain([self.verdict()]), "\n"))
    }
}

const fn situation(life: Life) -> &'static str {
    match life {
        Life::Carrier => "behind a carrier's shared address",
        Life::Hotel => "in a hotel",
        Life::Ferry => "on a ferry",
        Life::ShopSale => "in a shop",
        Life::Repair => "sent for repair",
        Life::SecondHand => "in a second-hand sale",
        Life::Family => "in a family that shares a code",
        Life::EarlyCard => "given a code before it was issued",
        Life::Home => "at home",
    }
}

fn what_follows(hits: &RuleHits) -> String {
    let mut steps: Vec<_> = hits
        .steps
        .iter()
        .map(|(step, count)| format!("{step} for {}", crate::output::counted(*count, "terminal")))
        .collect();
    steps.extend((hits.held > 0).then(|| format!("the circuit breaker holds {} more", hits.held)));
    steps.extend((hits.asked > 0).then(|| format!("approval requested in {}", counted(hits.asked, "case"))));
    match (steps.is_empty(), hits.stable) {
        (false, _) => steps.join(", "),
        (true, true) => "no loss of service".to_owned(),
        (true, false) => "none (experimental rule)".to_owned(),
    }
}
