//! Removal of data from the state: by age, for a retired device, and for an erased customer.

mod erasure;
mod legacy;
mod policy;
mod retirement;
mod rule_facts;
mod sweep;
