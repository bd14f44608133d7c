//! Words the cluster's advice for the console, which has buttons and links instead of commands.

use super::parts::{sentence, time};
use events::ids::DeviceId;
use maud::{Html, html};
use nodes_api::HealthIssueView;
use projector::view::advice::Advice;

/// The advice as sentences, or else the node's own, because a newer node may send an action
/// that this version does not know.
#[must_use]
pub fn advice_text(advice: &[Advice], node_sentence: &str) -> Html {
    html! {
        @if Advice::is_known(advice) { @for (at, action) in advice.iter().enumerate() { @if at > 0 { " " } (action_text(action)) } }
        @else if !node_sentence.is_empty() { (sentence(node_sentence)) }
    }
}

fn action_text(advice: &Advice) -> Html {
    let choose =
        |device: &DeviceId| html! { a href={ "/device/" (device) "#confirm-owner" } { "confirm the owner" } };
    html! {
        @match advice {
            Advice::Activate { .. } => "Have the customer enter an activation code, or move a license to this device.",
            Advice::ConnectAndActivate { .. } => "Have the customer connect the terminal and enter an activation code, or move a license to it.",
            Advice::RepeatActivation => "Have the customer enter the same activation code again, or move the license again.",
            Advice::WaitForLicense => "Wait a minute. If the terminal still asks for a code, restart it.",
            Advice::CheckConnection => "Check the terminal's power and network connection.",
            Advice::RestartAfterReinstatement => "Restart the terminal, or wait up to 15 minutes until it learns that it was reinstated.",
            Advice::WaitForReconnect { is_old_agent } => { "Wait: a terminal that is switched on reconnects within " @if *is_old_agent { "90 " } "minutes." }
            Advice::EnterCodeAfterRestore => "If the terminal asks for its activation code, have the customer enter it.",
            Advice::Reinstate { .. } => "Resolve the cause, then reinstate the device.",
            Advice::AnswerChallenge { needs_code: false, .. } => "Have the customer switch the terminal on and connect it. Its copies stay blocked.",
            Advice::AnswerChallenge { needs_code: true, .. } | Advice::EnterCode { needs_challenge: false, .. } | Advice::EnterCodeOrReverse { .. } => {
                "Have the customer enter the activation code at the terminal. That restores service to this terminal only."
            }
            Advice::UnbanSource { .. } => "Lift the ban if it is no longer needed.",
            Advice::ReverseBan { .. } => "Restore service if the ban is a mistake.",
            Advice::ReverseSuspension { .. } => "Restore service to resume the license.",
            Advice::ReverseAfterProof { .. } => "Check the proof of purchase, then restore service. Move a copied license to a new device.",
            Advice::ReverseAfterInspection { .. } => "Have the terminal inspected, then restore service.",
            Advice::ReverseAfterUpdate { .. } => "Update the terminal's software, then restore service.",
            Advice::ReverseAfterReview { .. } => "Review the evidence, then restore service.",
            Advice::ApproveStep { case: Some(case) } => { "Approve or reject it in " a href={ "/case/" (case) } { "case " (case) } "." }
            Advice::ApproveStep { case: None } => { "Approve or reject it under " a href="/cases" { "Cases" } "." }
            Advice::ResetBreaker => { a href="/#automation" { "Resume automation" } " to let it continue." }
            Advice::CheckOwnerPlays => "Do nothing if the customer's terminal plays. What follows applies only if it does not.",
            Advice::EnterCode { needs_challenge: true, .. } | Advice::ChallengeOrRestrict { .. } => "Ask for the activation code to find out which terminal is the customer's.",
            Advice::EnterCodeOrApprove { until, .. } => { "Have the customer enter the activation code at the terminal. Otherwise, automation continues at " (time(*until)) "." }
            Advice::VerifyOwner { has_code, .. } => {
                "Verify the caller's identity, then send a new code or confirm the owner. "
                @if *has_code { "Others may know the present code." } @else { "The customer has no code." }
            }
            Advice::ChooseOwner { device, .. } => {
                "To choose the terminal that keeps playing, " @match device { Some(device) => (choose(device)), None => "confirm the owner" } "."
            }
            Advice::ApproveForAll => "An approval stops all terminals, including the customer's.",
            Advice::ApproveForOthers { device, epoch, at_home } => {
                "An approval stops all terminals except " @match epoch { Some(epoch) => { "that of epoch " (epoch) } None => "the first one" }
                @match at_home { Some(true) => ", which is at a home", Some(false) => ", which is at no home", None => {} }
                ". If the customer has another one, " (choose(device)) " instead."
            }
            Advice::ConfirmResetTerminal { .. } => "If the customer's terminal is refused, verify the caller's identity, and confirm the owner while it is switched on.",
            Advice::RestartAfterConfirmation => "Have the customer restart the terminal within 15 minutes of the confirmation.",
            Advice::LiftHold { .. } | Advice::ResumeLicense { .. } => "Resume the license once the cause is resolved.",
            Advice::EndPause { .. } => "Wait for the end of the pause, or resume the license now.",
            Advice::ResumeUntilEnd { .. } => "Resume the license to let the terminal play until its end.",
            Advice::RenewLicense { restored_at, .. } => {
                "Renew the license."
                @if let Some(at) = restored_at { " First check whether the restore at " (time(*at)) " lost a payment or a code." }
            }
            Advice::RenewCancelled { .. } => "Restart the license only if the customer wants it again and has paid.",
            Advice::PayEarlier { .. } => "Wait for the paid time, or record a payment to start earlier.",
            Advice::ApplyCode { .. } => "Add the time of the unused code to this license.",
            Advice::ReplaceStolen { .. } => "Move the license to the customer's new terminal.",
            Advice::MarkFound { .. } => "If the terminal turns up, an operator can mark it as found.",
            Advice::FixImage => "Have the terminal's boot check read out. If the new image is the cause, roll out a corrected one.",
            Advice::CheckHardware { .. } => "Have the terminal inspected. If it was repaired, provision it again and move the license.",
            Advice::RestoreLotFile { lot } => { "If an update has removed the file of " (lot) " from the terminal, roll out an image that has it." }
            Advice::FreeStorage { .. } => "Have the customer restart the terminal and delete recordings. If that fails, replace it.",
            Advice::Rekey { .. } => "If the customer has reset the terminal, renew its keys. Otherwise, check its power and network connection.",
            Advice::UnbindKey { .. } => "If the customer's terminal shows a hardware key error, unbind the key. Otherwise a copy was refused, and nothing needs to be done.",
            Advice::RetryUpdate { .. } => "The terminal still runs its previous firmware. Fix the cause, then retry the update.",
            Advice::Other => {}
        }
    }
}

