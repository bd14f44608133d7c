//! Back-tests: compares what other rules and policies would have done on a log with what actually happened.
//!
//! A back-test needs only [`Note`]s, so it does not replay a year of heartbeats for each run. Operator decisions apply
//! too. How a device would have behaved after a different step is unknown, so the back-test assumes the recorded
//! behavior.

use super::api_types::FlagView;
use super::reactions::{Comparison, Reactions, Steps};
use super::rule_facts::RuleMemory;
use crate::apply::detect::notes::Note;
use crate::apply::detect::trial::Tally;
use crate::apply::projector::Projector;
use crate::rules::rule::{Rule, RuleSet, Status};
use crate::rules::signal::Field;
use crate::state::flag::Flag;
use crate::vocabulary::FlagClass;
use crate::vocabulary::subject::FlagSubject;
use events::ids::LogIndex;
use events::time::Timestamp;
use events::vocabulary::shared::FlagKind;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The maximum number of flags and devices that a report lists. Its counts include all of them.
pub(crate) const LISTED_MAX: usize = 1_000;

/// When the rules under test take effect. Before that, the log's own rules apply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TrialStart {
    Index(LogIndex),
    Time(Timestamp),
}

/// The rules under test. Where none are given, the rules adopted in the log apply.
#[derive(Clone, Debug, Default)]
pub struct TrialRules {
    pub rules: Option<RuleSet>,
    /// Adds the rules to those adopted in the log, instead of replacing them.
    pub beside: bool,
    /// The text of the policies, which the caller has already validated.
    pub policies: Option<String>,
    /// `None` means from the first entry.
    pub since: Option<TrialStart>,
}

/// A back-test in progress.
pub struct BackTest {
    judged: Projector,
    instead: TrialRules,
    /// The rules that the log adopted last.
    adopted: Option<RuleSet>,
    /// When the rules under test took effect.
    from: Option<Timestamp>,
    signals: u64,
    was: Side,
    would: Side,
}

/// The flags and responses on one side of the comparison.
#[derive(Default)]
struct Side {
    flags: BTreeMap<(FlagClass, FlagSubject), RaisedFlag>,
    steps: Steps,
}

/// A flag as it was raised.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema), schema(as = Raised))]
pub struct RaisedFlag {
    #[serde(rename = "about")]
    pub subject: FlagSubject,
    /// The name of the rule that raised the flag, such as `long-grants` or `clone`.
    pub rule_name: String,
    pub index: LogIndex,
    pub at: Timestamp,
}

/// What one rule would have done.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema), schema(as = Hits))]
pub struct RuleHits {
    #[serde(rename = "scenario")]
    pub rule: String,
    pub status: Status,
    /// The kind that policies select its flags by. A rule without `raises` also has `code_reuse` here.
    pub raises: FlagKind,
    /// The field that identifies the subject of its flags.
    #[serde(default)]
    #[cfg_attr(feature = "schema", schema(value_type = Option<String>))]
    pub group_by: Option<Field>,
    pub raised: u32,
    pub per_day: f64,
    /// Devices that its flags name, and how many of them had a license.
    #[serde(default)]
    pub devices: u32,
    #[serde(default)]
    pub licensed: u32,
    /// When it raised the first flag, and the last one.
    #[serde(default)]
    pub first: Option<Timestamp>,
    #[serde(default)]
    pub last: Option<Timestamp>,
    /// What it counted, even if it raised no flag.
    #[serde(default)]
    pub counted: Tally,
    /// The capacity of its bucket; one more signal raises the flag.
    #[serde(default)]
    pub capacity: u32,
    /// What it kept at the end of the test.
    #[serde(default)]
    pub memory: RuleMemory,
}

/// The differences between the actual history and the history under the tested rules.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct BackTestReport {
    pub through: LogIndex,
    #[serde(rename = "first_stamp")]
    pub from: Timestamp,
    pub until: Timestamp,
    pub signals: u64,
    #[serde(rename = "scenarios")]
    pub rules: Vec<RuleHits>,
    /// The number of adopted rules that the test left out.
    #[serde(skip)]
    pub dropped_rules: usize,
    /// The number of flags that only the tested rules raise. The first of them are listed.
    pub gained_count: u32,
    pub gained: Vec<FlagView>,
    /// The number of flags that were raised, but that the tested rules do not raise.
    pub lost_count: u32,
    pub lost: Vec<RaisedFlag>,
    /// The number of flags that both sides raise.
    pub same_count: u32,
    /// Subjects with flags, by rule. A protocol check is named by its kind.
    #[serde(default)]
    pub flags_by_rule: BTreeMap<String, Comparison>,
    #[serde(default)]
    pub reactions: Reactions,
}

