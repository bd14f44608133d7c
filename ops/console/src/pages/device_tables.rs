//! The tables and the history on a device's page. A table without rows is left out.

use super::parts::{
    cause, headline, history_text, refusal, settlement, since, source_link, table, time, words,
};
use super::rule_titles::RuleTitles;
use events::time::Timestamp;
use events::vocabulary::policy::Decision;
use events::vocabulary::shared::OperationKind;
use maud::{Html, html};
use nodes_api::DeviceHistory;
use ops_present::output::thousands;

use projector::view::{DeviceHistoryLine, FlagView, OperationView, RefusedView, UsageView};
use projector::{CaseStatus, CaseView};

/// How many recent commands are shown.
const COMMANDS_SHOWN: usize = 8;

fn panel(title: &str, heads: &[&str], rows: impl ExactSizeIterator<Item = Html>) -> Html {
    html! { @if rows.len() > 0 { section.panel { h2 { (title) } (table(heads, rows)) } } }
}

/// Ended cases are listed too, because a customer may quote the number of one.
pub(super) fn cases(cases: &[CaseView]) -> Html {
    let row = |case: &CaseView| {
        let step = case.asks.as_ref().filter(|ask| !ask.settled).map(|ask| ask.kind).or(case.step);
        html! {
            tr id={ "case-" (case.case) } {
                td { a href={ "/case/" (case.case) } { (case.case) } }
                td.free {
                    bdi { (case.reason) }
                    @if let Some(decided) = &case.decision {
                        br; small { @if decided.decision == Decision::Upheld { "Confirmed" } @else if case.step.is_none() { "Rejected" } @else { "Reversed" } " by " bdi { (decided.by) } ": " bdi { (decided.reason) } }
                    }
                }
                td.minor { @if let Some(step) = step { (words(step.as_str())) } }
                td {
                    @match case.standing {
                        CaseStatus::Asks => span.state.suspect { "needs approval" },
                        CaseStatus::InForce => span.state.restricted { "in force" },
                        CaseStatus::Ended => span.state { "ended" },
                    }
                }
                td.minor {
                    @match case.standing {
                        CaseStatus::Asks if case.step.is_none() => {}
                        CaseStatus::Asks | CaseStatus::InForce => (time(case.until)),
                        CaseStatus::Ended => (time(case.ended_at)),
                    }
                }
            }
        }
    };
    panel("Cases", &["Case", "Reason", "Step.minor", "Status", "End.minor"], cases.iter().rev().map(row))
}

pub(super) fn flags(flags: &[FlagView], titles: &RuleTitles, label: Option<&str>, now: Timestamp) -> Html {
    let row = |flag: &FlagView| {
        html! {
            tr {
                td.free {
                    a href={ "/flag/" (flag.id) } { (titles.title(flag.rule())) }
                    @if let Some(says) = flag.says() { br; small { (headline(&says, label)) } }
                    @if let Some(cleared) = &flag.cleared { br; small { "Closed by " bdi { (cleared.by) } ": " bdi { (cleared.reason) } } }
                }
                td { @if flag.cleared.is_none() { span.state.restricted { "open" } } @else { span.state { "closed" } } }
                td.number.minor { (thousands(flag.count)) }
                td.minor { (since(flag.raised_at, now)) }
            }
        }
    };
    panel("Flags", &["Rule", "Status", "Count.number.minor", "Raised.minor"], flags.iter().rev().map(row))
}

pub(super) fn commands(commands: &[OperationView], now: Timestamp) -> Html {
    let row = |command: &OperationView| {
        html! {
            tr {
                td { @match command.directive.kind { OperationKind::SuspendLicense => "recall license token", kind => (words(kind.as_str())) } }
                td.free { (cause(&command.cause)) }
                td { (settlement(command)) }
                td.minor { (since(command.ordered_at, now)) }
            }
        }
    };
    panel(
        "Commands",
        &["Command", "By", "Result", "Issued.minor"],
        commands.iter().rev().take(COMMANDS_SHOWN).map(row),
    )
}

/// What authorizers reported.
pub(super) fn usage(usage: &[UsageView], now: Timestamp) -> Html {
    let row = |seen: &UsageView| {
        html! {
            tr { td.free { (seen.summary) } td.number { (thousands(u64::from(seen.reports))) } td.minor { (since(seen.last, now)) } }
        }
    };
    panel("Service usage", &["Last report", "Reports.number", "Latest.minor"], usage.iter().map(row))
}

pub(super) fn refusals(refusals: &[RefusedView], now: Timestamp) -> Html {
    let row = |refused: &RefusedView| {
        html! {
            tr {
                td.free title=(refused.reason) { (refusal(&refused.reason)) }
                td.minor { (source_link(&refused.source)) }
                td.number { (thousands(refused.count)) }
                td { (since(refused.last, now)) }
            }
        }
    };
    panel(
        "Rejected messages",
        &["Reason", "Source.minor", "Count.number", "Latest"],
        refusals.iter().map(row),
    )
}

/// The device history, newest first. Consecutive routine lines are collapsed into one.
pub(super) fn history(story: &DeviceHistory, flags: &[FlagView]) -> Html {
    let is_evidence = |line: &DeviceHistoryLine| flags.iter().any(|flag| flag.evidence.contains(&line.index));
    let is_routine = |line: &DeviceHistoryLine| line.routine && !is_evidence(line);
    let lines: Vec<_> = story.lines.iter().rev().collect();
    let one = |line: &DeviceHistoryLine| {
        html! {
            li.evidence[is_evidence(line)].gap[line.left_out.is_some()].routine[is_routine(line)] {
                p { (history_text(line)) @if is_evidence(line) { span.state.suspect { "evidence" } } }
                @if line.left_out.is_none() { small { (time(line.stamp)) } }
            }
        }
    };
    html! {
        section.panel {
            h2 { "History" }
            ol.story {
                @for part in lines.chunk_by(|one, other| is_routine(one) && is_routine(other)) {
                    @if let [latest, _, ..] = part {
                        li.routine {
                            details {
                                summary { (part.len()) " routine entries: new sessions and keys" }
                                ol.story { @for line in part { (one(line)) } }
                            }
                            small { "until " (time(latest.stamp)) }
                        }
                    } @else { @for line in part { (one(line)) } }
                }
            }
        }
    }
}
