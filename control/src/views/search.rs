//! Search by any identifier that a customer can read out to support.

use crate::output::counted;
use anyhow::Result;
use events::ids::DeviceId;
use nodes_api::{FoundBy, FoundLicense, FoundNetwork, SearchAnswer, SearchQuery, SearchResult, endpoints};
use nodes_client::Api;
use projector::view::Service;

/// An empty query returns no results.
pub async fn search(api: &Api, words: &str) -> Result<SearchAnswer> {
    if words.is_empty() {
        return Ok(SearchAnswer::default());
    }
    api.get(endpoints::SEARCH.with(&SearchQuery { words: words.to_owned() })).await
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
    match service.map(|service| service.reason) {
        None => "-".to_owned(),
        Some(None) => "may play".to_owned(),
        Some(Some(reason)) => reason.as_str().replace('_', " "),
    }
}