/// The next step for a health issue. Most are resolved on a server, so the node's sentence names their commands.
pub(super) fn health_advice(issue: &HealthIssueView) -> Html {
    let silent = html! { a href="/device?silent=true" { "silent devices" } };
    html! {
        @match issue.code.as_str() {
            "BREAKER_OPEN" => {
                "Review the " a href="/cases" { "cases" } " and the " a href="/cases#held" { "held steps" } ". Then decide the stopped rule there, or "
                a href="/#automation" { "resume automation" } "."
            }
            "DEVICES_SILENT" => { "Check NATS and the network in the regions of the " (silent) "." }
            "FLEET_RETURNING" => { "Wait for the " (silent) ", up to 90 minutes for agents before 0.2.0. Customers whose activation was lost must enter their codes." }
            _ => (sentence(&issue.next_step)),
        }
    }
}

/// What to do about a refusal with this `reason`, if the node's own advice names commands that have buttons here.
pub(crate) fn refusal_advice(reason: &str) -> Option<&'static str> {
    Some(match reason {
        "license_ended" => "record a payment first",
        "license_suspended" => "lift the hold first",
        "license_cancelled" => "withdraw the cancellation first",
        "ends_earlier" => "choose an earlier day, or withdraw the cancellation first",
        "changed_since" => "undo the later changes first",
        "nothing_to_undo" | "does_not_wait" => "reload the page to see its present state",
        "unknown_license" | "unknown_device" | "license_elsewhere" => "look it up with the search field",
        "code_used" | "code_void" => "search for the code to see its status",
        "unknown_plan" => "check the name under Plans",
        "device_stolen" => "if the terminal was recovered, an operator can mark it as found",
        _ => return None,
    })
}
