//! The lists of customers and plans.

use super::act::{Act, action_bar};
use super::forms::{Forms, hidden};
use super::labels::named;
use super::license::{end_date, term_badge};
use super::parts::{address, table};
use super::{Page, page};
use crate::{Console, Shared};
use anyhow::Result;
use axum::extract::{Query, State};
use events::ids::LicenseId;
use maud::{Html, html};
use nodes_api::billing::LicenseDetailsQuery;
use nodes_api::roles::Right;
use nodes_api::{Cursor, endpoints};
use projector::view::{LicenseDetails, PlanView};
use serde::Deserialize;

pub(crate) const SHOWN: usize = 50;
const TABS: [(&str, &str); 4] =
    [("/customers", "Customers"), ("/licenses", "Licenses"), ("/plans", "Plans"), ("/sales", "Codes")];

#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct Selection {
    after: Option<Cursor>,
}

pub(super) fn tabs(path: &str) -> Html {
    html! { nav.tabs aria-label="Lists" { @for (to, name) in TABS { a href=(to) aria-current=[(to == path).then_some("page")] { (name) } } } }
}

pub(crate) async fn customers(State(console): Shared, Query(selection): Query<Selection>) -> Page {
    let query =
        LicenseDetailsQuery { after: selection.after, one_per_customer: Some(true), ..Default::default() };
    let (licenses, next) = read(&console, query).await?;
    let row = |license: &LicenseDetails| {
        html! {
            tr {
                td { a href={ "/customer/" (license.license) } { bdi { (license.customer.as_deref().unwrap_or_default()) } } }
                td { (term_badge(&license.term)) }
                td { bdi { (license.plan) } }
                td.minor { (end_date(&license.term)) }
                td.minor { @match license.device { Some(device) => (named(device, license.device_label.as_deref())), None => span.quiet { "none" } } }
            }
        }
    };
    let plans = console.api.get(endpoints::LIST_PLANS).await?.plans;
    let forms = Forms::of(&console);
    let main = html! {
        div.title { h1 { "Customers" } (tabs("/customers")) }
        (action_bar(&forms, Vec::from_iter(create_license(&forms, &plans, None)), 1))
        @if licenses.is_empty() {
            div.nothing { h2 { "No license has a customer" } p.quiet { "Customers come from your shop, or from " code { "muster license import" } "." } }
        } @else {
            section.panel { (table(&["Customer", "Latest license", "Plan", "Ends.minor", "Device.minor"], licenses.iter().map(row))) }
        }
        (older_link("/customers", [], next.as_ref()))
    };
    Ok(page(&console, "/customers", "Customers", &main))
}

/// The newest licenses that match, and the cursor for older ones.
pub(super) async fn read(
    console: &Console,
    query: LicenseDetailsQuery,
) -> Result<(Vec<LicenseDetails>, Option<Cursor>)> {
    let mut query = LicenseDetailsQuery { limit: Some(SHOWN), descending: Some(true), ..query };
    // Each request scans only some of the licenses.
    loop {
        let found = console.api.get(endpoints::LIST_LICENSE_DETAILS.with(&query)).await?;
        if !found.licenses.is_empty() || found.next.is_none() {
            return Ok((found.licenses, found.next));
        }
        query.after = found.next;
    }
}

pub(super) fn older_link<'a>(
    path: &str,
    filter: impl IntoIterator<Item = (&'a str, &'a str)>,
    next: Option<&'a Cursor>,
) -> Html {
    let older = next.map(|next| address(path, filter.into_iter().chain([("after", next.0.as_str())])));
    html! { @if let Some(older) = older { p.more { a.button.plain href=(older) { "Older" } } } }
}

/// `customer` is a known customer, with one of their licenses.
pub(super) fn create_license(
    forms: &Forms,
    plans: &[PlanView],
    customer: Option<(LicenseId, &str)>,
) -> Option<Act> {
    let fields = forms.fields("license-create");
    let text = |label: &str, name: &str| html! { label { (label) input name=(name) value=(fields.value(name, "")) required maxlength="64" autocomplete="off"; } };
    (!plans.is_empty() && forms.may(Right::Sell)).then(|| Act {
        id: "license-create",
        action: "license-create",
        name: "Create a license",
        right: endpoints::CREATE_LICENSE.right(),
        is_risky: false,
        effect: html! { "For a subscription that your shop has missed. Use the shop's IDs, so that its invoices find the license." },
        fields: html! {
            @match customer {
                Some((license, name)) => { (hidden("customer_of", license)) (hidden("customer", name)) }
                None => (text("Customer ID", "customer")),
            }
            (text("Subscription ID", "reference"))
            label.short { "Plan" select name="plan" { @for plan in plans { option value=(plan.name) selected[fields.has("plan", &plan.name)] { (plan.name) } } } }
            label { "Device (optional)" input name="to" value=(fields.value("to", "")) placeholder="label or ID" autocomplete="off"; }
            (fields.reason())
        },
    })
}
