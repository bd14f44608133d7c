//! Resellers and code batches, with the counts of their codes.

use super::csv_file::download;
use super::forms::Forms;
use super::license::reseller_link;
use super::parts::{address, day, table};
use super::{Page, PageError, page};
use crate::Shared;
use axum::extract::{Query, State};
use axum::response::Response;
use maud::{Html, html};
use nodes_api::{BatchQuery, Cursor, endpoints};
use nodes_client::exit::catch_refusal;
use ops_present::listing::pages;
use ops_present::output::{Column, thousands};
use ops_present::views::sales::{kind_text, quotas_text};
use projector::names::same;
use projector::view::{CodeBatchView, CodeKind, ResellerView};
use serde::Deserialize;

const BATCHES_SHOWN: usize = 50;
/// How many resellers are shown. The export includes all of them.
const RESELLERS_SHOWN: usize = 200;

#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct Selection {
    reseller: Option<String>,
    after: Option<String>,
    /// Lists the batches that have a code with this serial number.
    serial: Option<u32>,
}

impl Selection {
    fn conditions(&self) -> BatchQuery {
        BatchQuery { reseller: self.reseller.clone(), descending: Some(true), ..Default::default() }
    }
}

pub(crate) async fn show(State(console): Shared, Query(selection): Query<Selection>) -> Page {
    let mut resellers = pages::all(&console.api, endpoints::LIST_RESELLERS).await?;
    resellers.retain(|one| selection.reseller.as_ref().is_none_or(|name| same(&one.reseller, name)));
    resellers.retain(|one| one.batches > 0 || !one.quotas.is_empty() || selection.reseller.is_some());
    resellers.sort_by_key(|one| std::cmp::Reverse(one.issued));
    // Each API request scans only some of the batches, so keep paging until the list is full.
    let (mut batches, mut after) = (Vec::new(), selection.after.clone());
    while batches.len() < BATCHES_SHOWN {
        let query = BatchQuery {
            limit: Some(BATCHES_SHOWN - batches.len()),
            after: after.map(Cursor),
            ..selection.conditions()
        };
        let found = console.api.get(endpoints::CODES.with(&query)).await?;
        batches.extend(
            found
                .batches
                .into_iter()
                .filter(|batch| batch.kind != CodeKind::Direct && Some(batch.issued) >= selection.serial),
        );
        after = found.next.map(|Cursor(next)| next);
        if after.is_none() {
            break;
        }
    }
    let plans = match console.may(endpoints::ISSUE_CODES.right()) {
        // Some roles may not read the catalog.
        true => {
            catch_refusal(console.api.get(endpoints::LIST_PLANS).await)?.ok().map(|catalog| catalog.plans)
        }
        false => None,
    };
    let forms = Forms::of(&console);
    let own = || selection.reseller.as_deref().map(|name| ("reseller", name));
    let serial = selection.serial.map(|serial| serial.to_string());
    let main = html! {
        div.title {
            h1 { @match &selection.reseller { Some(name) => { (super::cases::with_noun("Reseller", name)) } None => "Codes" } }
            (super::customers::tabs("/sales"))
            a.aside href=(address("/sales.csv", own())) download { @if own().is_some() { "Batches as CSV" } @else { "Resellers as CSV" } }
        }
        @if let Some(plans) = &plans { (super::new_codes::form(forms.fields("code-issue"), plans, selection.reseller.as_deref())) }
        @if resellers.is_empty() {
            div.nothing { h2 { "No codes have been issued" } p.quiet { "Codes come from this page, from " code { "muster code issue" } ", or from a shop through the API." } }
        } @else {
            section.panel #resellers {
                h2 { @if own().is_some() { "Totals" } @else { "Resellers" } }
                (table(&["Reseller", "Batches.number.minor", "Issued.number", "Used.number", "Void.number.minor", "Unused.number", "Days left.minor"], resellers.iter().take(RESELLERS_SHOWN).map(reseller_row)))
                p.quiet { "A reissued code counts once." @if resellers.len() > RESELLERS_SHOWN { " The CSV file also includes smaller resellers." } }
                @if let Some(name) = &selection.reseller {
                    p { a href=(address("/licenses", own())) { "Licenses of this reseller" } }
                    (super::statement::form(name))
                }
            }
            section.panel #batches {
                h2 { "Batches" @if let Some(serial) = selection.serial { " with the serial number " (serial) } ", newest first" }
                form.filter method="get" action="/sales" aria-label="Find a card" {
                    @if let Some(name) = &selection.reseller { (super::forms::hidden("reseller", name)) }
                    label { "Serial number" input type="number" name="serial" min="1" value=[selection.serial] required; }
                    button { "Find the card" }
                }
                (table(&["Batch", "Date.minor", "Plan", "Kind.minor", "Reseller.minor", "Issued.number", "Used.number", "Void.number.minor", "Unused.number"], batches.iter().map(|batch| batch_row(batch, selection.serial))))
                @if batches.is_empty() && selection.serial.is_some() { p.quiet { "No batch has that many codes." } }
            }
        }
        @if let Some(after) = &after { p.more { a.button.plain href=(address("/sales", own().into_iter().chain(serial.as_deref().map(|it| ("serial", it))).chain([("after", after.as_str())]))) { "Older batches" } } }
    };
    Ok(page(&console, "/customers", "Codes", &main))
}

