//! Runs the test cases of scenarios, on the same fold as nodes.

use super::shapes::FlagView;
use crate::apply::notes::Note;
use crate::apply::projector::Projector;
use crate::rules::scenario::cases::{Case, NOTHING};
use crate::rules::scenario::{Scenario, ScenarioSet};
use events::time::Timestamp;
use serde::Serialize;

/// When the first signal of a case comes.
const BEGINNING: Timestamp = Timestamp::from_millis(1_800_000_000_000);

/// The result of a test case.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct CaseResult {
    pub name: String,
    pub passed: bool,
    /// The expected and the actual result.
    pub why: String,
    pub flags: Vec<FlagView>,
}

impl Case {
    /// Runs the case with these scenarios.
    pub fn run(&self, set: &ScenarioSet) -> Result<CaseResult, String> {
        let mut fold = Projector::judging_by(set);
        let (mut now, mut index) = (BEGINNING, 0);
        for series in &self.signals {
            now = now.plus_millis(series.after_millis);
            for time in 0..series.times {
                index += 1;
                now = if time == 0 { now } else { now.plus_millis(series.every_millis) };
                let _ = fold.take_noted(index, now, vec![Note::Signal(Box::new(series.signal(index)?))]);
            }
        }
        Ok(self.judged(set, &fold))
    }

    fn judged(&self, set: &ScenarioSet, fold: &Projector) -> CaseResult {
        let flags: Vec<FlagView> = fold.flags().map(FlagView::from).collect();
        let by = |flag: &FlagView| flag.found.as_ref().map_or("", |found| found.scenario.as_str()).to_owned();
        let came = |flag: &FlagView| format!("{} on {} by {}", flag.kind, flag.subject, by(flag));
        let came: Vec<_> = flags.iter().map(came).collect();
        let came = if came.is_empty() { NOTHING.to_owned() } else { came.join(", ") };
        let (raises, on) = (self.raises.as_str(), self.on.as_ref());
        let is_meant = |scenario: &Scenario| {
            scenario.raises.as_str() == raises
                && self.scenario.as_ref().is_none_or(|name| *name == scenario.name)
        };
        let wanted = |flag: &FlagView| {
            flag.kind.as_str() == raises
                && on.is_none_or(|on| on.is == flag.subject)
                && self.scenario.as_ref().is_none_or(|scenario| *scenario == by(flag))
        };
        let passed = if raises == NOTHING { flags.is_empty() } else { flags.iter().any(wanted) };
        let on = on.map_or_else(String::new, |on| format!(" on {}", on.written));
        let scenario = self.scenario.as_ref().map_or_else(String::new, |name| format!(" by {name}"));
        let mut why = format!("wanted {raises}{on}{scenario}, raised {came}");
        if !passed && flags.is_empty() {
            let signals = self.signals.iter().map(|series| u64::from(series.times)).sum();
            set.iter().filter(|one| is_meant(one)).for_each(|one| why.push_str(&nearly(one, fold, signals)));
        }
        CaseResult { name: self.name.clone(), passed, why, flags }
    }
}

/// How near a scenario came to a finding.
fn nearly(scenario: &Scenario, fold: &Projector, signals: u64) -> String {
    let (name, capacity, tally) = (&scenario.name, scenario.capacity, fold.tally(&scenario.name));
    if tally.signals > 0 {
        return format!(
            "; {name} counted {} of {signals} signals, and a bucket held {} at most: more than {capacity} raise the flag",
            tally.signals, tally.most
        );
    }
    let fields = [Some(scenario.group_by), scenario.distinct].into_iter().flatten();
    let fields: Vec<_> = fields.map(|field| format!("`{field}`")).collect();
    let text = scenario.text();
    let conditions = text.lines().filter(|line| line.starts_with("where") || line.starts_with("except"));
    let conditions: String = conditions.map(|line| format!(", {line}")).collect();
    format!(
        "; {name} counted none of {signals} signals: it counts `{}` with {}{conditions}",
        scenario.on,
        fields.join(" and ")
    )
}
