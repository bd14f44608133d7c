//! The page of one customer, with all their licenses and devices.

use super::act::{Act, action_bar};
use super::customers::create_license;
use super::forms::{Forms, hidden};
use super::labels::named;
use super::license::{end_date, term_badge, term_facts};
use super::license_acts::sold_plans;
use super::license_timeline::timeline;
use super::parts::{address, brief, since, table};
use super::sale::action_fields;
use super::service::device_status;
use super::{Page, PageError, page};
use crate::Shared;
use anyhow::{Context as _, Result};
use axum::Json;
use axum::extract::{Path, RawQuery, State};
use axum::http::header::CONTENT_DISPOSITION;
use axum::response::{IntoResponse, Response};
use events::ids::{CustomerDigest, LicenseId};
use events::vocabulary::license::Plan;
use maud::{Html, html};
use nodes_api::billing::{LicenseDetailsPage, LicenseDetailsQuery};
use nodes_api::{Cursor, endpoints};
use nodes_client::Api;
use ops_present::listing::pages;
use ops_present::output::counted;
use ops_present::views::search::search;
use projector::view::{DeviceSummary, LicenseDetails};
use serde_json::json;

const SHOWN: usize = 50;
/// A node allows each caller only a few concurrent requests.
const READS_AT_ONCE: usize = 8;

/// The URL names one of the customer's licenses, or the digest in a flag. That keeps customer references out of access
/// logs.
pub(crate) async fn customer_of(api: &Api, id: &str) -> Result<(LicenseId, String)> {
    let details = match id.parse::<CustomerDigest>() {
        Ok(_) => {
            let licenses = search(api, id).await?.licenses;
            licenses.into_iter().next().context("no license has this customer, who may have been erased")?
        }
        Err(_) => api.get(endpoints::SHOW_LICENSE_DETAILS.at(id.parse::<LicenseId>()?)).await?,
    };
    Ok((details.license, details.customer.context("this license has no customer reference")?))
}

pub(crate) async fn show(State(console): Shared, Path(id): Path<String>, RawQuery(query): RawQuery) -> Page {
    let api = &console.api;
    let (id, customer) = customer_of(api, &id).await?;
    let query = crate::form::Form::read(query.unwrap_or_default().as_bytes());
    let after = query.all("after").next().map(|after| Cursor(after.to_owned()));
    let filter = LicenseDetailsQuery {
        customer: Some(customer.clone()),
        limit: Some(SHOWN),
        after,
        ..Default::default()
    };
    let LicenseDetailsPage { licenses, next, .. } =
        api.get(endpoints::LIST_LICENSE_DETAILS.with(&filter)).await?;
    let ids = Vec::from_iter(licenses.iter().filter_map(|it| it.device));
    let mut devices = Vec::new();
    for some in ids.chunks(READS_AT_ONCE) {
        let details =
            futures::future::try_join_all(some.iter().map(|id| api.get(endpoints::DEVICE.at(id)))).await?;
        devices.extend(details.into_iter().map(|detail| detail.summary));
    }
    let plans = api.get(endpoints::LIST_PLANS).await?.plans;
    let sold = sold_plans(api).await;
    let forms = Forms::of(&console);
    let acts = create_license(&forms, &plans, Some((id, &customer)))
        .into_iter()
        .chain((licenses.len() > 1).then(|| change_all(&forms, id, &sold)))
        .chain([erase(&forms, id)])
        .collect();
    let main = html! {
        div.live data-live="" {
            div.title.menuhead {
                h1 { (super::cases::with_noun("Customer", &customer)) }
                span.quiet { (counted(licenses.len(), "license")) @if next.is_some() { " on this page" } }
                a.aside href={ "/customer/" (id) "/export.json" } download { "Export the customer's data" }
                (action_bar(&forms, acts, 0))
            }
            (license_table(&licenses, Some(&devices)))
            @for license in &licenses { (statement(license)) }
            @if let Some(next) = next { p.more { a href=(address(&format!("/customer/{id}"), [("after", next.0.as_str())])) { "More licenses" } } }
        }
    };
    Ok(page(&console, "/customers", "Customer", &main))
}