/// Issued, used, void and unused.
fn counts([issued, used, void, unused]: [u64; 4]) -> Html {
    html! { td.number { (thousands(issued)) } td.number { (thousands(used)) } td.number.minor { (thousands(void)) } td.number { (thousands(unused)) } }
}

fn reseller_row(one: &ResellerView) -> Html {
    html! {
        tr {
            td { strong { (reseller_link(&one.reseller)) } }
            td.number.minor { (thousands(one.batches)) }
            (counts([one.issued, one.used, one.void, one.unused()]))
            td.minor { bdi { (quotas_text(&one.quotas)) } }
        }
    }
}

fn batch_row(batch: &CodeBatchView, serial: Option<u32>) -> Html {
    html! {
        tr {
            td { a.id href={ "/batch/" (batch.batch) @if let Some(serial) = serial { "?serial=" (serial) } } { (batch.batch) } }
            td.minor { @if let Some(time) = batch.issued_at { (day(time)) } }
            td { (super::sale::plan_with_term(batch.kind, &batch.plan)) }
            td.minor { (kind_text(batch.kind)) }
            td.minor { (reseller_link(&batch.reseller)) }
            (counts([batch.issued, batch.used, batch.void, batch.unused()].map(u64::from)))
        }
    }
}

const RESELLERS: &[Column<ResellerView>] = &[
    ("reseller", |one| one.reseller.clone()),
    ("batches", |one| one.batches.to_string()),
    ("issued", |one| one.issued.to_string()),
    ("used", |one| one.used.to_string()),
    ("void", |one| one.void.to_string()),
    ("unused", |one| one.unused().to_string()),
];

const BATCHES: &[Column<CodeBatchView>] = &[
    ("batch", |batch| batch.batch.to_string()),
    ("reseller", |batch| batch.reseller.clone()),
    ("kind", |batch| kind_text(batch.kind).to_owned()),
    ("plan", |batch| batch.plan.name.clone()),
    ("term_seconds", |batch| batch.plan.term_seconds.to_string()),
    ("issued", |batch| batch.issued.to_string()),
    ("used", |batch| batch.used.to_string()),
    ("void", |batch| batch.void.to_string()),
    ("unused", |batch| batch.unused().to_string()),
    ("issued_at", |batch| batch.issued_at.map(|time| time.to_string()).unwrap_or_default()),
];

/// All resellers, or the batches of one.
pub(crate) async fn export(
    State(console): Shared,
    Query(selection): Query<Selection>,
) -> Result<Response, PageError> {
    match selection.reseller {
        None => download("resellers", &pages::all(&console.api, endpoints::LIST_RESELLERS).await?, RESELLERS),
        Some(_) => download(
            "batches",
            &pages::all(&console.api, endpoints::CODES.with(&selection.conditions())).await?,
            BATCHES,
        ),
    }
}
