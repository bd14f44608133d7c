//! The list of licenses, with filters, an export, and actions on a selection.

use super::csv_file::download;
use super::customer::{license_cells, license_heads};
use super::customers::{older_link, read, tabs};
use super::forms::{Forms, hidden};
use super::license_acts::sold_plans;
use super::parts::{address, table};
use super::sale::action_fields;
use super::{Page, PageError, page};
use crate::Shared;
use crate::form::Form;
use crate::time_zone::zone;
use anyhow::Result;
use axum::extract::{RawQuery, State};
use axum::response::Response;
use events::time::Timestamp;
use maud::{Html, html};
use nodes_api::billing::LicenseDetailsQuery;
use nodes_api::{Cursor, endpoints};
use ops_present::listing::pages;
use ops_present::output::Column;
use ops_present::times::{self, TimeRole};
use projector::view::{LicenseDetails, PlanView};

const FILTERS: [&str; 6] = ["plan", "status", "reseller", "ends_from", "ends_until", "unassigned"];
const STATUSES: [(&str, &str); 7] = [
    ("active", "active"),
    ("paused", "paused"),
    ("on_hold", "suspended"),
    ("starts_later", "starts later"),
    ("not_started", "never paid"),
    ("expired", "expired"),
    ("cancelled", "cancelled"),
];

/// The conditions of the list, as its URL has them.
pub(crate) struct Filter(Form);

impl Filter {
    pub(crate) fn read(query: &str) -> Self {
        Filter(Form::read(query.as_bytes()))
    }

    fn pairs(&self) -> impl Iterator<Item = (&str, &str)> {
        FILTERS.into_iter().map(|name| (name, self.0.get(name))).filter(|(_, value)| !value.is_empty())
    }

    fn query_string(&self) -> String {
        form_urlencoded::Serializer::new(String::new()).extend_pairs(self.pairs()).finish()
    }

    pub(crate) fn address(&self) -> String {
        address("/licenses", self.pairs())
    }

    pub(crate) fn conditions(&self) -> Result<LicenseDetailsQuery> {
        let text = |name| Some(self.0.get(name).to_owned()).filter(|text| !text.is_empty());
        let time = |name, role| text(name).map(|day| zone().time(&day, times::now(), role)).transpose();
        Ok(LicenseDetailsQuery {
            plan: text("plan"),
            status: text("status"),
            reseller: text("reseller"),
            ends_from: time("ends_from", TimeRole::Start)?,
            // The end of a day is its last second.
            ends_before: time("ends_until", TimeRole::End)?.map(|end| end.plus_millis(1_000)),
            has_device: (self.0.get("unassigned") == "true").then_some(false),
            ..Default::default()
        })
    }

    fn form(&self, plans: &[PlanView]) -> Html {
        let value = |name| self.0.get(name);
        let choice = |name, label: &str, options: Vec<(&str, &str)>| {
            html! {
                label { (label)
                    select name=(name) {
                        option value="" { "any" }
                        @for (option, text) in options { option value=(option) selected[value(name) == option] { (text) } }
                    }
                }
            }
        };
        // Codes can have a plan that the catalog lacks.
        html! {
            form.filter method="get" action="/licenses" aria-label="Filter" {
                label { "Plan" input name="plan" value=(value("plan")) list="catalog" maxlength="64" autocomplete="off"; }
                datalist #catalog { @for plan in plans { option value=(plan.name) {} } }
                (choice("status", "Status", STATUSES.into()))
                label { "Reseller" input name="reseller" value=(value("reseller")) maxlength="64"; }
                label { "Ends from" input type="date" name="ends_from" value=(value("ends_from")); }
                label { "Ends until" input type="date" name="ends_until" value=(value("ends_until")); }
                label.check { input type="checkbox" name="unassigned" value="true" checked[value("unassigned") == "true"]; "Without a device" }
                button { "Filter" }
                @if self.pairs().next().is_some() { a href="/licenses" { "Clear" } }
            }
        }
    }
}

pub(crate) async fn show(State(console): Shared, RawQuery(query): RawQuery) -> Page {
    let filter = Filter::read(&query.unwrap_or_default());
    let after = filter.0.all("after").next().map(|after| Cursor(after.to_owned()));
    let is_first = after.is_none();
    let (licenses, next) = read(&console, LicenseDetailsQuery { after, ..filter.conditions()? }).await?;
    let (catalog, plans) =
        (console.api.get(endpoints::LIST_PLANS).await?.plans, sold_plans(&console.api).await);
    let forms = Forms::of(&console);
    let (may_change, fields) = (forms.may(endpoints::CHANGE_LICENSES.right()), forms.fields("selection"));
    let row = |license: &LicenseDetails| {
        let id = license.license.to_string();
        html! {
            tr {
                td { @if may_change { input type="checkbox" name="license" value=(id) checked[fields.has("license", &id)] aria-label={ "Select " (id) }; } }
                (license_cells(license, None))
            }
        }
    };
    let every = match is_first && next.is_none() {
        true => format!("All {}", licenses.len()),
        false => "All that match, including other pages".to_owned(),
    };
    let main = html! {
        div.title { h1 { "Licenses" } (tabs("/licenses")) a.aside href=(address("/licenses.csv", filter.pairs())) download { "Licenses as CSV" } }
        (filter.form(&catalog))
        @if licenses.is_empty() { div.nothing { h2 { "No licenses" } } } @else {
            form.decide.sold method="post" action="/act/selection" aria-label="Change the selection" {
                (table(&[vec!["Select"], license_heads(false)].concat(), licenses.iter().map(row)))
                @if may_change {
                    div.bar {
                        (hidden("filter", filter.query_string()))
                        label.check { input type="checkbox" name="every" value="yes" checked[fields.has("every", "yes")]; (every) }
                        (action_fields(&forms, &plans, false))
                        button { "Apply" }
                    }
                }
            }
        }
        (older_link("/licenses", filter.pairs(), next.as_ref()))
    };
    Ok(page(&console, "/customers", "Licenses", &main))
}

fn optional(time: Option<Timestamp>) -> String {
    time.map(|time| time.to_string()).unwrap_or_default()
}

const COLUMNS: &[Column<LicenseDetails>] = &[
    ("license", |it| it.license.to_string()),
    ("customer", |it| it.customer.clone().unwrap_or_default()),
    ("reference", |it| it.reference.clone().unwrap_or_default()),
    ("status", |it| it.term.stage().to_owned()),
    ("plan", |it| it.plan.clone()),
    ("ends", |it| if it.term.endless { "never".to_owned() } else { optional(it.term.ends) }),
    ("grace_until", |it| optional(it.term.grace_until)),
    ("starts", |it| optional(it.term.paid_again_at)),
    ("device", |it| it.device.map(|device| device.to_string()).unwrap_or_default()),
    ("label", |it| it.device_label.clone().unwrap_or_default()),
    ("reseller", |it| it.reseller.clone()),
];

pub(crate) async fn export(State(console): Shared, RawQuery(query): RawQuery) -> Result<Response, PageError> {
    let query = Filter::read(&query.unwrap_or_default()).conditions()?;
    download(
        "licenses",
        &pages::all(&console.api, endpoints::LIST_LICENSE_DETAILS.with(&query)).await?,
        COLUMNS,
    )
}
