//! Imports, labels, hardware keys and theft of devices.

pub(super) mod factory;
pub(super) mod hardware_key;
pub(super) mod naming;
pub(super) mod theft;
