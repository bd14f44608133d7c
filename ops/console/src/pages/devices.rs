//! The device list, to which the counts on the overview page link.

use super::labels::named;
use super::parts::{address, sentence, since, source_link, table, words};
use super::rule_titles::RuleTitles;
use super::service::device_status;
use super::{Page, page};
use crate::Shared;
use axum::extract::{Query, State};
use events::time::Timestamp;
use events::vocabulary::shared::Legitimacy;
use maud::{Html, html};
use nodes_api::{Cursor, DeviceQuery, RefusalCode, endpoints};
use nodes_client::Api;
use nodes_client::exit::{REFUSED, refused};
use ops_present::output::thousands;
use ops_present::views::rules::in_force;
use ops_present::views::search::firmware_text;
use projector::names::key;
use projector::view::{DeviceSummary, ServiceReason};
use std::collections::BTreeSet;
use std::time::{Duration, Instant};

/// Devices on one page of the list.
const SHOWN: usize = 50;
/// The time limit for a search. A filter with few matches may need many requests in a large fleet.
const LOOK_FOR: Duration = Duration::from_millis(700);

/// The list's filters, from its URL.
type Conditions = Vec<(String, String)>;

fn query_of(conditions: &Conditions) -> anyhow::Result<DeviceQuery> {
    let query = serde_urlencoded::from_str(&serde_urlencoded::to_string(conditions)?);
    query.map_err(|error| refused(REFUSED, Some(RefusalCode::Malformed), format!("invalid filter: {error}")))
}

pub(crate) async fn show(State(console): Shared, Query(mut conditions): Query<Conditions>) -> Page {
    // Every filter value is an ID, a name or a state, all of which are lowercase.
    conditions.iter_mut().filter(|(name, _)| name != "after").for_each(|(_, value)| *value = key(value));
    conditions.retain(|(_, value)| !value.is_empty());
    let mut warning = None;
    let (began, mut devices, mut next) = (Instant::now(), Vec::new(), None::<Cursor>);
    let mut query = query_of(&conditions)?;
    loop {
        query.limit = Some(SHOWN - devices.len());
        query.after = next.take().or(query.after);
        let found = console.api.get(endpoints::DEVICES.with(&query)).await?;
        devices.extend(found.devices);
        warning = warning.or(found.warning);
        next = found.next;
        if next.is_none() || devices.len() >= SHOWN || began.elapsed() > LOOK_FOR {
            break;
        }
    }
    let now = ops_present::times::now();
    let source = conditions.iter().find(|(name, _)| name == "source").map(|(_, source)| source.as_str());
    let source = super::source::source(&console, source, now).await;
    let above = html! { @if let Some(warning) = warning { p.said.bad role="alert" { (sentence(&warning)) } } (source) };
    let above = html! { (filter(&conditions, &rules(&console.api).await)) (above) };
    Ok(page(&console, "/device", "Devices", &screen(&conditions, &devices, next, &above, now)))
}

fn screen(
    conditions: &Conditions,
    devices: &[DeviceSummary],
    next: Option<Cursor>,
    above: &Html,
    now: Timestamp,
) -> Html {
    let more = next.map(|Cursor(cursor)| {
        let others = conditions.iter().filter(|(name, _)| name != "after");
        let others = others.map(|(name, value)| (name.as_str(), value.as_str()));
        address("/device", others.chain([("after", cursor.as_str())]))
    });
    html! {
        div.title { h1 { "Devices" } }
        (above)
        @if devices.is_empty() {
            div.nothing {
                h2 { "No devices found" @if more.is_some() { " yet" } }
                p.quiet { @if more.is_some() { "There are more devices to search." } @else { "Remove a filter, or search for the label printed on the terminal." } }
            }
        } @else {
            section.panel { (table(&["Device", "Status", "Source.minor", "Last seen", "Heartbeats.number.minor", "Firmware.number.minor", "Flags.number"], devices.iter().map(|device| row(device, now)))) }
        }
        @if let Some(more) = more { p.more { a.button.plain href=(more) { "More devices" } } }
    }
}

/// The title and the name of each rule and protocol check, sorted by title. Empty if the user may not read them.
async fn rules(api: &Api) -> BTreeSet<(String, String)> {
    let Ok(known) = in_force(api).await else { return BTreeSet::new() };
    let titles = RuleTitles::of(&known);
    let all = known.rules.iter().chain(&known.proven);
    all.map(|rule| (titles.title(&rule.name), rule.name.clone())).collect()
}

fn filter(conditions: &Conditions, rules: &BTreeSet<(String, String)>) -> Html {
    let value =
        |name: &str| conditions.iter().find(|(known, _)| known == name).map(|(_, value)| value.as_str());
    let choice = |name: &str, label: &str, options: Vec<&str>| {
        html! {
            label { (label)
                select name=(name) {
                    option value="" { "any" }
                    @for option in options { option value=(option) selected[value(name) == Some(option)] { @match option { "true" => "yes", "false" => "no", _ => (words(option)) } } }
                }
            }
        }
    };
    html! {
        form.filter method="get" action="/device" {
            (choice("may_play", "May play", vec!["true", "false"]))
            (choice("reason", "Reason", ServiceReason::ALL.iter().filter(|reason| **reason != ServiceReason::HardwareKey).map(|reason| reason.as_str()).collect()))
            (choice("legitimacy", "Legitimacy", Legitimacy::ALL.iter().map(|state| state.as_str()).collect()))
            (choice("license", "License", vec!["active", "suspended", "expired"]))
            label { "Open flag"
                select name="rule" {
                    option value="" { "any" }
                    @for (title, name) in rules { option value=(name) selected[value("rule") == Some(name.as_str())] { (title) } }
                }
            }
            label { "Source" input name="source" value=[value("source")] maxlength="100"; }
            label { "Region" input name="region" value=[value("region")] maxlength="32"; }
            @if let Some(lot) = value("lot") { label { "Lot" input name="lot" value=(lot) maxlength="32"; } }
            label.check { input type="checkbox" name="silent" value="true" checked[value("silent") == Some("true")]; "Silent" }
            button { "Filter" }
            @if !conditions.is_empty() { a href="/device" { "Clear" } }
        }
    }
}

/// The first four cells of a device's row: its identity, its state, and where and when it was last seen.
pub(super) fn first_cells(device: &DeviceSummary, now: Timestamp) -> Html {
    html! {
        td { (named(device.device, device.label.as_deref())) }
        td { (device_status(device)) }
        td.minor { @if let Some(source) = &device.source { (source_link(source)) } }
        td { (since(device.last_heard, now)) }
    }
}

fn row(device: &DeviceSummary, now: Timestamp) -> Html {
    html! {
        tr {
            (first_cells(device, now))
            td.number.minor { (thousands(device.heartbeats)) }
            td.number.minor { (firmware_text(device)) }
            td.number { @if !device.flags.is_empty() { a.bad href={ "/device/" (device.device) } { (device.flags.len()) } } @else { span.quiet { "0" } } }
        }
    }
}
