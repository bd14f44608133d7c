//! Formats cases and escalation steps for the commands that print them.

use super::time_text::until_when;
use events::time::Timestamp;
use projector::{AskView, CaseStanding, CaseView, LadderView};

/// A case in one line, for the description of its device, and what gives the rights back.
pub(super) fn human_case(case: &CaseView, now: Timestamp) -> String {
    let step = case.step.map_or("asks", |step| step.as_str());
    let until = match case.standing {
        CaseStanding::Ended => format!("ended {}", case.ended_at),
        CaseStanding::Asks | CaseStanding::InForce => until_when(case.until, now),
    };
    let way_back = way_back(case).map_or_else(String::new, |way| format!("  way back    {way}\n"));
    format!("case          {}: {step} {until}. {}\n{way_back}", case.case, case.reason)
}

/// What gives the rights back before the end, with a command that can be copied; none if nothing is taken.
pub(super) fn way_back(case: &CaseView) -> Option<String> {
    let decide = format!("muster case decide {}", case.case);
    let is_taken = case.standing != CaseStanding::Ended && !case.way_back.is_empty();
    is_taken.then(|| case.way_back.replace("muster case decide", &decide))
}

/// The question to people, and who answered.
pub(super) fn human_ask(case: &CaseView) -> String {
    let Some(AskView { kind, needed, given, until, settled }) = &case.asks else {
        return "nobody is asked anything".to_owned();
    };
    let who: Vec<_> = given.iter().map(|given| given.by.as_str()).collect();
    let who = if who.is_empty() { String::new() } else { format!(" ({})", who.join("; ")) };
    match (*settled, given.len() >= usize::from(*needed)) {
        (_, true) => format!("`{kind}` was allowed{who}"),
        (true, false) => format!("`{kind}` was not allowed{who}"),
        (false, false) => format!("{} of {needed} people allowed `{kind}`{who}, until {until}", given.len()),
    }
}

/// A device's position in one policy's steps.
pub(super) fn human_ladder(ladder: &LadderView) -> String {
    let LadderView { policy, kind, flag, now, next, steps, .. } = ladder;
    let steps: Vec<_> = steps
        .iter()
        .map(|step| if step.is_here { format!("[{}]", step.kind) } else { step.kind.to_string() })
        .collect();
    format!(
        "policy        {policy}, for {kind} {flag}: {}\n  now         {now}\n  next        {next}\n",
        steps.join(" → ")
    )
}