fn change_all(forms: &Forms, license: LicenseId, plans: &[Plan]) -> Act {
    Act {
        id: "selection",
        action: "selection",
        name: "Change all licenses",
        right: endpoints::CHANGE_LICENSES.right(),
        is_risky: false,
        effect: html! { "A payment skips canceled licenses, and the other actions skip those that have ended." },
        fields: html! { (hidden("customer_of", license)) (hidden("every", "yes")) (action_fields(forms, plans, false)) },
    }
}

fn erase(forms: &Forms, license: LicenseId) -> Act {
    Act {
        id: "customer-erase",
        action: "customer-erase",
        name: "Erase the customer",
        right: endpoints::ERASE_CUSTOMER.right(),
        is_risky: true,
        effect: html! { "Removes the customer's ID, references, device labels and reasons. This cannot be undone. Service continues, so cancel the licenses first if it should end." },
        fields: html! {
            (hidden("customer_of", license)) (forms.fields("customer-erase").id())
            label { "Type the customer to confirm" input name="customer" required autocomplete="off"; }
        },
    }
}

/// A device's history is left out, because it may concern an earlier owner.
pub(crate) async fn export(State(console): Shared, Path(id): Path<String>) -> Result<Response, PageError> {
    let api = &console.api;
    let (_, customer) = customer_of(api, &id).await?;
    let query = LicenseDetailsQuery { customer: Some(customer.clone()), ..Default::default() };
    let licenses = pages::all(api, endpoints::LIST_LICENSE_DETAILS.with(&query)).await?;
    let mut devices = Vec::new();
    for device in licenses.iter().filter_map(|license| license.device) {
        devices.push(api.get(endpoints::DEVICE.at(device)).await?.summary);
    }
    let data = json!({ "customer": customer, "licenses": licenses, "devices": devices });
    Ok(([(CONTENT_DISPOSITION, "attachment; filename=\"customer.json\"")], Json(data)).into_response())
}

/// The last columns describe `devices`, or else name each license's customer.
pub(super) fn license_table(licenses: &[LicenseDetails], devices: Option<&[DeviceSummary]>) -> Html {
    let rows = licenses.iter().map(|license| html! { tr { (license_cells(license, devices)) } });
    html! { section.panel { (table(&license_heads(devices.is_some()), rows)) } }
}

pub(super) fn license_heads(has_devices: bool) -> Vec<&'static str> {
    let last: &[&str] = if has_devices { &["Service.minor", "Last seen.minor"] } else { &["Customer.minor"] };
    [&["License", "Status", "Plan.minor", "Ends.minor", "Device"], last].concat()
}

fn license_name(license: &LicenseDetails) -> Html {
    html! { @match &license.reference { Some(reference) => bdi { (reference) }, None => (brief(&license.license.to_string())) } }
}

pub(super) fn license_cells(license: &LicenseDetails, devices: Option<&[DeviceSummary]>) -> Html {
    let summary = devices.into_iter().flatten().find(|summary| Some(summary.device) == license.device);
    html! {
        td { a href={ "/license/" (license.license) } { (license_name(license)) } }
        td { (term_badge(&license.term)) }
        td.minor { bdi { (license.plan) } }
        td.minor { (end_date(&license.term)) }
        td { @match license.device { Some(device) => (named(device, license.device_label.as_deref())), None => span.quiet { "none" } } }
        @if devices.is_some() {
            td.minor { @if let Some(summary) = summary { (device_status(summary)) } }
            td.minor { @if let Some(summary) = summary { (since(summary.last_heard, ops_present::times::now())) } }
        } @else {
            td.minor { @if let Some(customer) = &license.customer { a href={ "/customer/" (license.license) } { bdi { (customer) } } } }
        }
    }
}

/// The payments, holds and history of one license, for the customer to read.
fn statement(license: &LicenseDetails) -> Html {
    let title = html! { "Statement for " (license_name(license)) };
    html! { div.statement { (timeline(&Forms::read_only(), license, &title, &html! { dl { (term_facts(license)) } })) } }
}
