//! Words the reasons for a device's state, each in one line.

use super::parts::{headline, since, time, times};
use events::time::Timestamp;
use events::vocabulary::billing::HoldName;
use maud::{Html, html};
use projector::view::advice::{ChallengeOutcome, Measure, Reason};

/// Puts the reason that matters most first: a fault explains more than the silence that it causes.
pub(super) fn by_importance(reasons: &[Reason]) -> Vec<&Reason> {
    let mut reasons = Vec::from_iter(reasons);
    reasons.sort_by_key(|reason| match reason {
        Reason::Silent { .. } => 1,
        Reason::Licensed { .. } => 2,
        Reason::Confined | Reason::OwnerAtHome | Reason::OwnerConfirmed => 3,
        Reason::RekeysExhausted { .. } => 4,
        _ => 0,
    });
    reasons
}

/// The action of an operator or of automation that the reason is about.
pub(super) const fn measure_of(reason: &Reason) -> Option<&Measure> {
    match reason {
        Reason::Restricted { measure }
        | Reason::Revoked { measure }
        | Reason::LicenseSuspended { measure } => measure.as_ref(),
        Reason::Banned { measure, .. }
        | Reason::Stolen { measure }
        | Reason::Challenged { measure, .. }
        | Reason::CloneCleared { measure, .. }
        | Reason::LicenseSuspendedByCommand { measure }
        | Reason::LicenseCancelled { measure } => Some(measure),
        _ => None,
    }
}

/// `label` replaces the device's ID in the description of a flag.
#[must_use]
pub fn reason_text(reason: &Reason, label: Option<&str>, now: Timestamp) -> Html {
    let because = |what: &str| {
        html! {
            @match measure_of(reason) {
                Some(Measure { by: Some(by), why, .. }) => { (what) " by " bdi { (by) } ": " bdi { (why) } }
                Some(Measure { why, .. }) => { (what) " automatically. " bdi { (headline(why, label)) } "." }
                None => { (what) "." }
            }
        }
    };
    let ends = |until: &Option<Timestamp>| html! { @if let Some(until) = until { " The suspicion ends at " (time(*until)) "." } };
    html! {
        @match reason {
            Reason::Banned { .. } => (because("Its connection is banned")),
            Reason::Licensed { until: Some(until), .. } => { "Licensed until " (time(*until)) "." }
            Reason::Licensed { until: None, .. } => "Licensed without an end.",
            Reason::LicenseNotFetched => "The terminal has not fetched its license yet.",
            Reason::Silent { at } => { "The terminal is offline. It was last seen " (since(*at, now)) "." }
            Reason::NeverConnected => "The terminal has never connected.",
            Reason::NoLicense => "The device has no license.",
            Reason::ActivationLost { at } => { "The restore from a backup at " (time(*at)) " lost its license." }
            Reason::Restricted { .. } => (because("Restricted")),
            Reason::Revoked { .. } => (because("Revoked")),
            Reason::Stolen { .. } => (because("Marked as stolen")),
            Reason::Retired => "The device is retired.",
            Reason::BootCheckFailed => "The terminal has failed its boot check since its last update.",
            Reason::HardwareChanged => "The terminal's hardware differs from the factory record.",
            Reason::Cloned => "Two terminals use its identity.",
            Reason::ClonedWithoutChallenges => "Two terminals use its identity, and at least one cannot answer challenges.",
            Reason::ClonedUndecided => "Two terminals use its identity. Both play until the owner is known.",
            Reason::ClonedAwaitingCode { until } => { "Two terminals use its identity. Both play until " (time(*until)) "." }
            Reason::ClonedAskedForCode { until } => { "Two terminals use its identity. Both play at least until " (time(*until)) "." }
            Reason::SessionTakenBack { count, until } => { "A copy or a lost flash write took its session back " (times(*count as u64)) "." (ends(until)) }
            Reason::Challenged { outcome, .. } => (because(match outcome {
                ChallengeOutcome::Proven => "Passed a challenge that was issued",
                ChallengeOutcome::Pending => "Has not yet answered a challenge that was issued",
                ChallengeOutcome::Unsupported => "Cannot answer a challenge that was issued",
                ChallengeOutcome::Failed => "Failed a challenge that was issued",
            })),
            Reason::CloneCleared { .. } => (because("Its clone flag was cleared")),
            Reason::FlagsClosed { until } => { "Its flags are closed." (ends(until)) }
            Reason::LicenseHeld { hold, by, until } => {
                "The license is " @if *hold == HoldName::Pause { "paused" } @else { "suspended (" (hold.as_str()) ")" }
                @if let Some(until) = until { " until " (time(*until)) } " by " bdi { (by) } "."
            }
            Reason::LicensePaused { until } => { "The license is paused until " (time(*until)) "." }
            Reason::LicensePausedToEnd { until } => { "The license is paused until it ends at " (time(*until)) "." }
            Reason::LicenseSuspended { .. } | Reason::LicenseSuspendedByCommand { .. } => (because("The license is suspended")),
            Reason::LicenseNotStarted { until } => { "The license has no paid time until " (time(*until)) "." }
            Reason::LicenseCancelled { .. } => (because("The license was cancelled")),
            Reason::LicenseExpired { at } => { "The license expired at " (time(*at)) "." }
            Reason::CodesThrottled { until } => { "Too many codes were refused, so the next one must wait until " (time(*until)) "." }
            Reason::CopyRestricted => "Another terminal with its identity is restricted.",
            Reason::UpdateFailed { firmware } => { "The update to firmware " (firmware) " failed." }
            Reason::MissingSinceRestore { at } => { "The terminal has not connected since the restore at " (time(*at)) "." }
            Reason::IdentityLost { .. } => "The terminal is switched on, but cannot open its identity record.",
            Reason::StorageFailed { .. } => "The terminal's storage has failed, so it plays only until its lease ends.",
            Reason::RekeysExhausted { until } => { "Its keys were renewed several times in a row. If the terminal is reset now, it must wait until " (time(*until)) "." }
            Reason::KeyRefused { failure, may_be_copy: false, .. } => { "The terminal gets no session, because its requests have " (failure.describe()) "." }
            Reason::KeyRefused { failure, may_be_copy: true, .. } => { "A request, perhaps from a copy, had " (failure.describe()) "." }
            Reason::Confined => "Its access tokens are valid only in their own networks.",
            Reason::OwnerAtHome => "Of the terminals with its identity, the one at home is taken to be the owner's.",
            Reason::OwnerConfirmed => "Support has confirmed the owner's terminal, so one that was reset gets no service.",
            Reason::CodeNotNeeded { at } => { "The terminal refused a valid code " (since(*at, now)) ", because it already has a license." }
            Reason::Other => {}
        }
    }
}
