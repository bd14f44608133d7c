//! How earlier feature levels audited and limited API writes. The results must never change.

use super::request::RequestStatus;
use crate::apply::outcome::Outcome;
use crate::apply::step::Step;
use crate::apply::working_state::WorkingState;
use crate::features;
use crate::state::bulk_change::{BulkChange, Hits};
use events::vocabulary::description::Guarded;
use events::vocabulary::{RequestKeyed, WriteGuarded};
use std::collections::BTreeSet;

/// Before feature level 11, there was no audit log.
pub(super) fn keeps_no_audit_log(state: &WorkingState) -> bool {
    !state.has_level(features::AUDIT_LOG)
}

/// Before feature level 14, all changes that a restore repeated shared one audit record.
pub(super) fn audits_restore_as_one_change(state: &WorkingState) -> bool {
    !state.has_level(features::RESTORE_AUDIT)
}

/// Before feature level 15, an audit record counted only the licenses that existed before the write, and before level 14,
/// none.
pub(super) fn audited_licenses(state: &WorkingState, changed: usize) -> Option<usize> {
    if !state.has_level(features::COMPLETE_BULK_LIMITS) {
        return Some(0);
    }
    (!state.has_level(features::AUDITED_CREATIONS)).then_some(changed)
}

/// Before feature level 14, an expired token was forgotten even if it had issued others.
pub(super) fn kept_issuers(state: &WorkingState) -> Option<BTreeSet<String>> {
    (!state.has_level(features::COMPLETE_BULK_LIMITS)).then(BTreeSet::new)
}

/// Before feature level 16, a revocation did not change the tokens that the revoked admin had issued.
pub(super) fn omits_token_suspensions(state: &WorkingState) -> bool {
    !state.has_level(features::TOKEN_SUSPENSIONS)
}

/// Before feature level 16, revocations suspended no tokens. This catches up on those that are still in force.
pub(crate) fn suspend_tokens_of_revoked(step: &mut Step<'_>) {
    let additions = &step.state.additions;
    let logins = additions.audit.logins.iter().filter(|(_, login)| login.is_revoked);
    let names = Vec::from_iter(logins.map(|(name, _)| name.clone()));
    let tokens = additions.api_tokens.clone();
    tokens.values().for_each(|token| step.suspend_tokens_of_token(token));
    names.iter().for_each(|name| step.suspend_tokens_of_login(name));
}

/// Before feature level 12, a write was compared with pending changes only by the number of its targets.
pub(super) fn compares_writes_by_count(state: &WorkingState) -> bool {
    !state.has_level(features::BULK_LISTS)
}

/// Before feature level 12, a write that added no targets to a pending change counted as its repetition.
pub(super) fn repeats_pending_write(
    state: &WorkingState,
    pending: &BulkChange,
    write: &WriteGuarded,
    together: &Hits,
) -> bool {
    compares_writes_by_count(state)
        && state.hits_of(&pending.held_events(), write.hit_by_rules).count() == together.count()
}

/// Before feature level 12, these license changes did not count toward a bulk limit.
pub(super) fn is_uncounted(state: &WorkingState, event: &Guarded<'_>) -> bool {
    !state.has_level(features::SUBSCRIPTIONS)
        && matches!(
            event,
            Guarded::LicensePaused(_)
                | Guarded::LicenseConvertedToCode(_)
                | Guarded::LicenseRenewed(_)
                | Guarded::LicenseResumed(_)
                | Guarded::PlanChanged(_)
                | Guarded::LicenseChangeUndone(_)
                | Guarded::LicenseCreated(_)
                | Guarded::LedgerChanged(_)
                | Guarded::PlanSelected(_)
                | Guarded::LicenseAssigned(_)
        )
}

/// Before feature level 12, a bulk change did not list the entries that undid it.
pub(super) fn omits_undo_entries(state: &WorkingState) -> bool {
    !state.has_level(features::SUBSCRIPTIONS)
}

/// Before feature level 14, a bulk change was marked as undone even if its undo was rejected.
pub(super) fn overlooks_rejected_undo(state: &WorkingState) -> bool {
    !state.has_level(features::REJECTED_UNDO)
}

/// Before feature level 14, a license without a device did not count toward a bulk limit.
pub(super) fn overlooks_unattached_licenses(state: &WorkingState) -> bool {
    !state.has_level(features::COMPLETE_BULK_LIMITS)
}

impl Step<'_> {
    /// A retired event. Before feature level 10, all callers shared their idempotency keys.
    pub(crate) fn request_keyed(&mut self, event: RequestKeyed) -> Outcome {
        match self.state.requests.find(&event.key) {
            Some((content, first)) => self.settled_before(content == event.content, first),
            None => {
                self.keyed = RequestStatus::New(event);
                Outcome::Accepted
            }
        }
    }
}
