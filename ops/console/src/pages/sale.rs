//! The codes of an order or a batch, with actions on a selection of them.

use super::act::Act;
use super::csv_file::download;
use super::forms::{Forms, hidden};
use super::labels::named;
use super::license::{license_state, reseller_link};
use super::license_acts::{plan_list, sold_plans};
use super::parts::{address, day, table};
use super::service::status;
use super::{Page, PageError, page};
use crate::{Console, Shared};
use anyhow::{Context as _, Result};
use axum::extract::{Path, Query, State};
use axum::response::Response;
use events::ids::{CodeBatchId, LicenseId};
use events::time::Timestamp;
use events::vocabulary::license::Plan;
use maud::{Html, html};
use nodes_api::roles::Right;
use nodes_api::{BatchPage, CodeFate, Cursor, PageQuery, SalePage, SaleQuery, SoldCode, endpoints};
use nodes_client::Api;
use ops_present::output::{Column, counted, thousands};
use ops_present::views::sales::{Sale, code_status, entitlements_text, kind_text, sold_term};
use ops_present::views::search::{reason_text, search};
use projector::view::{CodeKind, LicenseState};
use serde::Deserialize;
use std::collections::BTreeSet;

/// Codes on one page.
pub(crate) const SHOWN: usize = 200;

/// An action that has its own route in the API.
pub(crate) const ADD_DAYS: &str = "add_days";

/// The action in the API with the hold that it lifts, its display name, and the permission that it needs.
const ACTIONS: [(&str, &str, Right); 10] = [
    (ADD_DAYS, "Add days", endpoints::RECORD_PAYMENTS.right()),
    ("renew", "Record a payment until a date", endpoints::CHANGE_LICENSES.right()),
    ("cancel", "Cancel on a date", endpoints::CHANGE_LICENSES.right()),
    ("pause", "Pause until a date", endpoints::CHANGE_LICENSES.right()),
    ("change_plan", "Change to another plan", endpoints::CHANGE_LICENSES.right()),
    ("suspend", "Suspend as unpaid", endpoints::CHANGE_LICENSES.right()),
    ("resume", "Lift the suspension (unpaid)", endpoints::LIFT_HOLD.right()),
    ("resume:suspension", "Lift a manual suspension", endpoints::LIFT_HOLD.right()),
    ("resume:pause", "End the pauses", endpoints::LIFT_HOLD.right()),
    ("void", "Void unused codes", endpoints::VOID_CODES.right()),
];

#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct PageStart {
    after: Option<Cursor>,
    /// Shows only the code of a batch that has this serial number.
    serial: Option<u32>,
}

/// A URL identifies an order by the ID of one of its codes, because a reference may be a customer's name.
pub(crate) async fn reference_of(api: &Api, code: &str) -> Result<(LicenseId, String)> {
    let id: LicenseId = code.parse()?;
    let found = search(api, &id.to_string()).await?;
    let reference = found
        .found
        .into_iter()
        .find_map(|found| found.license?.reference)
        .or_else(|| found.licenses.into_iter().find_map(|license| license.reference));
    Ok((id, reference.with_context(|| format!("{id} is not part of an order"))?))
}

pub(crate) async fn order(
    State(console): Shared,
    Path(id): Path<String>,
    Query(start): Query<PageStart>,
) -> Page {
    let (id, reference) = reference_of(&console.api, &id).await?;
    let is_first = start.after.is_none();
    let query = SaleQuery { after: start.after, limit: Some(SHOWN), reference: Some(reference.clone()) };
    let SalePage { codes, next, .. } = console.api.get(endpoints::SALES.with(&query)).await?;
    let (forms, is_whole) = (Forms::of(&console), is_first && next.is_none());
    let main = html! {
        div.live data-live="" {
            div.title {
                h1 { (super::cases::with_noun("Order", &reference)) }
                span.quiet { (counted(codes.len(), "code")) @if !is_whole { " on this page" } }
                a.aside href={ "/sale/" (id) "/codes.csv" } download { "Statuses as CSV" }
            }
            (list(&console, &forms, ("sale", &id.to_string()), &codes, (next, is_whole)).await)
            @if let Some(act) = void(&forms, id, &reference, &codes, is_whole).filter(|act| forms.may(act.right)) {
                section.panel { h2 { "Refund" } (act.open(&forms, false)) }
            }
        }
    };
    Ok(page(&console, "/customers", "Order", &main))
}

