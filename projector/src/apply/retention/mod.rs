//! Removal of data from the state: by age, for a retired device, and for an erased customer.

mod erased_text;
mod erasure;
mod indirect_reasons;
pub(crate) mod legacy;
mod policy;
mod retirement;
mod rule_facts;
mod sweep;
mod tenures;

pub(crate) use erasure::{ERASED, erase, erase_unlogged};
pub(crate) use rule_facts::is_network_fact;
