//! The migration of the state to a higher feature level, and how earlier levels ran the cluster. The results must never
//! change.

use crate::apply::detect::notes::Note;
use crate::apply::licensing;
use crate::apply::outcome::Outcome;
use crate::apply::retention;
use crate::apply::step::Step;
use crate::apply::working_state::WorkingState;
use crate::apply::writes;
use crate::features;
use crate::state::State;
use crate::state::session::{EpochState, Session};

/// Applies `LevelRaised`. The level only rises, so a new leader may repeat that event.
pub(crate) fn raise_level(step: &mut Step<'_>, level: u16) -> Outcome {
    let former = step.state.level_in_force();
    if level <= former {
        return Outcome::Duplicate;
    }
    let starts = |feature| former < feature && feature <= level;
    if starts(features::CHANGE_TIMES) {
        fill_in_level_11(step.state);
    }
    step.state.raise_level(level);
    // Later levels change no device, so incremental exports can skip all devices then.
    if starts(features::CHANGE_TIMES) {
        step.all_changed();
    }
    step.note(|| Note::LevelRaised(level));
    step.review_rollouts();
    if starts(features::LASTING_OWNERS) {
        step.upgrade_referrals();
    }
    if starts(features::HOME_NETWORKS) {
        step.upgrade_homes();
    }
    if starts(features::TOKEN_SUSPENSIONS) {
        writes::legacy::suspend_tokens_of_revoked(step);
    }
    if starts(features::TIMELINE) {
        licensing::legacy::upgrade_ledgers(step);
    } else if starts(features::EXACT_PAID_TIME) {
        licensing::legacy::upgrade_saved_plans(step);
    }
    if starts(features::LISTED_ERASURES) {
        retention::legacy::upgrade_erasures(step.state);
    }
    Outcome::Accepted
}

/// Before feature level 11, only the device records said where customers last connected.
fn fill_in_level_11(state: &mut State) {
    state.begin_census();
    for (row, record) in state.rows.iter().zip(state.records.iter()) {
        if let Some(source) = state.sources.get_mut(row.source).filter(|_| row.is_licensed()) {
            source.licensed_heard = source.licensed_heard.max(row.last_heard);
        }
        if let Some(license) = record.license.and_then(|at| state.licenses.get_mut(at)) {
            let links = record.sessions().flat_map(Session::all).map(EpochState::link);
            license.source = links.min_by_key(|link| link.epoch).map(|link| link.source);
        }
    }
}

/// Before feature level 12, the period and the activations that a restore lost were not recorded.
pub(super) fn ignores_restore_losses(state: &WorkingState) -> bool {
    !state.has_level(features::RESTORE_RECOVERY)
}

/// Before feature level 14, a factory reset gave a device no further move to a newer key set.
pub(super) fn ignores_factory_resets(state: &WorkingState) -> bool {
    !state.has_level(features::TERMINAL_FAULTS)
}

/// Before feature level 14, a new heartbeat interval did not preserve how long devices had been online.
pub(super) fn omits_online_times(state: &WorkingState) -> bool {
    !state.has_level(features::BUSINESS_RULES)
}
