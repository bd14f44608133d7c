//! Adopts detection rules (rules), and manages exceptions to them.

use super::legacy;
use super::notes::Note;
use crate::apply::outcome::{Decline, Outcome};
use crate::apply::step::Step;
use crate::rules::rule::{Rule, RuleSet, limits};
use crate::state::State;
use crate::state::detection::{Adoption, Allowance};
use crate::text::clip;
use crate::vocabulary::subject::FlagSubject;
use events::limits::ALLOWANCES_MAX;
use events::time::Timestamp;
use events::vocabulary::{AllowanceEnded, ScenariosAdopted, SubjectAllowed};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

impl Step<'_> {
    /// Rules that still count the same signals keep their buckets. All others start with empty buckets.
    pub(crate) fn rules_adopted(&mut self, event: &ScenariosAdopted) -> Outcome {
        if event.text.len() > limits::TEXT_BYTES_MAX {
            return Outcome::Declined(Decline::Malformed);
        }
        let Ok(set) = RuleSet::read_adopted(&event.text) else {
            return Outcome::Declined(Decline::Malformed);
        };
        if legacy::refuses_rules(self.state, &set) {
            return Outcome::Declined(Decline::Malformed);
        }
        if self.state.trial.as_ref().is_some_and(|trial| trial.rules_are_given) {
            return Outcome::Accepted;
        }
        let beside = self.state.trial.as_ref().and_then(|trial| trial.beside.as_ref());
        let set = match beside {
            Some(more) => set.with(more),
            None => set,
        };
        let text = set.text();
        let before = self.state.detection.adopted.as_ref().map(|adopted| &adopted.text);
        if before == Some(&text) {
            return Outcome::Duplicate;
        }
        let known = self.state.index.rules.take().unwrap_or_default();
        let successors: BTreeMap<&str, &str> = known
            .iter()
            .filter_map(|old| {
                Some((old.name.as_str(), successor(self.state, old, &known, &set)?.name.as_str()))
            })
            .collect();
        hand_over(&mut self.state.detection.counts, &successors);
        hand_over(&mut self.state.detection.awaited, &successors);
        // From now on, rules replace the built-in counting detectors.
        self.state.buckets.empty_all();
        self.state.detection.adopted = Some(Adoption {
            text,
            index: self.index,
            at: self.now,
            by: clip(&event.by),
            reason: clip(&event.reason),
        });
        self.state.index.rules = Some(Arc::new(set));
        self.note(|| Note::ScenariosAdopted { text: event.text.clone() });
        Outcome::Accepted
    }

    pub(crate) fn subject_allowed(&mut self, event: &SubjectAllowed) -> Outcome {
        match self.logged_subject(&event.subject) {
            Some(subject) => self.allow(subject, event.until, &event.by, &event.reason),
            None => Outcome::Declined(Decline::Malformed),
        }
    }

    fn logged_subject(&self, text: &str) -> Option<FlagSubject> {
        text.parse().ok().filter(|subject| !legacy::refuses_subject(self.state, subject))
    }

    pub(crate) fn allow(
        &mut self,
        subject: FlagSubject,
        until: Timestamp,
        by: &str,
        reason: &str,
    ) -> Outcome {
        let allowed = &mut self.state.detection.allowed;
        let is_new = !allowed.contains_key(&subject);
        if until <= self.now || (is_new && allowed.len() >= ALLOWANCES_MAX) {
            return Outcome::Declined(Decline::Malformed);
        }
        let allowance = Allowance { since: self.index, until, by: clip(by), reason: clip(reason) };
        let before = allowed.insert(subject.clone(), allowance);
        let same = before.is_some_and(|before| before.until == until && before.reason == clip(reason));
        self.note(|| Note::Allowed { subject, until });
        if same { Outcome::Duplicate } else { Outcome::Accepted }
    }

    pub(crate) fn allowance_ended(&mut self, event: &AllowanceEnded) -> Outcome {
        match self.logged_subject(&event.subject) {
            Some(subject) => self.end_allowance(subject),
            None => Outcome::Declined(Decline::Malformed),
        }
    }

    /// Exceptions end when their time is over.
    pub(crate) fn pass_allowances(&mut self) {
        let now = self.now;
        if self.state.detection.allowed.values().any(|allowance| allowance.until <= now) {
            self.end_allowances(|_, allowance| allowance.until <= now);
        }
    }

    /// Ends some exceptions. Automation now reacts to the open flags that they covered.
    fn end_allowances(&mut self, is_over: impl Fn(&FlagSubject, &Allowance) -> bool) {
        let open = self.state.index.open_flags.keys().map(|(_, subject)| subject);
        let covered: BTreeSet<FlagSubject> =
            open.filter(|subject| self.state.is_let_alone(subject)).cloned().collect();
        self.state.detection.allowed.retain(|subject, allowance| !is_over(subject, allowance));
        for subject in covered {
            if !self.state.is_let_alone(&subject) {
                self.react_anew(&subject);
            }
        }
    }

    pub(crate) fn end_allowance(&mut self, subject: FlagSubject) -> Outcome {
        if !self.state.detection.allowed.contains_key(&subject) {
            return Outcome::Duplicate;
        }
        self.end_allowances(|allowed, _| *allowed == subject);
        self.note(|| Note::AllowanceEnded { subject });
        Outcome::Accepted
    }
}

/// The rule of the adopted set that takes over the progress of `old`, which belongs to the `known` set.
fn successor<'a>(state: &State, old: &Rule, known: &RuleSet, adopted: &'a RuleSet) -> Option<&'a Rule> {
    if legacy::resets_changed_rules(state) {
        return legacy::unchanged_rule(old, adopted);
    }
    let renamed = || adopted.iter().find(|new| known.get(&new.name).is_none() && new.counts_as(old));
    adopted.get(&old.name).or_else(renamed).filter(|new| new.counts_as(old))
}

/// Transfers each rule's state to its successor, or drops it if there is no successor.
fn hand_over<T>(kept: &mut BTreeMap<String, T>, successors: &BTreeMap<&str, &str>) {
    for (name, value) in std::mem::take(kept) {
        kept.extend(successors.get(name.as_str()).map(|&name| (name.to_owned(), value)));
    }
}
