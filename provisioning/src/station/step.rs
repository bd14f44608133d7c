//! The steps in the journal, one per line. They contain no secret: the manifest entry is encrypted to the cluster's
//! import key, and the expected contents of the OTP are only there as a digest.

use data_encoding::HEXLOWER;
use events::ids::{DeviceId, LotId, RecordDigest, StationId};
use events::time::Timestamp;
use serde::{Deserialize, Serialize};

/// Number of a unit within its station, from 1. Only a station that was restored from a backup uses one again.
pub type UnitNumber = u32;
/// Number of a manifest within its station, from 1.
pub type ManifestNumber = u32;

#[derive(Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(deny_unknown_fields)]
pub struct Line {
    pub number: u64,
    /// The station's clock, which may have been wrong, so a later line can have an earlier time.
    pub at: Timestamp,
    pub step: Step,
}

#[derive(Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub enum Step {
    /// The first line: the station and lot of this journal.
    Opened { station: StationId, lot: LotId },
    /// The unit is planned and its manifest entry stored. The terminal is still unchanged.
    Planned(PlannedUnit),
    /// From here on the contents of the OTP are unknown.
    Burning { unit: UnitNumber },
    /// The OTP was read and has the right contents.
    ReadBack { unit: UnitNumber },
    /// The record was verified and decrypted as at boot.
    Burned { unit: UnitNumber },
    /// The unit does not exist. Its number is not used again.
    Voided { unit: UnitNumber, reason: VoidReason },
    /// These units were exported in this manifest.
    Exported { manifest: ManifestNumber, units: Vec<UnitNumber> },
}

#[derive(Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(deny_unknown_fields)]
pub struct PlannedUnit {
    pub unit: UnitNumber,
    pub device: DeviceId,
    pub record: RecordDigest,
    /// In the `seed` profile, the digest of the fuse secret, which is in the fuses instead of the record.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub fuses: Option<Tag>,
    /// Identifies the terminal: a digest of its components with the station's key.
    pub hardware: Tag,
    /// The manifest entry, encrypted to the import key.
    pub entry: Bytes,
}

#[derive(Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
#[serde(rename_all = "kebab-case")]
pub enum VoidReason {
    /// Nothing was written. The terminal is blank, and can be provisioned as another unit.
    Blank,
    /// The OTP has wrong contents. The terminal must be scrapped.
    Partial,
    /// The OTP has the right contents, but this terminal cannot decrypt the record. The terminal must be scrapped.
    Unsound,
    /// An operator abandoned the unit, because its terminal is lost.
    GivenUp,
}

/// A 16-byte digest, in hexadecimal in the journal.
#[derive(Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[serde(try_from = "String", into = "String")]
pub struct Tag(pub [u8; 16]);

/// Bytes, in base64 in the journal.
#[derive(Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
#[serde(try_from = "String", into = "String")]
pub struct Bytes(pub Vec<u8>);

impl Line {
    #[must_use]
    pub fn encode(&self) -> String {
        #[allow(clippy::expect_used, reason = "strings, integers and lists only: JSON has all of them")]
        let json = serde_json::to_string(self).expect("a line is plain data");
        format!("{:08x} {json}\n", crc32c::crc32c(json.as_bytes()))
    }

    /// Reads one line with its line feed; `None` if it is incomplete or damaged.
    #[must_use]
    pub fn decode(text: &[u8]) -> Option<Self> {
        let text = std::str::from_utf8(text).ok()?.strip_suffix('\n')?;
        let (checksum, json) = text.split_once(' ')?;
        let expected = format!("{:08x}", crc32c::crc32c(json.as_bytes()));
        if checksum != expected {
            return None;
        }
        serde_json::from_str(json).ok()
    }
}

impl VoidReason {
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            VoidReason::Blank => "the OTP is still blank",
            VoidReason::Partial => "the OTP differs from what was burned",
            VoidReason::Unsound => "the record cannot be decrypted on its terminal",
            VoidReason::GivenUp => "an operator abandoned it",
        }
    }
}

impl std::fmt::Display for VoidReason {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.as_str())
    }
}

impl From<Tag> for String {
    fn from(tag: Tag) -> String {
        HEXLOWER.encode(&tag.0)
    }
}

impl TryFrom<String> for Tag {
    type Error = &'static str;
    fn try_from(text: String) -> Result<Self, Self::Error> {
        let bytes = HEXLOWER.decode(text.as_bytes()).map_err(|_| "a digest is written in lower-case hex")?;
        bytes.try_into().map(Tag).map_err(|_| "a digest has 16 bytes")
    }
}

impl From<Bytes> for String {
    fn from(bytes: Bytes) -> String {
        data_encoding::BASE64.encode(&bytes.0)
    }
}

impl TryFrom<String> for Bytes {
    type Error = &'static str;
    fn try_from(text: String) -> Result<Self, Self::Error> {
        data_encoding::BASE64.decode(text.as_bytes()).map(Bytes).map_err(|_| "bytes are written in base64")
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use proptest::prelude::*;

    pub(in super::super) fn planned(unit: UnitNumber) -> PlannedUnit {
        PlannedUnit {
            unit,
            device: DeviceId::from_bytes([unit as u8; 16]),
            record: RecordDigest::from_bytes([unit as u8; 16]),
            fuses: unit.is_multiple_of(2).then_some(Tag([4; 16])),
            hardware: Tag([unit as u8; 16]),
            entry: Bytes(vec![unit as u8; 30]),
        }
    }

    fn any_step() -> impl Strategy<Value = Step> {
        let reasons = [VoidReason::Blank, VoidReason::Partial, VoidReason::Unsound, VoidReason::GivenUp];
        prop_oneof![
            any::<([u8; 4], [u8; 4])>().prop_map(|(station, lot)| Step::Opened {
                station: StationId::from_bytes(station),
                lot: LotId::from_bytes(lot)
            }),
            any::<u32>().prop_map(|unit| Step::Planned(planned(unit))),
            any::<u32>().prop_map(|unit| Step::Burning { unit }),
            any::<u32>().prop_map(|unit| Step::ReadBack { unit }),
            any::<u32>().prop_map(|unit| Step::Burned { unit }),
            (any::<u32>(), prop::sample::select(reasons.to_vec()))
                .prop_map(|(unit, reason)| Step::Voided { unit, reason }),
            any::<(u32, Vec<u32>)>().prop_map(|(manifest, units)| Step::Exported { manifest, units }),
        ]
    }

    proptest! {
        #[test]
        fn every_line_round_trips(number: u64, at: u64, step in any_step()) {
            let line = Line { number, at: Timestamp::from_millis(at), step };
            prop_assert_eq!(Line::decode(line.encode().as_bytes()), Some(line));
        }

        #[test]
        fn no_bytes_panic_the_reader(bytes: Vec<u8>) {
            let _ = Line::decode(&bytes);
        }
    }

    #[test]
    fn the_line_format_matches_the_documentation() {
        let at = Timestamp::from_millis(1_795_374_203_042);
        let line = Line { number: 3, at, step: Step::Burning { unit: 1 } };
        let text = line.encode();
        assert_eq!(&text[8..], " {\"number\":3,\"at\":1795374203042,\"step\":{\"burning\":{\"unit\":1}}}\n");
    }
}
