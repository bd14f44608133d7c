//! The page of one device: its state and the reasons, possible actions, its history, its license.

use super::act::{Act, action_bar};
use super::cases::{CONFIRM, ends, verdict};
use super::device_acts::{ASK_FOR_CODE, change_binding, confirm_owner, device_acts};
use super::forms::{Forms, hidden};
use super::lanes::lanes;
use super::license::license_facts;
use super::license_acts::{LIKELY_ACTIONS, LicenseActs, move_here, sold_plans};
use super::next_step::NextStep;
use super::parts::{
    cause, event_text, headline, list_panel, prose, refusal, sentence, settlement, since, source_link, time,
    times, with_times, words,
};
use super::service::{badge, customer_view, device_status};
use super::{Page, page};
use crate::console::Shared;
use axum::extract::{Path, State};
use control::output::{counted, thousands};
use control::views::series::DAY_MILLIS;
use events::ids::DeviceId;
use events::time::Timestamp;
use events::vocabulary::license::Plan;
use events::vocabulary::shared::FlagKind;
use maud::{Markup, html};
use nodes_api::{DeviceDetail, DeviceHistory, endpoints};
use projector::view::{
    DeviceHistoryLine, DeviceSummary, Explanation, FlagView, HardwareKeyView, LicenseDetails, OperationView,
    RefusedView, ServiceReason, UnfinishedUpdate,
};
use projector::{CaseStatus, CaseView, DecisionView};

/// How many recent commands are shown.
const ORDERS_SHOWN: usize = 8;

pub(in crate::console) async fn show(State(console): Shared, Path(device): Path<String>) -> Page {
    let id: DeviceId = device.parse().map_err(anyhow::Error::from)?;
    let api = &console.api;
    let (detail, story, plans) = tokio::join!(
        api.get(endpoints::DEVICE.at(id)),
        api.get(endpoints::DEVICE_HISTORY.at(id)),
        sold_plans(api)
    );
    let (detail, story) = (detail?, story?);
    let license = match detail.summary.license {
        Some(license) => api.get(endpoints::SHOW_LICENSE_DETAILS.at(license)).await.ok(),
        None => None,
    };
    let title = detail.summary.label.clone().unwrap_or_else(|| id.to_string());
    let main = screen(&Forms::of(&console), &detail, license.as_ref(), &story, &plans, control::times::now());
    Ok(page(&console, "/device", &title, &main))
}

fn screen(
    forms: &Forms,
    detail: &DeviceDetail,
    license: Option<&LicenseDetails>,
    story: &DeviceHistory,
    plans: &[Plan],
    now: Timestamp,
) -> Markup {
    let summary = &detail.summary;
    let device = summary.device;
    let open: Vec<_> = detail.cases.iter().filter(|case| case.standing != CaseStatus::Ended).collect();
    let ends = open.iter().any(|case| case.until > Timestamp::ZERO);
    let is_copied = detail.explanation.as_ref().is_some_and(|why| !why.holders.is_empty());
    let next = detail.explanation.as_ref().and_then(|why| NextStep::of(forms, device, license, why));
    let key = detail.explanation.as_ref().and_then(|why| why.hardware_key.as_ref());
    let is_key_refused = key
        .and_then(|key| key.refused.as_ref())
        .is_some_and(|refused| !refused.heard_since && !refused.may_be_copy);
    let mut of_device = device_acts(forms, summary, ends, is_copied);
    of_device.extend(key.map(|key| change_binding(forms, device, key)));
    of_device.retain(|act| act.id != ASK_FOR_CODE.0 || license.is_none_or(|license| license.has_code));
    let disputed = detail
        .explanation
        .as_ref()
        .filter(|why| license.is_some() && (is_copied || why.owner_confirmed || !open.is_empty()));
    of_device.extend(disputed.map(|why| confirm_owner(forms, device, &why.holders)));
    let others = |mut acts: Vec<Act>, likely| {
        acts.retain(|act| !next.as_ref().is_some_and(|next| next.has(act)));
        action_bar(forms, acts, likely)
    };
    html! {
        div.live data-live="" {
            div.title {
                h1 { @match &summary.label { Some(label) => (label), None => "Device" } }
                @if is_key_refused { (badge(Some(ServiceReason::HardwareKey), "hardware key missing")) } @else { (device_status(summary)) }
                code.whole { (device) }
                @if forms.may(endpoints::LIST_AUDIT.right()) { a.aside href={ "/changes?device=" (device) } { "Audit log" } }
            }
            @if let Some(why) = &detail.explanation { (explained(why, next.as_ref().map(|next| next.show(forms)), summary, now)) }
            @for case in open.into_iter().rev() { (open_case(forms, device, case)) }
            div.beside {
                div {
                    section.panel #license {
                        h2 { "License" }
                        @match license {
                            Some(license) => { (license_facts(license)) (others(LicenseActs { forms, device: Some(device), license: license.license }.all(license, plans), LIKELY_ACTIONS)) }
                            None if summary.license.is_some() => p { "The license cannot be read. If the nodes are older than this console, use " code { "muster license" } "." },
                            None => { p { "None." } (others(vec![move_here(forms, device)], 0)) }
                        }
                    }
                    (history(story, &detail.flags))
                }
                div {
                    section.panel #device { h2 { "Device" } (facts(summary, key, now)) (others(of_device, 0)) }
                    (usage(detail.explanation.as_ref(), now))
                    (refusals(detail.explanation.as_ref(), now))
                    (ended_cases(&detail.cases))
                    (flags(&detail.flags, summary.label.as_deref()))
                    (orders(&detail.operations, now))
                }
            }
        }
    }
}

