//! Renders bulk changes: the confirmation page, the page of one change, and the summaries on other pages.

use super::forms::{Forms, hidden, no_default_button};
use super::labels::Labels;
use super::parts::{sentence, since, table, time};
use super::{Page, page};
use crate::bulk_change_actions::ASKED;
use crate::{Console, Shared};
use axum::extract::{Path, State};
use axum::response::Html as Document;
use events::ids::LogIndex;
use events::time::Timestamp;
use maud::{Html, html};
use nodes_api::{BulkChangeQuery, endpoints};
use nodes_client::Api;
use nodes_client::confirmation::warnings;
use ops_present::output::name_of;
use projector::view::{BulkChangeStatus, BulkChangeStep, BulkChangeView, Impact};

/// The confirmation page. `form` is the encoded original form, and the confirmation is posted to the same `path`.
pub(crate) fn question(console: &Console, impact: &Impact, path: &str, form: &str) -> Document<String> {
    let button = if impact.needs_second_person { "Request approval" } else { "Apply the change" };
    let main = html! {
        div.alone {
            h1 { (impact.says) }
            section.panel {
                p { "Nothing has been changed yet." }
                (warning_list(impact))
                @if impact.irreversible().next().is_none() { p { "You can undo it under " a href="/orders" { "Commands" } "." } }
                form method="post" action=(path) {
                    (hidden(ASKED, form))
                    (hidden("shown", impact.count))
                    label { "Type " (impact.count) " to continue"
                        input name="number" required autofocus inputmode="numeric" autocomplete="off";
                    }
                    button.plain.danger { (button) }
                    a.button.plain href="/" { "Cancel" }
                }
            }
        }
    };
    page(console, "/cases", &impact.says, &main)
}

pub(crate) async fn show(State(console): Shared, Path(id): Path<LogIndex>) -> Page {
    let change = console.api.get(endpoints::SHOW_LARGE_CHANGE.at(id)).await?;
    let labels = Labels::of(&console.api, change.impact.devices.iter().copied().collect()).await;
    let main = screen(&change, &labels, &Forms::of(&console));
    Ok(page(&console, "/cases", &format!("Bulk change {id}"), &main))
}

fn screen(change: &BulkChangeView, labels: &Labels, forms: &Forms) -> Html {
    let step = |name: &str, BulkChangeStep { by, reason, at }: &BulkChangeStep| {
        html! { dt { (name) } dd { (time(*at)) " by " strong { (by) } ": " (reason) } }
    };
    let impact = &change.impact;
    html! {
        div.live data-live="" {
            div.title { h1 { "Bulk change " (change.id) ": " (change.what) } (standing(change)) }
            section.panel {
                h2 { (says(change)) }
                @if let Some(now) = &change.impact_now { p { strong { "If approved now: " (now.says) "." } } }
                @for what in &change.changed_since { p { strong { "Since the request: " } (what) } }
                @if !change.steps.is_empty() { ul { @for step in &change.steps { li { (step) } } } }
                (warning_list(impact))
                dl {
                    (step("Requested", &change.asked))
                    @if let Some(confirmed) = &change.confirmed { (step("Confirmed", confirmed)) }
                    @if let Some(ended) = &change.ended {
                        (step(if change.standing == BulkChangeStatus::Undone { "Undone" } else { "Rejected" }, ended))
                    }
                    @if let Some(until) = change.waits_until { dt { "Expires" } dd { (time(until)) } }
                }
                (buttons(change, forms))
            }
            @if let Some(rules) = &change.rules { section.panel { h2 { "Rules" } pre { (rules) } } }
            @if !impact.devices.is_empty() {
                section.panel {
                    h2 { @if impact.devices.len() < impact.total() as usize { "Affected devices (partial list)" } @else { "Affected devices" } }
                    ul.plainlist { @for device in &impact.devices { li { (labels.link(*device)) } } }
                }
            }
        }
    }
}

/// Returns an empty list if the nodes are older, or if the user may not see bulk changes.
pub(super) async fn read(api: &Api, only_current: bool, limit: usize) -> Vec<BulkChangeView> {
    let query =
        BulkChangeQuery { limit: Some(limit), current: only_current.then_some(true), ..Default::default() };
    api.get(endpoints::LIST_LARGE_CHANGES.with(&query)).await.unwrap_or_default().large_changes
}

/// The changes that are pending or can be undone, each with its buttons.
pub(super) fn current(changes: &[BulkChangeView], forms: &Forms, now: Timestamp) -> Html {
    html! {
        @if !changes.is_empty() {
            ul.health_issues aria-label="Bulk changes" {
                @for change in changes {
                    li.warn[change.waits_until.is_some() || !change.impact.takes_service()] {
                        strong { (link(change, &says(change))) } " " (standing(change))
                        p { (change.what) ", " (since(change.asked.at, now)) " by " (change.asked.by) ": " (change.asked.reason) }
                        @if change.rules.is_none() { (buttons(change, forms)) }
                    }
                }
            }
        }
    }
}

pub(super) fn list(changes: &[BulkChangeView], forms: &Forms, now: Timestamp) -> Html {
    let row = |change: &BulkChangeView| {
        html! {
            tr {
                td.minor { (since(change.asked.at, now)) }
                td.free { (link(change, &change.what)) br; small { (says(change)) } }
                td { (standing(change)) }
                td.free.minor { (change.asked.by) ": " (change.asked.reason) }
                td {
                    @let undo = buttons(change, forms);
                    @if change.can_be_undone && !undo.clone().into_string().is_empty() { details { summary { "Undo" } (undo) } }
                }
            }
        }
    };
    html! {
        @if !changes.is_empty() {
            section.panel #large-changes {
                h2 { "Bulk changes" }
                (table(&["Requested.minor", "Change", "Status", "Reason.minor", "Actions"], changes.iter().map(row)))
            }
        }
    }
}

/// Describes the devices that the change affected, or would affect.
pub(super) fn says(change: &BulkChangeView) -> String {
    match change.standing {
        BulkChangeStatus::Done | BulkChangeStatus::Undone => change.impact.says.clone(),
        BulkChangeStatus::Waiting => format!("If approved, {}", change.impact.says),
        _ => format!("Not applied. Expected impact: {}", change.impact.says),
    }
}

fn buttons(change: &BulkChangeView, forms: &Forms) -> Html {
    let may = |action: &str| change.actions.iter().flatten().any(|it| it == action);
    let [reject, confirm, undo] = ["reject", "confirm", "undo"].map(may);
    let id = format!("large-change-{}", change.id);
    html! {
        @if reject || undo {
            form method="post" action={ "/large-change/" (change.id) } {
                (forms.fields(&id).reason())
                @if confirm { (no_default_button()) }
                @if reject { button.plain name="do" value="reject" { "Reject" } }
                @if confirm { button.plain.danger name="do" value="confirm" { "Confirm" } }
                @if undo { button name="do" value="undo" { "Undo" } }
            }
        }
    }
}

fn warning_list(impact: &Impact) -> Html {
    html! { @for warning in warnings(impact) { p { (sentence(&warning)) } } }
}

fn link(change: &BulkChangeView, text: &str) -> Html {
    html! { a href={ "/large-change/" (change.id) } { (text) } }
}

fn standing(change: &BulkChangeView) -> Html {
    match change.standing {
        _ if change.is_partly_undone => html! { span.state { "partly undone" } },
        BulkChangeStatus::Waiting => html! { span.state.suspect { "awaiting approval" } },
        BulkChangeStatus::Done if change.can_be_undone => html! { span.state.restricted { "in effect" } },
        standing => html! { span.state { (name_of(&standing)) } },
    }
}
