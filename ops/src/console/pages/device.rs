//! The page of one device: its state and the reasons, possible actions, its history, its license.

use super::cases::{CONFIRM, ends, verdict};
use super::device_acts::{acts, license};
use super::lanes::lanes;
use super::parts::{
    cause, event_text, headline, list_panel, prose, reason, refusal, sentence, settlement, since,
    source_link, standing, time, times, words,
};
use super::{Page, page};
use crate::console::Shared;
use axum::extract::{Path, State};
use control::output::{counted, joined, thousands};
use control::views::series::DAY_MILLIS;
use events::ids::DeviceId;
use events::time::Timestamp;
use maud::{Markup, html};
use nodes::api::shapes::{DeviceDetail, Story};
use projector::view::{DeviceSummary, Explanation, FlagView, OperationView, RefusedView, StoryLine};
use projector::{CaseStanding, CaseView, DecisionView};

/// The number of latest orders that are shown.
const ORDERS_SHOWN: usize = 8;

pub(in crate::console) async fn show(State(console): Shared, Path(device): Path<String>) -> Page {
    let id: DeviceId = device.parse().map_err(anyhow::Error::from)?;
    let (detail_path, story_path) = (format!("/v1/devices/{id}"), format!("/v1/devices/{id}/story"));
    let (detail, story) =
        tokio::join!(console.api.get::<DeviceDetail>(&detail_path), console.api.get::<Story>(&story_path));
    let (detail, story) = (detail?, story?);
    let title = detail.summary.label.clone().unwrap_or_else(|| id.to_string());
    Ok(page(&console, "/device", &title, &screen(&detail, &story, control::times::now())))
}

fn screen(detail: &DeviceDetail, story: &Story, now: Timestamp) -> Markup {
    let summary = &detail.summary;
    let open: Vec<_> = detail.cases.iter().filter(|case| case.standing != CaseStanding::Ended).collect();
    let ends = open.iter().any(|case| case.until > Timestamp::ZERO);
    html! {
        div.live data-live="" {
            div.title {
                h1 { @match &summary.label { Some(label) => (label), None => "Device" } }
                (standing(summary.legitimacy))
                code.whole { (summary.device) }
                a.button.plain href="#actions" { "Actions" }
            }
            @if let Some(why) = &detail.explanation { (explained(why, summary.last_heard, now)) }
            @for case in open.into_iter().rev() { (open_case(summary.device, case)) }
            div.beside {
                div {
                    (history(story, &detail.flags))
                    (acts(summary, ends))
                }
                div {
                    (license(summary.device, detail.license.as_ref()))
                    (facts(summary, now))
                    (refusals(detail.explanation.as_ref(), now))
                    (ended_cases(&detail.cases))
                    (flags(&detail.flags, summary.label.as_deref()))
                    (orders(&detail.operations, now))
                }
            }
        }
    }
}

fn explained(why: &Explanation, last_heard: Timestamp, now: Timestamp) -> Markup {
    // What was refused before the last accepted message does not matter any more.
    let matters =
        |refused: &&RefusedView| refused.last > last_heard && now.millis_since(refused.last) < DAY_MILLIS;
    let refused = why.refusals.first().filter(matters);
    html! {
        section.why.bad[why.next_step.is_some()] {
            p.lead { "This device is " (prose(&why.sentence)) "." }
            @if let Some(refused) = refused {
                p { strong { "Refused " (since(refused.last, now)) ": " } (refusal(&refused.reason)) "." }
            }
            @if let Some(step) = &why.next_step { p { strong { "Next: " } (sentence(step)) } }
            @if !why.holders.is_empty() { (lanes(&why.holders)) }
        }
    }
}

/// A case that is not over: what the customer notices, why, and until when. Buttons decide it.
fn open_case(device: DeviceId, case: &CaseView) -> Markup {
    let ask = case.asks.as_ref().filter(|ask| !ask.settled);
    let buttons = match ask {
        Some(_) => [("approve", "Approve"), ("reject", "Reject")],
        None => [("reversed", "Restore service"), ("upheld", "Confirm")],
    };
    html! {
        section.panel.opencase id={ "case-" (case.case) } {
            h2 { "Case " (case.case) }
            p { strong { (case.reason) } }
            @if !case.effect.is_empty() { p { (sentence(&case.effect)) " " (ends(case.until)) } }
            @if let Some(ask) = ask { p { "Approval needed: " strong { (words(ask.kind.as_str())) } ". The request ends " (time(ask.until)) "." } }
            @if !case.way_back.is_empty() { p { "To restore it: " (prose(&case.way_back)) "." } }
            @if let Some(decision) = &case.decision { p { (decided(decision)) } }
            @if ask.is_some() || case.decision.is_none() {
                form method="post" action="/act/decide" {
                    input type="hidden" name="device" value=(device);
                    input type="hidden" name="case" value=(case.case);
                    (reason())
                    @for (at, (value, words)) in buttons.into_iter().enumerate() { button.plain[at > 0] name="decision" value=(value) { (words) } }
                }
                @if ask.is_none() { p.quiet { (CONFIRM) } }
            }
        }
    }
}

fn decided(decision: &DecisionView) -> Markup {
    html! { (verdict(decision.decision)) " by " bdi { (decision.by) } ": " bdi { (decision.reason) } }
}