fn explained(why: &Explanation, next: Option<Markup>, summary: &DeviceSummary, now: Timestamp) -> Markup {
    // Rejections from before the last accepted message are no longer relevant.
    let matters = |refused: &&RefusedView| {
        refused.last > summary.last_heard && now.millis_since(refused.last) < DAY_MILLIS
    };
    let refused = why.refusals.first().filter(matters).filter(|_| why.unused_code.is_none());
    html! {
        section.why.bad[next.is_some()] #next {
            p.lead { "This device is " (with_times(&why.sentence)) "." }
            @if let Some(service) = &summary.service { (customer_view(service)) }
            @if let Some(refused) = refused {
                p { strong { "Rejected " (since(refused.last, now)) ": " } (refusal(&refused.reason)) "." }
            }
            @if let Some(update) = &why.update { (unfinished(update, now)) }
            @if let Some(next) = next { (next) }
            @if !why.holders.is_empty() { (lanes(&why.holders)) }
        }
    }
}

fn unfinished(update: &UnfinishedUpdate, now: Timestamp) -> Markup {
    html! {
        p {
            strong { "Update to firmware " (update.firmware) ": " }
            @match &update.failure { Some(failure) => (words(&failure.to_lowercase())), None => (super::rollout::named(update.state)) } "."
            @if let (Some(_), Some(at)) = (&update.words, update.said_at) { " The device reported " (since(at, now)) ":" }
        }
        @if let Some(said) = &update.words { p { samp { (said) } } }
    }
}

/// Renders an open case: its effect on the customer, the reason, its end, and buttons to decide it. For a cloned
/// device, restoring service is offered only in the next-step panel, which first verifies the caller.
fn open_case(forms: &Forms, device: DeviceId, case: &CaseView) -> Markup {
    let (ask, is_copied) = (case.asks.as_ref().filter(|ask| !ask.settled), case.kind == FlagKind::Clone);
    let (right, buttons): (_, &[_]) = match ask {
        Some(_) => (endpoints::APPROVE_STEP.right(), &[("approve", "Approve"), ("reject", "Reject")]),
        None if is_copied => (endpoints::DECIDE_CASES.right(), &[("upheld", "Confirm")]),
        None => (endpoints::DECIDE_CASES.right(), &[("reversed", "Restore service"), ("upheld", "Confirm")]),
    };
    let id = format!("case-{}", case.case);
    html! {
        section.panel.opencase id=(id) {
            h2 { "Case " (case.case) }
            p { strong { (case.reason) } }
            @if !case.effect.is_empty() { p { (sentence(&case.effect)) " " (ends(case.until)) } }
            @if let Some(ask) = ask { p { "Approval needed: " strong { (words(ask.kind.as_str())) } ". The request expires at " (time(ask.until)) "." } }
            @if let Some(ask) = ask.filter(|ask| !ask.effect.is_empty()) { p { strong { (sentence(&ask.effect)) } } }
            @if !case.way_back.is_empty() && !is_copied { p { "To restore service: " (prose(&case.way_back)) "." } }
            @if let Some(decision) = &case.decision { p { (decided(decision)) } }
            @if (ask.is_some() || case.decision.is_none()) && forms.may(right) {
                form method="post" action="/act/decide" {
                    (hidden("device", device)) (hidden("case", case.case))
                    (forms.fields(&id).reason())
                    @for (value, words) in buttons { button.plain name="decision" value=(value) { (words) } }
                }
                @if ask.is_none() { p.quiet { (CONFIRM) } }
            }
        }
    }
}

fn decided(decision: &DecisionView) -> Markup {
    html! { (verdict(decision.decision)) " by " bdi { (decision.by) } ": " bdi { (decision.reason) } }
}

/// Lists ended cases, because a customer may quote the number of one.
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
    let ended = cases.iter().rev().filter(|case| case.standing == CaseStatus::Ended);
    list_panel("Earlier cases", ended.map(item).collect())
}