pub(crate) async fn batch(
    State(console): Shared,
    Path(id): Path<String>,
    Query(start): Query<PageStart>,
) -> Page {
    let id: CodeBatchId = id.parse().map_err(anyhow::Error::from)?;
    let is_first = start.after.is_none();
    let BatchPage { batch, mut codes, mut next } = console
        .api
        .get(endpoints::SHOW_CODE_BATCH.at(id).with(&PageQuery { after: start.after, limit: Some(SHOWN) }))
        .await?;
    if start.serial.is_some() {
        (codes, next) = (Sale::Batch(id).codes(&console.api).await?, None);
        codes.retain(|code| code.serial == start.serial);
    }
    let (forms, is_whole) = (Forms::of(&console), is_first && next.is_none() && start.serial.is_none());
    let main = html! {
        div.live data-live="" {
            div.title { h1 { "Batch" } code.whole { (id) } a.aside href={ "/batch/" (id) "/codes.csv" } download { "Statuses as CSV" } }
            section.panel #batch {
                dl {
                    dt { "Codes" } dd {
                        (thousands(batch.issued)) " issued: " strong { (thousands(batch.used)) " used" } ", "
                        (thousands(batch.void)) " void, " (thousands(batch.unused())) " unused"
                    }
                    dt { "Kind" } dd { (kind_text(batch.kind)) }
                    dt { "Plan" } dd { (plan_with_term(batch.kind, &batch.plan)) }
                    dt { "Entitlements" } dd { bdi { (entitlements_text(&batch.plan.entitlements)) } }
                    dt { "Sold by" } dd { (reseller_link(&batch.reseller)) @if let Some(time) = batch.issued_at { ", from " (day(time)) } }
                }
            }
            (list(&console, &forms, ("batch", &id.to_string()), &codes, (next, is_whole)).await)
        }
    };
    Ok(page(&console, "/customers", "Batch", &main))
}

pub(super) fn plan_with_term(kind: CodeKind, plan: &Plan) -> Html {
    html! { bdi { (plan.name) } @if let Some(term) = sold_term(kind, plan) { ", " (term) } }
}

/// `kind` is both the first segment of the page's path and the name of the form field that contains `id`.
async fn list(
    console: &Console,
    forms: &Forms<'_>,
    (kind, id): (&str, &str),
    codes: &[SoldCode],
    (next, is_whole): (Option<Cursor>, bool),
) -> Html {
    let (may_change, fields) = (forms.may(endpoints::CHANGE_LICENSES.right()), forms.fields("selection"));
    let plans = if may_change { sold_plans(&console.api).await } else { Vec::new() };
    let rows = codes.iter().map(|code| {
        let id = code.license.to_string();
        html! {
            tr {
                td { @if may_change { input type="checkbox" name="license" value=(id) checked[fields.has("license", &id)] aria-label={ "Select " (id) }; } }
                td.number { @if let Some(serial) = code.serial { (serial) } }
                (cells(code))
                td { @if let Some(reference) = &code.reference { a href={ "/sale/" (id) } { bdi { (reference) } } } }
            }
        }
    });
    let every =
        if is_whole { format!("All {}", codes.len()) } else { "All, including other pages".to_owned() };
    html! {
        form.decide.sold.stacked method="post" action="/act/selection" aria-label="Change the selection" {
            (table(&["Select", "Serial.number", "Device or code", "Status", "Service", "Plan.minor", "Used.minor", "Expires", "Order"], rows))
            @if may_change {
                div.bar {
                    (hidden(kind, id))
                    @if is_whole || codes.len() > 1 { label.check { input type="checkbox" name="every" value="yes" checked[fields.has("every", "yes")]; (every) } }
                    label { "Or serial numbers" input name="serials" value=(fields.value("serials", "")) placeholder="21-40" autocomplete="off"; }
                    (action_fields(forms, &plans, true))
                    button { "Apply" }
                }
            }
        }
        @if let Some(Cursor(after)) = next { p.more { a.button.plain href=(address(&format!("/{kind}/{id}"), [("after", after.as_str())])) { "More codes" } } }
    }
}

pub(super) fn action_fields(forms: &Forms, plans: &[Plan], has_codes: bool) -> Html {
    let fields = forms.fields("selection");
    html! {
        label { "Action"
            select name="action" required {
                option value="" { "choose" }
                @for (action, name, right) in ACTIONS { @if forms.may(right) && (has_codes || action != "void") { option value=(action) selected[fields.has("action", action)] { (name) } } }
            }
        }
        label { "Date" input type="date" name="until" value=(fields.value("until", "")); }
        label { "Days" input type="number" name="days" min="1" max="9000" value=(fields.value("days", "")); }
        // The reference of the added days, so that sending the form twice adds them once.
        (hidden("grant", fields.value("grant", &format!("days-{}", ops_present::times::now().as_millis()))))
        label { "Plan" input name="plan" list="plans" value=(fields.value("plan", "")) maxlength="64" autocomplete="off"; }
        (plan_list(plans))
        (fields.reason())
    }
}