impl BackTest {
    #[must_use]
    pub fn new(instead: TrialRules) -> BackTest {
        BackTest {
            judged: Projector::without_log(),
            instead,
            adopted: None,
            from: None,
            signals: 0,
            was: Side::default(),
            would: Side::default(),
        }
    }

    /// Like [`BackTest::new`], but for the entries that follow `state`. It starts with that state's flags, counts and
    /// responses, instead of computing them from earlier notes.
    #[must_use]
    pub fn after(state: &Projector, rules: TrialRules) -> BackTest {
        BackTest {
            judged: state.continued_without_log(),
            adopted: state.rules().cloned(),
            ..BackTest::new(rules)
        }
    }

    /// Applies the notes of the next entry. The caller may skip entries without notes.
    pub fn take(&mut self, index: LogIndex, stamp: Timestamp, mut notes: Vec<Note>) {
        let begins = self.from.is_none() && self.begins(index, stamp);
        let tried = self.instead.rules.as_ref().filter(|_| begins);
        let in_force = self.judged.rules().filter(|_| tried.is_none() || self.instead.beside);
        // Signals that no rule counts have no effect, and may be missing.
        notes.retain(|noted| match noted {
            Note::Signal(signal) => tried.into_iter().chain(in_force).any(|set| set.listens_to(signal.kind)),
            _ => true,
        });
        if notes.is_empty() {
            return;
        }
        if begins {
            self.begin(index, stamp);
        }
        if self.from.is_some() {
            for noted in &notes {
                self.signals += u64::from(matches!(noted, Note::Signal(_)));
                self.was.take(index, stamp, noted);
            }
        }
        for note in &notes {
            if let Note::ScenariosAdopted { text } = note {
                self.adopted = RuleSet::read_adopted(text).ok();
            }
        }
        let came = self.judged.take_noted(index, stamp, notes);
        if self.from.is_some() {
            self.would.take_all(came);
        }
    }

    /// Activates the rules under test at the requested time.
    fn begin(&mut self, index: LogIndex, stamp: Timestamp) {
        let at = match self.instead.since {
            Some(TrialStart::Time(since)) => since.max(self.judged.stamp()).min(stamp),
            Some(TrialStart::Index(_)) | None => stamp,
        };
        let _ = self.judged.pass_until(at);
        let TrialRules { rules, beside, policies, .. } = &self.instead;
        let came = match rules.as_ref().filter(|_| *beside) {
            Some(more) => self.judged.try_beside(index, at, more, policies.as_deref()),
            None => self.judged.try_rules(index, at, rules.as_ref(), policies.as_deref()),
        };
        self.from = Some(at);
        self.would.take_all(came);
    }

    fn begins(&self, index: LogIndex, stamp: Timestamp) -> bool {
        match self.instead.since {
            None => true,
            Some(TrialStart::Index(since)) => index >= since,
            Some(TrialStart::Time(since)) => stamp >= since,
        }
    }

    /// The rules that are currently in force.
    #[must_use]
    pub fn rules(&self) -> Option<&RuleSet> {
        self.judged.rules()
    }