/// The device history, newest first. Consecutive routine lines are collapsed into one.
fn history(story: &DeviceHistory, flags: &[FlagView]) -> Markup {
    let is_evidence = |line: &DeviceHistoryLine| flags.iter().any(|flag| flag.evidence.contains(&line.index));
    let is_routine = |line: &DeviceHistoryLine| line.routine && !is_evidence(line);
    let lines: Vec<_> = story.lines.iter().rev().collect();
    let one = |line: &DeviceHistoryLine| {
        html! {
            li.evidence[is_evidence(line)].gap[line.left_out.is_some()].routine[is_routine(line)] {
                p { (event_text(&line.what)) @if is_evidence(line) { span.state.suspect { "evidence" } } }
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

fn facts(summary: &DeviceSummary, key: Option<&HardwareKeyView>, now: Timestamp) -> Markup {
    html! {
        dl {
            dt { "Last seen" } dd { (since(summary.last_heard, now)) }
            dt { "Heartbeats" } dd { (thousands(summary.heartbeats)) @if summary.spooled > 0 { ", " (thousands(summary.spooled)) " late" } }
            dt { "Source" } dd { @match &summary.source { Some(source) => (source_link(source)), None => "none" } }
            dt { "Firmware" } dd { (summary.firmware) }
            dt { "Legitimacy" } dd { (summary.legitimacy) }
            @if let Some(key) = key { dt { "Hardware key" } dd { (with_times(&key.to_string())) } }
            dt { "Lot" } dd { a href={ "/device?lot=" (summary.lot) } { (summary.lot) } }
        }
        details.technical {
            summary { "Technical details" }
            dl {
                dt { "Session" } dd { "epoch " (summary.epoch) ", boot count " (summary.boot_count) }
                dt { "Provisioned" } dd { (time(summary.burned_at)) ", unit " (summary.unit) }
                dt { "Station" } dd { (summary.station) }
                @if let Some(key) = key { dt { "Public hardware key" } dd { code.whole { (key.key) } } }
            }
        }
    }
}

/// What authorizers reported. Most devices have no reports, and no panel.
fn usage(why: Option<&Explanation>, now: Timestamp) -> Markup {
    let items = why.iter().flat_map(|why| &why.usage).map(|seen| {
        html! {
                li {
                    strong { (seen.summary) }
                    br;
                    small { (counted(u64::from(seen.reports), "report")) ", the last " (since(seen.last, now)) }
                }
        }
    });
    let items: Vec<_> = items.collect();
    html! { @if !items.is_empty() { (list_panel("Service usage", items)) } }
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
    list_panel("Rejected messages", why.iter().flat_map(|why| &why.refusals).map(item).collect())
}

fn flags(flags: &[FlagView], label: Option<&str>) -> Markup {
    let item = |flag: &FlagView| {
        html! {
                li {
                    strong { a href={ "/flag/" (flag.id) } { (words(flag.rule())) } } " "
                    @if flag.cleared.is_none() { span.state.restricted { "open" } } @else { span.state { "closed" } }
                    br;
                    @if let Some(says) = flag.says() { (headline(&says, label)) br; }
                    small { "raised " (time(flag.raised_at)) ", " (times(flag.count)) }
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
                    strong { (words(order.directive.kind.as_str()).replace("suspend license", "recall license token")) } " " (settlement(order))
                    br;
                    small { (since(order.ordered_at, now)) ", " (cause(&order.cause)) }
                }
        }
    };
    list_panel("Commands", orders.iter().rev().take(ORDERS_SHOWN).map(item).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures::example_case;
    use nodes_api::roles::Right;
    use serde_json::json;

    #[test]
    fn a_case_shows_what_is_restricted_until_when_and_what_its_buttons_do() {
        let device = DeviceId::from_bytes([1; 16]);
        let forms = Forms::example(&[Right::Assist], "");
        let shown = |forms: &Forms, kind: &str| {
            open_case(forms, device, &example_case(json!({ "kind": kind }))).into_string()
        };
        assert!(!shown(&forms, "clone").contains("value=\"reversed\""), "it would serve the copy too");
        assert!(!shown(&Forms::example(&[], ""), "tamper").contains("<form"));
        let open = shown(&forms, "tamper");
        assert!(
            open.contains("This expires at <strong><time datetime=\"2026-09-22T14:13:20.000Z\""),
            "{open}"
        );
        assert!(open.contains("The device takes software updates") && open.contains(CONFIRM), "{open}");
        assert!(open.contains("value=\"reversed\"") && open.contains("value=\"upheld\""), "{open}");

        let decision =
            json!({ "decision": "upheld", "index": 9, "at": 0, "by": "<b>kim</b>", "reason": "seen" });
        let endless = example_case(json!({ "decision": decision, "until": 0 }));
        let decided = open_case(&forms, device, &endless).into_string();
        assert!(decided.contains("This does not expire.") && decided.contains("&lt;b&gt;kim"), "{decided}");
        assert!(!decided.contains("<button"), "a case is decided once: {decided}");
    }
}
