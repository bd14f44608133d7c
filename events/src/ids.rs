//! Typed ids. They are validated when parsed, so every value is well formed.
//!
//! Binary ids print as a prefix and Crockford base32 (lower case): `dev_…`, `lic_…`. Names are lower-case tokens that
//! are safe in a NATS subject.

mod numbers;

pub use numbers::{Epoch, Generation, Sequence, Slot};

use crate::limits::{APP_NAME_BYTES_MAX, REGION_NAME_BYTES_MAX, SOURCE_ID_BYTES_MAX, SOURCE_NAME_BYTES_MAX};
use data_encoding::{Encoding, Specification};
use rkyv::{Archive, Deserialize, Serialize};
use std::sync::LazyLock;

/// Index of a committed raft entry. The first entry of a log has index 1.
pub type LogIndex = u64;
/// The id of a cluster member. It is never reused after the member leaves.
pub type NodeId = u64;

/// An error from parsing an id or a name.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum IdError {
    #[error("expected an id that starts with `{expected}`, got `{got}`")]
    Prefix { expected: &'static str, got: String },
    #[error("expected {expected} base32 characters after `{prefix}`, got {got}")]
    Length { prefix: &'static str, expected: usize, got: usize },
    #[error(
        "`{got}` is not an id: a character is invalid, possibly the last one (ids use 0-9 and a-z except i, l, o, u)"
    )]
    Alphabet { got: String },
    #[error("a name is 1 to {max} characters of a-z, 0-9 and `-`, got `{got}`")]
    Name { max: usize, got: String },
}

/// Crockford's base32, lower case, without padding; ambiguous letters are read as the digits they look like.
fn crockford() -> &'static Encoding {
    static ENCODING: LazyLock<Encoding> = LazyLock::new(|| {
        let mut spec = Specification::new();
        spec.symbols.push_str("0123456789abcdefghjkmnpqrstvwxyz");
        spec.translate.from.push_str("ABCDEFGHJKMNPQRSTVWXYZoOiIlL");
        spec.translate.to.push_str("abcdefghjkmnpqrstvwxyz001111");
        spec.check_trailing_bits = true;
        #[allow(clippy::expect_used, reason = "a constant specification, exercised by the tests below")]
        spec.encoding().expect("the alphabet has 32 distinct symbols")
    });
    &ENCODING
}

fn parse_id<const N: usize>(prefix: &'static str, text: &str) -> Result<[u8; N], IdError> {
    let Some(body) = text.strip_prefix(prefix) else {
        return Err(IdError::Prefix { expected: prefix, got: text.chars().take(64).collect() });
    };
    let expected = crockford().encode_len(N);
    if body.len() != expected {
        return Err(IdError::Length { prefix, expected, got: body.len() });
    }
    let alphabet = || IdError::Alphabet { got: text.chars().take(64).collect() };
    // Decoded without an allocation, since a node reads the id in each heartbeat's subject.
    let mut id = [0; N];
    if crockford().decode_len(body.len()) != Ok(N) {
        return Err(alphabet());
    }
    crockford().decode_mut(body.as_bytes(), &mut id).map_err(|_| alphabet())?;
    Ok(id)
}

