//! The page of one device: its status, the reason and the recommended action, then its facts and history.

use super::act::{Act, action_bar};
use super::device_acts::{ASK_FOR_CODE, change_binding, confirm_owner, device_acts};
use super::device_reason::{by_importance, measure_of, reason_text};
use super::device_tables::{cases, commands, flags, history, refusals, usage};
use super::forms::Forms;
use super::lanes::lanes;
use super::license::license_facts;
use super::license_acts::{LicenseActs, move_here, sold_plans};
use super::next_step::NextStep;
use super::parts::{refusal, since, source_link, time, with_times, words};
use super::rule_titles::RuleTitles;
use super::service::{badge, customer_view, device_status};
use super::{Page, page};
use crate::Shared;
use axum::extract::{Path, State};
use events::ids::DeviceId;
use events::time::Timestamp;
use events::vocabulary::license::Plan;
use maud::{Html, html};
use nodes_api::{DeviceDetail, DeviceHistory, endpoints};
use ops_present::output::thousands;
use ops_present::views::search::firmware_text;
use ops_present::views::series::DAY_MILLIS;
use projector::CaseStatus;
use projector::view::advice::Reason;
use projector::view::{
    DeviceSummary, Explanation, HardwareKeyView, LicenseDetails, RefusedView, ServiceReason, UnfinishedUpdate,
};

pub(crate) async fn show(State(console): Shared, Path(device): Path<String>) -> Page {
    let id: DeviceId = device.parse().map_err(anyhow::Error::from)?;
    let api = &console.api;
    let (detail, story, plans, titles) = tokio::join!(
        api.get(endpoints::DEVICE.at(id)),
        api.get(endpoints::DEVICE_HISTORY.at(id)),
        sold_plans(api),
        RuleTitles::read(api)
    );
    let (detail, story) = (detail?, story?);
    let license = match detail.summary.license {
        Some(license) => api.get(endpoints::SHOW_LICENSE_DETAILS.at(license)).await.ok(),
        None => None,
    };
    let title = detail.summary.label.clone().unwrap_or_else(|| id.to_string());
    let main = screen(
        &Forms::of(&console),
        &detail,
        license.as_ref(),
        &story,
        &plans,
        &titles,
        ops_present::times::now(),
    );
    Ok(page(&console, "/device", &title, &main))
}

fn screen(
    forms: &Forms,
    detail: &DeviceDetail,
    license: Option<&LicenseDetails>,
    story: &DeviceHistory,
    plans: &[Plan],
    titles: &RuleTitles,
    now: Timestamp,
) -> Html {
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
    let menu = |mut acts: Vec<Act>| {
        acts.retain(|act| !next.as_ref().is_some_and(|next| next.has(act)));
        action_bar(forms, acts, 0)
    };
    let of_license = match license {
        Some(license) => {
            LicenseActs { forms, device: Some(device), license: license.license }.all(license, plans)
        }
        None => Vec::from_iter(summary.license.is_none().then(|| move_here(forms, device))),
    };
    let why = detail.explanation.as_ref();
    html! {
        div.live.device data-live="" {
            div.title.menuhead {
                h1 { @match &summary.label { Some(label) => (label), None => "Device" } }
                @if is_key_refused { (badge(Some(ServiceReason::HardwareKey), "hardware key missing")) } @else { (device_status(summary)) }
                @if forms.may(endpoints::LIST_AUDIT.right()) { a.aside href={ "/changes?device=" (device) } { "Audit log" } }
                (menu(of_device))
            }
            @if let Some(why) = why { (status(detail, why, next.as_ref().map(|next| next.show(forms)), now)) }
            @if let Some(why) = why.filter(|_| is_copied) { section.panel #terminals { (lanes(&why.holders)) } }
            div.columns {
                section.panel #device { h2 { "Device" } (facts(summary, key, now)) }
                section.panel #license {
                    div.menuhead { h2 { "License" } (menu(of_license)) }
                    @match license {
                        Some(license) => (license_facts(license)),
                        None if summary.license.is_some() => p { "The license cannot be read. The nodes may be older than this console." },
                        None => p { "None." },
                    }
                }
            }
            (cases(&detail.cases))
            (flags(&detail.flags, titles, summary.label.as_deref(), now))
            (commands(&detail.operations, now))
            @if let Some(why) = why { (usage(&why.usage, now)) (refusals(&why.refusals, now)) }
            (history(story, &detail.flags))
        }
    }
}

/// The main reason in one line, its details, and the recommended action.
fn status(detail: &DeviceDetail, why: &Explanation, next: Option<Html>, now: Timestamp) -> Html {
    let summary = &detail.summary;
    // Rejections from before the last accepted message are no longer relevant.
    let matters = |refused: &&RefusedView| {
        refused.last > summary.last_heard && now.millis_since(refused.last) < DAY_MILLIS
    };
    let refused = why.refusals.first().filter(matters).filter(|_| why.unused_code.is_none());
    let may_play = summary.service.as_ref().is_some_and(|service| service.may_play);
    let reasons = by_importance(&why.reasons);
    let known = reasons.split_first().filter(|_| !why.reasons.contains(&Reason::Other));
    let line = |reason| reason_text(reason, summary.label.as_deref(), now);
    html! {
        section.why.bad[next.is_some() && !may_play].warn[next.is_some() && may_play] #next {
            @match known {
                Some((main, others)) => {
                    p.lead { (line(main)) }
                    @for other in others.iter().filter(|it| !matches!(it, Reason::Licensed { .. })) { p { (line(other)) } }
                }
                None => p.lead { "This device is " (with_times(&why.sentence)) "." },
            }
            @if let Some(refused) = refused {
                p { strong { "Rejected " (since(refused.last, now)) ": " } (refusal(&refused.reason)) "." }
            }
            @if let Some(update) = &why.update { (unfinished(update, now)) }
            p.facts {
                @if let Some(measure) = known.and_then(|(main, _)| measure_of(main)) {
                    span { "Since " strong { (time(measure.since)) } }
                    @if let Some(until) = measure.until { span { "Until " strong { (time(until)) } } }
                }
                @for case in detail.cases.iter().filter(|case| case.standing != CaseStatus::Ended) {
                    a href={ "/case/" (case.case) } { "Case " (case.case) @if case.standing == CaseStatus::Asks { " needs approval" } }
                }
                @if let Some(service) = &summary.service { (customer_view(service)) }
            }
            @if let Some(next) = next { (next) }
        }
    }
}

fn unfinished(update: &UnfinishedUpdate, now: Timestamp) -> Html {
    html! {
        p {
            strong { "Update to firmware " (update.firmware) ": " }
            @match &update.failure { Some(failure) => (words(&failure.to_lowercase())), None => (super::rollout::named(update.state)) } "."
            @if let (Some(_), Some(at)) = (&update.words, update.said_at) { " The device reported " (since(at, now)) ":" }
        }
        @if let Some(said) = &update.words { p { samp { (said) } } }
    }
}

fn facts(summary: &DeviceSummary, key: Option<&HardwareKeyView>, now: Timestamp) -> Html {
    html! {
        dl {
            dt { "ID" } dd { code.whole { (summary.device) } }
            dt { "Last seen" } dd { (since(summary.last_heard, now)) }
            dt { "Heartbeats" } dd { (thousands(summary.heartbeats)) @if summary.spooled > 0 { ", " (thousands(summary.spooled)) " late" } }
            dt { "Source" } dd { @match &summary.source { Some(source) => (source_link(source)), None => "none" } }
            dt { "Firmware" } dd { (firmware_text(summary)) }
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
