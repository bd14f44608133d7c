//! Builds the sentences of the API's released fields from advice and reasons.
//!
//! Consoles up to 0.4.0 parse the commands in these sentences to build their buttons, so no byte may change. A new
//! action or reason still needs a sentence here, which clients show if they do not know it.

use super::{Advice, ChallengeOutcome, Measure, Reason};
use events::ids::LicenseId;
use events::time::Timestamp;
use events::vocabulary::billing::HoldName;

const BY_CODE: &str = "ask the customer to enter the activation code at the terminal. This restores service to that \
    terminal, but not to its copies. If the code is lost, check the proof of purchase and run `muster license reissue`";
const BOOT_CHECK: &str = "`muster-agent boot-check` on the terminal";
const CLONED: &str = "suspect: two terminals use its identity";

/// `Explanation::sentence`.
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

/// `Explanation::next_step`.
#[must_use]
pub fn next_step(advice: &[Advice]) -> Option<String> {
    let (first, rest) = advice.split_first()?;
    // A code that can be applied has a sentence only if there is no other advice.
    let later = next_step(rest).filter(|_| !matches!(rest, [Advice::ApplyCode { .. }]));
    let separator = match first {
        Advice::RetryUpdate { .. } => return None,
        Advice::UnbanSource { .. } | Advice::ReverseBan { .. } => "; after that: ",
        Advice::CheckOwnerPlays => ". Otherwise, ",
        _ => "; ",
    };
    Some(text(first) + &later.map(|later| format!("{separator}{later}")).unwrap_or_default())
}

/// `CaseView::way_back`.
#[must_use]
pub fn way_back(advice: &Advice) -> String {
    match advice {
        Advice::ReverseBan { .. } => "`muster case decide --reverse` lifts the ban".to_owned(),
        Advice::ResumeLicense { license } => format!("`muster license resume {license}` resumes the license"),
        Advice::Reinstate { device } => format!("`muster device reinstate {device}` restores service"),
        Advice::EnterCode { device, .. } => {
            format!("{BY_CODE}. `muster device reinstate {device}` restores service to the copies too")
        }
        _ => text(advice),
    }
}

/// `EscalationView::now`.
#[must_use]
pub fn escalation_now(state: &str, advice: &[Advice]) -> String {
    let about_state = advice.iter().filter(|it| !matches!(it, Advice::ApproveStep { .. }));
    about_state.fold(state.to_owned(), |now, advice| now + &text(advice))
}

/// `EscalationView::next`.
#[must_use]
pub fn escalation_next(outlook: &str, advice: &[Advice]) -> String {
    match advice.iter().find(|it| matches!(it, Advice::ApproveStep { .. })) {
        Some(approve) => outlook.replacen("is approved", &format!("is approved{}", text(approve)), 1),
        None => outlook.to_owned(),
    }
}

