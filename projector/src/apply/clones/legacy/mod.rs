//! How earlier feature levels handled clones. Today, every function here returns `false` or `None`, or is not reached.

mod upgrade;

use super::holder::SUPERSEDED_MAX;
use super::ownership::{Ownership, Stage};
use crate::apply::step::Step;
use crate::apply::working_state::WorkingState;
use crate::features;
use crate::state::State;
use crate::state::handle::DeviceHandle;
use events::time::Timestamp;

/// Before feature level 11, even the code did not decide against a terminal that cannot answer challenges.
pub(super) fn old_agent_prevents_decision(state: &State) -> bool {
    !state.has_level(features::CODE_CHALLENGES)
}

/// Before feature level 11, a challenge's deadline also expired while the cluster was down.
pub(super) fn ignores_outages(state: &State) -> bool {
    !state.has_level(features::CHALLENGE_AFTER_OUTAGE)
}

/// Before feature level 12, the other terminals kept their epochs after the code had identified the owner.
pub(super) fn keeps_rival_epochs(state: &State) -> bool {
    !state.has_level(features::OWNER_RECOVERY)
}

/// Before feature level 12, a repeated clone flag got the same challenge as the first one.
pub(super) fn ignores_earlier_clone_flags(state: &State) -> bool {
    !state.has_level(features::OWNER_RECOVERY)
}

/// Before feature level 12, no epoch that had been used was evicted for another terminal's. Returns whether there is room.
pub(super) fn evict_only_unused_epoch(state: &mut State, handle: DeviceHandle) -> Option<bool> {
    if state.has_level(features::OWNER_RECOVERY) {
        return None;
    }
    let session = &mut state.record_mut(handle).session;
    if session.superseded.len() == SUPERSEDED_MAX {
        session.drop_unused();
    }
    Some(session.superseded.len() < SUPERSEDED_MAX)
}

/// Before feature level 14, a terminal whose first epoch was still pending counted as unable to answer challenges.
pub(super) fn ignores_pending_abilities(state: &State) -> bool {
    !state.has_level(features::LASTING_OWNERS)
}

/// Before feature level 14, neither the code nor support marked a terminal's later epochs as the owner's.
pub(super) fn owners_do_not_last(state: &State) -> bool {
    !state.has_level(features::LASTING_OWNERS)
}

/// Before feature level 14, terminals that had all passed a challenge got no time to enter the code.
pub(super) fn leaves_ties_undecided(state: &State) -> bool {
    !state.has_level(features::LASTING_OWNERS)
}

/// Before feature level 14, a superseded epoch on the code's branch proved the code, even against a rival.
pub(super) fn superseded_epoch_proves_code(state: &State) -> bool {
    !state.has_level(features::LASTING_OWNERS)
}

/// Before feature level 14, a referral to support opened a case, but requested no approval.
pub(super) fn refers_without_approval(state: &State) -> bool {
    !state.has_level(features::LASTING_OWNERS)
}

/// Before feature level 14, support could identify a terminal by any epoch of its session.
pub(super) fn confirms_any_known_epoch(state: &State) -> bool {
    !state.has_level(features::LASTING_OWNERS)
}

/// Before feature level 15, devices had no homes.
pub(super) fn learns_no_homes(state: &State) -> bool {
    !state.has_level(features::HOME_NETWORKS)
}

/// Before feature level 15, nothing was recorded about a terminal's location or its failed challenges.
pub(super) fn keeps_no_evidence(state: &State) -> bool {
    !state.has_level(features::HOME_NETWORKS)
}

/// Before feature level 15, a dispute had no course, and no ruling selected the terminals that a restriction affects.
pub(super) fn makes_no_rulings(state: &State) -> bool {
    !state.has_level(features::HOME_NETWORKS)
}

/// Before feature level 15, no step of a policy waited for evidence.
pub(super) fn restricts_without_evidence(state: &State) -> bool {
    !state.has_level(features::HOME_NETWORKS)
}

/// Before feature level 15, the prompt for the code was never withheld because of a home or absent rivals.
pub(super) fn always_prompts(state: &State) -> bool {
    !state.has_level(features::HOME_NETWORKS)
}

/// Before feature level 15, all terminals were asked for the code only in these two stages, and before level 11 in none.
pub(super) fn asks_all_for_code(state: &WorkingState, handle: DeviceHandle) -> Option<bool> {
    if state.has_level(features::HOME_NETWORKS) {
        return None;
    }
    Some(
        state.has_level(features::CODE_CHALLENGES)
            && matches!(
                state.ownership(handle),
                Ownership::Disputed(Stage::AwaitsCode { .. } | Stage::LeftToPeople { .. })
            ),
    )
}

/// Before feature level 15, an operator's restriction never counted as meant only for copies.
pub(super) fn keeps_operator_restrictions(state: &State) -> bool {
    !state.has_level(features::HOME_NETWORKS)
}

/// Before feature level 15, a terminal that continued a refused one did not inherit its restriction.
pub(super) fn inherits_no_restriction(state: &State) -> bool {
    !state.has_level(features::HOME_NETWORKS)
}

/// Before feature level 15, a late answer to a challenge also reopened a decision by the code or by support.
pub(super) fn reopens_any_decision(state: &State) -> bool {
    !state.has_level(features::HOME_NETWORKS)
}

/// Before feature level 15, a reservation for the code did not expire, and also applied to the device's next license.
pub(super) fn reserves_for_code_forever(state: &State) -> bool {
    !state.has_level(features::HOME_NETWORKS)
}

/// Before feature level 15, no reset terminal was admitted while the one that support had confirmed was in use.
pub(super) fn trusts_confirmed_terminal(state: &State) -> bool {
    !state.has_level(features::HOME_NETWORKS)
}

/// Before feature level 15, a decision was stored as a challenge's result, without its basis.
pub(super) fn stores_no_basis(state: &State) -> bool {
    !state.has_level(features::HOME_NETWORKS)
}

/// Before feature level 15, a decision by the code or by support needed a challenge. Returns when that was issued.
pub(super) fn encode_customer_decision(
    step: &mut Step<'_>,
    handle: DeviceHandle,
    flagged_at: Timestamp,
) -> Option<Timestamp> {
    if !stores_no_basis(step.state) {
        return None;
    }
    let record = step.state.record_mut(handle);
    Some(record.incidents.dispute.encode_customer_decision(flagged_at, step.index))
}

/// Before feature level 15, a placeholder replaced the challenge to mark the likely owner.
pub(super) fn encode_likely_owner(step: &mut Step<'_>, handle: DeviceHandle) {
    step.state.record_mut(handle).incidents.dispute.encode_likely_owner(step.now, step.index);
}