macro_rules! binary_id {
    ($(#[$doc:meta])* $name:ident, $bytes:literal, $prefix:literal) => {
        $(#[$doc])*
        #[derive(Archive, Serialize, Deserialize, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub struct $name([u8; $bytes]);

        impl $name {
            pub const PREFIX: &'static str = $prefix;
            pub const BYTES: usize = $bytes;

            #[must_use]
            pub const fn from_bytes(bytes: [u8; $bytes]) -> Self {
                $name(bytes)
            }

            #[must_use]
            pub const fn as_bytes(&self) -> &[u8; $bytes] {
                &self.0
            }
        }

        impl std::fmt::Display for $name {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                write!(f, "{}{}", $prefix, crockford().encode_display(&self.0))
            }
        }

        impl std::fmt::Debug for $name {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                std::fmt::Display::fmt(self, f)
            }
        }

        impl std::str::FromStr for $name {
            type Err = IdError;
            fn from_str(text: &str) -> Result<Self, IdError> {
                parse_id($prefix, text).map($name)
            }
        }

        impl serde::Serialize for $name {
            fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                if serializer.is_human_readable() {
                    serializer.collect_str(self)
                } else {
                    serde::Serialize::serialize(&self.0[..], serializer)
                }
            }
        }

        #[cfg(feature = "schema")]
        impl utoipa::PartialSchema for $name {
            fn schema() -> utoipa::openapi::RefOr<utoipa::openapi::schema::Schema> {
                let length = crockford().encode_len($bytes);
                crate::schema::text(format!("^{}[0-9a-hjkmnp-tv-z]{{{length}}}$", $prefix))
            }
        }

        #[cfg(feature = "schema")]
        impl utoipa::ToSchema for $name {}

        impl<'de> serde::Deserialize<'de> for $name {
            fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                use serde::de::Error;
                if deserializer.is_human_readable() {
                    let text = <String as serde::Deserialize>::deserialize(deserializer)?;
                    text.parse().map_err(D::Error::custom)
                } else {
                    let bytes = <Vec<u8> as serde::Deserialize>::deserialize(deserializer)?;
                    let got = bytes.len();
                    let bytes = bytes.try_into().map_err(|_| D::Error::invalid_length(got, &"an id"))?;
                    Ok($name(bytes))
                }
            }
        }
    };
}

binary_id!(
    /// One physical terminal: the first 16 bytes of SHA-384 of its uncompressed public key (self-certifying).
    DeviceId,
    16,
    "dev_"
);
binary_id!(
    /// Production batch of devices.
    LotId,
    4,
    "lot_"
);
binary_id!(
    /// Provisioning station: the first 4 bytes of SHA-384 of its uncompressed public key.
    StationId,
    4,
    "sta_"
);
binary_id!(
    /// One cluster, random at `cluster init`.
    ClusterId,
    16,
    "clu_"
);
binary_id!(
    /// A license: the first 16 bytes of the digest of the code that created it.
    LicenseId,
    16,
    "lic_"
);
binary_id!(
    /// The keyed digest that identifies an activation code in the log. The log never contains the code itself.
    CodeDigest,
    16,
    "cod_"
);
binary_id!(
    /// One batch of activation codes that were issued together.
    CodeBatchId,
    8,
    "cba_"
);
binary_id!(
    /// One start of an agent process, random (protocol.md rule 8).
    BootId,
    16,
    "boo_"
);
binary_id!(
    /// The digest of an OTP record as provisioned: the first 16 bytes of its SHA-384.
    RecordDigest,
    16,
    "rec_"
);
binary_id!(
    /// A flag: digest of its kind, subject and first evidence.
    FlagId,
    8,
    "fla_"
);
binary_id!(
    /// The network that a device connects from (/24, /48), as a keyed digest.
    AddressDigest,
    8,
    "adr_"
);
binary_id!(
    /// A customer's reference, as a keyed digest.
    CustomerDigest,
    10,
    "cst_"
);
binary_id!(
    /// A rollout of software update, random when its offer is signed.
    RolloutId,
    16,
    "rol_"
);

