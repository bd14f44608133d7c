//! Ordering conditions on signals: with `after`, a signal counts only if another one preceded it; with `without`, only
//! if another one does not follow.

use crate::apply::step::Step;
use crate::rules::rule::{OtherSignal, Rule, RuleSet};
use crate::rules::signal::Signal;
use crate::state::counts::Counted;

/// The grace period in which terminals can reconnect after a cluster outage, before a missing signal counts.
const COMES_BACK_MILLIS: u64 = 30 * 60_000;

impl Step<'_> {
    /// Counts a signal now, later or never, according to the rule's ordering conditions.
    pub(super) fn count_in_order(&mut self, rule: &Rule, signal: &Signal, mut counted: Counted) {
        if let Some(after) = &rule.after {
            let awaited = self.state.detection.awaited.get(&rule.name);
            let earlier = awaited.and_then(|awaited| awaited.earlier.get(&signal.subject(after.same)?));
            let Some((_, earlier)) = earlier else { return };
            counted.earlier = Some(earlier);
        }
        let Some(without) = &rule.without else { return self.count(rule, counted, Some(signal)) };
        let Some(subject) = signal.subject(without.same) else { return };
        self.learn_on_trial(signal);
        let until = self.now.plus_millis(without.within_millis);
        let limit = self.state.keys_max(without.same);
        self.state
            .detection
            .awaited
            .entry(rule.name.clone())
            .or_default()
            .postpone(&subject, until, &counted, limit);
    }

    /// Records a signal that `after` or `without` may refer to.
    pub(super) fn note_other_signal(&mut self, rule: &Rule, signal: &Signal) {
        let named = |other: &Option<OtherSignal>| {
            let other = other.as_ref().filter(|other| rule.is_other(other, signal))?;
            Some((signal.subject(other.same)?, other.within_millis))
        };
        if let Some(((subject, within), after)) = named(&rule.after).zip(rule.after.as_ref()) {
            let (until, limit) = (self.now.plus_millis(within), self.state.keys_max(after.same));
            let awaited = &mut self.state.detection.awaited;
            awaited.entry(rule.name.clone()).or_default().remember(&subject, until, self.index, limit);
        }
        if let Some((subject, _)) = named(&rule.without)
            && let Some(awaited) = self.state.detection.awaited.get_mut(&rule.name)
        {
            awaited.pending.remove(&subject);
        }
    }

    /// Drops expired earlier signals, and counts pending signals that nothing followed.
    pub(super) fn pass_awaited(&mut self, set: &RuleSet) {
        let (now, listens_since) = (self.now, self.state.round.listens_since);
        // Gaps between back-test notes are not outages.
        let has_listened = self.state.trial.is_some() || now.millis_since(listens_since) >= COMES_BACK_MILLIS;
        let mut due = Vec::new();
        for (name, awaited) in &mut self.state.detection.awaited {
            while awaited.earlier.take_due(now).is_some() {}
            if let Some(rule) = set.get(name).filter(|_| has_listened) {
                due.extend(std::iter::from_fn(|| Some((rule, awaited.pending.take_due(now)?))));
            }
        }
        for (rule, counted) in due {
            if !self.state.detection.allowed.contains_key(&counted.group) {
                self.count(rule, counted, None);
            }
        }
    }
}
