//! The audit log, newest first, with filters by user, day and device.

use super::labels::Labels;
use super::parts::{address, sentence, table, time};
use super::{Page, page};
use crate::time_zone::zone;
use crate::{Console, Shared};
use anyhow::{Context as _, Result};
use axum::extract::{Query, State};
use events::ids::DeviceId;
use events::text::trim;
use maud::{Html, html};
use nodes_api::{AuditPage, AuditQuery, Cursor, endpoints};
use ops_present::output::thousands;
use ops_present::times;
use ops_present::views::search::{only_device, search};
use projector::view::AuditEntry;
use serde::Deserialize;

/// Changes on one page of the list.
const SHOWN: usize = 50;

/// The filters as the user typed them. An empty value matches everything.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct Filter {
    name: String,
    day: String,
    device: String,
    after: String,
}

pub(crate) async fn show(State(console): Shared, Query(filter): Query<Filter>) -> Page {
    let known = console.api.get(endpoints::LIST_LOGINS).await?;
    let list = match read(&console, &filter).await {
        Ok(found) => {
            let devices = found.changes.iter().flat_map(|change| change.devices.iter().copied());
            list(&found, &filter, &Labels::of(&console.api, devices.collect()).await)
        }
        Err(error) => html! { p.said.bad role="alert" { (sentence(&format!("{error:#}"))) } },
    };
    let main = html! {
        div.title { h1 { "Audit log" } (tabs("/changes")) }
        form.filter method="get" action="/changes" {
            label { "User or client" input name="name" value=(filter.name) list="names" maxlength="200"; }
            datalist #names { @for login in &known.logins { option value=(login.name) {} } }
            label { "Day" input type="date" name="day" value=(filter.day); }
            label { "Device" input name="device" value=(filter.device) maxlength="200" placeholder="label or ID"; }
            button { "Filter" }
            @if [&filter.name, &filter.day, &filter.device].iter().any(|typed| !typed.is_empty()) { a href="/changes" { "Clear" } }
        }
        div.live data-live="" { (list) }
    };
    Ok(page(&console, "/changes", "Audit log", &main))
}

async fn read(console: &Console, filter: &Filter) -> Result<AuditPage> {
    let given = |text: &str| (!text.is_empty()).then(|| text.to_owned());
    let mut query = AuditQuery {
        limit: Some(SHOWN),
        name: given(trim(&filter.name)),
        after: given(&filter.after).map(Cursor),
        ..Default::default()
    };
    if !trim(&filter.day).is_empty() {
        let (since, before) = zone().day(&filter.day, times::now())?;
        query.since = Some(since);
        query.before = Some(before);
    }
    let words = trim(&filter.device);
    if !words.is_empty() {
        let device: DeviceId = match words.parse() {
            Ok(device) => device,
            Err(_) => only_device(&search(&console.api, words).await?).with_context(|| {
                format!("“{words}” does not match exactly one device; enter the full label or the device ID")
            })?,
        };
        query.device = Some(device);
    }
    console.api.get(endpoints::LIST_AUDIT.with(&query)).await
}

fn list(found: &AuditPage, filter: &Filter, labels: &Labels) -> Html {
    let Filter { name, day, device, .. } = filter;
    let more = found.next.as_ref().map(|Cursor(after)| {
        address(
            "/changes",
            [("name", name), ("day", day), ("device", device), ("after", after)]
                .map(|(name, text)| (name, text.as_str())),
        )
    });
    html! {
        @if found.changes.is_empty() {
            div.nothing {
                h2 { "No changes found" }
                p.quiet { (sentence(found.warning.as_deref().unwrap_or("changes made by users and API clients appear here"))) }
            }
        } @else {
            section.panel.stacked { (table(&["When", "Who", "What", "Device", "Reason"], found.changes.iter().map(|change| row(change, labels)))) }
        }
        @if let Some(more) = more { p.more { a.button.plain href=(more) { "Older changes" } } }
    }
}

fn row(change: &AuditEntry, labels: &Labels) -> Html {
    let others = change.device_count.saturating_sub(change.devices.len());
    html! {
        tr {
            td { (time(change.stamp)) }
            td {
                a href=(address("/changes", [("name", change.name.as_str())])) { (change.name) } br;
                small { (change.role) @if !change.is_person { " token or certificate" } }
            }
            td.free { strong { (change.what()) } br; small { (change.target()) } }
            td {
                @for device in &change.devices { div { (labels.link(*device)) } }
                @if others > 0 { small { "and " (thousands(others)) " more" } }
            }
            td.free { bdi { (change.reason) } }
        }
    }
}

pub(super) fn tabs(present: &str) -> Html {
    html! {
        nav.tabs aria-label="Audit log" {
            @for (path, name) in [("/changes", "Changes"), ("/logins", "Logins")] {
                a href=(path) aria-current=[(path == present).then_some("true")] { (name) }
            }
        }
    }
}