macro_rules! name {
    ($(#[$doc:meta])* $name:ident, $max:expr) => {
        name!($(#[$doc])* $name, $max, is_word, format!("^[a-z0-9-]{{1,{}}}$", $max));
    };
    ($(#[$doc:meta])* $name:ident, $max:expr, $is_good:ident, $pattern:expr) => {
        $(#[$doc])*
        #[derive(Archive, Serialize, Deserialize, Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[derive(serde::Serialize)]
        #[serde(transparent)]
        pub struct $name(String);

        impl $name {
            #[must_use]
            pub fn as_str(&self) -> &str {
                &self.0
            }
        }

        impl std::borrow::Borrow<str> for $name {
            fn borrow(&self) -> &str {
                &self.0
            }
        }

        impl std::fmt::Display for $name {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.write_str(&self.0)
            }
        }

        impl std::str::FromStr for $name {
            type Err = IdError;
            fn from_str(text: &str) -> Result<Self, IdError> {
                if text.len() > $max || !$is_good(text) {
                    return Err(IdError::Name { max: $max, got: text.chars().take(64).collect() });
                }
                Ok($name(text.to_owned()))
            }
        }

        #[cfg(feature = "schema")]
        impl utoipa::PartialSchema for $name {
            fn schema() -> utoipa::openapi::RefOr<utoipa::openapi::schema::Schema> {
                crate::schema::text($pattern)
            }
        }

        #[cfg(feature = "schema")]
        impl utoipa::ToSchema for $name {}

        impl<'de> serde::Deserialize<'de> for $name {
            fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                let text = <String as serde::Deserialize>::deserialize(deserializer)?;
                text.parse().map_err(serde::de::Error::custom)
            }
        }
    };
}

fn is_word(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|b| b.is_ascii_lowercase() || b.is_ascii_digit() || b == b'-')
}

/// The NATS user name shared by all terminals that connect through a region's NATS auth callout.
pub const GATE: &str = "gate";

fn is_source(text: &str) -> bool {
    if let Some((region, who)) = split_at_gate(text) {
        return region.is_none_or(|region| is_word(region) && region.len() <= REGION_NAME_BYTES_MAX)
            && (who.parse::<DeviceId>().is_ok_and(|id| id.to_string() == who)
                || who.parse::<LotId>().is_ok_and(|id| id.to_string() == who));
    }
    let (region, name) = text.split_once('.').map_or((None, text), |(region, name)| (Some(region), name));
    let is_region = |region: &str| is_word(region) && region.len() <= REGION_NAME_BYTES_MAX;
    region.is_none_or(is_region) && is_word(name) && name.len() <= SOURCE_NAME_BYTES_MAX
}

/// Splits `[<region>.]gate.<device or lot>`. This is unambiguous: every id contains an underscore, and no NATS user
/// name does.
fn split_at_gate(text: &str) -> Option<(Option<&str>, &str)> {
    let (before, who) = text.rsplit_once('.').filter(|(_, who)| who.contains('_'))?;
    match before.strip_suffix(GATE)? {
        "" => Some((None, who)),
        region => Some((Some(region.strip_suffix('.')?), who)),
    }
}

impl SourceId {
    /// The connection identity of a terminal that connected through the auth callout, in any region.
    #[must_use]
    pub fn of_terminal(device: DeviceId) -> SourceId {
        SourceId(format!("{GATE}.{device}"))
    }

    /// The id of the terminal (or of its lot, if it has no key) if it connected through the auth callout.
    #[must_use]
    pub fn at_gate(&self) -> Option<&str> {
        split_at_gate(&self.0).map(|(_, who)| who)
    }

    /// Whether this id stands for all terminals that connected through the auth callout.
    #[must_use]
    pub fn is_gate(&self) -> bool {
        self.0 == GATE || self.0.split_once('.').is_some_and(|(_, name)| name == GATE)
    }

    #[must_use]
    pub fn new(region: &RegionName, source: &SourceName) -> SourceId {
        SourceId(format!("{region}.{source}"))
    }

    /// The region prefix; `None` for a name without a region.
    #[must_use]
    pub fn region(&self) -> Option<&str> {
        self.0.split_once('.').map(|(region, _)| region)
    }

    /// Whether this is the NATS user `source` in `region`.
    #[must_use]
    pub fn is(&self, region: &str, source: &str) -> bool {
        self.0.strip_prefix(region).and_then(|rest| rest.strip_prefix('.')) == Some(source)
    }

    /// Whether `asked` matches this id. A name without a region matches the NATS users of that name in all regions.
    #[must_use]
    pub fn is_meant_by(&self, asked: &SourceId) -> bool {
        let name = self.0.split_once('.').map_or(self.0.as_str(), |(_, name)| name);
        self == asked || name == asked.0
    }
}

name!(
    /// The name of a NATS user. A region's NATS server restricts the connection to subjects with this `<source>` token.
    SourceName,
    SOURCE_NAME_BYTES_MAX
);
name!(
    /// A connection identity that is unique across regions: `<region>.<source>`. Two regions may use the same NATS user
    /// name for different shops. Omit the region to match that name in all regions. A terminal that connected through
    /// the NATS auth callout has the identity `<region>.gate.<device>`, so that its violations do not count against
    /// other terminals.
    SourceId,
    SOURCE_ID_BYTES_MAX,
    is_source,
    format!(
        "^([a-z0-9-]{{1,{REGION_NAME_BYTES_MAX}}}[.])?([a-z0-9-]{{1,{SOURCE_NAME_BYTES_MAX}}}|gate[.](dev|lot)_[0-9a-z]+)$"
    )
);
name!(
    /// A region: a site with its own NATS cluster and at least one node.
    RegionName,
    REGION_NAME_BYTES_MAX
);
name!(
    /// An app on a terminal that may ask its agent for the license token.
    AppName,
    APP_NAME_BYTES_MAX
);

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn every_device_id_round_trips(bytes: [u8; 16]) {
            let id = DeviceId::from_bytes(bytes);
            prop_assert_eq!(id.to_string().parse::<DeviceId>(), Ok(id));
            prop_assert_eq!(id.to_string().to_uppercase().replace("DEV_", "dev_").parse::<DeviceId>(), Ok(id));
        }

        #[test]
        fn no_text_panics_the_parser(text: String) {
            let _ = text.parse::<DeviceId>();
            let _ = text.parse::<SourceName>();
            let _ = text.parse::<SourceId>();
        }
    }

    #[test]
    fn the_device_id_format_matches_the_documentation() {
        let id = DeviceId::from_bytes([0xff; 16]);
        assert_eq!(id.to_string(), "dev_zzzzzzzzzzzzzzzzzzzzzzzzzw");
    }

    #[test]
    fn a_wrong_id_says_what_was_expected() {
        std::assert_matches!("lic_00".parse::<DeviceId>(), Err(IdError::Prefix { .. }));
        std::assert_matches!("dev_00".parse::<DeviceId>(), Err(IdError::Length { expected: 26, got: 2, .. }));
        std::assert_matches!(
            "dev_uuuuuuuuuuuuuuuuuuuuuuuuuu".parse::<DeviceId>(),
            Err(IdError::Alphabet { .. })
        );
        assert!("Shop 7".parse::<SourceName>().is_err());
        assert_eq!("shop-7".parse::<SourceName>().unwrap().as_str(), "shop-7");
    }

    #[test]
    fn a_source_is_identified_by_its_region_and_name() {
        let (region, name) = ("eu-west".parse().unwrap(), "shop-7".parse().unwrap());
        let source = SourceId::new(&region, &name);
        assert_eq!(source.to_string().parse::<SourceId>(), Ok(source.clone()));
        assert!(source.is("eu-west", "shop-7"));
        assert!(
            !source.is("eu-wes", "shop-7")
                && !source.is("eu-west", "shop")
                && !source.is("eu", "west.shop-7")
        );
        let bare = "shop-7".parse::<SourceId>().unwrap();
        assert!(source.is_meant_by(&source) && source.is_meant_by(&name.to_string().parse().unwrap()));
        assert!(!source.is_meant_by(&"us.shop-7".parse().unwrap()) && !bare.is_meant_by(&source));
        for wrong in ["", ".", "eu.", ".shop", "eu.shop.7", "EU.shop"] {
            assert!(wrong.parse::<SourceId>().is_err(), "{wrong}");
        }
        assert!("eu.shop".parse::<SourceName>().is_err(), "a token of a subject has no dot");
    }

    #[test]
    fn a_terminal_that_logs_in_by_auth_callout_is_its_own_source() {
        let device = DeviceId::from_bytes([7; 16]);
        let source: SourceId = format!("eu-west.gate.{device}").parse().unwrap();
        assert_eq!(source.at_gate(), Some(&*device.to_string()));
        assert!(source.is_meant_by(&SourceId::of_terminal(device)) && !source.is_gate());
        assert_eq!(SourceId::of_terminal(device).to_string().parse(), Ok(SourceId::of_terminal(device)));
        let lot = LotId::from_bytes([1, 2, 3, 4]);
        assert_eq!(format!("gate.{lot}").parse::<SourceId>().unwrap().at_gate(), Some(&*lot.to_string()));
        let all: SourceId = "eu-west.gate".parse().unwrap();
        assert!(all.is_gate() && all.at_gate().is_none());
        let longest = format!("{}.gate.{device}", "r".repeat(REGION_NAME_BYTES_MAX));
        assert!(longest.parse::<SourceId>().is_ok());
        for wrong in [
            "gate.dev_1",
            &format!("eu.shop.{device}"),
            &format!("EU.gate.{device}"),
            &format!(".gate.{device}"),
        ] {
            assert!(wrong.parse::<SourceId>().is_err(), "{wrong}");
        }
    }
}
