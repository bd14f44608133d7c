//! Detectors of attacks, one file each. A detector is called with an applied event, keeps its data in the state, and
//! raises flags.

mod clone;
pub(crate) mod code_bruteforce;
mod order;
mod parts;
pub(crate) mod replay;
pub(crate) mod rollback;
mod scenario;
mod silence;
pub(crate) mod tamper;
mod travel;
