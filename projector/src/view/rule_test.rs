//! Runs the test cases of rules on the same projector that nodes use.

use super::api_types::FlagView;
use crate::apply::detect::notes::Note;
use crate::apply::projector::Projector;
use crate::rules::rule::cases::{Case, NOTHING};
use crate::rules::rule::{DEFAULT_KIND, Rule, RuleSet};
use crate::rules::signal::{Field, GroupSizes, SIZED, Signal};
use crate::vocabulary::subject::FlagSubject;
use events::ids::DeviceId;
use events::time::Timestamp;
use events::vocabulary::shared::FlagKind;
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};

/// The time of the first signal of a case.
const BEGINNING: Timestamp = Timestamp::from_millis(1_800_000_000_000);

/// The minimum group size for a case that does not set `active`, since such a case does not imply a small group. The
/// size is the number of devices that the case names, if that is larger.
const ACTIVE_UNLESS_SAID: u32 = 100;

/// The devices that a case names in each group.
type NamedDevices = BTreeMap<FlagSubject, BTreeSet<DeviceId>>;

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
    /// Runs the case with these rules.
    pub fn run(&self, set: &RuleSet) -> Result<CaseResult, String> {
        let mut fold = Projector::judging_by(set);
        let mut named = NamedDevices::new();
        if self.active.len() < SIZED.len() && set.iter().any(|rule| rule.share.is_some()) {
            self.play(|_, _, signal| add_device(&mut named, &signal))?;
        }
        self.play(|index, now, signal| {
            let sizes = GroupSizes::from_fn(|field| self.size_of(field, &signal, &named));
            let _ = fold.take_noted(index, now, vec![Note::Signal(Box::new(Signal { sizes, ..signal }))]);
        })?;
        // No signal follows the last one, so let all pending `without` timeouts expire.
        while let Some(due) = fold.state.detection.next_absence() {
            let _ = fold.take_noted(fold.applied() + 1, due, Vec::new());
        }
        Ok(self.judged(set, &fold))
    }

    /// Passes each signal to `take`, with its number and time.
    fn play(&self, mut take: impl FnMut(u64, Timestamp, Signal)) -> Result<(), String> {
        let (mut now, mut index) = (BEGINNING, 0);
        for series in &self.signals {
            now = now.plus_millis(series.after_millis);
            for time in 0..series.times {
                index += 1;
                now = if time == 0 { now } else { now.plus_millis(series.every_millis) };
                take(index, now, series.signal(index)?);
            }
        }
        Ok(())
    }

    fn size_of(&self, group: Field, signal: &Signal, named: &NamedDevices) -> u32 {
        self.said_size(group).unwrap_or_else(|| {
            let named = signal.subject(group).and_then(|group| named.get(&group)).map_or(0, BTreeSet::len);
            u32::try_from(named).unwrap_or(u32::MAX).max(ACTIVE_UNLESS_SAID)
        })
    }

    fn said_size(&self, group: Field) -> Option<u32> {
        self.active.iter().find(|(field, _)| *field == group).map(|(_, size)| *size)
    }

    fn judged(&self, set: &RuleSet, fold: &Projector) -> CaseResult {
        let flags: Vec<FlagView> = fold.flags().map(FlagView::from).collect();
        let by = |flag: &FlagView| flag.found.as_ref().map_or("", |found| found.rule.as_str()).to_owned();
        let came = |flag: &FlagView| {
            let kind = flag.raises.map_or("a flag", |kind| kind.as_str());
            format!("{kind} on {} by {}", flag.subject, by(flag))
        };
        let came: Vec<_> = flags.iter().map(came).collect();
        let came = if came.is_empty() { NOTHING.to_owned() } else { came.join(", ") };
        let (raises, on) = (self.raises.as_deref().unwrap_or("a flag"), self.on.as_ref());
        let is_expected = |kind: FlagKind| self.raises.is_none() || kind.as_str() == raises;
        let is_meant = |rule: &Rule| {
            is_expected(rule.raises) && self.rule.as_ref().is_none_or(|name| *name == rule.name)
        };
        let wanted = |flag: &FlagView| {
            is_expected(flag.raises.unwrap_or(DEFAULT_KIND))
                && on.is_none_or(|on| on.is == flag.subject)
                && self.rule.as_ref().is_none_or(|rule| *rule == by(flag))
        };
        let passed = if raises == NOTHING { flags.is_empty() } else { flags.iter().any(wanted) };
        let on = on.map_or_else(String::new, |on| format!(" on {}", on.written));
        let rule = self.rule.as_ref().map_or_else(String::new, |name| format!(" by {name}"));
        let mut why = format!("expected {raises}{on}{rule}, but the test raised {came}");
        if !passed && flags.is_empty() {
            let signals = self.signals.iter().map(|series| u64::from(series.times)).sum();
            for one in set.iter().filter(|one| is_meant(one)) {
                why.push_str(&nearly(one, fold, signals, self.said_size(one.group_by)));
            }
        }
        if !passed && raises == NOTHING && flags.iter().all(FlagView::reports_only) {
            why.push_str("; only experimental rules raised flags, so no policy would respond");
        }
        CaseResult { name: self.name.clone(), passed, why, flags }
    }
}

fn add_device(named: &mut NamedDevices, signal: &Signal) {
    let Some(device) = signal.device else { return };
    for group in SIZED.into_iter().filter_map(|field| signal.subject(field)) {
        named.entry(group).or_default().insert(device);
    }
}

/// Explains how close a rule came to raising a flag. `active` is the size of its group, if the case sets it.
fn nearly(rule: &Rule, fold: &Projector, signals: u64, active: Option<u32>) -> String {
    let (name, tally) = (&rule.name, fold.tally(&rule.name));
    if tally.signals > 0 {
        let capacity = rule.bucket_for(active.unwrap_or(ACTIVE_UNLESS_SAID)).capacity;
        let size = match (rule.share, active) {
            (None, _) => String::new(),
            (Some(_), Some(active)) => format!(" in a group of {active} devices"),
            (Some(_), None) => format!(
                " in a group of {ACTIVE_UNLESS_SAID} devices (the default minimum; set the group size in the case, such as `active = 8`)"
            ),
        };
        return format!(
            "; {name} counted {} of {signals} signals; its highest bucket level was {}, but a flag needs a level above {capacity}{size}",
            tally.signals, tally.most
        );
    }
    let fields = [Some(rule.group_by), rule.distinct].into_iter().flatten();
    let fields: Vec<_> = fields.map(|field| format!("`{field}`")).collect();
    let text = rule.text();
    let conditions = text.lines().filter(|line| {
        ["where", "except", "after", "without", "utc_offset"].iter().any(|key| line.starts_with(key))
    });
    let conditions: String = conditions.map(|line| format!(", {line}")).collect();
    format!(
        "; {name} counted none of {signals} signals: it counts `{}` with {}{conditions}",
        rule.on,
        fields.join(" and ")
    )
}
