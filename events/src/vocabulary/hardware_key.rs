//! Hardware keys. A device that is bound to one gets no session without its signature.
//!
//! In exports, a field name must have the same type in all events, and other events already use `key` and `cause`.

use super::shared::plain_enum;
use crate::identity::hardware_key::HardwareKey;
use crate::ids::{BootId, DeviceId, LogIndex};
use rkyv::{Archive, Deserialize, Serialize};

plain_enum! {
    /// Why a request from a device that is bound to a hardware key was refused.
    KeyFailure {
        Unsigned = 1 => "unsigned",
        OtherKey = 2 => "other_key",
        InvalidSignature = 3 => "invalid_signature",
    }
}

impl KeyFailure {
    /// Describes the request's signature, as a noun phrase for messages.
    #[must_use]
    pub const fn describe(self) -> &'static str {
        match self {
            KeyFailure::Unsigned => "no signature of its hardware key",
            KeyFailure::OtherKey => "the signature of another hardware key",
            KeyFailure::InvalidSignature => "an invalid signature of its hardware key",
        }
    }
}

/// The station bound the device. It follows the device's `DeviceProvisioned` in the same batch.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct HardwareKeyProvisioned {
    pub device: DeviceId,
    #[serde(rename = "hardware_key")]
    pub key: HardwareKey,
}

/// This key signed the next resume or activation in the same batch. The event is logged only if the log has a different
/// key for the device, or none.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct HardwareKeyProven {
    pub device: DeviceId,
    pub boot: BootId,
    #[serde(rename = "hardware_key")]
    pub key: HardwareKey,
}

/// A terminal with the secrets of a bound device was refused a session: a copy, or the original with a failed chip. It is
/// logged for support, and no rule reads it.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct HardwareKeyRefused {
    pub device: DeviceId,
    #[serde(rename = "key_failure")]
    pub cause: KeyFailure,
}

/// An operator bound a device to the key that it has proven.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct HardwareKeyBound {
    pub device: DeviceId,
    /// `None` if the node knew no key for the device. The projector then declines the event.
    #[serde(rename = "hardware_key")]
    pub key: Option<HardwareKey>,
    pub by: String,
    pub reason: String,
}

#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct HardwareKeyUnbound {
    pub device: DeviceId,
    pub by: String,
    pub reason: String,
}

/// An operator bound a device to a key that was read from its owner's terminal. The device need not have proven it.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct HardwareKeyReplaced {
    pub device: DeviceId,
    #[serde(rename = "hardware_key")]
    pub key: HardwareKey,
    pub by: String,
    pub reason: String,
}

/// Undoes the binding or unbinding at log index `change`, if that is still the device's latest one.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct BindingChangeUndone {
    pub device: DeviceId,
    pub change: LogIndex,
    pub by: String,
    pub reason: String,
}