fn cells(code: &SoldCode) -> Html {
    let short_id: String = code.license.to_string().chars().take(12).collect();
    html! {
        td {
            @match &code.device {
                Some(device) => (named(device.device, device.label.as_deref())),
                None if code.redeemed.is_some() => a href={ "/license/" (code.license) } { "no device " span.id { (short_id) "…" } },
                None if code.extended.is_some() => a href=[code.extended.map(|it| format!("/license/{it}"))] { "extended license" },
                None => a href={ "/code/" (code.license) } { "code " span.id { (short_id) "…" } },
            }
        }
        td {
            @match &code.redeemed {
                Some(license) => (license_state(license)),
                None => span.state.restricted[code.fate == CodeFate::Void] { (code_status(code)) },
            }
        }
        td { @if let Some(device) = &code.device { (status(device.legitimacy, device.service.as_ref())) } }
        td.minor { bdi { (code.redeemed.as_ref().map_or(&code.plan, |license| &license.plan).name) } }
        td.minor { @if let Some(used) = code.used_at { (day(used)) } }
        td data-label="Expires:" { @if let Some(license) = &code.redeemed { (day(license.expires)) } }
    }
}

/// The action that voids an order. `None` if the order has nothing left to void.
fn void(forms: &Forms, id: LicenseId, reference: &str, codes: &[SoldCode], is_whole: bool) -> Option<Act> {
    let unused = codes.iter().filter(|code| code.fate == CodeFate::Unused).count();
    let top_ups = codes.iter().filter(|code| code.extended.is_some()).count();
    let redeemed = codes.iter().filter_map(|code| code.redeemed.as_ref());
    let running = redeemed.filter(|license| license.state != LicenseState::Expired).count();
    let resellers = BTreeSet::from_iter(codes.iter().map(|code| &code.reseller));
    (unused + running + top_ups > 0 || !is_whole).then(|| Act {
        id: "sale-void",
        action: "sale-void",
        name: "Void the order",
        right: endpoints::VOID_SALE.right(),
        is_risky: true,
        effect: html! {
            "This voids " strong { (counted(unused, "unused code")) } ", and ends " strong { (counted(running, "license")) } " now, except those with other payments, which lose only the time of their code."
            @if top_ups > 0 { " It removes the time added by " strong { (counted(top_ups, "top-up")) } "." }
            @if !is_whole { strong { " This also applies to the order's codes on other pages." } }
        },
        fields: html! {
            (hidden("sale", id)) (hidden("reference", reference))
            @if resellers.len() > 1 {
                label.short { "The codes of" select name="reseller" { option value="" { "all resellers without a token" } @for name in &resellers { option value=(name) { (name) } } } }
            }
            (forms.fields("sale-void").reason())
        },
    })
}

pub(super) const COLUMNS: &[Column<SoldCode>] = &[
    ("license", |code| code.license.to_string()),
    ("status", |code| code_status(code).to_owned()),
    ("plan", |code| code.redeemed.as_ref().map_or(&code.plan, |license| &license.plan).name.clone()),
    ("device", |code| code.device.as_ref().map(|device| device.device.to_string()).unwrap_or_default()),
    ("label", |code| code.device.as_ref().and_then(|device| device.label.clone()).unwrap_or_default()),
    ("service", |code| {
        code.device.as_ref().map(|device| reason_text(device.service.as_ref())).unwrap_or_default()
    }),
    ("activated", |code| {
        code.redeemed.as_ref().map(|license| license.created_at.to_string()).unwrap_or_default()
    }),
    ("ends", |code| match code.redeemed.as_ref().map(|license| license.expires) {
        None => String::new(),
        Some(Timestamp::ZERO) => "never".to_owned(),
        Some(end) => end.to_string(),
    }),
    ("extended", |code| code.extended.map(|license| license.to_string()).unwrap_or_default()),
    ("reference", |code| code.reference.clone().unwrap_or_default()),
    ("reseller", |code| code.reseller.clone()),
    ("batch", |code| code.batch.to_string()),
    ("serial", |code| code.serial.map(|serial| serial.to_string()).unwrap_or_default()),
    ("issued_at", |code| code.issued_at.map(|time| time.to_string()).unwrap_or_default()),
    ("used_at", |code| code.used_at.map(|time| time.to_string()).unwrap_or_default()),
];

pub(crate) async fn export_order(
    State(console): Shared,
    Path(id): Path<String>,
) -> Result<Response, PageError> {
    let (_, reference) = reference_of(&console.api, &id).await?;
    download("order", &Sale::Order(reference).codes(&console.api).await?, COLUMNS)
}

pub(crate) async fn export_batch(
    State(console): Shared,
    Path(id): Path<String>,
) -> Result<Response, PageError> {
    let id: CodeBatchId = id.parse().map_err(anyhow::Error::from)?;
    download(&id.to_string(), &Sale::Batch(id).codes(&console.api).await?, COLUMNS)
}
