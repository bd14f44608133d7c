//! The subject of a flag, and its text form, such as `source eu.shop-7`.

use crate::text::excerpt;
use crate::text::names::key;
use events::ids::{
    AddressDigest, CodeBatchId, CodeDigest, CustomerDigest, DeviceId, IdError, LicenseId, LotId,
    RecordDigest, RegionName, SourceId, StationId,
};
use events::vocabulary::network::{Country, parse_asn};
use serde::{Deserialize, Serialize};
use std::str::FromStr;

/// What a flag is about.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[derive(strum::IntoStaticStr, strum::VariantNames)]
#[serde(remote = "Self", rename_all = "snake_case")]
#[strum(serialize_all = "snake_case", const_into_str)]
pub enum FlagSubject {
    Device(DeviceId),
    Source(SourceId),
    Record(RecordDigest),
    Lot(LotId),
    Station(StationId),
    Region(RegionName),
    Address(AddressDigest),
    Reseller(String),
    Batch(CodeBatchId),
    Code(CodeDigest),
    License(LicenseId),
    Customer(CustomerDigest),
    /// The name of an API token or a user, in lower case.
    Caller(String),
    Plan(String),
    Firmware(u32),
    Country(Country),
    Asn(u32),
}

impl FlagSubject {
    /// Parses user input, ignoring case. The projector and rules accept only the exact spelling.
    pub fn typed(text: &str) -> Result<Self, String> {
        text.parse().or_else(|wrong| key(text).parse().map_err(|_| wrong))
    }

    /// Whether members before feature level 14 know its kind.
    #[must_use]
    pub const fn is_released(&self) -> bool {
        use FlagSubject::*;
        !matches!(self, License(_) | Customer(_) | Caller(_) | Plan(_) | Firmware(_) | Country(_) | Asn(_))
    }

    /// Its kind, such as `device` or `source`.
    #[must_use]
    pub const fn what(&self) -> &'static str {
        self.into_str()
    }

    /// Its name alone.
    #[must_use]
    pub fn name(&self) -> String {
        match self {
            FlagSubject::Device(device) => device.to_string(),
            FlagSubject::Source(source) => source.to_string(),
            FlagSubject::Record(record) => record.to_string(),
            FlagSubject::Lot(lot) => lot.to_string(),
            FlagSubject::Station(station) => station.to_string(),
            FlagSubject::Region(region) => region.to_string(),
            FlagSubject::Address(address) => address.to_string(),
            FlagSubject::Reseller(name) | FlagSubject::Caller(name) | FlagSubject::Plan(name) => name.clone(),
            FlagSubject::Batch(batch) => batch.to_string(),
            FlagSubject::Code(code) => code.to_string(),
            FlagSubject::License(license) => license.to_string(),
            FlagSubject::Customer(customer) => customer.to_string(),
            FlagSubject::Firmware(version) => version.to_string(),
            FlagSubject::Country(country) => country.as_str().to_owned(),
            FlagSubject::Asn(number) => format!("AS{number}"),
        }
    }

    /// The subject's device: the device itself, or the device that owns this connection at the auth callout.
    #[must_use]
    pub fn device(&self) -> Option<DeviceId> {
        match self {
            FlagSubject::Device(device) => Some(*device),
            FlagSubject::Source(source) => source.at_gate()?.parse().ok(),
            _ => None,
        }
    }
}

impl std::fmt::Display for FlagSubject {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} {}", self.what(), self.name())
    }
}

impl FromStr for FlagSubject {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        fn id<T: FromStr<Err = IdError>>(name: &str) -> Result<T, String> {
            name.parse().map_err(|error: IdError| error.to_string())
        }
        let (what, name) = text.trim().split_once(' ').unwrap_or((text.trim(), ""));
        let name = name.trim();
        Ok(match what {
            "device" => FlagSubject::Device(id(name)?),
            "source" => FlagSubject::Source(id(name)?),
            "record" => FlagSubject::Record(id(name)?),
            "lot" => FlagSubject::Lot(id(name)?),
            "station" => FlagSubject::Station(id(name)?),
            "region" => FlagSubject::Region(id(name)?),
            "address" => FlagSubject::Address(id(name)?),
            "reseller" if !name.is_empty() => FlagSubject::Reseller(name.to_owned()),
            "batch" => FlagSubject::Batch(id(name)?),
            "code" => FlagSubject::Code(id(name)?),
            "license" => FlagSubject::License(id(name)?),
            "customer" => FlagSubject::Customer(id(name)?),
            "caller" if !name.is_empty() => FlagSubject::Caller(name.to_ascii_lowercase()),
            "plan" if !name.is_empty() => FlagSubject::Plan(name.to_owned()),
            "firmware" => FlagSubject::Firmware(name.parse().map_err(|_| wanted(text))?),
            "country" => FlagSubject::Country(name.parse()?),
            "asn" => FlagSubject::Asn(parse_asn(name)?),
            _ => return named_by_id(text.trim()).ok_or_else(|| wanted(text)),
        })
    }
}

fn wanted(text: &str) -> String {
    let all = "device, source, record, lot, station, region, address, reseller, batch, code, license, customer, \
               caller, plan, firmware, country, asn";
    format!("expected one of {all} and its name, such as `source eu.shop-7`; got `{}`", excerpt(text))
}

/// An id's prefix identifies the kind of subject.
fn named_by_id(text: &str) -> Option<FlagSubject> {
    let factory = || {
        let lot = text.parse().map(FlagSubject::Lot).ok();
        lot.or_else(|| text.parse().map(FlagSubject::Station).ok())
            .or_else(|| text.parse().map(FlagSubject::Record).ok())
    };
    let sold = || {
        let batch = text.parse().map(FlagSubject::Batch).ok();
        batch
            .or_else(|| text.parse().map(FlagSubject::Code).ok())
            .or_else(|| text.parse().map(FlagSubject::License).ok())
            .or_else(|| text.parse().map(FlagSubject::Customer).ok())
    };
    let device = text.parse().map(FlagSubject::Device).ok();
    device.or_else(|| text.parse().map(FlagSubject::Address).ok()).or_else(factory).or_else(sold)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bare_id_parses_as_a_subject_and_a_bare_word_does_not() {
        for id in ["dev_7ba5v10yxf8bhyv0jfqhks9xx4", "lot_g40r40g", "sta_a400000", "cba_nsd7ktq5hyykw"] {
            let subject: FlagSubject = id.parse().unwrap();
            assert_eq!(subject.name(), id);
            assert_eq!(subject.to_string().parse(), Ok(subject));
        }
        let why = "corner-shop".parse::<FlagSubject>().unwrap_err();
        assert!(why.ends_with("got `corner-shop`"), "{why}");
    }
}
