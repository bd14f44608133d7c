//! How earlier feature levels applied an entry. The results must never change.

use super::outcome::{Decline, Outcome};
use super::step::Step;
use super::working_state::WorkingState;
use crate::features;
use events::vocabulary::Event;

/// The events that only `legacy` modules apply.
const RETIRED: [&str; 13] = [
    "LicenseCancelled",
    "LicenseChangeUndone",
    "LicensePaused",
    "LicenseRenewed",
    "LicenseResumed",
    "LicenseSuspended",
    "LicenseTokenRecalled",
    "LicenseToppedUp",
    "LicenseTransferred",
    "OperationSettled",
    "PlanChanged",
    "RequestKeyed",
    "UpdateCreated",
];

/// Before feature level 16, a member of an earlier release could still propose a retired event.
pub(super) fn is_retired(state: &WorkingState, event: &str) -> bool {
    RETIRED.contains(&event) && state.has_level(features::RETIRED_EVENTS)
}

/// Before the feature level that introduced it, an event was refused. Returns `None` if the event applies.
pub(super) fn refuse_later_event(step: &mut Step<'_>, event: &Event) -> Option<Outcome> {
    const UNSUPPORTED: Outcome = Outcome::Declined(Decline::Unsupported);
    const MALFORMED: Outcome = Outcome::Declined(Decline::Malformed);
    let (level, outcome) = match event {
        Event::LoginRevoked(_) | Event::LoginRestored(_) => (features::AUDIT_LOG, Outcome::Duplicate),
        Event::WriteGuarded(_) => return refuse_batch(step, features::BULK_CHANGES),
        Event::AccountNamed(_) => (features::ACCOUNT_NAMES, Outcome::Duplicate),
        Event::ActivationLost(_) => (features::RESTORE_RECOVERY, MALFORMED),
        Event::AuthorizerKeysRotated(_) => (features::AUTHORIZERS, MALFORMED),
        Event::HeartbeatIntervalSet(_) => (features::HEARTBEAT_INTERVAL, UNSUPPORTED),
        Event::ApiTokenCreated(_) => (features::API_TOKENS, UNSUPPORTED),
        Event::KeyringChanged(_) | Event::BundleVersionSeen(_) => (features::KEY_ROTATION, UNSUPPORTED),
        Event::TrustBundlePublished(_) => (features::KEY_ROTATION, MALFORMED),
        Event::RetentionChanged(_)
        | Event::SegmentBoundary(_)
        | Event::HorizonAdvanced(_)
        | Event::DeviceRetired(_)
        | Event::CustomerErased(_) => (features::RETENTION, UNSUPPORTED),
        Event::ResellerTokenCreated(_) | Event::QuotaChanged(_) => (features::RESELLER_TOKENS, UNSUPPORTED),
        Event::ClockJumpDoubted(_) => (features::DOUBTED_JUMPS, UNSUPPORTED),
        Event::ChangesRepeated(_) => return refuse_batch(step, features::REPEATED_CHANGES),
        Event::LostImportsAllowed(_) => (features::REPEATED_CHANGES, UNSUPPORTED),
        Event::WriteScoped(_) => return refuse_batch(step, features::RESELLER_TOKENS),
        _ => return None,
    };
    (!step.state.has_level(level)).then_some(outcome)
}

/// An event that restricts the rest of its batch takes that rest with it.
fn refuse_batch(step: &mut Step<'_>, level: u16) -> Option<Outcome> {
    (!step.state.has_level(level)).then(|| step.decline_rest(Decline::Unsupported))
}

/// Before feature level 11, operators' changes used only one lane, so fewer boots of a node were remembered.
pub(super) fn boots_kept(state: &WorkingState) -> Option<usize> {
    (!state.has_level(features::LONG_BATCH_MEMORY)).then_some(16)
}

/// Before feature level 11, the state did not map log indices to times.
pub(super) fn omits_log_times(state: &WorkingState) -> bool {
    !state.has_level(features::LOG_TIMES)
}

/// Before feature level 11, devices and licenses had no time of their last change.
pub(super) fn omits_change_times(state: &WorkingState) -> bool {
    !state.has_level(features::CHANGE_TIMES)
}

/// Before feature level 12, a copy got license tokens even after the owner was identified.
pub(super) fn gives_leases_to_copies(state: &WorkingState) -> bool {
    !state.has_level(features::LEASE_FLOORS)
}

/// Before feature level 13, a new challenge did not count as a change of a restricted device.
pub(super) fn overlooks_challenge_changes(state: &WorkingState) -> bool {
    !state.has_level(features::CHALLENGE_CHANGE_TIMES)
}

/// Before feature level 13, a policy's suspension ended with the paid time.
pub(super) fn ends_suspension_at_expiry(state: &WorkingState) -> bool {
    !state.has_level(features::BILLING)
}

/// Before feature level 13, history did not expire.
pub(super) fn keeps_history_forever(state: &WorkingState) -> bool {
    !state.has_level(features::RETENTION)
}
