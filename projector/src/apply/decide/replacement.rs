//! Carries escalations over to newly adopted policies. An escalation is kept as long as its step has the same meaning.

use super::legacy;
use crate::apply::step::Step;
use crate::apply::working_state::WorkingState;
use crate::rules::policy::{EscalationStep, Policy, answering};
use crate::state::escalation::{Escalation, EscalationKey, Phase};
use std::sync::Arc;

impl WorkingState {
    /// Whether another policy now handles this open flag. A running restriction still ends as planned.
    fn is_answered_by_another(&self, policy: &Policy, escalation: &Escalation) -> bool {
        let rung = policy.ladder.get(usize::from(escalation.rung));
        let took = escalation.phase == Phase::Running && rung.is_some_and(EscalationStep::takes);
        let flag = self.flags.get(escalation.flag).filter(|flag| flag.cleared.is_none() && !took);
        let (Some(flag), Some(policies)) = (flag, &self.index.reactions.policies) else { return false };
        let finding = self.finding(flag);
        !answering(policies, &finding).any(|other| other.name == policy.name)
    }

    /// The old policy with this name, and its replacement. The steps of a simulated policy were never executed.
    fn replacement_of<'a>(
        &self,
        name: &str,
        before: &'a [Policy],
        after: &'a [Policy],
    ) -> Option<(&'a Policy, &'a Policy)> {
        let old = before.iter().find(|old| old.name == name)?;
        let is_renamed = |new: &&Policy| {
            before.iter().all(|known| known.name != new.name)
                && Policy { name: old.name.clone(), ..(*new).clone() } == *old
        };
        let new = match after.iter().find(|new| new.name == name) {
            Some(new) => new,
            None if legacy::ignores_renamed_policies(self) => return None,
            None => after.iter().find(is_renamed)?,
        };
        (old.simulate == new.simulate).then_some((old, new))
    }
}

pub(super) fn is_alike(old: &EscalationStep, new: &EscalationStep) -> bool {
    old.name() == new.name() || old.takes() && new.takes()
}

/// The corresponding position in the new policy. A notification does not count as a restriction, and a step that has
/// not run yet may now need different approvals or a preceding step.
fn moved(state: &WorkingState, escalation: &Escalation, old: &Policy, new: &Policy) -> Option<Escalation> {
    if legacy::keeps_step_indexes(state) {
        return legacy::kept_at_same_step(escalation, old, new);
    }
    // Prefer the same step index.
    let find = |at: u8, matches: fn(&EscalationStep, &EscalationStep) -> bool| {
        let step = old.ladder.get(usize::from(at))?;
        let mut indexes = std::iter::once(at).chain(0..new.ladder.len() as u8);
        indexes.find(|at| new.ladder.get(usize::from(*at)).is_some_and(|new| matches(step, new)))
    };
    let at_same_index = |at: u8| find(at, is_alike).filter(|found| *found == at);
    let anywhere = |at: u8| find(at, |old, new| old.name() == new.name()).or_else(|| at_same_index(at));
    let here = usize::from(escalation.rung);
    let took = escalation.phase == Phase::Running && old.ladder.get(here)?.takes();
    let rung = match escalation.phase {
        Phase::Wanted | Phase::Asking => {
            (old.ladder.get(..=here) == new.ladder.get(..=here)).then_some(escalation.rung)?
        }
        Phase::Running if !took => at_same_index(escalation.rung)?,
        Phase::Running | Phase::Over => anywhere(escalation.rung)?,
    };
    let reached = match escalation.reached {
        Some((rung, repeats)) => Some((anywhere(rung)?, repeats)),
        None => None,
    };
    let asks = escalation.asks.and_then(|at| find(at, |old, new| old == new));
    (took || asks.is_some() == escalation.asks.is_some()).then(|| Escalation {
        rung,
        reached,
        asks,
        ..escalation.clone()
    })
}

impl Step<'_> {
    /// Puts policies in force. Drops the escalations of removed policies, and starts escalations for open flags that
    /// have none.
    pub(crate) fn replace_policies(&mut self, policies: Vec<Policy>) {
        let policies = Arc::new(policies);
        let before = self.state.index.reactions.policies.replace(policies.clone()).unwrap_or_default();
        let after = |(key, escalation): (&EscalationKey, &Escalation)| {
            let kept = self.state.replacement_of(&key.1, &before, &policies).and_then(|(old, new)| {
                let kept = moved(self.state, escalation, old, new)?;
                (!self.state.is_answered_by_another(new, &kept)).then_some((&new.name, kept))
            });
            let is_same = kept.as_ref().is_some_and(|(name, kept)| **name == key.1 && kept == escalation);
            (!is_same).then(|| (key.clone(), escalation.clone(), kept))
        };
        let changed: Vec<_> = self.state.reactions.escalations.iter().filter_map(after).collect();
        for (key, escalation, kept) in changed {
            let still_asks = kept.as_ref().is_some_and(|(_, kept)| kept.asks.is_some());
            if escalation.asks.is_some() && !still_asks && !legacy::leaves_approval_requests_open(self.state)
            {
                self.end_ask(escalation.flag);
            }
            let subject = key.0.clone();
            self.state.set_escalation(key, None);
            if let Some((name, kept)) = kept {
                self.state.set_escalation((subject, name.clone()), Some(kept));
            }
        }
        // Discard simulation counts that were collected under a different policy.
        for (name, counts) in std::mem::take(&mut self.state.reactions.simulated) {
            let is_same =
                |(old, new): &(&Policy, &Policy)| **old == Policy { name: name.clone(), ..(*new).clone() };
            if let Some((_, new)) = self.state.replacement_of(&name, &before, &policies).filter(is_same) {
                self.state.reactions.simulated.insert(new.name.clone(), counts);
            }
        }

        let mut open: Vec<u32> = self.state.index.open_flags.values().copied().collect();
        open.sort_unstable();
        for at in open {
            if !self.state.is_on_ladder(at) && !self.state.is_answered(at) {
                self.react(at);
            }
            self.review_confinement(at);
            // The first policies turn open clone flags into disputes.
            let handle = self.state.subject_of(at).and_then(|subject| self.state.handle_of_subject(&subject));
            if let Some(handle) = handle.filter(|handle| self.state.needs_locations(*handle)) {
                self.authorization_changed(handle);
            }
        }
    }
}
