//! The text of `muster case show`.

use crate::cli::shared::case_text::{human_ask, human_ladder, way_back};
use crate::cli::shared::device_text::human_terminal;
use crate::cli::shared::time_text::until_when;
use events::ids::DeviceId;
use events::time::Timestamp;
use events::vocabulary::shared::{Legitimacy, OperationKind};
use nodes_api::CaseDetail;
use ops_present::output::joined;
use projector::view::FlagSubject;
use projector::{CaseStatus, CaseView};

/// The facts that support staff need during a call come first.
pub(super) fn human_detail(detail: &CaseDetail, now: Timestamp) -> String {
    let case = &detail.case;
    let mut text = format!("case {}  {}\n", case.case, standing(case, now));
    let mut say = |head: &str, what: &str| text.push_str(&format!("{head:<14}{what}\n"));
    say("subject", &about(detail));
    say("reason", &case.reason);
    if !case.effect.is_empty() && case.standing != CaseStatus::Ended {
        say("effect", &case.effect);
    }
    way_back(case).iter().for_each(|way| say("remedy", way));
    if let Some((device, legitimacy)) = held_besides(detail) {
        say("note", &format!("the device is {legitimacy}: `muster device explain {device}` shows why"));
    }
    case.observations.last().iter().for_each(|latest| say("counted", &latest.description));
    detail.terminals.iter().for_each(|terminal| say("terminal", &human_terminal(terminal)));
    if case.asks.is_some() {
        say("approval", &human_ask(case));
    }
    if case.standing == CaseStatus::Asks {
        let number = case.case;
        say(
            "next step",
            &format!("`muster approval approve {number} --reason …`, or `reject` instead of `approve`"),
        );
    }
    if let Some(decided) = &case.decision {
        say("decision", &format!("{} by {}: {}", decided.decision, decided.by, decided.reason));
    }
    let step = case.step.map_or("nothing yet", |step| step.as_str());
    let policy = case.policy.as_deref().unwrap_or("(built-in default)");
    say("step", &format!("{step}, since {}, by policy {policy}", case.opened_at));
    say("flag", &format!("{} {}, log index {}", case.rule_name, case.flag, joined(&case.evidence, ", ")));
    detail.ladders.iter().for_each(|ladder| text.push_str(&human_ladder(ladder)));
    text.trim_end().to_owned()
}

pub(super) fn standing(case: &CaseView, now: Timestamp) -> String {
    match case.standing {
        CaseStatus::Ended => format!("ended {}", case.ended_at),
        CaseStatus::Asks => "awaiting approval".to_owned(),
        CaseStatus::InForce => format!("in force {}", until_when(case.until, now)),
    }
}

/// Details that let support staff confirm that this is the customer's device.
fn about(detail: &CaseDetail) -> String {
    let CaseDetail { case, legitimacy, .. } = detail;
    let subject = match (&case.subject, case.device) {
        (FlagSubject::Source(_), Some(device)) => format!("the connection of device {device}"),
        (subject, _) => subject.to_string(),
    };
    let parts = [
        case.label.clone(),
        Some(subject),
        legitimacy.map(|legitimacy| legitimacy.to_string()),
        case.reference.as_ref().map(|reference| format!("reference {reference}")),
    ];
    parts.into_iter().flatten().collect::<Vec<_>>().join(", ")
}

/// The device and its state, if a command outside of this case restricts or revokes it.
fn held_besides(detail: &CaseDetail) -> Option<(DeviceId, Legitimacy)> {
    let CaseDetail { case, legitimacy, .. } = detail;
    let is_bound =
        |legitimacy: &Legitimacy| matches!(legitimacy, Legitimacy::Restricted | Legitimacy::Revoked);
    let is_for_this = case.standing != CaseStatus::Ended
        && matches!(case.step, Some(OperationKind::Restrict | OperationKind::Revoke));
    case.device.zip(legitimacy.filter(is_bound)).filter(|_| !is_for_this)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;
    use testkit::views::example_case;

    /// Two hours before the example ends.
    const NOW: Timestamp = Timestamp::from_millis(1_790_079_200_000);

    fn text(changes: serde_json::Value) -> String {
        let (case, legitimacy) = (example_case(changes), Some(Legitimacy::Restricted));
        human_detail(&CaseDetail { case, legitimacy, ladders: Vec::new(), terminals: Vec::new() }, NOW)
    }

    #[test]
    fn the_first_lines_tell_support_who_why_until_when_and_what_to_do() {
        let text = text(json!({}));
        let device = DeviceId::from_bytes([1; 16]);
        assert_eq!(
            text.lines().take(5).collect::<Vec<_>>(),
            [
                "case 100-072  in force until 2026-09-22T14:13:20.000Z, 2h 0m from now",
                &format!("subject       SN 0070-11, device {device}, restricted, reference order 4711"),
                "reason        Another terminal uses the identity of this one.",
                "effect        the device takes software updates and does nothing else",
                "remedy        review the evidence, then `muster case decide 100-072 --reverse --reason …`",
            ]
        );
    }

    #[test]
    fn an_ended_case_points_to_what_still_restricts_its_device() {
        let text = text(json!({ "standing": "ended", "ended_at": 1_790_086_400_000_u64 }));
        assert!(text.starts_with("case 100-072  ended 2026-09-22T14:13:20.000Z\n"), "{text}");
        assert!(
            text.contains("note          the device is restricted: `muster device explain dev_"),
            "{text}"
        );
        assert!(!text.contains("effect") && !text.contains("remedy"), "nothing is in force: {text}");
    }

    #[test]
    fn a_case_that_awaits_a_decision_names_the_command_to_decide_it() {
        let asks = json!({ "kind": "revoke", "needed": 2, "given": [], "until": 0, "settled": false });
        let changes = json!({ "standing": "asks", "step": null, "effect": "", "way_back": "", "asks": asks });
        let text = text(changes);
        assert!(text.contains("next step     `muster approval approve 100-072 --reason …`"), "{text}");
        assert!(!text.contains("remedy"), "{text}");
    }
}
