//! The escalation state of each subject under each policy, and an index of the escalations that are due.

use super::State;
use super::breaker::{Parts, RuleBreakers};
use super::detection::Adoption;
use super::level::Since;
use crate::rules::policy;
use crate::rules::policy::Policy;
use crate::vocabulary::subject::FlagSubject;
use events::time::Timestamp;
use events::vocabulary::shared::OperationKind;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The subject of a flag, and the policy that applies.
pub(crate) type EscalationKey = (FlagSubject, String);

/// The adopted policies and their current escalations. Empty until policies are first adopted; until then the projector
/// behaves as at older feature levels.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Reactions {
    pub adopted: Option<Adoption>,
    pub escalations: BTreeMap<EscalationKey, Escalation>,
    /// What simulated policies would have done, by policy and step.
    pub simulated: BTreeMap<String, BTreeMap<OperationKind, u64>>,
    /// The breakers of lots and regions that all rules shared before feature level 14. They count nothing from then on,
    /// but one that is open holds all steps in its part until it closes.
    pub parts: Parts,
    /// By [`Flag::breaker_name`](super::flag::Flag::breaker_name).
    #[serde(with = "Since::<14>")]
    pub rules: BTreeMap<String, RuleBreakers>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Escalation {
    /// Index of the flag that led here.
    pub flag: u32,
    /// The step, counted from 0, and how often it was repeated.
    pub rung: u8,
    pub repeats: u8,
    pub phase: Phase,
    /// When the phase ends automatically, or zero if it waits for an operator.
    pub until: Timestamp,
    /// The step that awaits approval.
    pub asks: Option<u8>,
    /// Operators approved the requested step.
    pub approved: bool,
    /// The step, and its repetitions, that an earlier flag reached. Set while the terminal is challenged again, before
    /// the escalation continues from there.
    pub reached: Option<(u8, u8)>,
    /// When an operator reset the circuit breaker that blocked the step, or zero.
    #[serde(with = "Since::<11>")]
    pub resumed_at: Timestamp,
}

impl Escalation {
    /// The next step, and its repetitions, if this one only notified or challenged.
    pub(crate) fn next(&self, policy: &Policy) -> (usize, u8) {
        match self.reached {
            Some((rung, repeats)) => policy.step_after(rung, repeats),
            None => (usize::from(self.rung) + 1, 0),
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Phase {
    /// The leader must issue the step's command, unless a guard blocks it.
    Wanted,
    /// The step was taken.
    Running,
    /// The step awaits approval.
    Asking,
    /// The step has ended. Without new flags, the subject de-escalates.
    Over,
}

/// An index that is derived from the escalation state above.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ReactionIndex {
    pub policies: Option<Arc<Vec<Policy>>>,
    pub wanted: BTreeSet<EscalationKey>,
    pub due: BTreeSet<(Timestamp, EscalationKey)>,
    /// The case of each flag that has one.
    pub cases: BTreeMap<u32, u32>,
}

impl ReactionIndex {
    pub(crate) fn of(state: &State) -> Self {
        let adopted = state.reactions.adopted.as_ref();
        // The adopted text was parsed before, so it is valid.
        let policies = adopted.and_then(|adopted| policy::read_adopted(&adopted.text).ok()).map(Arc::new);
        let mut index = ReactionIndex { policies, ..ReactionIndex::default() };
        state.reactions.escalations.iter().for_each(|(key, escalation)| index.add(key, escalation));
        index.cases.extend(state.cases.numbered().map(|(at, case)| (case.flag, at)));
        index
    }

    pub(crate) fn add(&mut self, key: &EscalationKey, escalation: &Escalation) {
        if escalation.phase == Phase::Wanted {
            self.wanted.insert(key.clone());
        }
        if escalation.until > Timestamp::ZERO {
            self.due.insert((escalation.until, key.clone()));
        }
    }

    pub(crate) fn remove(&mut self, key: &EscalationKey, escalation: &Escalation) {
        if escalation.phase == Phase::Wanted {
            self.wanted.remove(key);
        }
        if escalation.until > Timestamp::ZERO {
            self.due.remove(&(escalation.until, key.clone()));
        }
    }
}
