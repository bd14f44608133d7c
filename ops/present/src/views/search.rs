//! Search by any identifier that a customer can read out to support.

use crate::listing::pages;
use crate::output::counted;
use anyhow::Result;
use events::ids::DeviceId;
use nodes_api::billing::LicenseDetailsQuery;
use nodes_api::{
    FoundBy, FoundLicense, FoundNetwork, RefusalCode, SearchAnswer, SearchQuery, SearchResult, endpoints,
};
use nodes_client::Api;
use nodes_client::exit::refusal_of;
use projector::view::{DeviceSummary, Service};
use std::time::Duration;

const INVOICES_SHOWN: usize = 50;

/// An empty query returns no results.
pub async fn search(api: &Api, words: &str) -> Result<SearchAnswer> {
    if words.is_empty() {
        return Ok(SearchAnswer::default());
    }
    api.get(endpoints::SEARCH.with(&SearchQuery { words: words.to_owned() })).await
}

/// Invoice numbers have no index, so they are searched only if nothing else matches exactly, or for a plain number.
pub async fn search_with_invoices(api: &Api, words: &str) -> Result<SearchAnswer> {
    let mut answer = search(api, words).await?;
    let is_known = !answer.licenses.is_empty()
        || answer.reseller.is_some()
        || answer.found.iter().any(|found| found.whole);
    if !is_known || words.parse::<u64>().is_ok() {
        let query = LicenseDetailsQuery { payment: Some(words.to_owned()), ..Default::default() };
        match pages::first(api, endpoints::LIST_LICENSE_DETAILS.with(&query), INVOICES_SHOWN, Duration::MAX)
            .await
        {
            Ok(mut licenses) => {
                licenses.retain(|license| !answer.licenses.contains(license));
                answer.licenses.extend(licenses);
            }
            // The token role `support` may not list licenses.
            Err(error) if refusal_of(&error) == Some(RefusalCode::Forbidden) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(answer)
}

/// The device, if the results are about only one.
#[must_use]
pub fn only_device(answer: &SearchAnswer) -> Option<DeviceId> {
    let mut devices: Vec<_> =
        answer.found.iter().map(|found| found.device.as_ref().map(|device| device.device)).collect();
    devices.dedup();
    match devices[..] {
        [only] if !answer.more && answer.licenses.iter().all(|license| license.device == only) => only,
        _ => None,
    }
}

/// For example, `address adr_…: 2 devices, DE, AS64500, fixed`.
#[must_use]
pub fn network_text(network: &FoundNetwork) -> String {
    let facts = [
        Some(counted(network.devices, "device")),
        network.country.clone(),
        network.asn.map(|asn| format!("AS{asn}")),
        network.kind.clone(),
    ];
    format!("address {}: {}", network.address, Vec::from_iter(facts.into_iter().flatten()).join(", "))
}

/// Describes how the search terms matched.
#[must_use]
pub fn found_by(found: &SearchResult) -> &'static str {
    match found.by {
        FoundBy::DeviceId => "id",
        FoundBy::Label => "label",
        FoundBy::Code => "code",
        FoundBy::LicenseId => "license",
        FoundBy::Reference => "reference",
        FoundBy::Source if found.source.is_none() => "address",
        FoundBy::Source => "source",
        FoundBy::Case => "case",
    }
}

#[must_use]
pub fn license_text(license: &FoundLicense) -> String {
    match (&license.license, license.is_void) {
        (Some(topped_up), false) if license.is_top_up => format!("top-up of {topped_up}"),
        (Some(license), false) => license.to_string(),
        (Some(license), true) => format!("{license}, which now has a different code"),
        (None, true) => "void code".to_owned(),
        (None, false) => "code not redeemed".to_owned(),
    }
}

/// `may play`, or the reason why not. A dash if the node does not report it.
#[must_use]
pub fn service_text(service: Option<&Service>) -> String {
    if service.is_some_and(starts_later) { "starts later".to_owned() } else { reason_text(service) }
}

/// Whether the device waits for a period that is already paid.
#[must_use]
pub fn starts_later(service: &Service) -> bool {
    service.reason == Some(projector::view::ServiceReason::Expired) && service.until.is_some()
}

/// The cluster stores version 0 until a device reports one.
#[must_use]
pub fn firmware_text(device: &DeviceSummary) -> String {
    match device.firmware == 0 && device.heartbeats == 0 {
        true => "unknown".to_owned(),
        false => device.firmware.to_string(),
    }
}

/// Like [`service_text`], with the values of `service.reason`, for exports.
#[must_use]
pub fn reason_text(service: Option<&Service>) -> String {
    match service.map(|service| service.reason) {
        None => "-".to_owned(),
        Some(None) => "may play".to_owned(),
        Some(Some(reason)) => reason.as_str().replace('_', " "),
    }
}
