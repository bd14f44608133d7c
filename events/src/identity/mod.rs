//! The identity of a device: the OTP record, the hardware's fingerprint, and the key that is derived from both.

pub mod certificate;
pub mod fingerprint;
#[cfg(test)]
pub(crate) mod fixtures;
pub mod hardware_key;
pub mod in_memory_factory;
pub mod key;
pub mod lot;
pub mod manifest;
pub mod nkey;
pub mod otp;