/// A customer may read out the number of a case that is over.
fn ended_cases(cases: &[CaseView]) -> Markup {
    let item = |case: &CaseView| {
        html! {
                li id={ "case-" (case.case) } {
                    strong { (case.case) } " " (case.reason)
                    br;
                    small {
                        @if let Some(step) = case.step { (words(step.as_str())) ", " }
                        "ended " (time(case.ended_at))
                        @if let Some(decision) = &case.decision { ", " (decided(decision)) }
                    }
                }
        }
    };
    let ended = cases.iter().rev().filter(|case| case.standing == CaseStanding::Ended);
    list_panel("Earlier cases", ended.map(item).collect())
}

/// The latest first. Consecutive lines of routine are folded into one.
fn history(story: &Story, flags: &[FlagView]) -> Markup {
    let is_evidence = |line: &StoryLine| flags.iter().any(|flag| flag.evidence.contains(&line.index));
    let is_routine = |line: &StoryLine| line.routine && !is_evidence(line);
    let lines: Vec<_> = story.lines.iter().rev().collect();
    let one = |line: &StoryLine| {
        html! {
            li.evidence[is_evidence(line)].gap[line.left_out.is_some()].routine[is_routine(line)] {
                p { (event_text(&line.what)) @if is_evidence(line) { span.state.suspect { "evidence" } } }
                @if line.left_out.is_none() { small { (time(line.stamp)) " · log index " (line.index) } }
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

fn facts(summary: &DeviceSummary, now: Timestamp) -> Markup {
    html! {
        section.panel {
            h2 { "Device" }
            dl {
                dt { "Last heard" } dd { (since(summary.last_heard, now)) }
                dt { "Heartbeats" } dd { (thousands(summary.heartbeats)) @if summary.spooled > 0 { ", " (thousands(summary.spooled)) " late" } }
                dt { "Source" } dd { @match &summary.source { Some(source) => (source_link(source)), None => "none" } }
                dt { "Firmware" } dd { (summary.firmware) }
                dt { "Session" } dd { "epoch " (summary.epoch) ", agent start " (summary.boot_count) }
                dt { "Burned" } dd { (time(summary.burned_at)) ", unit " (summary.unit) }
                dt { "Lot" } dd { a href={ "/device?lot=" (summary.lot) } { (summary.lot) } }
                dt { "Station" } dd { (summary.station) }
            }
        }
    }
}

fn refusals(why: Option<&Explanation>, now: Timestamp) -> Markup {
    let item = |refused: &RefusedView| {
        html! {
                li {
                    strong { (refusal(&refused.reason)) } ": " (counted(refused.count, "message"))
                    br;
                    small { (since(refused.last, now)) " from " (source_link(&refused.source)) ", " code { (refused.reason) } }
                }
        }
    };
    list_panel("Refused messages", why.iter().flat_map(|why| &why.refusals).map(item).collect())
}

fn flags(flags: &[FlagView], label: Option<&str>) -> Markup {
    let item = |flag: &FlagView| {
        html! {
                li {
                    strong { a href={ "/flag/" (flag.id) } { (words(flag.kind.as_str())) } } " "
                    @if flag.cleared.is_none() { span.state.restricted { "open" } } @else { span.state { "closed" } }
                    br;
                    @if let Some(says) = flag.says() { (headline(&says, label)) br; }
                    small { "raised " (time(flag.raised_at)) ", " (times(flag.count)) ", evidence at log index " (joined(&flag.evidence, ", ")) }
                    @if let Some(cleared) = &flag.cleared { br; small { "closed by " bdi { (cleared.by) } ": " (cleared.reason) } }
                }
        }
    };
    list_panel("Flags", flags.iter().rev().map(item).collect())
}

fn orders(orders: &[OperationView], now: Timestamp) -> Markup {
    let item = |order: &OperationView| {
        html! {
                li {
                    strong { (words(order.directive.kind.as_str())) } " " (settlement(order))
                    br;
                    small { (since(order.ordered_at, now)) ", " (cause(&order.cause)) }
                }
        }
    };
    list_panel("Orders", orders.iter().rev().take(ORDERS_SHOWN).map(item).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures::example_case;
    use serde_json::json;

    #[test]
    fn a_case_says_what_was_taken_until_when_and_what_its_buttons_do() {
        let device = DeviceId::from_bytes([1; 16]);
        let open = open_case(device, &example_case(json!({}))).into_string();
        assert!(open.contains("This ends <strong><time datetime=\"2026-09-22T14:13:20.000Z\""), "{open}");
        assert!(open.contains("The device takes software updates") && open.contains(CONFIRM), "{open}");
        assert!(open.contains("value=\"reversed\"") && open.contains("value=\"upheld\""), "{open}");

        let decision =
            json!({ "decision": "upheld", "index": 9, "at": 0, "by": "<b>kim</b>", "reason": "seen" });
        let endless = example_case(json!({ "decision": decision, "until": 0 }));
        let decided = open_case(device, &endless).into_string();
        assert!(decided.contains("This has no end.") && decided.contains("&lt;b&gt;kim"), "{decided}");
        assert!(!decided.contains("<button"), "a case is decided once: {decided}");
    }
}
