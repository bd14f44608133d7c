//! How automation decided at earlier feature levels. These results must never change.

use super::replacement::is_alike;
use crate::apply::step::Step;
use crate::apply::working_state::WorkingState;
use crate::features;
use crate::rules::policy::{EscalationStep, Policy};
use crate::state::State;
use crate::state::escalation::{Escalation, Phase};
use crate::vocabulary::subject::FlagSubject;
use crate::vocabulary::{BreakerPeriod, FleetPart};
use events::ids::SourceId;

/// Before feature level 11, a step ran however long ago its flag was last seen.
pub(super) fn escalates_stale_flags(state: &State) -> bool {
    !state.has_level(features::STALE_FLAGS)
}

/// Before feature level 11, nothing followed a challenge that could not tell clones apart.
pub(super) fn leaves_challenges_undecided(state: &State) -> bool {
    !state.has_level(features::CODE_CHALLENGES)
}

/// Before feature level 11, a case did not store how many terminals its step affects.
pub(super) fn stores_no_reach(state: &State) -> bool {
    !state.has_level(features::FLAG_CONTEXT)
}

/// Before feature level 14, a step that confines a device was skipped.
pub(super) fn skips_confinement(state: &State) -> bool {
    !state.has_level(features::CONFINEMENT)
}

/// Before feature level 11, only a shared NATS user needed an operator to ban it, even if the step required approval.
pub(super) fn needs_person(step: &mut Step<'_>, source: &SourceId) -> Option<bool> {
    (!step.state.has_level(features::LICENSED_SOURCES)).then(|| step.is_shared(source))
}

/// Before feature level 11, an approval request extended an earlier step even if only an operator could take that step.
pub(super) fn may_extend(
    state: &WorkingState,
    subject: &FlagSubject,
    earlier: &EscalationStep,
) -> Option<bool> {
    (!state.has_level(features::LICENSED_SOURCES)).then(|| state.fits(subject, earlier))
}

/// Before feature level 14, all rules shared the circuit breakers of the fleet, its lots and its regions.
pub(super) fn shares_all_breakers(state: &State) -> bool {
    !state.has_level(features::RULE_BREAKERS)
}

/// Before feature level 11, circuit breakers had only an hourly limit.
pub(super) fn breaker_periods(state: &State) -> Option<&'static [BreakerPeriod]> {
    (!state.has_level(features::LONG_BREAKER_WINDOWS)).then_some(&[BreakerPeriod::Hour])
}

/// Before feature level 11, the devices of a lot or region were counted only when its circuit breaker was created.
pub(super) fn keeps_first_device_count(state: &State, part: &FleetPart) -> bool {
    !state.has_level(features::LONG_BREAKER_WINDOWS) && state.reactions.parts.contains_key(part)
}

/// Before feature level 11, a renamed policy counted as a new one.
pub(super) fn ignores_renamed_policies(state: &State) -> bool {
    !state.has_level(features::RULE_REPLACEMENT)
}

/// Before feature level 11, an approval request stayed open when new policies dropped its step.
pub(super) fn leaves_approval_requests_open(state: &State) -> bool {
    !state.has_level(features::RULE_REPLACEMENT)
}

/// Before feature level 11, an escalation never moved to another step of a new policy.
pub(super) fn keeps_step_indexes(state: &State) -> bool {
    !state.has_level(features::RULE_REPLACEMENT)
}

/// Before feature level 11, an escalation was kept only if the new policy had a similar step at the same index.
pub(super) fn kept_at_same_step(escalation: &Escalation, old: &Policy, new: &Policy) -> Option<Escalation> {
    let is_same = |index: u8| {
        let index = usize::from(index);
        old.ladder.get(index).zip(new.ladder.get(index)).is_some_and(|(old, new)| is_alike(old, new))
    };
    let is_kept = match escalation.phase {
        Phase::Wanted | Phase::Asking => old.ladder == new.ladder,
        Phase::Running | Phase::Over => {
            is_same(escalation.rung) && escalation.reached.is_none_or(|(index, _)| is_same(index))
        }
    };
    is_kept.then(|| escalation.clone())
}
