//! Carries escalations over to newly adopted policies. An escalation is kept as long as its step has the same meaning.

use crate::apply::step::Step;
use crate::apply::working_state::WorkingState;
use crate::features;
use crate::rules::policy::{Policy, Rung, answering};
use crate::state::escalation::{Climb, ClimbKey, Phase};
use std::sync::Arc;

impl WorkingState {
    /// Whether another policy now handles this open flag. A running restriction still ends as planned.
    fn is_answered_by_another(&self, policy: &Policy, climb: &Climb) -> bool {
        let rung = policy.ladder.get(usize::from(climb.rung));
        let took = climb.phase == Phase::Running && rung.is_some_and(Rung::takes);
        let flag = self.flags.get(climb.flag).filter(|flag| flag.cleared.is_none() && !took);
        let (Some(flag), Some(policies)) = (flag, &self.index.reactions.policies) else { return false };
        let finding = self.finding(flag);
        !answering(policies, &finding).any(|other| other.name == policy.name)
    }
}

fn is_alike(old: &Rung, new: &Rung) -> bool {
    old.kind == new.kind || old.takes() && new.takes()
}

/// Before feature level 11: whether an escalation is kept, at the same step of the new policy.
fn stays(climb: &Climb, old: &Policy, new: &Policy) -> bool {
    let is_same = |rung: u8| {
        let rung = usize::from(rung);
        old.ladder.get(rung).zip(new.ladder.get(rung)).is_some_and(|(old, new)| is_alike(old, new))
    };
    match climb.phase {
        Phase::Wanted | Phase::Asking => old.ladder == new.ladder,
        Phase::Running | Phase::Over => {
            is_same(climb.rung) && climb.reached.is_none_or(|(rung, _)| is_same(rung))
        }
    }
}

/// The corresponding position in the new policy. A notification does not count as a restriction, and a step that has
/// not run yet may now need different approvals or a preceding step.
fn moved(climb: &Climb, old: &Policy, new: &Policy) -> Option<Climb> {
    // Prefer the same step index.
    let find = |at: u8, matches: fn(&Rung, &Rung) -> bool| {
        let step = old.ladder.get(usize::from(at))?;
        let mut places = std::iter::once(at).chain(0..new.ladder.len() as u8);
        places.find(|at| new.ladder.get(usize::from(*at)).is_some_and(|new| matches(step, new)))
    };
    let in_place = |at: u8| find(at, is_alike).filter(|found| *found == at);
    let anywhere = |at: u8| find(at, |old, new| old.kind == new.kind).or_else(|| in_place(at));
    let here = usize::from(climb.rung);
    let took = climb.phase == Phase::Running && old.ladder.get(here)?.takes();
    let rung = match climb.phase {
        Phase::Wanted | Phase::Asking => {
            (old.ladder.get(..=here) == new.ladder.get(..=here)).then_some(climb.rung)?
        }
        Phase::Running if !took => in_place(climb.rung)?,
        Phase::Running | Phase::Over => anywhere(climb.rung)?,
    };
    let reached = match climb.reached {
        Some((rung, repeats)) => Some((anywhere(rung)?, repeats)),
        None => None,
    };
    let asks = climb.asks.and_then(|at| find(at, |old, new| old == new));
    (took || asks.is_some() == climb.asks.is_some()).then(|| Climb { rung, reached, asks, ..climb.clone() })
}

impl Step<'_> {
    /// Puts policies in force. Drops the escalations of removed policies, and starts escalations for open flags that
    /// have none.
    pub(crate) fn replace_policies(&mut self, policies: Vec<Policy>) {
        let (policies, has_level) = (Arc::new(policies), self.state.has_level(features::RULE_REPLACEMENT));
        let before = self.state.index.reactions.policies.replace(policies.clone()).unwrap_or_default();
        // The old policy with this name, and its replacement. The steps of a simulated policy were never executed.
        let change = |name: &str| {
            let old = before.iter().find(|old| old.name == name)?;
            let is_renamed = |new: &&Policy| {
                has_level
                    && before.iter().all(|known| known.name != new.name)
                    && Policy { name: old.name.clone(), ..(*new).clone() } == *old
            };
            let new =
                policies.iter().find(|new| new.name == name).or_else(|| policies.iter().find(is_renamed))?;
            (old.simulate == new.simulate).then_some((old, new))
        };
        let after = |(key, climb): (&ClimbKey, &Climb)| {
            let kept = change(&key.1).and_then(|(old, new)| {
                let kept = match has_level {
                    true => moved(climb, old, new)?,
                    false => stays(climb, old, new).then(|| climb.clone())?,
                };
                (!self.state.is_answered_by_another(new, &kept)).then_some((&new.name, kept))
            });
            let is_same = kept.as_ref().is_some_and(|(name, kept)| **name == key.1 && kept == climb);
            (!is_same).then(|| (key.clone(), climb.clone(), kept))
        };
        let changed: Vec<_> = self.state.reactions.climbs.iter().filter_map(after).collect();
        for (key, climb, kept) in changed {
            let still_asks = kept.as_ref().is_some_and(|(_, kept)| kept.asks.is_some());
            if has_level && climb.asks.is_some() && !still_asks {
                self.end_ask(climb.flag);
            }
            let subject = key.0.clone();
            self.state.set_climb(key, None);
            if let Some((name, kept)) = kept {
                self.state.set_climb((subject, name.clone()), Some(kept));
            }
        }
        // Discard simulation counts that were collected under a different policy.
        for (name, counts) in std::mem::take(&mut self.state.reactions.simulated) {
            let is_same =
                |(old, new): &(&Policy, &Policy)| **old == Policy { name: name.clone(), ..(*new).clone() };
            if let Some((_, new)) = change(&name).filter(is_same) {
                self.state.reactions.simulated.insert(new.name.clone(), counts);
            }
        }

        let mut open: Vec<u32> = self.state.index.open_flags.values().copied().collect();
        open.sort_unstable();
        for at in open {
            if !self.state.is_on_ladder(at) && !self.state.is_answered(at) {
                self.react(at);
            }
        }
    }
}
