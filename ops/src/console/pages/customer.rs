//! The page of one customer, with all their licenses and devices.

use super::labels::named;
use super::license::{end_date, term_badge};
use super::parts::{address, brief, since, table};
use super::service::device_status;
use super::{Page, page};
use crate::console::Shared;
use anyhow::Context as _;
use axum::extract::{Path, RawQuery, State};
use control::output::counted;
use events::ids::LicenseId;
use maud::{Markup, html};
use nodes_api::billing::{LicenseDetailsPage, LicenseDetailsQuery};
use nodes_api::{Cursor, endpoints};
use projector::view::{DeviceSummary, LicenseDetails};

const SHOWN: usize = 50;
/// A node allows each caller only a few concurrent requests.
const READS_AT_ONCE: usize = 8;

/// The URL names one of the customer's licenses, which keeps customer references out of access logs.
pub(in crate::console) async fn show(
    State(console): Shared,
    Path(id): Path<String>,
    RawQuery(query): RawQuery,
) -> Page {
    let api = &console.api;
    let id: LicenseId = id.parse().map_err(anyhow::Error::from)?;
    let named_by = api.get(endpoints::SHOW_LICENSE_DETAILS.at(id)).await?;
    let customer = named_by.customer.context("this license has no customer reference")?;
    let query = crate::console::form::Form::read(query.unwrap_or_default().as_bytes());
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
    let main = html! {
        div.live data-live="" {
            div.title { h1 { "Customer " bdi { (customer) } } span.quiet { (counted(licenses.len(), "license")) @if next.is_some() { " on this page" } } }
            (license_table(&licenses, &devices))
            @if let Some(next) = next { p.more { a href=(address(&format!("/customer/{id}"), [("after", next.0.as_str())])) { "More licenses" } } }
        }
    };
    Ok(page(&console, "/sales", "Customer", &main))
}

pub(super) fn license_table(licenses: &[LicenseDetails], devices: &[DeviceSummary]) -> Markup {
    let now = control::times::now();
    let row = |license: &LicenseDetails| {
        let summary = devices.iter().find(|summary| Some(summary.device) == license.device);
        html! {
            tr {
                td { a href={ "/license/" (license.license) } { @match &license.reference { Some(reference) => (reference), None => (brief(&license.license.to_string())) } } }
                td { (term_badge(&license.term)) }
                td.minor { bdi { (license.plan) } }
                td.minor { (end_date(&license.term)) }
                td { @match license.device { Some(device) => (named(device, license.device_label.as_deref())), None => span.quiet { "none" } } }
                td.minor { @if let Some(summary) = summary { (device_status(summary)) } }
                td.minor { @if let Some(summary) = summary { (since(summary.last_heard, now)) } }
            }
        }
    };
    let heads =
        ["License", "Status", "Plan.minor", "Ends.minor", "Device", "Service.minor", "Last seen.minor"];
    html! { section.panel { (table(&heads, licenses.iter().map(row))) } }
}
