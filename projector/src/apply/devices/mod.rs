//! Imports, labels, hardware keys and theft of devices.

pub(super) mod factory;
pub(super) mod hardware_key;
mod legacy;
pub(super) mod naming;
mod storage;
pub(super) mod theft;
