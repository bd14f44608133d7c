//! Searches by any identifier that a customer can provide. A single result opens immediately.

use super::code::{order_page, screen as code};
use super::customer::license_table;
use super::forms::Forms;
use super::labels::named;
use super::license::reseller_link;
use super::parts::{address, sentence, source_link, table};
use super::service::status;
use super::{Page, page_with_words};
use crate::form::Form;
use crate::{Console, Shared};
use axum::body::Bytes;
use axum::extract::State;
use axum::response::{IntoResponse, Redirect, Response};
use events::ids::{CodeBatchId, DeviceId, FlagId, LotId, RolloutId};
use maud::{Html, html};
use nodes_api::{FoundBy, FoundLicense, SearchAnswer, SearchResult};
use ops_present::views::search::{found_by, license_text, network_text, only_device, search_with_invoices};

/// The search uses a form, so that no code and no customer's name is in a URL.
pub(crate) async fn show(State(console): Shared, body: Bytes) -> Response {
    let form = Form::read(&body);
    let words = form.get("words");
    if let Some(page) = page_of(words) {
        return Redirect::to(&page).into_response();
    }
    match search_with_invoices(&console.api, words).await {
        Ok(answer) => match only_device(&answer) {
            _ if let Some(one) = answer.reseller.as_ref().filter(|_| answer.found.is_empty()) => {
                Redirect::to(&address("/sales", [("reseller", one.reseller.as_str())])).into_response()
            }
            _ if answer.reseller.is_some() => screen(&console, words, &answer).into_response(),
            _ if let Some(page) = customer_or_license(words, &answer) => Redirect::to(&page).into_response(),
            // A user who searches for a code wants to see its status.
            _ if only_code(&answer).is_some() => screen(&console, words, &answer).into_response(),
            Some(device) => Redirect::to(&place(device, &answer)).into_response(),
            None => match only_order(&answer) {
                Some(page) => Redirect::to(&page).into_response(),
                None => screen(&console, words, &answer).into_response(),
            },
        },
        Err(error) => super::PageError::from(error).into_response(),
    }
}

/// The page of the customer with this reference, or of the only match if that is a license.
fn customer_or_license(words: &str, answer: &SearchAnswer) -> Option<String> {
    let first = answer.licenses.first().filter(|_| answer.found.iter().all(|found| !found.whole))?;
    match answer
        .licenses
        .iter()
        .all(|it| it.customer.as_ref().is_some_and(|name| projector::names::same(name, words)))
    {
        true => Some(format!("/customer/{}", first.license)),
        false => (answer.licenses.len() == 1 && answer.found.is_empty())
            .then(|| format!("/license/{}", first.license)),
    }
}

/// The page of an object that can be found only by its ID.
fn page_of(id: &str) -> Option<String> {
    let flag = || Some(format!("/flag/{}", id.parse::<FlagId>().ok()?));
    let rollout = || Some(format!("/rollouts/{}", id.parse::<RolloutId>().ok()?));
    let lot = || Some(format!("/device?lot={}", id.parse::<LotId>().ok()?));
    let batch = || Some(format!("/batch/{}", id.parse::<CodeBatchId>().ok()?));
    flag().or_else(rollout).or_else(lot).or_else(batch)
}

fn serial_page(serial: u32) -> String {
    format!("/sales?serial={serial}#batches")
}

/// The URL of a device's page, with the anchor of a case if the device was found by that case number.
fn place(device: DeviceId, answer: &SearchAnswer) -> String {
    let case = answer.found.iter().find_map(|found| found.case);
    case.map_or_else(|| format!("/device/{device}"), |case| format!("/device/{device}#case-{case}"))
}

/// The page of the order, if all results belong to one.
fn only_order(answer: &SearchAnswer) -> Option<String> {
    let reference = |found: &'_ SearchResult| found.license.as_ref()?.reference.clone();
    let first = answer.found.first()?;
    let is_one = answer
        .found
        .iter()
        .all(|found| found.by == FoundBy::Reference && reference(found) == reference(first));
    order_page(first.license.as_ref()?)
        .filter(|_| is_one && answer.licenses.is_empty() && (first.whole || !answer.more))
}

/// The code that the search terms match, possibly with a typo.
fn only_code(answer: &SearchAnswer) -> Option<(&SearchResult, &FoundLicense)> {
    let [found] = &(if answer.found.is_empty() { &answer.similar } else { &answer.found })[..] else {
        return None;
    };
    Some((found, found.license.as_ref()?)).filter(|(_, sold)| {
        found.by == FoundBy::Code || found.by == FoundBy::LicenseId && sold.code.is_some()
    })
}

fn screen(console: &Console, words: &str, answer: &SearchAnswer) -> Page {
    if let Some((found, sold)) = only_code(answer) {
        let main = code(&Forms::of(console), found, sold, answer.why.as_deref());
        return Ok(page_with_words(console, "", "Activation code", words, &main));
    }
    let main = html! {
        div.title { h1 { "Results for “" (words) "”" } }
        @if let Some(network) = &answer.network { p { (network_text(network)) } }
        @if let Ok(serial) = words.parse() { p { a href=(serial_page(serial)) { "Cards with the serial number " (serial) } } }
        @if let Some(one) = &answer.reseller { p { "Reseller " (reseller_link(&one.reseller)) } }
        @if !answer.licenses.is_empty() { (license_table(&answer.licenses, None)) }
        @if !answer.found.is_empty() {
            (list(&answer.found))
            @if answer.more { p.quiet { "There are more results. Enter more characters." } }
        } @else if answer.licenses.is_empty() {
            @if answer.similar.is_empty() { div.nothing { h2 { "No match" } (advice(answer.why.as_deref())) } }
            @else {
                p { strong { "No exact match." } " These differ by one or two typos:" }
                (list(&answer.similar))
            }
        }
    };
    Ok(page_with_words(console, "", "Find", words, &main))
}

/// What to ask the customer for.
fn advice(why: Option<&str>) -> Html {
    html! {
        @if let Some(why) = why { p { (sentence(why)) } }
        p.quiet { "You can search for part of a terminal label or an order reference, a complete customer reference, invoice number, reseller's name or activation code, or the case number that the terminal displays." }
    }
}

fn list(found: &[SearchResult]) -> Html {
    html! {
        section.panel.stacked { (table(&["Device", "Status", "Found by", "License", "Reference", "Source"], found.iter().map(row))) }
    }
}

fn row(found: &SearchResult) -> Html {
    html! {
        tr {
            @match &found.device {
                Some(device) => {
                    td { (named(device.device, device.label.as_deref())) }
                    td { (status(device.legitimacy, device.service.as_ref())) }
                }
                None => { td.quiet { "none" } td {} }
            }
            td { (found_by(found)) @if let Some(case) = found.case { " " strong { (case) } } }
            td { @if let Some(license) = &found.license { (license_text(license)) } }
            td { @if let Some(sold @ FoundLicense { reference: Some(reference), .. }) = &found.license { a href=[order_page(sold)] { (reference) } } }
            td { @if let Some(source) = &found.source { (source_link(source)) } }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_id_of_a_flag_or_a_lot_opens_its_page() {
        let (flag, lot) = (FlagId::from_bytes([2; 8]), LotId::from_bytes([1; 4]));
        assert_eq!(page_of(&flag.to_string()), Some(format!("/flag/{flag}")));
        assert_eq!(page_of(&lot.to_string()), Some(format!("/device?lot={lot}")));
        assert_eq!(page_of("SN 0070-11"), None);
    }
}
