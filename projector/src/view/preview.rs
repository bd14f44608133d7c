//! Previews the immediate effects of adopting other policies or rules. The preview runs the real adoption code on a
//! copy of the state.

use crate::apply::decide::ban::BanGuard;
use crate::apply::decide::breaker::StepBudget;
use crate::apply::decide::may_enter;
use crate::apply::projector::Projector;
use crate::apply::step::Step;
use crate::apply::working_state::WorkingState;
use crate::rules::policy::{Policy, answering, takes};
use crate::rules::rule::{RuleSet, Status};
use crate::state::escalation::{Escalation, EscalationKey, Phase};
use crate::state::flag::Flag;
use crate::state::index::Index;
use crate::vocabulary::subject::FlagSubject;
use events::vocabulary::shared::OperationKind;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The maximum number of subjects listed for one step. The counts include all of them.
const NAMED_MAX: usize = 20;

/// The immediate effects of adopting other rules now.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct AdoptionPreview {
    /// The number of open flags that each policy would respond to.
    pub findings: BTreeMap<String, u32>,
    /// Devices and sources that would be restricted in some way.
    pub devices: u32,
    /// Those of them that have a license, or that a device with a license uses.
    #[serde(default)]
    pub licensed: u32,
    /// How many the circuit breakers of their rules and of the fleet currently allow.
    pub allowed: u32,
    /// The steps that would begin, by policy.
    #[serde(default)]
    pub steps: Vec<NextStep>,
}

/// One step of a policy, and the subjects for which it would start.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct NextStep {
    pub policy: String,
    pub step: OperationKind,
    pub how: StepStart,
    /// The number of flagged subjects.
    pub count: u32,
    /// Those of them that have a license, or that a device with a license uses.
    pub licensed: u32,
    /// The first of those subjects.
    #[serde(default, rename = "about")]
    pub subjects: Vec<FlagSubject>,
}

/// How a step begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema), schema(as = StepBegins))]
#[serde(rename_all = "snake_case")]
pub enum StepStart {
    /// The step is taken, unless the circuit breaker holds it back.
    Taken,
    /// The step waits for approval.
    Asked,
    /// The policy is simulated: the step is only counted.
    Simulated,
    /// The terminal's software does not support challenges, so operators are notified.
    LeftToPeople,
}

/// A copy of the state to adopt rules in, or to make a report from. It shares nearly all memory with the projector.
pub struct TrialCopy {
    pub(super) state: WorkingState,
}

impl Projector {
    /// A copy of the state for previewing a rule adoption.
    #[must_use]
    pub fn trial_copy(&self) -> TrialCopy {
        let WorkingState { stored, index: known, settings, .. } = &self.state;
        let source = |subject: &FlagSubject| match subject {
            FlagSubject::Source(source) => Some((source.clone(), *known.sources.get(source)?)),
            _ => None,
        };
        let index = Index {
            devices: known.devices.clone(),
            sources: known.open_flags.keys().filter_map(|(_, subject)| source(subject)).collect(),
            open_flags: known.open_flags.clone(),
            reactions: known.reactions.clone(),
            ..Index::default()
        };
        let (stored, settings) = (stored.clone(), settings.clone());
        TrialCopy { state: WorkingState { stored, index, settings, ..WorkingState::default() } }
    }
}

impl TrialCopy {
    /// Adopts these policies in place of the present ones.
    #[must_use]
    pub fn with_policies(self, policies: &[Policy]) -> AdoptionPreview {
        self.after(|step| step.replace_policies(policies.to_vec()))
    }

    /// Adopts these rules in place of the current ones. If an experimental rule becomes stable, a flag that it
    /// raised triggers a response with its next signal.
    #[must_use]
    pub fn with_rules(self, set: &RuleSet) -> AdoptionPreview {
        let is_armed = |flag: &Flag| {
            let found = flag.found.as_ref().filter(|found| found.reports_only);
            let rule = found.and_then(|found| set.get(&found.rule));
            rule.is_some_and(|rule| rule.status == Status::Stable)
        };
        let open = self.state.index.open_flags.values().copied();
        let armed: Vec<u32> = open.filter(|at| self.state.flags.get(*at).is_some_and(is_armed)).collect();
        self.after(|step| {
            for at in armed {
                let flag = step.state.flags.get_mut(at);
                if let Some(found) = flag.and_then(|flag| flag.found.as_mut()) {
                    found.reports_only = false;
                }
                step.see_again(at, step.now);
                step.react(at);
            }
        })
    }

