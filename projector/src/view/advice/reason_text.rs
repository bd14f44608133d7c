//! Words the reasons for a device's state, for the API and the command line.

use super::{ChallengeOutcome, Measure, Reason};
use events::time::Timestamp;
use events::vocabulary::billing::HoldName;

const CLONED: &str = "suspect: two terminals use its identity";

/// The reasons as one sentence without its subject.
#[must_use]
pub fn sentence(reasons: &[Reason]) -> String {
    match reasons {
        [] => String::new(),
        [ban @ Reason::Banned { .. }, rest @ ..] => {
            format!("{}; otherwise, it is {}", clause(ban), sentence(rest))
        }
        [first, ..] => {
            let legitimacy = if is_about_license(first) { "legitimate, but " } else { "" };
            format!("{legitimacy}{}", Vec::from_iter(reasons.iter().map(clause)).join("; "))
        }
    }
}

const fn is_about_license(reason: &Reason) -> bool {
    matches!(
        reason,
        Reason::LicenseHeld { .. }
            | Reason::LicensePaused { .. }
            | Reason::LicensePausedToEnd { .. }
            | Reason::LicenseSuspended { .. }
            | Reason::LicenseSuspendedByCommand { .. }
            | Reason::LicenseNotStarted { .. }
            | Reason::LicenseCancelled { .. }
            | Reason::LicenseExpired { .. }
    )
}