/// The part of a sentence for one action. It is all of `AskView::effect`.
#[must_use]
pub fn text(advice: &Advice) -> String {
    let id = |license: &Option<LicenseId>| license.map(|it| it.to_string()).unwrap_or_default();
    match advice {
        Advice::Activate { .. } => "activate it with a code, or move a license to it: `muster license transfer`".into(),
        Advice::ConnectAndActivate { .. } => {
            "connect it and activate it with a code, or move a license to it: `muster license transfer`".into()
        }
        Advice::RepeatActivation => "repeat the transfer if its license came from another terminal; otherwise have the \
            customer enter the same activation code again. If that is refused, `muster code find` shows whether the \
            code is unknown or used; then issue a new one".into(),
        Advice::WaitForLicense => "if it is switched on, it plays within a minute. If it still asks for a code then, its \
            agent is older than 0.2.0: restart the terminal".into(),
        Advice::CheckConnection => {
            "check its power and its network connection, and whether any of its messages were rejected".into()
        }
        Advice::RestartAfterReinstatement => "it has not learned yet that it was reinstated. Restart it, or wait for its \
            next heartbeat: that takes up to 15 minutes if a node older than 0.2.0 answered it last".into(),
        Advice::WaitForReconnect { is_old_agent: false } => {
            "if it is switched on, it reconnects automatically, usually within minutes".into()
        }
        Advice::WaitForReconnect { is_old_agent: true } => {
            "its agent is older than 0.2.0: if it is switched on, it reconnects automatically within 90 minutes".into()
        }
        Advice::EnterCodeAfterRestore => "it was cloned earlier, so it may ask for its activation code; have the customer \
            enter it before the license token expires".into(),
        Advice::Reinstate { device } => {
            format!("`muster device reinstate {device}` restores service; resolve the cause first")
        }
        Advice::AnswerChallenge { device, needs_code } => {
            let how = match needs_code {
                true => "enter the activation code at the terminal",
                false => "switch the terminal on and connect it",
            };
            format!(
                "ask the customer to {how}. This restores its service, and blocks its copies. `muster device reinstate \
                 {device}` restores service to the copies too"
            )
        }
        Advice::UnbanSource { source } => format!("`muster source unban {source}` lifts the ban"),
        Advice::ReverseBan { case } => format!("`muster case decide {case} --reverse` lifts the ban"),
        Advice::ReverseSuspension { .. } => "`muster case decide --reverse` resumes the license".into(),
        Advice::ReverseAfterProof { .. } => "ask for the proof of purchase, then `muster case decide --reverse`; move a \
            copied license to a new device with `muster license transfer`".into(),
        Advice::ReverseAfterInspection { .. } => "have the device inspected, then `muster case decide --reverse`".into(),
        Advice::ReverseAfterUpdate { .. } => {
            "update the software (a restricted terminal still accepts updates), then `muster case decide --reverse`".into()
        }
        Advice::ReverseAfterReview { .. } => "review the evidence, then `muster case decide --reverse`".into(),
        Advice::ApproveStep { .. } => " (`muster operation approve`)".into(),
        Advice::ResetBreaker => "; run `muster operation reset-breaker` to resume automation".into(),
        Advice::CheckOwnerPlays => "if the customer's terminal plays, do nothing".into(),
        Advice::EnterCode { device, license, needs_challenge } => {
            let ask = needs_challenge.then(|| format!("run `muster device challenge {device} --prove code`; then "));
            let lost = license.map(|license| {
                format!(" If the code is lost, check the proof of purchase and run `muster license reissue {license}`.")
            });
            format!(
                "{}ask the customer to enter the activation code at the terminal. This restores its service, and the \
                 other terminal stays restricted.{} `muster device reinstate {device}` restores service to both, \
                 even if one is a pirated copy",
                ask.unwrap_or_default(),
                lost.unwrap_or_default()
            )
        }
        Advice::EnterCodeOrApprove { case, until } => format!(
            "ask the customer to enter the activation code at the terminal, which identifies the original; or run \
             `muster operation approve {case}`. Without a decision, the policy continues at {until}; clear the flag if \
             both are the customer's"
        ),
        Advice::EnterCodeOrReverse { .. } => {
            format!("{BY_CODE}. `muster case decide --reverse` restores service to the copies too")
        }
        Advice::ChallengeOrRestrict { device, spares_owner } => {
            let whom = match spares_owner {
                true => "the one that failed the challenge",
                false => "both until you reinstate the device",
            };
            format!(
                "`muster device challenge {device} --prove code` asks both for the activation code; `muster device \
                 restrict {device}` restricts {whom}; clear the flag if both are the customer's"
            )
        }
        Advice::VerifyOwner { device, license, has_code, needs_epoch } => {
            let epoch = if *needs_epoch { " --epoch N" } else { "" };
            let problem = match has_code {
                true => "others may know the activation code, so only a new one proves ownership",
                false => "the customer has no activation code",
            };
            format!(
                "{problem}. Verify the caller's identity, and run `muster license reissue {}` to send one, or run \
                 `muster device confirm-owner {device}{epoch}` for the customer's terminal",
                id(license)
            )
        }
        Advice::ChooseOwner { spares_owner: true, .. } => {
            "; `muster device confirm-owner` chooses the terminal that it spares".into()
        }
        Advice::ChooseOwner { spares_owner: false, .. } => ", whom `muster device confirm-owner` keeps playing".into(),
        Advice::ApproveForAll => "an approval stops all terminals, including the customer's".into(),
        Advice::ApproveForOthers { epoch, at_home, .. } => {
            let location = match at_home {
                Some(true) => "which is at a home",
                Some(false) => "which is at no home",
                None => "whose location is unknown",
            };
            let spared = epoch.map_or("the first one".to_owned(), |epoch| format!("that of epoch {epoch}, {location}"));
            format!(
                "an approval stops all terminals except {spared}. If the customer has another one, run `muster device \
                 confirm-owner` instead"
            )
        }
        Advice::ConfirmResetTerminal { device } => format!(
            "if the customer's terminal is refused, verify the caller's identity, and run `muster device confirm-owner \
             {device}` while it is switched on"
        ),
        Advice::RestartAfterConfirmation => "ask the customer to restart the terminal: a terminal that was reset is \
            admitted within 15 minutes of the confirmation".into(),
        Advice::LiftHold { license, hold } => format!("`muster license lift {license} {}` resumes it", hold.as_str()),
        Advice::ResumeLicense { license } => format!("`muster license resume {license}` lifts the suspension"),
        Advice::EndPause { license } => {
            format!("it then resumes automatically. `muster license resume {license}` ends the pause now")
        }
        Advice::ResumeUntilEnd { license } => format!("`muster license resume {license}` lets it play until then"),
        Advice::RenewLicense { license, restored_at } => {
            let check = restored_at.map(|at| {
                format!(". Before you charge the customer, check whether the restore at {at} lost a payment or a code")
            });
            format!("renew it: `muster license renew {license}`{}", check.unwrap_or_default())
        }
        Advice::RenewCancelled { license } => format!("only if the customer pays again: `muster license renew {license}`"),
        Advice::PayEarlier { license } => {
            format!("the time from then on is paid for. Only to play earlier: `muster license renew {license}`")
        }
        Advice::ApplyCode { license, code } => format!(
            "the code is still unused. Unless it is meant for another terminal, `muster license top-up {license} \
             --code-id {code}` adds its time to this license"
        ),
        Advice::ReplaceStolen { license } => {
            format!("move its license to the customer's new terminal: `muster license transfer {license} --to …`")
        }
        Advice::MarkFound { device } => {
            format!("if it is found, an operator lifts the mark: `muster device mark-found {device}`")
        }
        Advice::FixImage => format!(
            "{BOOT_CHECK} shows what differs; if the image reads a component differently, roll out a corrected one"
        ),
        Advice::CheckHardware { license } => format!(
            "{BOOT_CHECK} shows what differs; if it was repaired, provision it again and move its license to the new \
             identity: `muster license transfer {} --to …`",
            id(license)
        ),
        Advice::RestoreLotFile { lot } => format!(
            "{BOOT_CHECK} names the cause. If an update has left it without the file of {lot}, roll out an image that has it"
        ),
        Advice::FreeStorage { .. } => "restart the terminal, and delete recordings. If the failure stays, replace it, and \
            move the license with `muster license transfer`".into(),
        Advice::Rekey { device } => format!(
            "if the customer has reset it, `muster device rekey {device}` ends the wait; otherwise check its power and \
             its network connection"
        ),
        Advice::UnbindKey { device } => format!(
            "if the customer's terminal shows a hardware key error, its chip has failed or was replaced, or its firmware \
             does not use it: check the proof of purchase, then `muster device unbind {device}`, or for a new chip \
             `muster device bind {device} --replace --key KEY`. If that terminal plays or is switched off, a copy was \
             refused, and nothing needs to be done"
        ),
        Advice::RetryUpdate { .. } | Advice::Other => String::new(),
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
