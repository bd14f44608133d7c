//! Formats cases and escalation steps for the commands that print them.

use super::time_text::until_when;
use events::time::Timestamp;
use projector::view::advice::{Advice, advice_text};
use projector::{AskView, CaseStatus, CaseView, EscalationView};

/// A one-line summary of a case for a device's description, followed by how to restore service.
pub(crate) fn human_case(case: &CaseView, now: Timestamp) -> String {
    let without_step =
        if case.standing == CaseStatus::Asks { "awaiting approval" } else { "no restriction," };
    let step = case.step.map_or(without_step, |step| step.as_str());
    let until = match case.standing {
        CaseStatus::Ended => format!("ended {}", case.ended_at),
        CaseStatus::InForce if case.step.is_none() => "undecided".to_owned(),
        CaseStatus::Asks | CaseStatus::InForce => until_when(case.until, now),
    };
    let way_back = way_back(case).map_or_else(String::new, |way| format!("  remedy      {way}\n"));
    format!("case          {}: {step} {until}. {}\n{way_back}", case.case, case.reason)
}

/// How to restore service before the case ends, with a command to copy. `None` if the case restricts nothing.
pub(crate) fn way_back(case: &CaseView) -> Option<String> {
    let is_taken = case.standing != CaseStatus::Ended && !case.way_back.is_empty();
    is_taken.then(|| advice_text(&case.advice, &case.way_back))
}

/// The state of a case's approval request, and who has responded.
pub(crate) fn human_ask(case: &CaseView) -> String {
    let Some(AskView { kind, needed, given, until, settled, effect, advice }) = &case.asks else {
        return "no approval is required".to_owned();
    };
    let who: Vec<_> = given.iter().map(|given| given.by.as_str()).collect();
    let who = if who.is_empty() { String::new() } else { format!(" ({})", who.join("; ")) };
    match (*settled, given.len() >= usize::from(*needed)) {
        (_, true) => format!("`{kind}` was approved{who}"),
        (true, false) => format!("`{kind}` was not approved{who}"),
        (false, false) => {
            let effect = advice_text(advice, effect);
            let effect = if effect.is_empty() { String::new() } else { format!("; {effect}") };
            format!(
                "`{kind}` has {} of {needed} approvals{who}; the request expires {until}{effect}",
                given.len()
            )
        }
    }
}

/// A device's position in the escalation steps of one policy.
pub(crate) fn human_ladder(ladder: &EscalationView) -> String {
    let EscalationView { policy, flag, now, next, state, outlook, advice, steps, .. } = ladder;
    let (now, next, remedy) = match Advice::is_known(advice) {
        true => (state, outlook, format!("  remedy      {}\n", advice_text(advice, ""))),
        false => (now, next, String::new()),
    };
    let steps: Vec<_> = steps
        .iter()
        .map(|step| if step.is_here { format!("[{}]", step.name()) } else { step.name().to_owned() })
        .collect();
    format!(
        "policy        {policy}, triggered by flag {flag}; steps: {}\n  now         {now}\n  next        \
         {next}\n{remedy}",
        steps.join(" → ")
    )
}
