//! Words advice for the API and the command line, with commands to copy.

use super::Advice;
use events::ids::LicenseId;

const ENTER_CODE: &str = "ask the customer to enter the activation code at the terminal";
const BOOT_CHECK: &str = "run `muster-agent boot-check` on the terminal";

/// The advice as text; empty if there is none.
#[must_use]
pub fn text(advice: &[Advice]) -> String {
    Vec::from_iter(advice.iter().map(action_text)).join("; ")
}

/// For clients: the advice as text, or else the node's own sentence, because a newer node may send an action that this
/// version does not know.
#[must_use]
pub fn advice_text(advice: &[Advice], node_sentence: &str) -> String {
    match Advice::is_known(advice) {
        true => text(advice),
        false => node_sentence.to_owned(),
    }
}

/// A placeholder stands for a value that the operator must fill in.
fn or_placeholder(value: Option<impl ToString>) -> String {
    value.map_or("…".to_owned(), |value| value.to_string())
}

fn action_text(advice: &Advice) -> String {
    let reverse = |case| format!("`muster case decide {case} --reverse --reason …`");
    let reinstate = |device| format!("`muster device reinstate {device} --reason …`");
    let ask_for_code = |device| format!("`muster device challenge {device} --prove code --reason …`");
    let confirm_owner = |device: String| format!("`muster device confirm-owner {device} --reason …`");
    let lift = |license, hold| format!("`muster license lift {license} {hold} --reason …`");
    let pay = |license| format!("`muster license pay {license} --reference … --until … --reason …`");
    let assign =
        |license: String, to: String| format!("`muster license assign {license} --to {to} --reason …`");
    let move_away = |license: Option<LicenseId>| assign(or_placeholder(license), "…".to_owned());
    let reissue = |license: &Option<LicenseId>| {
        format!("`muster license reissue {} --out … --reason …`", or_placeholder(*license))
    };
    let if_code_is_lost = |license: &Option<LicenseId>| match license {
        Some(_) => format!(" If the code is lost, check the proof of purchase and run {}.", reissue(license)),
        None => String::new(),
    };
    match advice {
        Advice::Activate { device } => {
            format!(
                "activate it with a code, or move a license to it: {}",
                assign("…".into(), device.to_string())
            )
        }
        Advice::ConnectAndActivate { device } => {
            format!("connect it and {}", action_text(&Advice::Activate { device: *device }))
        }
        Advice::RepeatActivation => {
            "have the customer enter the same activation code again, or repeat the transfer of \
            its license. If the code is refused, check it with `muster code find`, and issue a new one"
                .into()
        }
        Advice::WaitForLicense => {
            "wait a minute; if it is switched on and still asks for a code, restart it".into()
        }
        Advice::CheckConnection => "check its power, its network connection and its rejected messages".into(),
        Advice::RestartAfterReinstatement => {
            "restart it, or wait up to 15 minutes until it learns that it was reinstated".into()
        }
        Advice::WaitForReconnect { is_old_agent } => format!(
            "if it is switched on, it reconnects automatically within {}",
            if *is_old_agent { "90 minutes" } else { "minutes" }
        ),
        Advice::EnterCodeAfterRestore => {
            format!("if it prompts for one, {ENTER_CODE} before the license token expires")
        }
        Advice::Reinstate { device } => {
            format!("{} restores service; resolve the cause first", reinstate(device))
        }
        Advice::AnswerChallenge { device, needs_code } => format!(
            "{}. This restores its service, and blocks its copies. {} restores service to the copies too",
            if *needs_code {
                ENTER_CODE
            } else {
                "ask the customer to switch the terminal on and connect it"
            },
            reinstate(device)
        ),
        Advice::UnbanSource { source } => format!("`muster source unban {source} --reason …` lifts the ban"),
        Advice::ReverseBan { case } => format!("{} lifts the ban", reverse(case)),
        Advice::ReverseSuspension { case } => format!("{} resumes the license", reverse(case)),
        Advice::ReverseAfterProof { case } => format!(
            "ask for the proof of purchase, then {}; move a copied license to a new device with {}",
            reverse(case),
            move_away(None)
        ),
        Advice::ReverseAfterInspection { case } => {
            format!("have the device inspected, then {}", reverse(case))
        }
        Advice::ReverseAfterUpdate { case } => {
            format!(
                "update the software (a restricted terminal still accepts updates), then {}",
                reverse(case)
            )
        }
        Advice::ReverseAfterReview { case } => format!("review the evidence, then {}", reverse(case)),
        Advice::ApproveStep { case } => {
            format!("`muster approval approve {} --reason …` approves the step", or_placeholder(*case))
        }
        Advice::ResetBreaker => "`muster operation reset-breaker --reason …` resumes automation".into(),
        Advice::CheckOwnerPlays => "do the following only if the customer's terminal does not play".into(),
        Advice::EnterCode { device, license, needs_challenge } => format!(
            "{}{ENTER_CODE}. This restores its service, and the other terminal stays restricted.{} {} restores service \
             to both, even if one is a pirated copy",
            if *needs_challenge { format!("run {}; then ", ask_for_code(device)) } else { String::new() },
            if_code_is_lost(license),
            reinstate(device)
        ),
        Advice::EnterCodeOrApprove { case, until } => format!(
            "{ENTER_CODE}, which identifies the original; or run `muster approval approve {case} --reason …`. Without a \
             decision, the policy continues at {until}; clear the flag if both are the customer's"
        ),
        Advice::EnterCodeOrReverse { case, license } => format!(
            "{ENTER_CODE}. This restores service to that terminal only.{} {} restores service to the copies too",
            if_code_is_lost(license),
            reverse(case)
        ),
        Advice::ChallengeOrRestrict { device, spares_owner } => format!(
            "{} asks both for the activation code; `muster device restrict {device} --reason …` restricts {}; clear the \
             flag if both are the customer's",
            ask_for_code(device),
            if *spares_owner { "the one that failed the challenge" } else { "both" }
        ),
        Advice::VerifyOwner { device, license, has_code, needs_epoch } => format!(
            "{}. Verify the caller's identity, and run {} to send a new one, or {} for the customer's terminal",
            if *has_code {
                "others may know the activation code"
            } else {
                "the customer has no activation code"
            },
            reissue(license),
            confirm_owner(format!("{device}{}", if *needs_epoch { " --epoch …" } else { "" }))
        ),
        Advice::ChooseOwner { device, .. } => {
            format!("{} chooses the terminal that keeps playing", confirm_owner(or_placeholder(*device)))
        }
        Advice::ApproveForAll => "an approval stops all terminals, including the customer's".into(),
        Advice::ApproveForOthers { device, epoch, at_home } => format!(
            "an approval stops all terminals except {}{}. If the customer has another one, run {} instead",
            epoch.map_or("the first one".to_owned(), |epoch| format!("that of epoch {epoch}")),
            at_home.map_or("", |is_home| if is_home {
                ", which is at a home"
            } else {
                ", which is at no home"
            }),
            confirm_owner(format!("{device} --epoch …"))
        ),
        Advice::ConfirmResetTerminal { device } => format!(
            "if the customer's terminal is refused, verify the caller's identity, and run {} while it is switched on",
            confirm_owner(device.to_string())
        ),
        Advice::RestartAfterConfirmation => {
            "ask the customer to restart the terminal within 15 minutes of the confirmation".into()
        }
        Advice::LiftHold { license, hold } => {
            format!("`muster license lift {license} {} --reason …` resumes it", hold.as_str())
        }
        Advice::ResumeLicense { license } => format!("{} lifts the suspension", lift(license, "suspension")),
        Advice::EndPause { license } => {
            format!("it then resumes automatically. {} ends the pause now", lift(license, "pause"))
        }
        Advice::ResumeUntilEnd { license } => format!("{} lets it play until then", lift(license, "pause")),
        Advice::RenewLicense { license, restored_at: None } => format!("renew it: {}", pay(license)),
        Advice::RenewLicense { license, restored_at: Some(at) } => {
            format!(
                "check whether the restore at {at} lost a payment or a code; then renew it: {}",
                pay(license)
            )
        }
        Advice::RenewCancelled { license } => format!("only if the customer pays again: {}", pay(license)),
        Advice::PayEarlier { license } => {
            format!("the time from then on is paid for. To play earlier: {}", pay(license))
        }
        Advice::ApplyCode { license, code } => format!(
            "unless the unused code is meant for another terminal, `muster license pay {license} --code {code} --reason …` \
             adds its time to this license"
        ),
        Advice::ReplaceStolen { license } => {
            format!("move its license to the customer's new terminal: {}", move_away(Some(*license)))
        }
        Advice::MarkFound { device } => {
            format!(
                "if it is found, an operator lifts the mark: `muster device mark-found {device} --reason …`"
            )
        }
        Advice::FixImage => {
            format!("{BOOT_CHECK}; if the image reads a component differently, roll out a corrected one")
        }
        Advice::CheckHardware { license } => {
            format!(
                "{BOOT_CHECK}; if it was repaired, provision it again and move its license: {}",
                move_away(*license)
            )
        }
        Advice::RestoreLotFile { lot } => {
            format!("{BOOT_CHECK}; if an update has removed the file of {lot}, roll out an image that has it")
        }
        Advice::FreeStorage { license } => format!(
            "restart the terminal, and delete recordings. If the failure stays, replace it: {}",
            move_away(*license)
        ),
        Advice::Rekey { device } => format!(
            "if the customer has reset it, `muster device rekey {device} --reason …` ends the wait; otherwise check its \
             power and its network connection"
        ),
        Advice::UnbindKey { device } => format!(
            "if the customer's terminal shows a hardware key error, check the proof of purchase, then `muster device \
             unbind {device} --reason …`, or for a new chip `muster device bind {device} --replace --key … --reason …`. If \
             that terminal plays or is switched off, a copy was refused, and nothing needs to be done"
        ),
        Advice::RetryUpdate { rollout } => {
            format!("fix the cause of the failed update, then `muster rollout retry {rollout} --reason …`")
        }
        Advice::Other => String::new(),
    }
}