fn clause(reason: &Reason) -> String {
    let suspect = |why: &str, until: &Option<Timestamp>| {
        format!(
            "suspect: {why}{}",
            until.map(|until| format!(", and it expires {until}")).unwrap_or_default()
        )
    };
    let author = |measure: &Measure| measure.by.clone().unwrap_or_default();
    match reason {
        Reason::Banned { source, measure } => {
            let name = if source.at_gate().is_some() { String::new() } else { format!(" {source}") };
            format!("cut off, because its connection{name} is banned {}", time_and_cause(measure))
        }
        Reason::Licensed { until, at } => {
            let licensed = until.map(|until| format!(" licensed until {until},")).unwrap_or_default();
            let heard = at.map_or("sent no heartbeat yet".to_owned(), |at| format!("was last seen at {at}"));
            format!("legitimate,{licensed} and {heard}")
        }
        Reason::LicenseNotFetched => "legitimate, but the terminal has not fetched its license yet".into(),
        Reason::Silent { at } => format!("legitimate, but silent: no message was received since {at}"),
        Reason::NeverConnected => "provisioned: it was never activated, and has never connected".into(),
        Reason::NoLicense => "provisioned: it is genuine and has no license".into(),
        Reason::ActivationLost { at } => format!(
            "provisioned: it got its license after the backup from which the cluster was restored at {at}, so it has no license"
        ),
        Reason::Restricted { measure: Some(measure) } => format!("restricted {}", time_and_cause(measure)),
        Reason::Restricted { measure: None } => "restricted".into(),
        Reason::Revoked { measure: Some(measure) } => format!("revoked {}", time_and_cause(measure)),
        Reason::Revoked { measure: None } => "revoked".into(),
        Reason::Stolen { measure: it } => {
            format!("revoked, and accepts no code: {} marked it as stolen at {}, {}", author(it), it.since, it.why)
        }
        Reason::Retired => "retired: it no longer gets service".into(),
        Reason::BootCheckFailed => {
            "legitimate, but restricts itself: it has failed its boot check since its last update".into()
        }
        Reason::HardwareChanged => {
            "legitimate, but restricts itself: its boot check found hardware that differs from the factory record".into()
        }
        Reason::Cloned => CLONED.into(),
        Reason::ClonedWithoutChallenges => {
            format!("{CLONED}, and the software of at least one does not support challenges")
        }
        Reason::ClonedUndecided => format!("{CLONED}, and nothing shows yet which is the owner's; both play"),
        Reason::ClonedAwaitingCode { until } => {
            format!("{CLONED}; both play until {until}, and ask for the activation code")
        }
        Reason::ClonedAskedForCode { until } => {
            format!("{CLONED}; both are asked for the activation code, and play at least until {until}")
        }
        Reason::SessionTakenBack { count, until } => {
            let times = if *count > 1 { format!("{count} times") } else { "once".to_owned() };
            suspect(&format!("its session was taken back {times}, by a copy or after a lost flash write"), until)
        }
        Reason::Challenged { measure, factors, outcome, until } => {
            let factors = Vec::from_iter(factors.iter().map(|factor| factor.as_str())).join(", ");
            let outcome = match outcome {
                ChallengeOutcome::Proven => "has proven it",
                ChallengeOutcome::Pending => "has not answered yet",
                ChallengeOutcome::Unsupported => "its software does not support challenges",
                ChallengeOutcome::Failed => "did not prove it in time",
            };
            let asked = format!("it was asked at {} to prove {factors} ({})", measure.since, cause(measure));
            suspect(&format!("{asked}, and {outcome}"), until)
        }
        Reason::CloneCleared { measure: it, until } => suspect(
            &format!("two terminals used its identity; {} cleared that flag at {} ({})", author(it), it.since, it.why),
            until,
        ),
        Reason::FlagsClosed { until } => suspect("it no longer has open flags", until),
        Reason::LicenseHeld { hold, by, until } => {
            let until = until.map(|until| format!(" until {until}")).unwrap_or_default();
            match hold {
                HoldName::Pause => format!("its license is paused{until}, by {by}"),
                _ => format!("its license is suspended ({}){until}, by {by}", hold.as_str()),
            }
        }
        Reason::LicensePaused { until } => format!("its license is paused until {until}"),
        Reason::LicensePausedToEnd { until } => format!("its license is paused, and ends {until} without resuming"),
        Reason::LicenseSuspended { measure: Some(it) } => {
            format!("its license is suspended since {}: {}", it.since, cause(it))
        }
        Reason::LicenseSuspended { measure: None } => "its license is suspended".into(),
        Reason::LicenseSuspendedByCommand { measure } => format!("its license is suspended {}", time_and_cause(measure)),
        Reason::LicenseNotStarted { until } => format!("its license has no paid time until {until}"),
        Reason::LicenseCancelled { measure: it } => {
            format!("its license ended {}: {} cancelled it, {}", it.since, author(it), it.why)
        }
        Reason::LicenseExpired { at } => format!("its license ended {at}"),
        Reason::CodesThrottled { until } => {
            format!("too many of its codes were refused, so the next one waits until {until}")
        }
        Reason::CopyRestricted => "another terminal with its identity is restricted".into(),
        Reason::UpdateFailed { firmware } => format!("its update to firmware {firmware} failed"),
        Reason::MissingSinceRestore { at } => {
            format!("it has not returned since the cluster was restored from a backup at {at}")
        }
        Reason::IdentityLost { at } => {
            format!("its terminal is switched on, and reported at {at} that it cannot open its identity record")
        }
        Reason::StorageFailed { at } => format!("its storage failed at {at}, so it plays only until its lease ends"),
        Reason::RekeysExhausted { until } => format!(
            "it has used up its re-keys, so a terminal that has lost its state, in a reset or on a full partition, waits \
             until {until}, or for `muster device rekey`"
        ),
        Reason::KeyRefused { at, failure, may_be_copy: false } => {
            format!("since {at} it gets no session, because its requests have {}", failure.describe())
        }
        Reason::KeyRefused { at, failure, may_be_copy: true } => {
            format!("at {at} a request had {}, and came from a copy if heartbeats continue", failure.describe())
        }
        Reason::Confined => "it is confined, so its access tokens are valid only in their own networks".into(),
        Reason::OwnerAtHome => "several terminals use its identity, and the one that has played at its home network is \
            taken to be the owner's".into(),
        Reason::OwnerConfirmed => {
            "support has confirmed the owner's terminal, so a terminal that was reset gets no service".into()
        }
        Reason::CodeNotNeeded { at } => format!("it refused a valid code at {at}, because it already has a license"),
        Reason::Other => String::new(),
    }
}

fn time_and_cause(measure: &Measure) -> String {
    let until = measure.until.map_or("without end".to_owned(), |until| format!("until {until}"));
    let case = measure.case.map(|case| format!(", case {case}")).unwrap_or_default();
    format!("since {}, {until}{case}: {}", measure.since, cause(measure))
}

fn cause(Measure { by, why, .. }: &Measure) -> String {
    by.as_ref().map_or_else(|| why.clone(), |by| format!("decided by {by}, reason: {why}"))
}