    /// The report up to this entry.
    #[must_use]
    pub fn report(mut self, through: LogIndex, until: Timestamp) -> BackTestReport {
        if self.from.is_none() && self.begins(through, until) {
            self.begin(through, until);
        }
        // Advance the time, so that steps expire and their successors start.
        let came = self.judged.pass_until(until);
        if self.from.is_some() {
            self.would.take_all(came);
        }
        let from = self.from.unwrap_or(until);
        // Do not extrapolate a daily rate from less than a day of history.
        let days = (until.millis_since(from) as f64 / 86_400_000.0).max(1.0);
        let first = |found: &Side, flag: &Flag| {
            let raised = found.flags.get(&(flag.class(), flag.subject.clone()));
            raised.is_some_and(|raised| raised.index == flag.raised && raised.at == flag.raised_at)
        };
        let is_gained = |flag: &&Flag| {
            first(&self.would, flag) && !self.was.flags.contains_key(&(flag.class(), flag.subject.clone()))
        };
        let lost = || self.was.flags.iter().filter(|(key, _)| !self.would.flags.contains_key(*key));
        let count = |len: usize| u32::try_from(len).unwrap_or(u32::MAX);
        let lost_count = count(lost().count());
        let is_dropped = |rule: &&Rule| self.rules().is_some_and(|set| set.get(&rule.name).is_none());
        BackTestReport {
            through,
            from,
            until,
            signals: self.signals,
            rules: self.hits(from, days),
            dropped_rules: self.adopted.iter().flat_map(RuleSet::iter).filter(is_dropped).count(),
            gained_count: count(self.judged.flags().filter(is_gained).count()),
            gained: self.judged.flags().filter(is_gained).take(LISTED_MAX).map(Into::into).collect(),
            lost_count,
            lost: lost().take(LISTED_MAX).map(|(_, raised)| raised.clone()).collect(),
            same_count: count(self.was.flags.len()) - lost_count,
            flags_by_rule: self.compared_by_rule(),
            reactions: Reactions::between(
                &self.was.steps,
                &self.would.steps,
                (self.judged.held_most(), self.judged.unable()),
            ),
        }
    }

    fn compared_by_rule(&self) -> BTreeMap<String, Comparison> {
        let mut subjects = BTreeMap::<String, [BTreeSet<&FlagSubject>; 2]>::new();
        for (at, side) in [&self.was, &self.would].into_iter().enumerate() {
            for flag in side.flags.values() {
                subjects.entry(flag.rule_name.clone()).or_default()[at].insert(&flag.subject);
            }
        }
        subjects.into_iter().map(|(key, [was, would])| (key, Comparison::of(&was, &would))).collect()
    }

    /// The results of each rule in force.
    fn hits(&self, from: Timestamp, days: f64) -> Vec<RuleHits> {
        let mut flags = BTreeMap::<&str, Vec<&Flag>>::new();
        for flag in self.judged.flags().filter(|flag| flag.raised_at >= from) {
            if let Some(found) = &flag.found {
                flags.entry(&found.rule).or_default().push(flag);
            }
        }
        let count = |len: usize| u32::try_from(len).unwrap_or(u32::MAX);
        let hits = |rule: &Rule| {
            let flags = flags.get(rule.name.as_str()).map(Vec::as_slice).unwrap_or_default();
            let devices: BTreeSet<_> = flags.iter().flat_map(|flag| flag.devices()).collect();
            let raised = count(flags.len());
            RuleHits {
                rule: rule.name.clone(),
                status: rule.status,
                raises: rule.raises,
                group_by: Some(rule.group_by),
                raised,
                per_day: f64::from(raised) / days,
                devices: count(devices.len()),
                licensed: count(devices.iter().filter(|device| self.judged.had_license(device)).count()),
                first: flags.iter().map(|flag| flag.raised_at).min(),
                last: flags.iter().map(|flag| flag.raised_at).max(),
                counted: self.judged.tally(&rule.name),
                capacity: rule.capacity,
                memory: self.judged.rule_memory(&rule.name),
            }
        };
        self.judged.rules().into_iter().flat_map(RuleSet::iter).map(hits).collect()
    }
}

impl Side {
    fn take(&mut self, index: LogIndex, at: Timestamp, noted: &Note) {
        if let Note::Flagged { class, rule, subject } = noted {
            let raised = || RaisedFlag {
                subject: subject.clone(),
                rule_name: rule.as_deref().unwrap_or(class.kind.as_str()).to_owned(),
                index,
                at,
            };
            self.flags.entry((class.clone(), subject.clone())).or_insert_with(raised);
        }
        self.steps.take(index, at, noted);
    }

    fn take_all(&mut self, came: Vec<(LogIndex, Timestamp, Note)>) {
        came.iter().for_each(|(index, at, noted)| self.take(*index, *at, noted));
    }
}
