//! Expiry of old history, retirement of devices, and erasure of customers.

use crate::batch::{access, split_stamp};
use crate::ids::{DeviceId, LicenseId};
use crate::keyring::hmac_sha384_mac;
use crate::log::horizon::Horizon;
use hmac::Mac;
use rkyv::{Archive, Deserialize, Serialize};

/// The hold that a restore places, because it may have lost a legal hold.
pub const RESTORE_HOLD: &str = "restore";

#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct RetentionChanged {
    pub change: RetentionChange,
    pub by: String,
    pub reason: String,
}

#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
#[serde(rename_all = "snake_case")]
pub enum RetentionChange {
    /// `None` turns expiry off. The delay applies only if the change makes more history expire.
    MaxAge {
        millis: Option<u64>,
        delay_millis: u64,
    },
    /// Withdraws a change that is still in its delay.
    Cancel,
    Hold {
        name: String,
    },
    Release {
        name: String,
    },
}

/// Every copy of the log starts a new segment at this entry, so that the entries before it can be deleted as whole files.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct SegmentBoundary {}

impl SegmentBoundary {
    /// Whether the payload of an entry consists of this event.
    #[must_use]
    pub fn is_in(payload: &[u8]) -> bool {
        const PAYLOAD_BYTES_MAX: usize = 256;
        payload.len() <= PAYLOAD_BYTES_MAX
            && split_stamp(payload).and_then(|(_, batch)| access(batch)).is_ok_and(|batch| {
                batch.decode_events().any(|event| matches!(event, Ok(super::Event::SegmentBoundary(_))))
            })
    }
}

/// The leader attests that a majority has stored the horizon's snapshot.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct HorizonAdvanced {
    pub horizon: Horizon,
}

#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct DeviceRetired {
    pub device: DeviceId,
    /// Also retire a device whose license has paid time left.
    pub detach_license: bool,
    pub by: String,
    pub reason: String,
}

/// It has no reason, because a reason might name the customer.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct CustomerErased {
    /// Licenses, and codes that have created none. Since feature level 16, also the ID of the customer's time with a license
    /// that has gone to another one.
    pub licenses: Vec<LicenseId>,
    /// Devices besides those of the licenses.
    pub devices: Vec<DeviceId>,
    /// The first erasure sets the key for all later ones.
    #[serde(skip)]
    pub key: ReferenceKey,
    pub by: String,
}

impl CustomerErased {
    /// Its kind, by which a reader finds erasures without decoding other events.
    pub const KIND: u16 = 168;
}

/// The cluster's key for digests of erased payment references.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, serde::Deserialize, Clone, Copy, PartialEq, Eq)]
pub struct ReferenceKey(pub [u8; 32]);

impl ReferenceKey {
    const PREFIX: &str = "erased-";

    /// Whether [`ReferenceKey::conceal`] has made this reference.
    #[must_use]
    pub fn is_digest(reference: &str) -> bool {
        let is_hex = |text: &str| text.len() == 24 && text.bytes().all(|byte| byte.is_ascii_hexdigit());
        reference.strip_prefix(Self::PREFIX).is_some_and(is_hex)
    }

    /// Replaces a reference with its digest, unless it is one already.
    pub fn conceal(&self, reference: &mut String) {
        if !Self::is_digest(reference) {
            let digest = hmac_sha384_mac(&self.0, &[reference.as_bytes()]).finalize().into_bytes();
            *reference = format!("{}{}", Self::PREFIX, data_encoding::HEXLOWER.encode(&digest[..12]));
        }
    }
}

impl std::fmt::Debug for ReferenceKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("ReferenceKey(..)")
    }
}
