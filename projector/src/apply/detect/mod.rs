//! Attack detection: signals, detectors and the flags that they raise. A detector is called with an applied event, and
//! keeps its data in the state.

pub(super) mod adoption;
mod bounds;
mod clone;
pub(crate) mod code_bruteforce;
pub(super) mod flag;
mod legacy;
mod license;
mod network;
pub(crate) mod notes;
mod order;
pub(super) mod origin;
mod parts;
pub(super) mod rejection;
pub(crate) mod replay;
pub(crate) mod rollback;
mod rule;
pub(super) mod service_addresses;
pub(super) mod signals;
mod silence;
pub(crate) mod tamper;
mod travel;
pub(crate) mod trial;
pub(crate) mod usage;
