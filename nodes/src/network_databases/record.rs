//! Reads the record layouts of MaxMind, DB-IP and IPinfo.

use events::vocabulary::network::{NetworkFacts, NetworkKind, parse_asn};
use maxminddb::{LookupResult, PathElement};
use serde::Deserialize;

type Record<'a> = LookupResult<'a, Vec<u8>>;

const COUNTRY: [&str; 3] = ["country.iso_code", "country_code", "country"];
const ASN: [&str; 3] = ["autonomous_system_number", "traits.autonomous_system_number", "asn"];
const IS_HOSTING: [&str; 10] = [
    "is_hosting_provider",
    "is_anonymous_vpn",
    "is_public_proxy",
    "is_tor_exit_node",
    "traits.is_hosting_provider",
    "traits.is_anonymous_vpn",
    "is_hosting",
    "is_vpn",
    "hosting",
    "vpn",
];
const KIND: [&str; 5] = ["traits.user_type", "traits.connection_type", "connection_type", "as_type", "type"];

pub(super) fn facts(record: &Record<'_>) -> NetworkFacts {
    let text = |path| field::<&str>(record, path);
    let is_set = |path| field(record, path) == Some(true) || text(path) == Some("true");
    let kind = match IS_HOSTING.into_iter().any(is_set) {
        true => Some(NetworkKind::Hosting),
        false if is_set("is_mobile") || text("mcc").is_some_and(|code| !code.is_empty()) => {
            Some(NetworkKind::Mobile)
        }
        false => KIND.into_iter().filter_map(|path| kind(text(path)?)).max(),
    };
    NetworkFacts {
        country: COUNTRY.into_iter().find_map(|path| text(path).filter(|code| *code != "ZZ")?.parse().ok()),
        asn: ASN.into_iter().find_map(|path| asn(&field(record, path)?)).filter(|asn| *asn != 0),
        kind,
    }
}

fn field<'a, T: Deserialize<'a>>(record: &Record<'a>, path: &str) -> Option<T> {
    record.decode_path(&Vec::from_iter(path.split('.').map(PathElement::Key))).ok().flatten()
}

/// Writers use any integer type, or text.
fn asn(value: &serde_json::Value) -> Option<u32> {
    value.as_u64().map_or_else(|| parse_asn(value.as_str()?).ok(), |number| number.try_into().ok())
}

fn kind(text: &str) -> Option<NetworkKind> {
    match text.to_ascii_lowercase().as_str() {
        "hosting" | "content_delivery_network" | "consumer_privacy_network" => Some(NetworkKind::Hosting),
        // A satellite terminal changes its address and its ground station as a phone does.
        "cellular" | "mobile" | "satellite" => Some(NetworkKind::Mobile),
        "cable/dsl" | "corporate" | "dialup" | "residential" | "business" | "isp" | "education"
        | "government" => Some(NetworkKind::Fixed),
        _ => None,
    }
}