    fn after(mut self, adopt: impl FnOnce(&mut Step<'_>)) -> AdoptionPreview {
        // An escalation whose position is only renamed or renumbered starts no step.
        let course = |key: &EscalationKey, escalation: &Escalation, state: &WorkingState| {
            let step = state
                .policy(&key.1)
                .zip(state.escalation_step_of(key))
                .map(|(policy, rung)| (policy.simulate, rung.kind));
            (escalation.flag, step, escalation.phase as u8, escalation.until, escalation.asks.is_some())
        };
        let escalations = self.state.reactions.escalations.iter();
        let before: BTreeSet<_> =
            escalations.map(|(key, escalation)| course(key, escalation, &self.state)).collect();
        let unchanged = self.state.reactions.escalations.clone();
        let (index, now) = (self.state.applied, self.state.stamp);
        adopt(&mut Step::begin(&mut self.state, index, now));
        let state = &self.state;
        let mut preview =
            AdoptionPreview { findings: state.answered_findings(), ..AdoptionPreview::default() };
        let (mut begins, mut loses) = (BTreeMap::<_, BTreeSet<&FlagSubject>>::new(), BTreeSet::new());
        let mut budget = StepBudget::now(state);
        let is_new = |(key, escalation): &(&EscalationKey, &Escalation)| {
            unchanged.get(*key) != Some(*escalation) && !before.contains(&course(key, escalation, state))
        };
        for (key, escalation) in state.reactions.escalations.iter().filter(is_new) {
            for (kind, how) in state.beginning(key, escalation) {
                begins.entry((&key.1, kind, how)).or_default().insert(&key.0);
                if how == StepStart::Taken && takes(kind) && loses.insert(&key.0) {
                    preview.allowed += u32::from(budget.take(key));
                }
            }
        }
        preview.devices = count(loses.len());
        if preview.allowed == preview.devices {
            preview.allowed += budget.left();
        }
        preview.licensed = state.licensed_among(&loses);
        preview.steps = begins
            .into_iter()
            .map(|((policy, step, how), subjects)| NextStep {
                policy: policy.clone(),
                step,
                how,
                count: count(subjects.len()),
                licensed: state.licensed_among(&subjects),
                subjects: subjects.into_iter().take(NAMED_MAX).cloned().collect(),
            })
            .collect();
        preview
    }
}

impl WorkingState {
    fn answered_findings(&self) -> BTreeMap<String, u32> {
        let mut answered = BTreeMap::new();
        let policies = self.index.reactions.policies.as_deref().map(Vec::as_slice).unwrap_or_default();
        for flag in self.index.open_flags.values().filter_map(|at| self.flags.get(*at)) {
            for policy in answering(policies, &self.finding(flag)) {
                *answered.entry(policy.name.clone()).or_default() += 1;
            }
        }
        answered
    }

    /// The steps that start when an escalation reaches a new position.
    fn beginning(&self, key: &EscalationKey, escalation: &Escalation) -> Vec<(OperationKind, StepStart)> {
        let Some(policy) = self.policy(&key.1) else { return Vec::new() };
        let kind_at = |rung: u8| policy.ladder.get(usize::from(rung)).map(|rung| rung.kind);
        let handle = self.handle_of_subject(&key.0);
        // An operator decided recently, so automation leaves the subject alone.
        let is_let_alone = |kind| match &key.0 {
            FlagSubject::Source(_) => matches!(self.ban_guard(key), Some(BanGuard::CoolDown(_))),
            _ => handle.is_some_and(|handle| may_enter(self, handle, kind).is_err()),
        };
        let now = kind_at(escalation.rung).and_then(|kind| {
            let how = match escalation.phase {
                Phase::Asking | Phase::Over => return None,
                Phase::Running if policy.simulate => StepStart::Simulated,
                Phase::Running => StepStart::Taken,
                Phase::Wanted if self.is_outdated(key, escalation) => return None,
                Phase::Wanted if handle.is_some_and(|handle| self.waits_for_software(handle, kind)) => {
                    StepStart::LeftToPeople
                }
                Phase::Wanted if is_let_alone(kind) => return None,
                Phase::Wanted => StepStart::Taken,
            };
            Some((kind, how))
        });
        let asked = escalation.asks.and_then(kind_at).map(|kind| (kind, StepStart::Asked));
        now.into_iter().chain(asked).collect()
    }

    fn licensed_among(&self, subjects: &BTreeSet<&FlagSubject>) -> u32 {
        count(self.with_customers(&subjects.iter().copied().collect::<Vec<_>>()).len())
    }
}

fn count(len: usize) -> u32 {
    u32::try_from(len).unwrap_or(u32::MAX)
}
