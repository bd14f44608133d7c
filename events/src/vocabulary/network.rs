//! What the operator's MMDB files say about a network. It is logged, so that a replay needs no database.

use super::shared::plain_enum;
use crate::ids::AddressDigest;
use rkyv::{Archive, Deserialize, Serialize};

/// Describes the addresses of the `ConnectionSeen` and `UsageReported` events that follow in the same batch.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct NetworksDescribed {
    /// At most `limits::USAGE_ENTRIES_MAX`.
    pub entries: Vec<DescribedNetwork>,
}

#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Copy, Debug, PartialEq, Eq)]
pub struct DescribedNetwork {
    pub address: AddressDigest,
    pub facts: NetworkFacts,
}

#[derive(
    Archive,
    Serialize,
    Deserialize,
    serde::Serialize,
    serde::Deserialize,
    Clone,
    Copy,
    Debug,
    Default,
    PartialEq,
    Eq
)]
pub struct NetworkFacts {
    pub country: Option<Country>,
    /// The provider's autonomous system number.
    pub asn: Option<u32>,
    pub kind: Option<NetworkKind>,
}

impl NetworkFacts {
    #[must_use]
    pub fn is_unknown(&self) -> bool {
        *self == NetworkFacts::default()
    }

    /// Takes the facts that are unknown from `other`.
    #[must_use]
    pub fn or(self, other: NetworkFacts) -> NetworkFacts {
        NetworkFacts {
            country: self.country.or(other.country),
            asn: self.asn.or(other.asn),
            kind: self.kind.or(other.kind),
        }
    }
}

plain_enum! {
    NetworkKind {
        Fixed = 1 => "fixed",
        Mobile = 2 => "mobile",
        /// A data center, a VPN or a public proxy.
        Hosting = 3 => "hosting",
    }
}

/// An ISO 3166-1 alpha-2 code.
#[derive(
    Archive,
    Serialize,
    Deserialize,
    serde::Deserialize,
    Clone,
    Copy,
    Debug,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Hash
)]
#[serde(try_from = "String")]
pub struct Country([u8; 2]);

impl Country {
    /// Returns the code for an unknown country if a log entry has anything but capital letters.
    #[must_use]
    pub fn as_str(&self) -> &str {
        str::from_utf8(&self.0).ok().filter(|_| self.0.iter().all(u8::is_ascii_uppercase)).unwrap_or("ZZ")
    }
}

impl std::str::FromStr for Country {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match <[u8; 2]>::try_from(text.as_bytes()).map(|code| code.map(|letter| letter.to_ascii_uppercase()))
        {
            Ok([b'U', b'K']) => Ok(Country(*b"GB")),
            Ok(code) if code.iter().all(u8::is_ascii_uppercase) => Ok(Country(code)),
            _ => Err("expected a two-letter ISO country code, such as DE".to_owned()),
        }
    }
}

impl TryFrom<String> for Country {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        text.parse()
    }
}

impl serde::Serialize for Country {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.as_str())
    }
}

/// Parses `64500` or `AS64500`.
pub fn parse_asn(text: &str) -> Result<u32, String> {
    let number = text
        .split_at_checked(2)
        .filter(|(prefix, _)| prefix.eq_ignore_ascii_case("AS"))
        .map_or(text, |(_, rest)| rest);
    number
        .trim()
        .parse()
        .map_err(|_| "expected an autonomous system number, such as 64500 or \"AS64500\"".to_owned())
}
